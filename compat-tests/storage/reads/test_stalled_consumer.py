"""A consumer that stalls in mid-response gets the right bytes or a closed connection, whatever happens to the file."""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest
from reads_kit import (FROM_FILES, MIB, ReadsCluster, batch_of, discard_response, fetch, fetch_request, produce,
                       receive, response_size)

from harness import admin_requests
from harness.operated import ENCRYPTED
from harness.raw_client import RawClient
from harness.waiting import until

COUNT, RECORD_BYTES, OTHER_PARTITIONS = 60, 100_000, 100
# This record lies 5 MB into the response, far beyond the socket's buffers.
ERASED = 50
# A socket takes this much although its client reads nothing.
QUEUED_BYTES = 128 << 10
RECLAIMS = {"log.retention.check.interval.ms": "200", "log.cleaner.backoff.ms": "200",
            "ottla.reclaim.delay.max.ms": "1000"}
# A shorter delay closes the value files while they are too small to become spares.
REUSES = {"ottla.seal.delay.ms": "30000"}


def delete_records(site: ReadsCluster) -> None:
    topics = [{"name": "events", "partitions": [{"partition_index": 0, "offset": COUNT}]}]
    response = RawClient(site.connect()).call("DeleteRecords", 1, topics=topics, timeout_ms=60_000)
    assert response["topics"][0]["partitions"][0]["error_code"] == 0


def delete_topic(site: ReadsCluster) -> None:
    site.ottla("topics delete events --yes")


def compaction(site: ReadsCluster) -> None:
    admin_requests.alter_topic(site.bootstrap, "events", {"cleanup.policy": "compact", "max.compaction.lag.ms": "100"})
    site.fill("events", COUNT - 5, 10)
    client = RawClient(site.connect())
    # Only a later write makes the newest records eligible.
    until("the compaction", lambda: site.fill("events", 1, 10) and len(fetch(client, "events")["records"]) < MIB * 0.9)


def erasure(site: ReadsCluster) -> None:
    site.ottla(f"erase --topic events --key k{ERASED} --yes")
    assert site.deleted_open_files() == []


def write_until(site: ReadsCluster, what: str, holds: Callable[[], bool]) -> None:
    """Writes a load under which sorted value files are kept as spares, and overwritten."""
    client = RawClient(site.connect())
    batch = batch_of(30_000)

    def write() -> bool:
        # A file with few partitions would stay in place.
        for partition in range(OTHER_PARTITIONS):
            produce(client, "other", batch, partition)
        return holds()

    until(what, write)


def value_files(site: ReadsCluster) -> dict[int, bool]:
    """The number of each value file, and whether it overwrites a spare."""
    files = {}
    for path in (site.entry.data / "records" / "values").glob("*.values"):
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            files[int(path.stem)] = file.read(4) == b"OVR3"
    return files


def leave_first_file(site: ReadsCluster) -> None:
    """The first value file never becomes a spare."""
    write_until(site, "a second value file", lambda: max(value_files(site)) > 1)


def reuse(site: ReadsCluster) -> None:
    """Writes until the active value file could have been overwritten, and a later one was."""
    first = max(value_files(site)) + 3
    write_until(site, "a reused file", lambda: any(it and number >= first for number, it in value_files(site).items()))


# `queued`: the socket has taken the whole response, so only the kernel still refers to the file's pages.
@pytest.mark.parametrize("io", ["direct", "buffered"])
@pytest.mark.parametrize("link_kind", ["plain", "tls", "queued"])
@pytest.mark.parametrize("change", [delete_records, delete_topic, compaction, erasure, reuse])
def test_stalled_during(work: Path, change: Callable[[ReadsCluster], None], link_kind: str, io: str) -> None:
    maintenance = REUSES if change is reuse else RECLAIMS
    settings = {**FROM_FILES, **maintenance, "ottla.direct.io": str(io == "direct").lower()}
    folder = "values" if change is reuse else "sealed"
    size = QUEUED_BYTES if link_kind == "queued" else 8 * MIB
    with ReadsCluster(work, settings) as site:
        site.create("events")
        site.create("other", partitions=OTHER_PARTITIONS)
        if change is reuse:
            leave_first_file(site)
        values = site.fill("events", COUNT, RECORD_BYTES)
        if change is not reuse:
            site.seal(values[-1])
        expected = fetch(RawClient(site.connect()), "events", 0, size)["records"]
        assert link_kind == "queued" or values[-1] in expected
        link = site.connect(tls=link_kind == "tls", narrow=link_kind != "queued")
        link.sendall(fetch_request("events", COUNT - 1, 1))
        header_bytes = discard_response(link) - len(fetch(RawClient(site.connect()), "events", COUNT - 1, 1)["records"])
        link.sendall(fetch_request("events", 0, size))
        assert response_size(link) == header_bytes + len(expected)
        files = site.holders(folder, values[ERASED if change is erasure else 0])
        assert files

        with files[0].open("rb") as file:
            change(site)
            until("the file is deleted", lambda: not any(path.exists() for path in files), limit_s=30)
            # This replaces what the freed blocks and pages held.
            site.fill("other", COUNT, RECORD_BYTES)
            is_overwritten = values[0] not in file.read()

        received = receive(link, header_bytes + len(expected))[header_bytes:]
        print(f"received {len(received)} of {len(expected)} bytes; file overwritten or truncated: {is_overwritten}")
        is_right, has_erased = expected.startswith(received), values[ERASED][:64] in received
        assert is_right, "the consumer received wrong bytes"
        assert not (change is erasure and has_erased), "the consumer received the erased record"
        link.close()
        until("the deleted files are closed", site.deleted_open_files, lambda names: not names, limit_s=30)


@pytest.mark.parametrize("io", ["direct", "buffered"])
def test_queued_small_batches_survive_reuse(work: Path, io: str) -> None:
    """The file of small batches is reused although they were sent, so the socket must hold a copy of them."""
    with ReadsCluster(work, {**FROM_FILES, **REUSES, "ottla.direct.io": str(io == "direct").lower()}) as site:
        site.create("events")
        site.create("other", partitions=OTHER_PARTITIONS)
        site.create("encrypted", ENCRYPTED)
        # These responses take the memory, so that later ones refer to their files.
        site.fill("encrypted", 1, 900_000)
        stalled = [site.connect(narrow=True) for _ in range(100)]
        for link in stalled:
            link.sendall(fetch_request("encrypted"))
            assert response_size(link) > 900_000
        leave_first_file(site)
        client = RawClient(site.connect())
        batches = [batch_of(16_000) for _ in range(QUEUED_BYTES // 16_384)]
        for batch in batches:
            produce(client, "events", batch)
        # The newest batches of the value log would be read into memory.
        write_until(site, "more batches", lambda: True)
        link = site.connect()
        link.sendall(fetch_request("events"))
        size = response_size(link)
        (path,) = site.holders("values", batches[-1][100:])
        with path.open("rb", buffering=0) as file:
            at = file.read().index(batches[-1][100:])

            def is_overwritten() -> bool:
                found = os.pread(file.fileno(), 64, at)
                return len(found) == 64 and found != batches[-1][100:164]

            write_until(site, "the file is overwritten", is_overwritten)
        received = receive(link, size)
        assert all(batch[16:] in received for batch in batches)
