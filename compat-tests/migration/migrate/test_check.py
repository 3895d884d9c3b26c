"""`ottla migrate check` against real Kafka 2.8, 3.9 and 4.4, with planted findings."""

import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from staging import Side, migrate, ottla, reported, rows

from harness.data_incidents import UNVERIFIED
from harness.old_kafka import KafkaCluster
from harness.report import log
from harness.teller import Teller
from harness.waiting import LIMIT_S, until

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "super.users": "User:ANONYMOUS"}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
HOUR_MS = 3_600_000


def findings(*words: object) -> dict[str, dict[str, list[str]]]:
    """The items of each finding of a check, by its code."""
    report = reported("check", *words)
    assert report["ok"] == all(one["level"] != "blocker" for one in report["findings"]), report
    return {one["code"]: one["items"] for one in report["findings"]}


def transaction(side: Side, topic: str, is_coordinated: bool, age_ms: int = 0) -> str:
    """Opens a transaction at offset 0 of a new topic. Returns the item by which a check names it."""
    side.create(topic)
    teller = Teller(f"{topic}-teller", new=False, timeout_ms=600_000)
    until("a coordinator", lambda: teller.coordinator(side.bootstrap) and teller.register(side.bootstrap) == 0)
    assert not is_coordinated or teller.add(side.bootstrap, topic, 0) == 0
    batch = teller.batch(topic, 0, ["open"], int(time.time() * 1000) - age_ms)
    assert teller.deliver(side.bootstrap, topic, 0, batch) == 0
    return f"{topic}-0, offset 0, producer {teller.id}"


def test_kafka_2_8(work: Path) -> None:
    """Old formats, plugins, values from brokers, an old client, and transactions without ListTransactions."""
    builder = "principal.builder.class=org.apache.kafka.common.security.auth.DefaultPrincipalBuilder"
    reporter = "kafka.metrics.reporters=kafka.metrics.KafkaCSVMetricsReporter"
    settings = dict(line.split("=") for line in (builder, reporter, "log.cleanup.policy=compact,delete"))
    with KafkaCluster(work, "2.8.2", settings=settings) as kafka:
        source = Side(kafka.bootstrap)
        assert "--topics absent: " in migrate(2, "check", source, "--topics", "absent")
        assert reported("check", source)["topics"] == 0
        assert source.contents() == (set(), set())

        source.create("old", 2, {"message.format.version": "0.10.2", "segment.bytes": "100000", "flush.ms": "5"})
        source.write("old", {1: rows(100)})
        found = findings(source)
        assert found["old-formats"] == {"v1": ["old-1"], "message.format.version=0.10.2": ["old"]}, found
        assert found["security-plugin"] == {builder: ["broker 1"]}, found
        assert found["plugin"] == {reporter: ["broker 1"]}, found
        assert found["refused-value"]["segment.bytes=100000"] == found["no-effect"]["flush.ms=5"] == ["old"], found
        assert found["inherited-settings"] == {"cleanup.policy=compact,delete": ["old"]}, found
        assert {"future-timestamps", "old-request-versions"} <= set(found) and "unchecked" not in found, found

        member = Consumer({**source.kafka(), "group.id": "legacy", "client.id": "sarama"})
        member.subscribe(["old"])
        until("a member", lambda: member.poll(0.1) is None and member.assignment())
        assert list(findings(source)["old-clients"]) == ["group legacy"]
        member.close()

        kafka.tool("kafka-configs", "--bootstrap-server", source, "--alter", "--entity-type", "brokers",
                   "--entity-default", "--add-config", "log.cleanup.policy=delete")
        hanging, recent = transaction(source, "stuck", False, HOUR_MS), transaction(source, "busy", True)
        found = findings(source)
        assert (list(found["hanging-transaction"]), list(found["open-transaction"])) == ([hanging], [recent]), found
        log(migrate(1, "check", source))


