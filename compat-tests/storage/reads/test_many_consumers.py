"""Hundreds of consumers get complete responses, and the broker stays within its memory limit on any host."""

import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from reads_kit import FROM_FILES, MIB, SMALL_MEMORY, ReadsCluster, batch_of, discard_response, fetch_request, produce

from harness.gauges import peak_memory_bytes
from harness.operated import ENCRYPTED
from harness.raw_client import LIMIT_S, RawClient
from harness.report import Report, Unavailable

PRODUCERS, CONSUMERS = 32, 300
HUGE_PAGES = Path("/sys/kernel/mm/transparent_hugepage/enabled")


def fetch_at_once(site: ReadsCluster, requests: list[list[bytes]]) -> list[int]:
    """Sends each list on a connection of its own. Returns the sizes of all responses."""
    barrier = threading.Barrier(len(requests), timeout=LIMIT_S)

    def consume(frames: list[bytes]) -> list[int]:
        sizes = []
        with site.connect() as link:
            barrier.wait()
            for frame in frames:
                link.sendall(frame)
                sizes.append(discard_response(link))
        return sizes

    with ThreadPoolExecutor(len(requests)) as pool:
        return [size for sizes in pool.map(consume, requests) for size in sizes]


def emulate_large_host(site: ReadsCluster) -> None:
    if not shutil.which("cc"):
        raise Unavailable("cc is not installed")
    if not HUGE_PAGES.exists() or "[never]" in HUGE_PAGES.read_text():
        raise Unavailable("transparent huge pages are disabled")
    library, source = site.work / "many_cpus.so", Path(__file__).with_name("many_cpus.c")
    subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", library, source], check=True)
    # The allocator of glibc does not call the preloaded functions. These are its defaults on such a host.
    tunables = "glibc.malloc.hugetlb=1:glibc.malloc.arena_max=512"
    site.entry.env = {"LD_PRELOAD": str(library), "GLIBC_TUNABLES": tunables}


@pytest.mark.parametrize("limit_mib", [256, 512])
def test_memory_with_64_cpus(work: Path, report: Report, limit_mib: int) -> None:
    site = ReadsCluster(work, {"ottla.memory.bytes": str(limit_mib * MIB)})
    emulate_large_host(site)
    batches, rounds = [batch_of(size) for size in (16_000, 100_000, 500_000)], 24

    def write(partition: int) -> None:
        client = RawClient(site.connect())
        for batch in batches * rounds:
            produce(client, "events", batch, partition)

    with site, ThreadPoolExecutor(PRODUCERS) as pool:
        site.create("events", partitions=PRODUCERS)
        report.figure(f"idle-of-{limit_mib}", site.entry.memory_bytes() // MIB, "MiB")
        list(pool.map(write, range(PRODUCERS)))
        report.figure(f"peak-of-{limit_mib}-after-producing", peak_memory_bytes(site.entry) // MIB, "MiB")
        # Each consumer reads four partitions, at three places of the log.
        requests = [[fetch_request("events", (number + 20 * step) % 60, MIB, [(number + it) % 32 for it in range(4)])
                     for step in range(3)] for number in range(CONSUMERS)]
        assert min(fetch_at_once(site, requests)) > 16_000
        peak_mib = peak_memory_bytes(site.entry) // MIB
        report.figure(f"peak-of-{limit_mib}", peak_mib, "MiB")
        assert peak_mib < limit_mib


@pytest.mark.parametrize("topic", ["plain", "encrypted"])
def test_responses_are_not_shrunk(work: Path, topic: str) -> None:
    partitions, count, length = 20, 12, 16_000
    with ReadsCluster(work, {**SMALL_MEMORY, **FROM_FILES}) as site:
        site.create(topic, ENCRYPTED if topic == "encrypted" else {}, partitions=partitions)
        site.fill(topic, count, length, partitions)
        everything = fetch_request(topic, partitions=range(partitions))
        (alone,) = fetch_at_once(site, [[everything]])
        assert alone > partitions * count * length, "a single consumer does not get every record"
        assert set(fetch_at_once(site, [[everything]] * CONSUMERS)) == {alone}, "from the value log"
        site.create("marker")
        site.seal(site.fill("marker", 1, 100)[0])
        assert set(fetch_at_once(site, [[everything]] * CONSUMERS)) == {alone}, "from sealed files"
