"""Small batches that lie between those of other partitions are read once for each consumer, and arrive unchanged."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from reads_kit import (FROM_FILES, MIB, SMALL_MEMORY, ReadsCluster, batch_of, fetch_request, produce, receive,
                       response_size)

from harness import admin_requests
from harness.gauges import io_of
from harness.raw_client import RawClient
from harness.waiting import until

PARTITIONS, COUNT, RECORD_BYTES, CONSUMERS = 8, 60, 16_000, 40
UNSORTED = {**SMALL_MEMORY, **FROM_FILES, "ottla.seal.delay.ms": "600000"}
EVERYTHING = fetch_request("events", partitions=range(PARTITIONS))


def fill(site: ReadsCluster) -> bytes:
    """Writes one batch per commit, to each partition in turn. Returns the response that has all of them."""
    site.create("events", partitions=PARTITIONS)
    client = RawClient(site.connect())
    batches = [batch_of(RECORD_BYTES + number) for number in range(COUNT)]
    for batch in batches:
        for partition in range(PARTITIONS):
            produce(client, "events", batch, partition)
    # Just after a write, a response may end before the newest 2 MiB of the value log.
    site.create("later")
    site.fill("later", 3, 900_000)
    with site.connect() as link:
        link.sendall(EVERYTHING)
        response = receive(link, response_size(link))
    # The broker sets the first 16 bytes of a batch.
    assert all(response.count(batch[16:]) == PARTITIONS for batch in batches)
    return response


@pytest.mark.parametrize("link_kind", ["plain", "tls"])
def test_responses_beyond_the_memory_are_read_once(work: Path, link_kind: str) -> None:
    with ReadsCluster(work, UNSORTED) as site:
        expected = fill(site)
        links = [site.connect(tls=link_kind == "tls", narrow=True) for _ in range(CONSUMERS)]
        assert CONSUMERS * len(expected) > 256 * MIB
        before = io_of(site.entry)["rchar"]
        for link in links:
            link.sendall(EVERYTHING)
        assert {response_size(link) for link in links} == {len(expected)}
        with ThreadPoolExecutor(4) as pool:
            assert all(pool.map(lambda link: receive(link, len(expected)) == expected, links))
        assert io_of(site.entry)["rchar"] - before < 1.2 * CONSUMERS * len(expected)


def test_a_stalled_consumer_gets_its_batches_after_they_are_sorted(work: Path) -> None:
    with ReadsCluster(work, UNSORTED) as site:
        expected = fill(site)
        link = site.connect(narrow=True)
        link.sendall(EVERYTHING)
        assert response_size(link) == len(expected)
        files = site.holders("values", expected[-1000:])
        assert files

        admin_requests.alter_cluster(site.bootstrap, {"ottla.seal.delay.ms": "300"})
        site.seal(expected[-1000:])
        until("the value file is deleted", lambda: not any(path.exists() for path in files))
        assert receive(link, len(expected)) == expected
