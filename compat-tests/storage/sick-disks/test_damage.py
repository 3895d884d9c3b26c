"""Flipped bits, read errors and missing files: repaired from other replicas, or named and skipped on request."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Producer
from sick_cluster import (
    CORRUPT_MESSAGE,
    NO_SCRUBBER,
    SCRUBS_OFTEN,
    SEALS_AT_ONCE,
    SickCluster,
    await_scrubbed,
    damage,
    fetch_error,
    files_of,
    gauges,
    locate,
)

from harness import admin_requests, tiered
from harness.cluster import Node
from harness.operated import rejected
from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.sick_disk import Fault, flip_bit
from harness.volume import ask
from harness.waiting import LIMIT_S, until

# Every read goes to a file.
UNCACHED = {"ottla.tail.cache.bytes": "0"}
SKIP = "skip-damaged --topic orders --partition 0"


@pytest.fixture
def unscrubbed(tmp_path: Path) -> Iterator[SickCluster]:
    """Only a reader finds damage. Node 1 leads `orders`, which is sealed."""
    with SickCluster(tmp_path, 3, settings={**SEALS_AT_ONCE, **NO_SCRUBBER, **UNCACHED}) as cluster:
        cluster.replicated("orders", [1, 2, 3])
        last = cluster.fill("orders")[-1]
        cluster.seal(last)
        cluster.entry = cluster.node(2)
        yield cluster


def value_at(cluster: SickCluster, offset: int) -> bytes:
    return cluster.expected["orders"][offset][1]


def test_a_reader_of_a_flipped_bit_gets_every_record(unscrubbed: SickCluster) -> None:
    path = damage(unscrubbed.node(1), "sealed", value_at(unscrubbed, 50))
    unscrubbed.check_data()
    until("the file is replaced", lambda: not path.exists())
    unscrubbed.healthy_status()
    now = gauges(unscrubbed.node(1))
    assert now["ottla_corrupt_reads_total"] and now["ottla_repaired_ranges_total"] == 1
    assert now["ottla_rebuilt_replicas_total"] == 0
    unscrubbed.verify()


def test_read_errors_on_the_leader_fail_over(unscrubbed: SickCluster) -> None:
    with unscrubbed.disks[1].injected(Fault.FAIL_READS, below=unscrubbed.node(1).data / "records"):
        unscrubbed.check_data()
        until("the leader moves", lambda: unscrubbed.partition("orders")["leader_id"] != 1)
        until("the fault is counted", lambda: gauges(unscrubbed.node(1))["ottla_disk_stalls_total"])
        hits = unscrubbed.disks[1].hits()
        until("the disk is tried again and again", lambda: unscrubbed.disks[1].hits() > hits + 10)
        assert ask(unscrubbed.node(1), "/health/ready").startswith("not ready")
    unscrubbed.healthy_status()
    unscrubbed.verify()


def test_a_node_serves_again_after_read_errors_have_failed_a_flush_of_its_index(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 1, settings={**SCRUBS_OFTEN, **UNCACHED}) as cluster:
        cluster.create("orders")
        cluster.fill("orders")
        with cluster.disks[1].injected(Fault.FAIL_READS, below=cluster.entry.data / "records"):
            until("the flush", lambda: "the index of a log directory is damaged" in cluster.entry.log.read_text())
        until("the rebuild", lambda: "rebuilt the index" in cluster.entry.log.read_text())
        cluster.await_repaired()
        cluster.fill("orders", 5)
        cluster.check_data()
        cluster.verify()


def test_reads_that_hang_on_the_leader_fail_over(unscrubbed: SickCluster) -> None:
    with unscrubbed.disks[1].injected(Fault.HANG_READS):
        unscrubbed.check_data()
        assert unscrubbed.partition("orders")["leader_id"] != 1
    unscrubbed.healthy_status()


def test_a_new_disk_catches_up_from_a_damaged_leader(unscrubbed: SickCluster) -> None:
    damage(unscrubbed.node(1), "sealed", value_at(unscrubbed, 50))
    unscrubbed.node(3).stop()
    shutil.rmtree(unscrubbed.node(3).data)
    unscrubbed.format(unscrubbed.node(3))
    unscrubbed.node(3).start()
    unscrubbed.healthy_status()
    assert locate(unscrubbed.node(3), "values", value_at(unscrubbed, 50)) or locate(
        unscrubbed.node(3), "sealed", value_at(unscrubbed, 50))
    unscrubbed.check_data()


def test_may_stop_protects_the_last_good_copy(unscrubbed: SickCluster) -> None:
    admin_requests.alter_topic(unscrubbed.entry.bootstrap, "orders", {"min.insync.replicas": "1"})
    unscrubbed.node(3).stop()
    damage(unscrubbed.node(1), "sealed", value_at(unscrubbed, 50))
    with unscrubbed.disks[1].injected(Fault.HANG_WRITES, below=unscrubbed.node(1).data / "records"):
        # The repair cannot be written, so node 2 has the only good copy that is available.
        until("the damage is found", lambda: fetch_error(unscrubbed.node(1), "orders", 50))
        until("node 1 leaves", lambda: unscrubbed.partition("orders")["isr_nodes"] == [2])
        assert "orders-0 would have 0 in-sync replicas" in ask(unscrubbed.node(2), "/health/may-stop")


def test_a_damaged_commit_does_not_block_other_groups(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3, settings={**SEALS_AT_ONCE, **NO_SCRUBBER, **UNCACHED}) as cluster:
        cluster.replicated("orders", [1, 2, 3])
        cluster.fill("orders", 10)
        for group, offset in (("the-damaged-group", 3), ("the-damaged-group", 4), ("bystander", 7)):
            cluster.commit_offsets(group, "orders", {0: offset})
        first, second, _ = cluster.partition("__consumer_offsets")["replica_nodes"]
        cluster.seal(b"bystander")
        damage(cluster.node(second), "sealed", b"the-damaged-group")
        cluster.entry = cluster.node(second)
        cluster.node(first).stop()

        def committed(group: str) -> list[int]:
            return [RawClient(node.bootstrap).committed(group, "orders").get("committed_offset")
                    for node in cluster.running()]

        until("the offsets", lambda: 7 in committed("bystander") and 4 in committed("the-damaged-group"))
        until("the repair", lambda: gauges(cluster.node(second))["ottla_repaired_ranges_total"])


@pytest.mark.parametrize("fault", ["value_file", "sealed_file", "missing_files"])
def test_the_scrubber_repairs_a_follower_without_a_reader(tmp_path: Path, fault: str) -> None:
    settings = {**SCRUBS_OFTEN, **({} if fault == "value_file" else SEALS_AT_ONCE)}
    with SickCluster(tmp_path, 3, settings=settings) as cluster:
        cluster.replicated("orders", [1, 2, 3])
        values, follower = cluster.fill("orders"), cluster.node(3)
        if fault == "value_file":
            damage(follower, "values", values[50])
        else:
            cluster.seal(values[-1])
            damage(follower, "sealed", values[50])
        for path in files_of(follower, "sealed") if fault == "missing_files" else []:
            path.unlink()
        cluster.await_repaired()
        now = gauges(follower)
        assert now["ottla_repaired_ranges_total"] and now["ottla_damaged_files_total"]
        assert now["ottla_corrupt_reads_total"] == 0 and cluster.partition("orders")["leader_id"] == 1
        cluster.verify()


def test_without_a_good_copy_status_names_the_offsets_and_a_command_skips_them(tmp_path: Path) -> None:
    # A restarted node that became the leader again would not know of the damage until its next scrub.
    settings = {**SEALS_AT_ONCE, **SCRUBS_OFTEN, **UNCACHED, "auto.leader.rebalance.enable": "false"}
    with SickCluster(tmp_path, 3, settings=settings) as cluster:
        cluster.replicated("orders", [1, 2, 3])
        values = cluster.fill("orders")
        cluster.seal(values[-1])
        cluster.stop()
        for node in cluster.nodes:
            damage(node, "sealed", values[50])
            damage(node, "sealed", values[99])
        cluster.start()
        assert f"ottla {SKIP}" in cluster.await_status("orders-0, offsets 50, 99: the copy on broker")
        until("all rejoin", lambda: all(gauges(node)["ottla_unrepairable_replica_count"] for node in cluster.nodes))
        until("all are in sync", lambda: len(cluster.partition("orders")["isr_nodes"]) == 3)
        leader = cluster.entry = cluster.node(cluster.partition("orders")["leader_id"])
        assert fetch_error(leader, "orders", 50) == CORRUPT_MESSAGE

        away = cluster.node(leader.number % 3 + 1)
        away.stop()
        with rejected(f"broker {away.number} is unavailable", "--force"):
            cluster.ottla(SKIP)
        away.start()
        assert cluster.ottla(SKIP, "--json").split() == ["[[50,50],[99,99]]"]
        del cluster.expected["orders"][99], cluster.expected["orders"][50]
        assert fetch_error(leader, "orders", 50) != CORRUPT_MESSAGE
        # The other replicas follow in their next repair round.
        cluster.await_repaired()
        cluster.check_data()
        cluster.fill("orders", 1)
        assert cluster.messages("orders")[-1].offset() == 100
        assert "Nothing was skipped" in cluster.ottla(SKIP)
        cluster.verify()


@pytest.mark.parametrize("is_commit", [False, True])
def test_skipping_a_marker_hides_nothing_committed_and_shows_nothing_aborted(tmp_path: Path, is_commit: bool) -> None:
    settings = {**SEALS_AT_ONCE, **SCRUBS_OFTEN, **UNCACHED, "transaction.state.log.replication.factor": "1",
                "transaction.state.log.min.isr": "1", "transaction.state.log.num.partitions": "1"}
    with SickCluster(tmp_path, 1, brokers=1, settings=settings) as cluster:
        cluster.replicated("orders", [1])
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", "log_level": 0})
        producer.init_transactions(LIMIT_S)
        first, second = SEEDED.randbytes(100), SEEDED.randbytes(100)
        for value, commits in ((first, is_commit), (second, not is_commit)):
            producer.begin_transaction()
            producer.produce("orders", value)
            producer.flush(LIMIT_S)
            (producer.commit_transaction if commits else producer.abort_transaction)(LIMIT_S)
        cluster.seal(second, [cluster.entry])
        path, at = until("the record", lambda: locate(cluster.entry, "sealed", first))
        # The record ends with its count of headers, and the marker's CRC is 17 bytes into the next batch.
        flip_bit(path, at + len(first) + 1 + 17)
        cluster.await_status("orders-0, offsets 1: the partition has no other replica")
        cluster.ottla(SKIP)
        expected = [first if is_commit else second]
        assert [message.value() for message in cluster.messages("orders")] == expected
        # A new replica derives the transactions from the batches.
        admin_requests.reassign(cluster.entry.bootstrap, "orders", [2])
        until("the move", lambda: cluster.partition("orders")["replica_nodes"] == [2])
        assert [message.value() for message in cluster.messages("orders")] == expected
        cluster.await_repaired()
        cluster.verify()


def test_a_skip_keeps_what_another_damaged_replica_can_read(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 1, brokers=1, settings={**SEALS_AT_ONCE, **SCRUBS_OFTEN, **UNCACHED}) as cluster:
        cluster.replicated("orders", [1, 2])
        values = cluster.fill("orders")
        cluster.seal(values[-1])
        cluster.node(2).stop()
        cluster.node(1).stop()
        for offset in range(40, 60):
            damage(cluster.node(1), "sealed", values[offset])
        damage(cluster.node(2), "sealed", values[50])
        cluster.start()
        until("both give up", lambda: all(gauges(node)["ottla_unrepairable_replica_count"] for node in cluster.nodes))
        until("both are in sync", lambda: len(cluster.partition("orders")["isr_nodes"]) == 2)
        if cluster.partition("orders")["leader_id"] != 1:
            cluster.node(2).stop()
            cluster.node(2).start()
            until("both are in sync", lambda: len(cluster.partition("orders")["isr_nodes"]) == 2)
        until("node 1 leads", lambda: cluster.partition("orders")["leader_id"] == 1)
        assert cluster.ottla(SKIP, "--json").split() == ["[[50,50]]"]
        del cluster.expected["orders"][50]
        cluster.await_repaired()
        cluster.check_data()


def test_missing_files_of_a_single_node_are_named(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 1, settings=SEALS_AT_ONCE) as cluster:
        cluster.create("orders")
        cluster.seal(cluster.fill("orders")[-1])
        cluster.stop()
        for path in files_of(cluster.entry, "sealed"):
            path.unlink()
        cluster.start()
        cluster.await_status("orders-0, offsets 0-99")
        assert "Skipped offsets 0 to 99 of orders-0" in cluster.ottla(SKIP, "--force")
        cluster.expected["orders"].clear()
        cluster.fill("orders", 5)
        cluster.check_data()
        cluster.healthy_status()
        cluster.verify()


def test_a_single_node_leaves_damaged_records_to_the_tier(tmp_path: Path) -> None:
    settings = {**SEALS_AT_ONCE, **SCRUBS_OFTEN, **UNCACHED, **tiered.tier_settings(tmp_path)}
    with SickCluster(tmp_path, 1, settings=settings) as cluster:
        cluster.create("orders", {**tiered.TIERED, "segment.ms": "100", "local.retention.ms": "3600000"})
        values = cluster.fill("orders")
        until("the upload", lambda: any(values[-1] in path.read_bytes() for path in cluster.files_with(values[-1:])
                                        if cluster.entry.data not in path.parents))
        cluster.seal(values[-1])
        damage(cluster.entry, "sealed", values[50])
        cluster.await_repaired()
        cluster.check_data()


def many_partitions(cluster: SickCluster, replicas: list[int]) -> list[bytes]:
    """Fills and seals a topic whose rows take several blocks of the index. Returns the value of each partition."""
    cluster.replicated("wide", replicas, partitions=600)
    producer, values = Producer({"bootstrap.servers": cluster.bootstrap}), [SEEDED.randbytes(200) for _ in range(600)]
    for partition, value in enumerate(values):
        producer.produce("wide", value, partition=partition)
    assert producer.flush(LIMIT_S) == 0
    cluster.seal(values[-1])
    return values


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_running_node_rebuilds_its_damaged_index(tmp_path: Path, nodes: int) -> None:
    settings = {**SEALS_AT_ONCE, **SCRUBS_OFTEN, "log.retention.check.interval.ms": "300"}
    with SickCluster(tmp_path, nodes, settings=settings) as cluster:
        values, node = many_partitions(cluster, list(range(1, nodes + 1))), cluster.entry
        # After a restart, no block of a table is in memory, except those of the state rows.
        node.stop()
        node.start()
        for table in files_of(node, "rows"):
            flip_bit(table, table.stat().st_size // 4)
        until("the rebuild", lambda: "rebuilt the index" in node.log.read_text())
        cluster.await_repaired()
        assert [message.value() for message in cluster.messages("wide", 600)] == values

        admin_requests.alter_topic(node.bootstrap, "wide", {"retention.ms": "1"})
        until("the space is reclaimed", lambda: not locate(node, "sealed", values[0]))
        cluster.verify()


@pytest.mark.parametrize("part", ["tables", "manifest", "unflushed_commit"])
def test_a_node_that_cannot_open_its_records_fetches_them_again(tmp_path: Path, part: str) -> None:
    with SickCluster(tmp_path, 3, settings=SCRUBS_OFTEN) as cluster:
        cluster.replicated("orders", [3, 1, 2])
        cluster.replicated("only-here", [3])
        values, node = cluster.fill("orders"), cluster.node(3)
        cluster.fill("only-here", 1)
        if part == "unflushed_commit":
            node.kill()
            damage(node, "values", values[10])
        else:
            node.stop()
            for path in (node.data / "records" / "rows").glob("*.sst" if part == "tables" else "MANIFEST-*"):
                flip_bit(path, 20)
        node.start()
        cluster.await_status("only-here-0 has lost its log")
        until("orders is fetched", lambda: len(cluster.partition("orders")["isr_nodes"]) == 3)
        assert list((node.data / "damaged-records").iterdir()), "the only copy of a partition was deleted"

        cluster.ottla("topics delete only-here --yes")
        del cluster.expected["only-here"]
        until("the old records are deleted", lambda: not (node.data / "damaged-records").exists())
        await_scrubbed(node)
        cluster.healthy_status()
        cluster.check_data()
        cluster.verify()


def test_records_that_an_unclean_start_has_replaced_are_kept(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 3) as cluster:
        cluster.replicated("only-here", [3])
        node = cluster.node(3)
        cluster.fill("only-here", 1)
        node.stop()
        for path in (node.data / "records" / "rows").glob("MANIFEST-*"):
            flip_bit(path, 20)
        for is_unclean in ("true", "false"):
            node.settings["ottla.unclean.start.enable"] = is_unclean
            node.start()
            cluster.healthy_status()
            until("the verdict", (node.data / "damaged-records" / "0.kept").exists)
            await_scrubbed_once(node)
            node.stop()
        assert list((node.data / "damaged-records" / "0.kept" / "values").iterdir())


def await_scrubbed_once(node: Node) -> None:
    until("a pass of the scrubber", lambda: gauges(node)["ottla_scrub_passes_total"])


@pytest.mark.parametrize("stays_in_place", [False, True])
def test_a_rebuilt_index_has_the_latest_values_of_a_compacted_topic(tmp_path: Path, stays_in_place: bool) -> None:
    settings = {**SEALS_AT_ONCE, **SCRUBS_OFTEN, "log.cleaner.backoff.ms": "200"}
    with SickCluster(tmp_path, 1, settings=settings) as cluster:
        node = cluster.entry
        # The dropped batches are a small part of a file that expires soon, and that is therefore not rewritten.
        cluster.create("table", {"retention.ms": "500000", "segment.ms": "1000"})
        cluster.create("ballast", {"retention.ms": "500000"})
        dropped = cluster.fill("table", 10, 2000)[0]
        kept = cluster.fill("table", 20, 20_000)[-1]  # The first key is written again below.
        cluster.seal(cluster.fill("ballast", 100, 50_000)[-1])
        if stays_in_place:
            node.stop()
            node.settings["ottla.arrange.batches"] = "false"
            node.start()
        eager = {"min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "1"}
        admin_requests.alter_topic(node.bootstrap, "table", {"cleanup.policy": "compact,delete", **eager})
        until("the compaction", lambda: cluster.fill("table", 1, 10) and cluster.messages("table")[0].offset() >= 10)
        newest = cluster.fill("ballast", 1, 900_000)[-1]
        cluster.provoke_sealing()
        until("the sealing", lambda: gauges(node)["ottla_storage_unsealed_bytes"] < len(newest))
        node.stop()
        assert locate(node, "values" if stays_in_place else "sealed", kept) and locate(node, "sealed", dropped)
        # The rows of blocks are in the default column family, which the properties of a table name.
        for table in [table for table in files_of(node, "rows") if b"namedefault" in table.read_bytes()]:
            flip_bit(table, 20)
        node.start()
        until("the rebuild", lambda: "rebuilt the index" in node.log.read_text())
        cluster.await_repaired()
        read = cluster.messages("table")
        assert {message.key(): message.value() for message in read} == dict(cluster.expected["table"])
        assert read[0].offset() >= 10
        cluster.verify()
