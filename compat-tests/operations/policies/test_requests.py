"""Every Kafka request that creates, changes or deletes a topic obeys the policies."""

import json
import struct
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from governed import DAY_MS, SETTING, Futures, accepted, create, enforce, output, policy, topics, violates

from harness import admin_requests
from harness.operated import OperatedCluster, produce, rejected
from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until
from harness.web import Site

SHORT = {"retention.ms": str(DAY_MS)}
LIMITS = policy("limits", "app[.].*", exclude=["app[.]free"], partitions={"min": 2, "max": 4},
                settings={"retention.ms": {"max": DAY_MS}})


def test_creation(site: Site) -> None:
    enforce(site, LIMITS, policy("safe", ".*[.]safe", replication_factor={"min": 2}))
    admin = site.admin()
    for validate_only in (True, False):
        for topic, words in (
            (NewTopic("app.a", 5, 1, config=SHORT), ["policy limits: partitions must be between 2 and 4, not 5"]),
            (NewTopic("app.a", -1, -1, config=SHORT), ["partitions", "not 1"]),
            (NewTopic("app.a", 5, replica_assignment=[[1]] * 5, config=SHORT), ["partitions", "not 5"]),
            (NewTopic("app.a", 2, 1), ["retention.ms must be at most 86400000 (1 d), not 604800000 (7 d)"]),
            (NewTopic("app.a", 2, 1, config={"retention.ms": "-1"}), ["not -1 (unlimited)"]),
            (NewTopic("app.safe", 5, 1, config=SHORT), ["policy limits", "policy safe: replication_factor"]),
        ):
            violates(admin.create_topics([topic], validate_only=validate_only), *words)
    assert topics(site) == {}
    with rejected("error 38", what="an impossible replication factor"):
        create(site, "app.a", replicas=2)
    for name, partitions, settings in (("app.a", 2, SHORT), ("app.free", 9, {}), ("my-app.a", 9, {})):
        create(site, name, settings, partitions=partitions)
    for validate_only in (True, False):
        violates(admin.create_partitions([NewPartitions("app.a", 5)], validate_only=validate_only), "not 5")
    accepted(admin.create_partitions([NewPartitions("app.a", 4)]))
    admin_requests.alter_cluster(site.bootstrap, {"log.retention.ms": str(DAY_MS)})
    create(site, "app.inheriting", partitions=2)
    assert "CreateTopics: POLICY_VIOLATION" in output(site, "refusals")


def test_automatic_creation(site: Site) -> None:
    enforce(site, LIMITS, policy("wide", ".*", partitions={"max": 10}))
    errors: list[KafkaError] = []
    producer = Producer({**site.kafka(), "log_level": 0})
    producer.produce("app.a", b"value", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(LIMIT_S) == 0
    assert [error.code() for error in errors] == [KafkaError.TOPIC_EXCEPTION]
    assert "policy limits: partitions must be between 2 and 4" in output(site, "refusals", "--topic", "app.a")
    assert "topic policy" in site.ottla("produce", "app.b", given=b"value\n", code=1)
    site.ottla("produce", "other", given=b"value\n")
    assert topics(site) == {"other": 1}


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_settings(site: Site) -> None:
    def change(topic: str, operation: str, key: str, value: str | None = None, dry: bool = False) -> Futures:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType[operation])
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        return site.admin().incremental_alter_configs([resource], validate_only=dry)

    def replace(settings: dict[str, str], dry: bool = False) -> Futures:
        return site.admin().alter_configs([ConfigResource("topic", "new", set_config=settings)], validate_only=dry)

    create(site, "old", {"retention.ms": "-1"})
    rules = {"retention.ms": {"max": DAY_MS}, "cleanup.policy": {"allowed": ["delete"]}}
    enforce(site, policy("limits", "old|new", settings=rules),
            policy("both", "both", settings={"cleanup.policy": {"allowed": ["delete,compact"]}}))
    create(site, "new", SHORT)
    create(site, "both", {"cleanup.policy": "compact,delete"})
    for dry in (True, False):
        violates(change("new", "SET", "retention.ms", "-1", dry), "retention.ms must be at most")
        violates(change("new", "DELETE", "retention.ms", None, dry), "not 604800000")
        violates(change("new", "APPEND", "cleanup.policy", "compact", dry), "must be delete, not compact,delete")
        violates(change("both", "SUBTRACT", "cleanup.policy", "delete", dry), "must be compact,delete, not compact")
        violates(replace({"segment.ms": "60000"}, dry), "not 604800000")
    assert admin_requests.own_settings(site.bootstrap, "new") == SHORT
    accepted(replace({**SHORT, "segment.ms": "60000"}))
    # A topic that is older than the policy can be changed, and repaired in steps.
    accepted(change("old", "SET", "segment.ms", "60000"))
    accepted(change("old", "SET", "retention.ms", str(3 * DAY_MS)))
    violates(change("old", "SET", "retention.ms", str(4 * DAY_MS)))
    accepted(change("old", "SET", "retention.ms", str(DAY_MS)))