def test_kafka_3_9_secured(work: Path) -> None:
    """A login with too few rights, and then enough; users, tokens and ACLs beside a target."""
    settings = {**AUTHORIZER, "sasl.enabled.mechanisms": "SCRAM-SHA-256", "delegation.token.secret.key": "s3cret-key",
                "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": f"{SCRAM};"}
    with KafkaCluster(work, "3.9.1", settings=settings, secured="SASL_PLAINTEXT") as kafka, ottla(work, "new") as new:
        source, target, login = Side(kafka.bootstrap), Side(new.bootstrap), work / "kafka.properties"
        login.write_text(f"bootstrap.servers={kafka.secured_bootstrap}\nsecurity.protocol=SASL_PLAINTEXT\n"
                         f'sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={SCRAM} username="mover" password="pw";\n')
        _add_users(source, "mover", "shop")
        _add_users(target, "mover")
        for topic in ("open", "unreadable", "hidden"):
            source.create(topic)
            source.write(topic, {0: rows(10)})
        source.commit("billing", "open", {0: 3})
        _allow(source, ResourceType.TOPIC, "open", "READ", "DESCRIBE_CONFIGS")
        _allow(source, ResourceType.TOPIC, "unreadable", "DESCRIBE")
        found = findings(login)
        rights = {item.split(",")[0] for item in found["denied"]}
        assert {"Describe on the cluster", "DescribeConfigs on the cluster"} <= rights, found
        for what in ("SCRAM users", "broker settings, plugins and super users"):
            assert found["unchecked"][what] == ["CLUSTER_AUTHORIZATION_FAILED"], found

        _allow(source, ResourceType.BROKER, "kafka-cluster", "DESCRIBE", "DESCRIBE_CONFIGS")
        assert findings(login)["denied"] == {"Describe on topics": ["hidden"], "Read on topics": ["unreadable"],
                                             "DescribeConfigs on topics": ["unreadable"],
                                             "Describe on groups": ["billing"]}
        _compare_says_what_is_denied(login, target)

        _allow(source, ResourceType.GROUP, "*", "DESCRIBE")
        _allow(source, ResourceType.TOPIC, "*", "READ", "DESCRIBE_CONFIGS")
        kafka.tool("kafka-delegation-tokens", "--bootstrap-server", kafka.secured_bootstrap, "--command-config", login,
                   "--create", "--max-life-time-period", -1)
        until("the token", lambda: findings(login)["delegation-tokens"] == {"owners": ["User:mover"]})
        found = findings(kafka.secured_bootstrap, "--source-config", login)
        assert found["scram-users"] == {"mover": ["SCRAM-SHA-256"], "shop": ["SCRAM-SHA-256"]}, found
        assert found["delegation-tokens"] == {"owners": ["User:mover"]}, found
        assert "super-users" in found and not {"denied", "unchecked", "kerberos"} & set(found), found
        assert "s3cret-key" not in migrate(0, "check", login)

        found = findings(login, "--target", target, "--topics", "open")
        assert list(found["missing-users"]) == ["shop"] and "scram-users" not in found, found
        assert list(found["topic-clash"]) == ["open"] and list(found["no-authorizer"]) == ["8 ACLs"], found
        log(migrate(1, "check", login, "--target", target))


def _compare_says_what_is_denied(login: Path, target: Side) -> None:
    for topic in ("open", "unreadable", "hidden"):
        target.create(topic)
        target.write(topic, {0: rows(10)})
    assert {it["kind"] for it in reported("compare", login, target)["differences"]} == {"acl"}
    report = reported("compare", login, target, "--no-acls")
    assert not report["ok"] and (report["difference_count"], report["equal_records"]) == (0, 10), report
    assert [one["subject"] for one in report["unread"]] == ["hidden", "group billing", "unreadable-0, offsets 0 to 9"]


def _add_users(side: Side, *names: str) -> None:
    credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    users: list[Any] = [UserScramCredentialUpsertion(name, credential, b"pw") for name in names]
    for added in side.admin().alter_user_scram_credentials(users).values():
        added.result(LIMIT_S)


def _allow(side: Side, kind: ResourceType, name: str, *operations: str) -> None:
    acls = [AclBinding(kind, name, ResourcePatternType.LITERAL, "User:mover", "*", AclOperation[operation],
                       AclPermissionType.ALLOW) for operation in operations]
    for created in side.admin().create_acls(acls).values():
        created.result(LIMIT_S)
    # Kafka's controller answers before the broker knows them.
    made = AclBindingFilter(kind, name, ResourcePatternType.LITERAL, None, None, AclOperation.ANY,
                            AclPermissionType.ANY)
    until("the ACLs", lambda: len(side.admin().describe_acls(made).result(LIMIT_S)) == len(acls))


def test_kafka_4_4(work: Path) -> None:
    """Size and time, a share group, and a transaction that hangs beside one that is only open."""
    with KafkaCluster(work, "4.4.0", settings=UNVERIFIED) as kafka:
        source = Side(kafka.bootstrap)
        source.create("jobs", 4)
        source.write("jobs", dict.fromkeys(range(4), [row._replace(value="x" * 1000) for row in rows(2500)]))
        measured = reported("check", source)
        assert measured["ok"] and source.contents() == ({"jobs"}, set()), measured
        assert (measured["partitions"], measured["offsets"]) == (4, 10_000), measured
        assert 10_000_000 < measured["bytes"] <= measured["rate"]["sample_bytes"] < 20_000_000, measured
        given = reported("check", source, "--rate", "1KB")
        assert (given["copy_ms"], given["rate"]["sample_bytes"]) == (measured["bytes"], None), given

        kafka.tool("kafka-configs", "--bootstrap-server", source, "--alter", "--entity-type", "groups", "--entity-name",
                   "workers", "--add-config", "share.auto.offset.reset=earliest")
        kafka.tool("kafka-console-share-consumer", "--bootstrap-server", source, "--group", "workers", "--topic",
                   "jobs", "--max-messages", 1)
        hanging = transaction(source, "stuck", False)
        transaction(source, "busy", True, HOUR_MS)
        found = findings(source)
        assert list(found["share-groups"]) == ["workers"] and list(found["hanging-transaction"]) == [hanging], found
        assert not {"open-transaction", "old-request-versions", "old-formats", "unchecked"} & set(found), found
        log(migrate(1, "check", source))

        kafka.tool("kafka-transactions", "--bootstrap-server", source, "abort", "--topic", "stuck", "--partition", 0,
                   "--start-offset", 0)
        migrate(0, "check", source)
