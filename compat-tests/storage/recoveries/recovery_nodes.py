"""A node with an authorizer, a schema registry and a tier, and the commands that take it back in time."""

import json
import os
import shutil
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness.broker import Broker, free_ports
from harness.cli import combined_output, node_flags, ottla, run
from harness.fixture import ClusterFixture
from harness.raw_client import RawClient
from harness.sasl import SaslBroker
from harness.waiting import until
from harness.web import Web

DAY_MS = 86_400_000
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.ms": "100"}
SECURED = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
           "super.users": "User:ANONYMOUS;User:admin", "offsets.topic.num.partitions": "1",
           "transaction.state.log.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
           "auto.create.topics.enable": "false"}
SASL = {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "plain.sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw";',
        "scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;"}
EAGER = {"ottla.console.listener": "", "mirror.metadata.refresh.interval.ms": "200",
         "ottla.mirror.stop.quiet.ms": "200", "log.retention.check.interval.ms": "200",
         "remote.log.manager.task.interval.ms": "100", "ottla.tier.restore.point.interval.ms": "500",
         "ottla.tier.delete.delay.ms": "500"}


def online(node: Broker, *words: object, given: str = "", code: int = 0) -> str:
    return combined_output(*words, "--bootstrap-server", node.bootstrap, given=given, code=code)


def shown(node: Broker, *words: object) -> str:
    """The output of a command, which may fail."""
    return ottla(*words, "--bootstrap-server", node.bootstrap, code=None)


def offline(node: Broker, *words: object, code: int = 0) -> str:
    return combined_output(*words, *node_flags(node), code=code, program=node.target.program)


def create(node: Broker, topic: str, settings: Mapping[str, str] | None = None, *options: str) -> None:
    online(node, "topics", "create", topic, *(f"--config={key}={value}" for key, value in (settings or {}).items()),
           *options)


def write(node: Broker, topic: str, count: int = 3, age_ms: int = 0) -> None:
    """Record N has the key `key-N`, and a batch of its own."""
    records = ({"key": f"key-{number}", "value": f"value-{number}", "partition": 0,
                "timestamp": int(time.time() * 1000) - age_ms} for number in range(count))
    ClusterFixture(node.bootstrap).produce(topic, records, batch_num_messages=1, enable_idempotence=True)


def values(node: Broker, topic: str) -> list[str]:
    """All records of a topic; none if it does not exist."""
    return shown(node, "consume", topic, "--until", "end").splitlines()


def setting(node: Broker, topic: str, key: str) -> str | None:
    resource = {"resource_type": 2, "resource_name": topic, "configuration_keys": [key]}
    (result,) = call(node, "DescribeConfigs", 1, resources=[resource], include_synonyms=False)["results"]
    return next((str(config["value"]) for config in result["configs"]), None)


def call(node: Broker, api: str, version: int, /, **fields: Any) -> Any:
    with RawClient(node.bootstrap) as client:
        return client.call(api, version, **fields)


def restorable_ends(node: Broker) -> dict[str, int]:
    """Where partition 0 of each topic would end after `restore-cluster` to this node, whose ID is 1."""
    printed = ottla("restore-cluster", "--brokers", "1", "--dry-run", "--json", *node_flags(node), code=None)
    statement = json.loads(printed or "{}")
    return {topic["name"]: topic["partitions"][0]["end"] for topic in statement.get("topics", [])}


def await_restore_point(node: Broker) -> None:
    """Waits until a restore point has all changes so far, and every record that goes into the bucket."""
    def end(topic: str) -> int:
        return int(online(node, "kafka-get-offsets", "--topic-partitions", f"{topic}:0").split(":")[-1])

    marker = f"marker-{time.monotonic_ns()}"
    create(node, marker, TIERED)
    write(node, marker, 1)
    topics = until("a restore point", lambda: restorable_ends(node), lambda ends: ends.get(marker) == 1)
    uploaded = [topic for topic in topics if setting(node, topic, "remote.storage.enable") == "true"
                or setting(node, topic, "cleanup.policy") == "compact"]
    ends = {topic: end(topic) for topic in uploaded}
    until("all uploads", lambda: restorable_ends(node), lambda found: all(found.get(it, 0) >= ends[it] for it in ends))


class SingleNode(SaslBroker):
    """Clients of `bootstrap` are super users. The listener SASL has the super user `admin`, and SCRAM users."""

    def __init__(self, work: Path, *, tier: bool = True, encrypted: bool = False, kind: str = "ottla") -> None:
        super().__init__(kind, work, {"SASL": SASL})
        work.mkdir(parents=True, exist_ok=True)
        self.settings.update(SECURED)
        self.bucket = work / "bucket"
        self.backups = 0
        if kind == "kafka":
            return
        self.settings.update({**EAGER, "ottla.registry.listener": f"{self.host}:{free_ports(1)[0]}",
                              "ottla.http.login.listeners": "SASL"})
        if tier:
            self.bucket.mkdir()
            self.settings["ottla.tier.url"] = f"file://{self.bucket}"
        if encrypted:
            (work / "root.key").write_text(os.urandom(32).hex())
            self.settings["ottla.encryption.root.key"] = f"file:{work / 'root.key'}"

    @property
    def registry(self) -> Web:
        return Web(f"http://{self.settings['ottla.registry.listener']}", "Basic YWRtaW46cHc=")

    def register(self, subject: str, name: str) -> int:
        """Registers an Avro record with this name, and returns its ID."""
        schema = {"type": "record", "name": "Event", "fields": [{"name": name, "type": "int", "default": 0}]}
        return int(self.registry.post(f"/subjects/{subject}/versions", {"schema": json.dumps(schema)}).ok()["id"])

    def schema(self, number: int) -> str | None:
        """The name that the schema with this ID was registered with."""
        response = self.registry.get(f"/schemas/ids/{number}")
        return str(json.loads(response.json["schema"])["fields"][0]["name"]) if response.status == 200 else None

    def can_log_in(self, user: str, password: str) -> bool:
        return self.as_user(user, password, "cluster-id")[0] == 0

    def as_user(self, user: str, password: str, *words: str) -> tuple[int, str, str]:
        file = self.work / f"{user}.properties"
        file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
                        f"sasl.username={user}\nsasl.password={password}\n")
        done = run(*words, "--bootstrap-server", self.address("SASL"), "--command-config", file, code=None)
        return done.returncode, done.stdout, done.stderr

    def back_up(self) -> Path:
        self.backups += 1
        backup = self.work / f"backup-{self.backups}"
        offline(self, "backup", backup)
        if (self.data / "key-ring").exists():
            shutil.copy(self.data / "key-ring", backup.with_suffix(".ring"))
        return backup

    def lose_disk(self) -> None:
        self.kill()
        shutil.rmtree(self.data)

    def restore(self, backup: Path) -> str:
        """Replaces the data with a backup, and starts the node. Returns what `ottla restore` printed."""
        self.lose_disk()
        said = combined_output("restore", backup, self.data)
        if backup.with_suffix(".ring").exists():
            shutil.copy(backup.with_suffix(".ring"), self.data / "key-ring")
        self.start()
        return said

    def await_adoption(self, topic: str) -> None:
        """Waits until the tiered topic is served again."""
        until(f"{topic} is adopted", lambda: values(self, topic))
