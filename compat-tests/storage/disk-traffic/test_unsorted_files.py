"""Files that a saturated disk has left unsorted, through a restore, a rebuild of the index, an erasure and tiering."""

import os
import shutil
import time
import zlib
from pathlib import Path

import pytest
from traffic import BATCHES, FORMAT_4, MIB, SATURATING_MB, SMALL_VOLUME, create, running, storage

from bench import replay
from harness import admin_requests, tiered
from harness.operated import ENCRYPTED, OperatedCluster, produce
from harness.sick_disk import flip_bit
from harness.stores import must
from harness.waiting import LIMIT_S, until

PARTITIONS = 12
Digests = dict[tuple[int, int], tuple[bytes | None, int]]


def contents(cluster: OperatedCluster) -> Digests:
    """The key and the checksum of the value of every record, by partition and offset."""
    messages = cluster.consume("busy", PARTITIONS, start=0, fetch_queue_backoff_ms=1, auto_offset_reset="error")
    return {(one.partition(), one.offset()): (one.key(), zlib.crc32(one.value())) for one in messages}


def saturate(cluster: OperatedCluster) -> list[bytes]:
    """Writes until files stay unsorted. Returns the values of the records with the key k0 that lie among the others."""
    load = {"partitions": PARTITIONS, "connections": PARTITIONS, "in-flight": 16, "rate": SATURATING_MB * 10**6}
    values, deadline = [], time.monotonic() + LIMIT_S
    with replay.writing(cluster.entry, "busy", {**load, **BATCHES}) as writer:
        while storage(cluster.entry, "unsorted_bytes") < 256 * MIB:
            assert time.monotonic() < deadline, "the disk was not saturated"
            values.append(produce(cluster.bootstrap, "busy")[0][1])
        replay.wait(writer, 0, 0)
    return values


@pytest.mark.parametrize("own", [{}, ENCRYPTED], ids=["plain", "encrypted"])
def test_unsorted_files_survive_the_operations(tmp_path: Path, own: dict[str, str]) -> None:
    ottla, backup = os.environ["OTTLA_BIN"], tmp_path / "backup"
    keys = {**tiered.root_key(tmp_path), "ottla.encryption.key.ring": str(tmp_path / "key-ring")}
    with running(tmp_path, {**keys, **tiered.tier_settings(tmp_path)}, SMALL_VOLUME) as cluster:
        node = cluster.entry
        create(node, "busy", PARTITIONS, own)
        secrets = saturate(cluster)
        assert FORMAT_4 in node.log.read_text()
        node.kill()
        node.env.clear()
        node.settings["ottla.arrange.batches"] = "false"
        node.start()
        expected = contents(cluster)
        assert len(expected) > 256_000 and bool(cluster.files_with(secrets[:1])) == (not own)

        must(ottla, "backup", "--data-dir", node.data, backup)
        assert node.stop() == 0
        shutil.rmtree(node.data)
        must(ottla, "restore", backup, node.data)
        shutil.rmtree(backup)
        node.start()
        assert contents(cluster) == expected, "after the restore"

        assert node.stop() == 0
        for table in (node.data / "records" / "rows").glob("*.sst"):
            if b"namedefault" in table.read_bytes():
                flip_bit(table, 20)
        node.start()
        until("the rebuild", lambda: "rebuilt the index" in node.log.read_text())
        cluster.healthy_status()
        assert contents(cluster) == expected, "after the rebuild"

        cluster.ottla("erase --topic busy --key k0 --yes")
        expected = {place: record for place, record in expected.items() if record[0] != b"k0"}
        assert contents(cluster) == expected and not cluster.files_with(secrets), "after the erasure"

        admin_requests.alter_topic(node.bootstrap, "busy", {**tiered.TIERED, "local.retention.ms": "1"})
        until("the records have left the node", lambda: all(tiered.local_starts(node.bootstrap, "busy") or [0]))
        assert contents(cluster) == expected, "from the tier"
        assert node.stop() == 0
        must(ottla, "verify", node.data, *(f"--override={key}={value}" for key, value in keys.items()))
    shutil.rmtree(tmp_path / "bucket")
