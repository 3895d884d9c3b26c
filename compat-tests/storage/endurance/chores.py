"""What operators and applications do again and again during the soak."""

import os
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from streams import Worker

from harness.waiting import LIMIT_S, until
from harness.web import Site

PAGES = ("/", "/topics", "/topics/by-time", "/groups", "/schemas")
ROOT_KEY_ROUNDS = 5


def ottla(*words: str) -> str:
    """Runs a command that does not contact the cluster."""
    ended = subprocess.run([os.environ["OTTLA_BIN"], *words], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, f"ottla {words[0]}: {ended.stdout}{ended.stderr}"
    return ended.stdout


class Chores(Worker):
    """Each step is a round in which every feature is used. No round runs while `lock` is held.

    `retirement_s` is how long the latest re-encryption of the largest topic took.
    """

    step_limit_s = 4 * LIMIT_S  # a round runs up to four jobs

    def __init__(self, site: Site, source: Site, pause_s: float) -> None:
        super().__init__()
        self.site, self.pause_s, self.rounds, self.lock = site, pause_s, 0, threading.Lock()
        self.retirement_s = 0.0
        site.ottla("policies", "create", "scratch", "--topics", "scratch-.*", "--partitions", "..8")
        site.ottla("configs", "set", "--default-user", "producer_byte_rate=100000000")
        site.ottla("topics", "create", "people", "--config", "cleanup.policy=compact")
        site.ottla("topics", "create", "validated", "--config", "confluent.value.schema.validation=true",
                   "--config", "retention.ms=60000")
        site.ottla("cluster-mirrors", "create", "soak", "--mirror-config", str(source.client_properties()))
        site.ottla("cluster-mirrors", "start", "soak", "--topics", "mirrored")
        until("the mirrored topic", lambda: "mirrored" in site.ottla("topics", "list"))

    def step(self) -> None:
        with self.lock:
            with self._scratch_topic() as topic:
                self._use_http(topic)
                self._use_validation()
                self._use_access_control(topic)
                assert self.site.ottla("consume", topic, "--group", topic, "--from-beginning", "-n", "1") == '"one"\n'
            self._change_keys()
            self._back_up()
            self.rounds += 1
        self.stopping.wait(self.pause_s)

    def await_healthy(self) -> None:
        """Waits until `ottla status` finds no problem."""
        command = [os.environ["OTTLA_BIN"], "status", "--command-config", str(self.site.client_properties())]
        until("a healthy cluster", lambda: subprocess.run(command, capture_output=True, text=True, check=False),
              lambda ended: ended.returncode == 0, limit_s=3 * LIMIT_S)

    @contextmanager
    def _scratch_topic(self) -> Iterator[str]:
        topic = f"scratch-{self.rounds}"
        self.site.ottla("topics", "create", topic, "--partitions", "3")
        yield topic
        self.site.ottla("topics", "delete", topic, "--yes")

    def _use_http(self, topic: str) -> None:
        with closing(self.site.registry()) as registry:
            registry.post(f"/subjects/{topic}/versions", {"schema": '"string"'}).ok()
            registry.delete(f"/subjects/{topic}").ok()
            registry.delete(f"/subjects/{topic}?permanent=true").ok()
        with closing(self.site.rest()) as rest:
            until("the record", lambda: rest.post(f"/topics/{topic}", {"records": [{"value": "one"}]},
                                                  kind="application/vnd.kafka.json.v2+json").status == 200)
        with closing(self.site.web("console")) as console:
            assert [console.get(page).status for page in PAGES] == [200] * len(PAGES)

    def _use_validation(self) -> None:
        with closing(self.site.rest()) as rest:
            valid = {"value_schema": '"string"', "records": [{"value": "one"}]}
            until("the valid record", lambda: rest.post("/topics/validated", valid,
                                                        kind="application/vnd.kafka.avro.v2+json").status == 200)
        assert "schema" in self.site.ottla("produce", "validated", given=b"invalid\n", code=1)

    def _use_access_control(self, name: str) -> None:
        self.site.ottla("users", "create", name, "--password", "a-long-password")
        self.site.ottla("roles", "create", name, "--preset", "reader", "--prefix", name, "--yes")
        self.site.ottla("roles", "delete", name, "--yes")
        self.site.ottla("users", "delete", name, "--yes")

    def _change_keys(self) -> None:
        site, receipt = self.site, str(self.site.work / "receipt.json")
        if self.rounds % ROOT_KEY_ROUNDS == 0:
            keys = site.work / "root.key"
            keys.write_text(ottla("encryption", "new-root-key") + keys.read_text())
            self.site.ottla("encryption", "rotate-root")
        self.site.ottla("encryption", "rotate", "by-time")
        topic, began = ("by-time", "tiered", "compacted")[self.rounds % 3], time.monotonic()
        self.site.ottla("encryption", "retire", topic, "--yes")
        if topic == "by-time":
            self.retirement_s = time.monotonic() - began
        site.ottla("produce", "people", "--key-separator", ":", given=b"stays:1\nleaves:2\n")
        self.site.ottla("erase", "people", "--key", "leaves", "--receipt", receipt, "--yes")
        os.unlink(receipt)
        assert set(site.ottla("consume", "people", "--until", "end").split()) == {"1"}

    def _back_up(self) -> None:
        backup = self.site.work / "backup"
        ottla("backup", "--data-dir", str(self.site.node(1).data), str(backup))
        shutil.rmtree(backup)
