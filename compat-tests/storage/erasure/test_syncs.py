"""A kill after every sync of an order, on an encrypted topic that is partly in the tier.

The tier is a folder, so its writes and deletions are syncs, too. Each kill has a copy of its own of disk and tier.
"""

import itertools
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from test_cluster import EAGER_TIER, TIERED, prove
from rig import KEY, QUIET, ErasureCluster, ottla, root_key, send, without_key

from harness.broker import Broker, Target
from harness.last_sync import killed_after_sync
from harness.report import Report
from harness.waiting import until

# Only the order causes restore points.
TIER = {**EAGER_TIER, "ottla.tier.restore.point.interval.ms": "300000"}


class Trial:
    """A stopped broker with its tier and its root key, and the command that gives an order."""

    def __init__(self, work: Path, command: tuple[str, ...]) -> None:
        self.work, self.command, self.place = work, command, work / "copy"
        (self.place / "bucket").mkdir(parents=True)
        settings = {**QUIET, **TIER, **root_key(self.place), "ottla.encrypt": "true",
                    "ottla.tier.url": f"file://{self.place / 'bucket'}"}
        self.broker = Broker(Target.from_env(), self.place, settings)
        with self.broker:
            self.site = ErasureCluster(self.place, self.broker.bootstrap)
            self.site.create_topic("t", 1, 1, TIERED)
            send(self.site.producer(), "t", 4000, padding=1000)
            until("the first records are only in the tier", lambda: self.site.local_start("t") > 1000)
            self.records = self.site.read("t")
        shutil.copytree(self.place, work / "original", ignore=shutil.ignore_patterns("*.sock"))
        self.key, self.new_key = self.place / "root.key", ottla(work, "encryption", "new-root-key")

    def interrupt(self, number: int) -> bool:
        """Gives the order to a fresh copy. False if it was complete before that sync."""
        broker, given = self.broker, self.place / "given"
        shutil.rmtree(self.place)
        shutil.copytree(self.work / "original", self.place)
        broker.env = killed_after_sync(self.work, number, given)
        broker.start()
        broker.env = {}
        if "rotate-root" in self.command:
            self.key.write_text(self.new_key + self.key.read_text())
        given.touch()
        words = [os.environ["OTTLA_BIN"], *self.command, "--yes", "--bootstrap-server", broker.bootstrap]
        with subprocess.Popen(words, cwd=self.place, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
            try:
                until("the kill, or the end of the order", lambda: not broker.alive() or command.poll() == 0)
                code = broker.process.poll()
            finally:
                command.kill()
                broker.kill()
        assert code in (None, -9), f"sync {number}: exit code {code}"
        return code is not None

    def finish(self) -> None:
        """The order is completed, and after another kill all other records are read with the newest keys alone."""
        site, erases, changes_root = self.site, "erase" in self.command, "rotate-root" in self.command
        with self.broker as broker:
            if not json.loads(site.run("erase", "--list", "--json").stdout):
                site.order(*self.command, *(["--restarted"] if changes_root else []))
            site.order("erase", "--order", 1, "--receipt", "receipt.json")
            send(site.producer(), "t", 10)
            broker.kill()
            if changes_root:
                self.key.write_text(self.new_key)
            broker.start()
            assert site.read("t")[:-10] == (without_key(self.records) if erases else self.records)
        assert not broker.panics, broker.log_tail()
        if erases:
            prove(self.place, broker, broker.data)


def kill_at_every_sync(work: Path, report: Report, *command: str) -> None:
    trial = Trial(work, command)
    for number in itertools.count(1):
        was_killed = trial.interrupt(number)
        trial.finish()
        if not was_killed:
            break
    report.figure(work.name, number - 1, "kills")
    assert number > 3, "the broker does not sync through libc"


@pytest.mark.full
def test_every_sync_of_a_rotation(work: Path, report: Report) -> None:
    kill_at_every_sync(work, report, "encryption", "rotate", "--topic", "t")


@pytest.mark.full
def test_every_sync_of_a_new_root_key(work: Path, report: Report) -> None:
    kill_at_every_sync(work, report, "encryption", "rotate-root")


@pytest.mark.full
def test_every_sync_of_an_erasure(work: Path, report: Report) -> None:
    kill_at_every_sync(work, report, "erase", "--topic", "t", "--key", KEY.decode(), "--retire-keys")
