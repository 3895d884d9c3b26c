"""Three secured nodes: an export from Apache Kafka, many topics, and a directory that every node applies at startup."""

import os
import re
import subprocess
import time
from pathlib import Path
from typing import Any

from applying import FILES, ottla, plan, read, run, state, write
from confluent_kafka import admin

from harness.broker import Broker, Target
from harness.operated import OperatedCluster
from harness.raw_client import RawClient
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site, password

KAFKA = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
         "super.users": "User:ANONYMOUS"}
TOPICS = {
    "orders": (6, {"retention.ms": "86400000", "compression.type": "zstd", "min.insync.replicas": "1"}),
    "state": (2, {"cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0.1"}),
    ".hidden": (1, {}), "README": (1, {"message.timestamp.type": "LogAppendTime"}),
}
ACLS = [
    ("TOPIC", "orders", "LITERAL", "User:CN=billing,O=Müller", "*", "READ", "ALLOW"),
    ("TOPIC", "sales-", "PREFIXED", "User:*", "10.0.0.1", "WRITE", "DENY"),
    ("GROUP", "*", "LITERAL", "User:billing", "*", "ALL", "ALLOW"),
    ("TRANSACTIONAL_ID", "tx-", "PREFIXED", "User:billing", "*", "DESCRIBE", "ALLOW"),
    ("BROKER", "kafka-cluster", "LITERAL", "User:ops", "*", "ALTER", "ALLOW"),
]
SETTINGS = [
    "--entity-type users --entity-name billing --add-config producer_byte_rate=1048576,request_percentage=12.5",
    "--entity-type users --entity-default --entity-type clients --entity-name app --add-config consumer_byte_rate=9999",
    "--entity-type ips --entity-name 10.0.0.1 --add-config connection_creation_rate=5",
    "--entity-type groups --entity-name workers --add-config share.auto.offset.reset=earliest",
]


def kafka_configs(words: str, *connection: str | Path) -> str:
    tool = Path(os.environ["OTTLA_KAFKA_SCRIPTS"]) / "tool"
    return subprocess.check_output([tool, "kafka-configs", *words.split(), *connection], text=True, timeout=300)


def described(client: Any, *connection: str | Path) -> dict[str, Any]:
    """A cluster as librdkafka and Kafka's own tool see it."""
    listed = client.list_topics(timeout=LIMIT_S).topics
    topics = {name: topic for name, topic in listed.items() if not name.startswith("_")}
    resources = [*(admin.ConfigResource("TOPIC", name) for name in topics), admin.ConfigResource("GROUP", "workers")]
    own = (admin.ConfigSource.DYNAMIC_TOPIC_CONFIG.value, admin.ConfigSource.GROUP_CONFIG.value)
    settings = {resource.name: {key: it.value for key, it in found.result(LIMIT_S).items() if it.source in own}
                for resource, found in client.describe_configs(resources).items()}
    acls = client.describe_acls(admin.AclBindingFilter("ANY", None, "ANY", None, None, "ANY", "ANY")).result(LIMIT_S)
    kinds = ("users", "users --entity-type clients", "ips")
    quotas = "".join(kafka_configs(f"--describe --entity-type {kind}", *connection) for kind in kinds)
    return {"sizes": {name: (len(it.partitions), len(it.partitions[0].replicas)) for name, it in topics.items()},
            "settings": settings, "acls": sorted(map(repr, acls)),
            "quotas": sorted(sorted(re.split("[ ,]+", line)) for line in quotas.splitlines() if "Quota" in line)}


def test_export_from_kafka(work: Path) -> None:
    with Broker(Target.from_env("kafka"), work, KAFKA) as kafka, Site(work / "ottla", 3, tls=True) as site:
        source, at_kafka = admin.AdminClient({"bootstrap.servers": kafka.bootstrap}), ("-B", kafka.bootstrap)
        new = [admin.NewTopic(name, count, 1, config=config) for name, (count, config) in TOPICS.items()]
        for done in (source.create_topics(new) | source.create_acls([admin.AclBinding(*it) for it in ACLS])).values():
            done.result(LIMIT_S)
        for words in SETTINGS:
            kafka_configs(f"--alter {words}", "--bootstrap-server", kafka.bootstrap)
        expected = described(source, "--bootstrap-server", kafka.bootstrap)
        assert [len(expected[kind]) for kind in ("sizes", "acls", "quotas")] == [4, 5, 3]
        assert expected["settings"]["workers"] == {"share.auto.offset.reset": "earliest"}

        files = work / "files"
        ottla("export-config", files, *at_kafka)
        ottla("apply", files, "--dry-run", "--prune", *at_kafka)
        run(site, "apply", files, "--prune", "--yes")
        plan(site, files, "--prune", code=0)
        login = ("--bootstrap-server", site.bootstrap, "--command-config", site.client_properties())
        assert described(site.admin(), *login) == expected
        assert state(site, "--skip", "schemas") == read(files)

        # The other direction: every kind of change, on Kafka.
        write(files, {"orders.properties": "partitions=8\nretention.ms=2d", "new.txt": "v", "quotas.json": "[]",
                      "groups/workers.properties": "share.delivery.count.limit=3", "acls.json": FILES["acls.json"],
                      "policies.json": FILES["policies.json"]})
        (files / "state.properties").unlink()
        flags = ("--prune", "--yes", "--delete-records=state", *at_kafka)
        assert "does not support topic policies" in ottla("apply", files, *flags, code=1).stderr
        assert described(source, "--bootstrap-server", kafka.bootstrap) == expected
        ottla("apply", files, "--skip", "policies", *flags)
        ottla("apply", files, "--skip", "policies", "--dry-run", *flags)
        changed = described(source, "--bootstrap-server", kafka.bootstrap)
        assert (changed["sizes"]["orders"], changed["settings"]["orders"]) == ((8, 1), {"retention.ms": "172800000"})
        assert "state" not in changed["sizes"] and (changed["quotas"], len(changed["acls"])) == ([], 3)


