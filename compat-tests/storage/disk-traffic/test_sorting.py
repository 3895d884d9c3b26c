"""Sorting reads nothing back, and gives way on a saturated disk."""

import os
from pathlib import Path

import pytest
from traffic import FORMAT_4, MIB, SATURATING_MB, SMALL_VOLUME, create, produce, run, running, settle, storage

from bench.sustained import bytes_in
from harness.gauges import io_of, metrics, peak_memory_bytes
from harness.stores import must
from harness.waiting import until


def test_a_disk_with_room_is_sorted_from_memory(tmp_path: Path) -> None:
    with running(tmp_path, {}) as cluster:
        node = cluster.entry
        create(node, "steady", 12)
        produced = produce(node, "steady", 12, 40, 15)["bytes"]
        disk = io_of(node)
        assert metrics(node)["ottla_arranged_bytes_total"] > produced / 2
        assert disk["read_bytes"] < 0.1 * produced and disk["read_bytes"] + disk["write_bytes"] < 2.3 * produced
        assert FORMAT_4 not in node.log.read_text()


@pytest.mark.parametrize("partitions", [12, 500])
def test_a_saturated_disk_is_written_once_and_sorted_later(tmp_path: Path, partitions: int) -> None:
    with running(tmp_path, {}, SMALL_VOLUME) as cluster:
        node = cluster.entry
        create(node, "busy", partitions)
        produced = produce(node, "busy", partitions, SATURATING_MB, 20)["bytes"]
        assert io_of(node)["write_bytes"] < 1.25 * produced and peak_memory_bytes(node) < 256e6
        assert storage(node, "unsorted_bytes") > produced / 2 and FORMAT_4 in node.log.read_text()
        node.kill()
        node.env.clear()
        node.start()
        assert bytes_in(node.data / "records" / "rows") < 0.005 * produced
        until("the unsorted files are found again", lambda: storage(node, "unsorted_bytes") > produced / 3)
        for members in (1, 3):
            before = io_of(node)["read_bytes"]
            read = run(node, "busy", "fetch", {"partitions": partitions, "connections": members, "bytes": 10**10})
            assert read["bytes"] > produced and io_of(node)["read_bytes"] - before < 1.5 * read["bytes"]
        until("all is sorted", lambda: storage(node, "unsorted_bytes") == 0)
        settle(node, 2)
        assert run(node, "busy", "each", {"partitions": partitions})["bytes"] == read["bytes"]
        assert node.stop() == 0
        must(os.environ["OTTLA_BIN"], "verify", node.data)


def test_packed_rows_wait_for_the_upgrade_to_be_finalized(tmp_path: Path) -> None:
    with running(tmp_path, {}, SMALL_VOLUME, level=2) as cluster:
        node = cluster.entry
        create(node, "busy", 12)
        produced = produce(node, "busy", 12, SATURATING_MB, 12)["bytes"]
        assert storage(node, "unsorted_bytes") > 128 * MIB and FORMAT_4 not in node.log.read_text()
        assert "roll back" in cluster.healthy_status()
        cluster.ottla("upgrade finalize")
        produced += produce(node, "busy", 12, SATURATING_MB, 6)["bytes"]
        assert FORMAT_4 in node.log.read_text()
        assert run(node, "busy", "each", {"partitions": 12})["bytes"] > produced
        assert node.stop() == 0
        must(os.environ["OTTLA_BIN"], "verify", node.data)
