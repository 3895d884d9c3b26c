"""`ottla migrate compare`: planted differences, and what it must not take for one."""

import shutil
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from staging import TIME_MS, Row, Side, migrate, ottla, reported, rows

from harness.old_kafka import KafkaCluster
from harness.waiting import LIMIT_S, until

EAGER_CLEANER = {"log.cleaner.backoff.ms": "200", "log.retention.check.interval.ms": "200"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "max.compaction.lag.ms": "100"}


def differences(report: Any) -> list[tuple[str, str, int | None, int | None]]:
    """Kind, topic, partition and offset of each."""
    assert report["difference_count"] == len(report["differences"]) and not report["unread"], report
    return [(one["kind"], one["topic"], one["partition"], one["offset"]) for one in report["differences"]]


def test_one_record_one_gap_one_offset(work: Path) -> None:
    """A changed record, a record that is missing in the middle, and a wrong offset of a group, each by itself."""
    with KafkaCluster(work / "kafka", "4.4.0") as kafka, ottla(work, "target", EAGER_CLEANER) as broker:
        source, target = Side(kafka.bootstrap), Side(broker.bootstrap)
        for side, batching in ((source, {"compression.type": "zstd"}), (target, {"batch.num.messages": 7})):
            side.create("orders", 3)
            side.write("orders", dict.fromkeys(range(3), rows(1000)), batching)
            side.commit("billing", "orders", {0: 10, 1: 20})
        same = reported("compare", source, target)
        assert same["ok"] and (same["equal_records"], same["equal_group_offsets"]) == (3000, 2), same
        assert migrate(0, "compare", source, target).endswith("The clusters match.\n")

        changed = rows(1000)
        changed[617] = changed[617]._replace(value="value-6l7")
        for side, records in ((source, rows(1000)), (target, changed)):
            side.create("changed")
            side.write("changed", {0: records})
        assert differences(reported("compare", source, target)) == [("value", "changed", 0, 617)]
        assert "changed-0, offset 617: value: 9 bytes on the source" in migrate(1, "compare", source, target)

        _lose_offset_40(source, target)
        assert differences(reported("compare", source, target, "--topics", "gap")) == [("missing", "gap", 0, 40)]

        target.commit("billing", "orders", {1: 21})
        wrong = reported("compare", source, target, "--topics", "orders")
        assert differences(wrong) == [("group-offset", "orders", 1, None)] and wrong["equal_records"] == 3000, wrong
        assert "group billing, orders-1: group-offset: 20 on the source, 21" in migrate(1, "compare", source, target)
        migrate(0, "compare", source, target, "--exclude", "__.*,changed,gap", "--no-groups")


def _lose_offset_40(source: Side, target: Side) -> None:
    """Only compaction leaves a gap. It explains the gap until the topic is no longer compacted."""
    records = rows(100)
    records[50] = records[50]._replace(key=records[40].key)
    source.create("gap")
    target.create("gap", settings=COMPACTED)
    for side in (source, target):
        side.write("gap", {0: records})

    def compacted() -> Any:
        for side in (source, target):
            side.write("gap", {0: [Row(f"later-{len(records)}", "", TIME_MS + len(records) * 1000)]})
        records.append(records[0])
        report = reported("compare", source, target, "--topics", "gap")
        assert report["ok"], report
        return report["not_compared"]

    assert until("compaction", compacted)[0]["why"].startswith("1 record on one side only: removed by compaction")
    policy = ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SET)
    topic = ConfigResource(ResourceType.TOPIC, "gap", incremental_configs=[policy])
    target.admin().incremental_alter_configs([topic])[topic].result(LIMIT_S)
    until("the new policy",
          lambda: target.admin().describe_configs([topic])[topic].result()[policy.name].value == "delete")


