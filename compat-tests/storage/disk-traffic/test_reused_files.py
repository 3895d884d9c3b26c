"""A steady load overwrites dead value files, and is written once if sorting would gain nothing."""

from pathlib import Path

import pytest
from traffic import MIB, create, produce, running

from bench import replay
from harness.gauges import io_of
from harness.sick_disk import last_group

REUSED = b"OVR3"
DAMAGED = "truncating the last write in the value log, because it is probably damaged"


@pytest.mark.parametrize("is_flipped", [False, True], ids=["intact", "flipped"])
def test_startup_tells_a_flipped_bit_from_old_bytes(tmp_path: Path, is_flipped: bool) -> None:
    with running(tmp_path, {}) as cluster:
        node = cluster.entry
        create(node, "steady", 12)
        for _ in range(30):
            produce(node, "steady", 12, 20, 1)
            newest = max((node.data / "records" / "values").glob("*.values"))
            content = newest.read_bytes()
            if content.startswith(REUSED) and (group := last_group(content)) and len(content) > group.stop + MIB:
                break
        else:
            pytest.fail("no file was reused")
        node.kill()
        group = last_group(newest.read_bytes())
        with newest.open("r+b") as file:
            file.seek(group[len(group) // 2])
            byte = file.read(1)[0]
            file.seek(-1, 1)
            file.write(bytes([byte ^ is_flipped]))
        node.start()
        assert (DAMAGED in node.log.read_text()) == is_flipped
        assert ("recovering from an unclean leader election" in node.log.read_text()) == is_flipped


def test_consumed_batches_are_written_once_while_retention_deletes(tmp_path: Path) -> None:
    with running(tmp_path, {"log.retention.check.interval.ms": "1000"}) as cluster:
        node = cluster.entry
        create(node, "consumed", 12, {"retention.bytes": str(32 * MIB)})
        with replay.start(node, "consumed", "tail", {"partitions": 12, "seconds": 120}) as consumer:
            try:
                replay.await_ready(consumer)
                produce(node, "consumed", 12, 40, 20)
                before = io_of(node)
                produced = produce(node, "consumed", 12, 40, 20)["bytes"]
                assert consumer.poll() is None
            finally:
                consumer.kill()
        traffic = sum(io_of(node)[name] - before[name] for name in ("read_bytes", "write_bytes"))
        print(f"{traffic / produced:.2f} bytes per byte")
        assert traffic <= 1.4 * produced