def test_deletion(site: Site) -> None:
    admin = site.admin()
    for topic in ("kept", "free"):
        create(site, topic)
        produce(site.bootstrap, topic)
    site.ottla("policies", "create", "keep", "--topics", ".*", "--exclude", "free", "--deletion-protection")
    violates(admin.delete_topics(["kept"]))
    assert "deletion protection from policy keep" in site.ottla("topics", "delete", "kept", "--yes", code=1)
    assert delete_by_id(site, "kept") == KafkaError.POLICY_VIOLATION
    assert delete_records(site, "kept") == (KafkaError.POLICY_VIOLATION, -1)
    assert "deletion protection from policy keep" in output(site, "refusals", "--topic", "kept")
    assert "protection" in site.ottla("topics", "delete-records", "kept", "--before", "end", "--yes", code=1)
    accepted(admin.delete_records([TopicPartition("free", 0, 5)]))
    assert delete_by_id(site, "free") == 0
    site.ottla("policies", "set", "keep", "--exclude", "kept")
    assert delete_records(site, "kept") == (0, 5)
    accepted(admin.delete_topics(["kept"]))


def test_internal_topics_are_exempt(site: Site) -> None:
    enforce(site, policy("impossible", ".*", replication_factor={"min": 9}))
    producer = Producer({**site.kafka(), "transactional.id": "t"})
    producer.init_transactions(LIMIT_S)
    until("a schema is registered",
          lambda: site.registry().post("/subjects/s/versions", {"schema": '"string"'}).status == 200)
    assert json.loads(site.ottla("policies", "check", "--json"))["checked"] == 0


def test_three_nodes(work: Path) -> None:
    """Requests through brokers that are not the controller, reassignments, and the balancer."""
    with Site(work, 3) as site:
        create(site, "thin", replicas=[1])
        create(site, "two", replicas=[1, 2])
        site.ottla("policies", "create", "pairs", "--topics", "thin|two|new.*", "--replication-factor", "2")
        for node in site.nodes:
            with rejected("error 44", "replication_factor must be 2, not 3"):
                admin_requests.create_topic(node.bootstrap, "new", [1, 2, 3], {}, 1)
            for replicas in ([1], [1, 2, 3]):
                with rejected("error 44", "replication_factor must be 2"):
                    admin_requests.reassign(node.bootstrap, "two", replicas)
            until("automatic creation fails", lambda: auto_create(node.bootstrap, "new") == KafkaError.TOPIC_EXCEPTION)
        assert "policy pairs" in site.ottla("balance", "--replication-factor", "3", code=1)
        admin_requests.reassign(site.node().bootstrap, "two", [1, 3])
        until("the move", lambda: replicas_of(site, "two") == [1, 3])
        admin_requests.alter_cluster(site.node().bootstrap, {"ottla.drain.brokers": "1"})
        until("a move of the same size", lambda: replicas_of(site, "thin") in ([2], [3]))
        until("the drain", lambda: sorted(replicas_of(site, "two")) == [2, 3])
        admin_requests.reassign(site.node().bootstrap, "thin", [2, 3])


def test_invalid_and_static_values(work: Path) -> None:
    with Site(work, settings={SETTING: json.dumps([LIMITS])}) as site:
        with rejected("error 44", "policy limits"):
            create(site, "app.a")
        with rejected("error 40", "policy limits: unknown field replicas"):
            enforce(site, {**LIMITS, "replicas": 3})
        entry = ConfigEntry(SETTING, "[]", incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("broker", "1", incremental_configs=[entry])
        with pytest.raises(KafkaException, match="cannot be set for one broker"):
            accepted(site.admin().incremental_alter_configs([resource]))
        assert json.loads(site.ottla("policies", "--json")) == [LIMITS]
        # Deleting the last policy must not bring the static value back, also after a restart.
        site.ottla("policies", "delete", "limits", "--yes")
        site.node().stop()
        site.node().start()
        create(site, "app.a")


def test_policies_wait_for_the_upgrade(work: Path) -> None:
    cluster = OperatedCluster(work, 1)
    cluster.format(cluster.entry, "--feature", "ottla.version=4")
    with cluster:
        with rejected("Cannot use topic policies", "ottla upgrade finalize"):
            cluster.ottla("policies create p --topics t --partitions ..1")
        cluster.ottla("upgrade finalize")
        cluster.ottla("policies create p --topics t --partitions ..1")
        cluster.entry.kill()
        cluster.entry.start()
        with rejected("error 44"):
            cluster.create("t", partitions=2)


def replicas_of(site: Site, topic: str) -> list[int]:
    return admin_requests.partitions(site.node().bootstrap)[topic][0]["replica_nodes"]


def auto_create(address: str, topic: str) -> int:
    """The error code for a topic in a Metadata response."""
    response = RawClient(address).call("Metadata", 5, topics=[{"name": topic}], allow_auto_topic_creation=True)
    return response["topics"][0]["error_code"]


def delete_records(site: Site, topic: str) -> tuple[int, int]:
    """Deletes five records from partition 0. Returns the error code and the low watermark."""
    wanted = [{"name": topic, "partitions": [{"partition_index": 0, "offset": 5}]}]
    response = RawClient(site.bootstrap).call("DeleteRecords", 1, topics=wanted, timeout_ms=admin_requests.TIMEOUT_MS)
    (partition,) = response["topics"][0]["partitions"]
    return partition["error_code"], partition["low_watermark"]


def delete_by_id(site: Site, topic: str) -> int:
    """Sends DeleteTopics version 6, which librdkafka lacks. Returns the error code."""
    found = site.admin().describe_topics(TopicCollection([topic]))[topic].result(LIMIT_S).topic_id
    halves = (found.get_most_significant_bits(), found.get_least_significant_bits())
    topic_id = struct.pack(">QQ", *(half % 2**64 for half in halves))
    (result,) = RawClient(site.node().bootstrap).call("DeleteTopics", 6, topics=[{"name": None, "topic_id": topic_id}],
                                                      timeout_ms=admin_requests.TIMEOUT_MS)["responses"]
    assert result["topic_id"] == topic_id
    return int(result["error_code"])