def test_old_formats_are_compared_by_records(work: Path) -> None:
    """Kafka 2.8 holds v1 and v0, compressed and not, and the target the same records as v2. v0 has no timestamps."""
    with KafkaCluster(work / "kafka", "2.8.2") as kafka, ottla(work, "target") as broker:
        source, target = Side(kafka.bootstrap), Side(broker.bootstrap)
        for topic, version in (("v1", "0.10.2"), ("v0", "0.9.0")):
            source.create(topic, 2, {"message.format.version": version})
            target.create(topic, 2)
            for side in (source, target):
                side.write(topic, {0: rows(500)}, {"compression.type": "gzip"})
                side.write(topic, {1: rows(500)})
        v1 = reported("compare", source, target, "--topics", "v1")
        assert v1["ok"] and v1["equal_records"] == 1000 > v1["equal_by_bytes"], v1
        v0 = reported("compare", source, target, "--topics", "v0", "--max-differences", 1)
        assert [one["detail"] for one in v0["differences"]] == [f"-1 on the source, {TIME_MS} on the target"] * 2, v0
        assert v0["difference_count"] == 1000, v0


def test_a_copy_that_goes_on(work: Path) -> None:
    """A copy of a data directory has the same bytes, with markers and large batches. Then each side goes on."""
    first, second = ottla(work, "source"), ottla(work, "target")
    with first:
        _fill(Side(first.bootstrap))
    shutil.copytree(first.data, second.data, ignore=shutil.ignore_patterns("*.sock"))
    with first, second:
        source, target = Side(first.bootstrap), Side(second.bootstrap)
        same = reported("compare", source, target)
        assert same["ok"] and same["equal_records"] == same["equal_by_bytes"] == 100 * 10 + 3 + 4, same
        assert (same["partitions"], same["not_compared"]) == (101, []), same
        for action in ("check", "compare"):
            assert "the same cluster" in migrate(2, action, source, "--bootstrap-server", source)
        assert "--topics wid: " in migrate(2, "compare", source, target, "--topics", "wid")
        for nothing in (("--groups", "nobody"), ("--exclude", ".*")):
            assert "Inconclusive" in migrate(1, "compare", source, target, *nothing)

        source.admin().delete_records([TopicPartition("wide", 0, 4)])[TopicPartition("wide", 0)].result(LIMIT_S)
        assert "wide-0: offsets 0 to 3: deleted on the source" in migrate(0, "compare", source, target)

        target.write("wide", {1: rows(2)})
        target.admin().delete_records([TopicPartition("wide", 2, 3)])[TopicPartition("wide", 2)].result(LIMIT_S)
        target.commit("readers", "wide", {1: 12})
        expected = [("log-end", "wide", 1, 10), ("log-start", "wide", 2, 0), ("group-offset", "wide", 1, None)]
        assert differences(reported("compare", source, target)) == expected
        assert differences(reported("compare", source, target, "--while-mirroring")) == expected
        gone_on = reported("compare", source, target, "--after-stop")
        subjects = [one["subject"] for one in gone_on["not_compared"]]
        assert gone_on["ok"] and subjects == ["group readers", "wide-0", "wide-1", "wide-2"], gone_on

        source.write("wide", {1: [Row("late", "")], 3: [Row("late", "")]})
        source.create("late")
        late = [("topic", "late", None, None), ("key", "wide", 1, 10), ("log-end", "wide", 3, 10)]
        assert differences(reported("compare", source, target, "--after-stop")) == late


def _fill(side: Side) -> None:
    side.create("wide", 100, {"max.message.bytes": "9000000"})
    side.write("wide", dict.fromkeys(range(100), rows(10)))
    # Larger than the share of a partition in a fetch.
    side.write("wide", dict.fromkeys((5, 6, 70), [Row("large", "x" * 3_000_000)]), {"message.max.bytes": 1 << 23})
    side.commit("readers", "wide", {1: 5})
    side.create("paid")
    producer = Producer({**side.kafka(), "transactional.id": "pay"})
    producer.init_transactions(LIMIT_S)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("paid", "value", partition=0)
        assert producer.flush(LIMIT_S) == 0
        end(LIMIT_S)
    until("both markers", lambda: _end_of(side, "paid") == 4)


def _end_of(side: Side, topic: str) -> int:
    return int(reported("check", side, "--topics", topic, "--rate", 1)["offsets"])
