"""128 MiB of `retention.bytes` at 15 MB/s: the directory levels off. `OTTLA_SECONDS` makes a run longer."""

import os
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from traffic import BATCHES, MIB, create, running

from bench import replay
from bench.sustained import bytes_in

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
