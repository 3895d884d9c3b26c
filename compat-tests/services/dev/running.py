"""`ottla dev` as a test starts it, with confluent-kafka as its client."""

import json
import os
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient

from harness import cli
from harness.fixture import ClusterFixture, try_produce
from harness.waiting import LIMIT_S, until

PROGRAM = os.environ["OTTLA_BIN"]
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def http(method: str, url: str, body: object = None, **headers: str) -> tuple[int, str]:
    """The status and the text of the answer, also of a refusal."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json", **headers}, method=method)
    try:
        with DIRECT.open(request, timeout=LIMIT_S) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()


def ottla(temporary: Path, *words: str) -> cli.Result:
    """Runs a command to its end."""
    return cli.run(*words, code=None, env={**os.environ, "TMPDIR": str(temporary)})


class Dev(ClusterFixture):
    """A running `ottla dev`."""

    def __init__(self, temporary: Path, *words: str) -> None:
        # An ordinary broker would refuse to start with this variable.
        env = {**os.environ, "TMPDIR": str(temporary), "KAFKA_NUM_PARTITIONS": "none"}
        command = [PROGRAM, "dev", "--free-ports", "--json", "--exit-with-parent", *words]
        self.process = subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        self.addresses: dict[str, Any] = json.loads(self.process.stdout.readline())
        self.directory = Path(self.addresses["data_dir"])
        backoff = {"retry.backoff.ms": 10, "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 100}
        super().__init__(self.addresses["bootstrap_servers"], settings={"log_level": 0, **backoff})

    def fault(self, *words: str) -> Any:
        """Runs `ottla fault`, which must succeed; returns its answer."""
        done = ottla(self.directory.parent, "fault", "--url", self.addresses["faults_url"], "--json", *words)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def hits(self) -> list[int]:
        """How many requests have met each fault."""
        return [fault["hits"] for fault in self.fault("list")["faults"]]

    def leaders(self, topic: str) -> list[int]:
        """The leader of each partition, as a new client is told."""
        partitions = AdminClient(self.kafka()).list_topics(topic, LIMIT_S).topics[topic].partitions
        return [partitions[index].leader for index in sorted(partitions)]

    def send(self, topic: str, value: str, settings: dict[str, Any] | None = None) -> str | None:
        """Produces one record with a new producer; returns the name of its error."""
        (report,) = try_produce(self.producer({"linger.ms": 0, **(settings or {})}), topic, [{"value": value}])
        error = report.error()
        return error.name() if error else None

    def read(self, topic: str, last: str, group: str = "readers") -> list[str]:
        """The values of a topic with one partition, as far as `last`, read in a group."""
        consumer = self.consumer(group, auto_offset_reset="earliest", fetch_error_backoff_ms=10, fetch_wait_max_ms=500)
        values: list[str] = []

        def has_last() -> bool:
            while (message := consumer.poll(0.05)) and (value := message.value()):
                values.append(value.decode())
            return last in values

        consumer.subscribe([topic])
        until(f"the record {last}", has_last)
        consumer.close()
        return values


@contextmanager
def dev(temporary: Path, *words: str) -> Iterator[Dev]:
    """Afterwards it must end at SIGTERM with code 0, without its directory, and with nothing more printed."""
    running = Dev(temporary, *words)
    try:
        yield running
    finally:
        running.process.terminate()
        printed, _ = running.process.communicate(timeout=LIMIT_S)
    assert (running.process.returncode, printed, running.directory.exists()) == (0, "", False)
