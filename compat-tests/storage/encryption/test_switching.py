"""A broker with plain data gets a root key and is killed: the plain bytes leave its files, and no record does."""

import itertools
import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from keyed import ENCRYPTED, ROOT, flags, holders, keyed_broker, plant_in_metadata, planted, producer, read, send

from harness import load
from harness.cli import ottla
from harness.last_sync import killed_after_sync
from harness.report import Report
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until


class Switch:
    """The directory of a killed broker without encryption, and a broker with a root key for copies of it."""

    def __init__(self, work: Path) -> None:
        self.broker = broker = keyed_broker(work)
        self.key, self.plain = {ROOT: broker.settings.pop(ROOT)}, broker.data
        self.in_records, self.in_metadata = planted(), planted()
        self.records = [(b"%d" % number, self.in_records + os.urandom(1000)) for number in range(1500)]
        with broker:
            load.create_topic(broker.bootstrap, "t", 1)
            send(producer(broker.bootstrap, batch_size=20_000), "t", self.records)
            place = TopicPartition("t", 0, 7, self.in_records.decode())
            load.commit_offsets(load.admin(broker.bootstrap), "g", [place])
            plant_in_metadata(broker.bootstrap, self.in_metadata)
            broker.kill()
            self.start_s = broker.start()
            broker.kill()
        assert holders(self.in_records, self.plain) and holders(self.in_metadata, self.plain)
        broker.settings.update(self.key)
        broker.data = work / "switched"

    def copy(self) -> None:
        shutil.rmtree(self.broker.data, ignore_errors=True)
        shutil.copytree(self.plain, self.broker.data, ignore=shutil.ignore_patterns("*.sock"))

    def launch(self, **variables: str) -> subprocess.Popen[bytes]:
        """Starts the process, and does not wait for it."""
        with open(self.broker.log, "ab") as out:
            command = self.broker.target.command(self.broker)
            return subprocess.Popen(command, stdout=out, stderr=out, env={**os.environ, **variables})

    def is_done(self) -> bool:
        return not holders(self.in_records, self.broker.data)

    def finish(self) -> None:
        """The running broker completes the work, and is stopped."""
        broker = self.broker
        assert not holders(self.in_metadata, broker.data), holders(self.in_metadata, broker.data)
        until("the plain bytes are gone", self.is_done)
        assert [record[1:] for record in read(broker.bootstrap, "t")] == self.records
        admin = load.admin(broker.bootstrap)
        (offset,) = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("g")])["g"].result(
            LIMIT_S).topic_partitions
        assert offset.metadata == self.in_records.decode()
        assert broker.stop() == 0 and not broker.panics and self.is_done()
        ottla("verify", broker.data, *flags(self.key))
        ottla("dump", broker.data, "--metadata", *flags(self.key), says="listener.name.other.ssl.key.password")


def test_switching_on(work: Path) -> None:
    """Kills at random moments of the first starts with the key, and after the topic's setting has changed."""
    switch = Switch(work)
    switch.copy()
    for step in range(1, 9):
        process = switch.launch()
        time.sleep(SEEDED.uniform(0, switch.start_s * step / 8))
        process.kill()
        process.wait()
    with switch.broker as broker:
        load.alter_topic(broker.bootstrap, "t", ENCRYPTED)
        for step in range(1, 4):
            time.sleep(SEEDED.uniform(0, 0.4 * step))
            broker.kill()
            broker.start()
        switch.finish()


@pytest.mark.full
def test_killed_at_every_sync(work: Path, report: Report) -> None:
    """One copy for each sync between the start and the last plain byte, whose broker is killed right after it."""
    switch = Switch(work)
    switch.broker.settings.update(ENCRYPTED)
    for number in itertools.count(1):
        switch.copy()
        process = switch.launch(**killed_after_sync(work, number))
        try:
            until("the kill, or the end of the work", lambda: process.poll() is not None or switch.is_done())
            code = process.poll()
        finally:
            process.kill()
            process.wait()
        assert code in (None, -9), f"sync {number}: exit code {code}"
        with switch.broker:
            switch.finish()
        if code is None:
            break
    report.figure("kills", number - 1, "times")
    assert number > 10, "the broker does not sync through libc"
