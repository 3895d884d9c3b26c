"""128 MiB of `retention.bytes` at 15 MB/s: the directory levels off. `OTTLA_SECONDS` makes a run longer."""

import os
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from traffic import BATCHES, MIB, create, running

from bench import replay
from bench.sustained import bytes_in
from bench.volume import Volume
from harness.gauges import metrics

SECONDS = int(os.environ.get("OTTLA_SECONDS", "75"))
# The partitions from 0 on that each producer writes to, and its rate.
EVEN = [(16, 15_000_000)]
SKEWED = [(4, 14_500_000), (16, 500_000)]
# Too fast to count as slow, and too slow to expire with the others.
LESS_SKEWED = [(4, 12_000_000), (16, 3_000_000)]


@pytest.mark.parametrize(("loads", "retention_ms"), [(EVEN, 604_800_000), (SKEWED, 600_000), (LESS_SKEWED, 600_000)],
                         ids=["even", "skewed", "less-skewed"])
def test_the_disk_follows_retention(tmp_path: Path, loads: list[tuple[int, int]], retention_ms: int) -> None:
    with running(tmp_path, {"log.retention.check.interval.ms": "2000"}) as cluster, ExitStack() as writing:
        node, sizes = cluster.entry, []
        create(node, "bounded", 16, {"retention.bytes": str(8 * MIB), "retention.ms": str(retention_ms)})
        options = [{"partitions": count, "rate": rate, **BATCHES} for count, rate in loads]
        writers = [writing.enter_context(replay.writing(node, "bounded", one)) for one in options]
        for _ in range(2 * SECONDS):
            time.sleep(0.5)
            sizes.append(bytes_in(node.data) // MIB)
        print(f"MiB on disk: {sizes[::10]}, at most {max(sizes)}")
        assert sum(replay.wait(writer, 0, 0)["bytes"] for writer in writers) > 1000e6
        assert max(sizes) < 600


def test_reclaiming_keeps_up_with_two_retentions_on_a_slow_disk(tmp_path: Path) -> None:
    """The disk is too slow to sort, so the files of a short retention also hold a topic that stays."""
    with running(tmp_path, {"log.retention.check.interval.ms": "2000"}, Volume(bytes_per_s=30_000_000)) as cluster:
        node, unsealed, excess = cluster.entry, [], []
        create(node, "short", 4, {"retention.bytes": str(16 * MIB)})
        create(node, "long", 2)
        bursts = {"partitions": 4, "per-request": 4, "record": 1000, "batch": 60_000, "rate": 14_000_000}
        with (replay.writing(node, "short", bursts),
              replay.writing(node, "long", {"partitions": 2, "rate": 3_500_000, **BATCHES})):
            for _ in range(2 * max(SECONDS, 100)):
                time.sleep(0.5)
                now = metrics(node)
                live = sum(size for name, size in now.items() if name.startswith("kafka_log_log_size"))
                unsealed.append(now["ottla_storage_unsealed_bytes"] // MIB)
                excess.append((now["ottla_storage_dead_bytes"] - 3 * live) // MIB)
        print(f"unsealed MiB: {unsealed[::10]}, at most {max(unsealed)}; dead beyond the bound: {max(excess)}")
        assert live > 250e6 and max(unsealed) < 900 and max(excess) < 256
