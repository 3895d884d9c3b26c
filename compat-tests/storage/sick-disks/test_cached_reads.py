"""Faults also reach fetches of sealed records that are verified and in the page cache."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from sick_cluster import NO_SCRUBBER, SEALS_AT_ONCE, SickCluster

from harness.raw_client import RawClient
from harness.sick_disk import Call, Fault
from harness.waiting import until

# More than a small machine has network threads.
CONSUMERS = 16
PROMPT_S = 2
# `ottla.read.verification.ms`, and the call by which a fetch then gets its records.
CALLS = {"60000": Call.SENDFILE, "0": Call.READ}


@pytest.fixture(params=CALLS, ids=["sendfile", "pread"])
def cached(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[tuple[SickCluster, Call, bytes]]:
    """A node, the call that it must use, and the records of `orders`, which have just been read."""
    settings = {**SEALS_AT_ONCE, **NO_SCRUBBER, "ottla.tail.cache.bytes": "0",
                "ottla.read.verification.ms": request.param}
    with SickCluster(tmp_path, 1, settings=settings) as cluster:
        cluster.create("orders")
        last = cluster.fill("orders", 50, 20_000)[-1]
        cluster.seal(last)
        records = fetch(cluster)
        assert last in records
        yield cluster, CALLS[request.param], records


def fetch(cluster: SickCluster) -> bytes:
    """All records; none after an error or a closed connection."""
    wanted = {"topic": "orders", "partitions": [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 2 << 20}]}
    with suppress(ConnectionError):
        response = RawClient(cluster.bootstrap).call("Fetch", 4, replica_id=-1, max_wait_ms=0, min_bytes=0,
                                                     max_bytes=2 << 20, isolation_level=0, topics=[wanted])
        return response["responses"][0]["partitions"][0]["records"] or b""
    return b""


def test_a_hung_cached_read_delays_no_other_request(cached: tuple[SickCluster, Call, bytes]) -> None:
    (cluster, call, records), disk = cached, cached[0].disks[1]
    with ThreadPoolExecutor(CONSUMERS) as pool:
        with disk.injected(Fault.HANG_READS, below=cluster.entry.data / "records" / "sealed"):
            fetches = [pool.submit(fetch, cluster) for _ in range(CONSUMERS)]
            until(f"{call.name} hangs", lambda: disk.hits(call), limit_s=10)
            for _ in range(50):
                began, client = time.monotonic(), RawClient(cluster.bootstrap)
                assert client.call("ApiVersions", 0)["error_code"] == 0
                assert client.call("Metadata", 1, topics=[{"name": "orders"}])["topics"]
                assert time.monotonic() - began < PROMPT_S
            assert not any(it.done() for it in fetches), "a fetch has read the file by a call that is not intercepted"
            assert call is Call.SENDFILE or not disk.hits(Call.SENDFILE)
        assert all(it.result() == records for it in fetches)


def test_a_failed_cached_read_serves_no_records(cached: tuple[SickCluster, Call, bytes]) -> None:
    (cluster, call, records), disk = cached, cached[0].disks[1]
    with disk.injected(Fault.FAIL_READS, below=cluster.entry.data / "records" / "sealed"):
        assert len(fetch(cluster)) == 0
        assert disk.hits(call)
    until("the records are served again", lambda: fetch(cluster) == records)