def test_five_thousand_topics(work: Path, report: Report) -> None:
    text = "partitions=1\nreplication.factor=3\nretention.ms=3d\n"
    files = write(work / "files", {f"topic-{number}.properties": text for number in range(5000)})
    # The harness shortens these for tests of failover.
    defaults = {"broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "30000"}
    with Site(work, 3, defaults, tls=True) as site:
        began = time.monotonic()
        assert "Applied 5,000 changes." in run(site, "apply", files)
        took_s = time.monotonic() - began
        report.figure("apply_5000_topics", round(took_s, 1), "s")
        plan(site, files, "--prune", code=0)
        assert sum(name.startswith("topic-") for name in site.admin().list_topics(timeout=LIMIT_S).topics) == 5000
        assert took_s < 60


class ApplyingTarget(Target):
    """Starts a node with `--apply`."""

    def __init__(self, target: Target, directory: Path) -> None:
        super().__init__(target.kind, target.program)
        self.target, self.directory = target, directory

    def command(self, broker: Broker) -> list[str]:
        return [*self.target.command(broker), "start", "--apply", str(self.directory)]


def test_ending_encryption(work: Path) -> None:
    """The command and the broker's log both warn."""
    warning = "line 1: ottla.encrypt=false turns off encryption for topic t: new records are stored unencrypted"
    (work / "root.key").write_text(ottla("encryption", "new-root-key").stdout)
    (work / "root.key").chmod(0o600)
    files = write(work / "files", {"t.properties": "ottla.encrypt=true"})
    with Site(work, settings={"ottla.encryption.root.key": f"file:{work}/root.key"}) as site:
        assert "unencrypted" not in run(site, "apply", files)
        write(files, {"t.properties": "ottla.encrypt=false"})
        assert warning in run(site, "apply", files, "--dry-run", code=3)
        node = site.node(1)
        node.stop()
        node.target = ApplyingTarget(node.target, files)
        node.start()
        until("the files are applied", lambda: "applied the files in" in node.log.read_text())
        assert warning in node.log.read_text()
        assert plan(site, files, code=0)["warnings"] == []


def test_startup(work: Path) -> None:
    """All nodes apply the directory at once. Then one restarts with a changed file, and one with an invalid file."""
    files = write(work / "files", FILES)
    site = Site(work, 3, secured=True)
    profile = f"schema.registry.url={site.url('registry')}\nbasic.auth.user.info=admin:{password('admin')}\n"
    write(work, {"registry.properties": profile})
    for node in site.nodes:
        node.target = ApplyingTarget(node.target, files)
        node.env["OTTLA_PROFILE"] = str(work / "registry.properties")

    def await_log(number: int, text: str, count: int = 1) -> None:
        until(text, lambda: site.node(number).log.read_text().count(text) == count, limit_s=180)

    with site:
        for number in (1, 2, 3):
            await_log(number, "applied the files in")
        plan(site, files, code=0)
        site.node(2).stop()
        write(files, {"dlq.orders.properties": FILES["dlq.orders.properties"] + "partitions=4"})
        site.node(2).start()
        await_log(2, "applied the files in", 2)
        plan(site, files, code=0)
        site.node(3).stop()
        write(files, {"acls.json": "{}"})
        site.node(3).start()
        await_log(3, "acls.json: line 1: expected a JSON array")
        assert site.ottla("consume", "orders", "--until", "end", "--decode") == '{"total":{"cents":250}}\n'


def test_during_a_reassignment(work: Path) -> None:
    """The replica that is being removed does not count towards the replication factor."""
    files = write(work / "files", {"moving.properties": "replication.factor=1\nretention.ms=30d\n"})
    with OperatedCluster(work, 1, brokers=1) as cluster:
        cluster.create("moving", replicas=[1])
        cluster.node(2).stop()
        RawClient(cluster.entry.bootstrap).reassign("moving", {0: [2]})
        until("the replica is being added", lambda: cluster.brokers_of("moving") == {1, 2})
        cluster.ottla("apply", files)
        cluster.ottla("export-config", work / "export")
        exported = read(work / "export")["moving.properties"].split()
        assert "replication.factor=1" in exported and "retention.ms=2592000000" in exported
