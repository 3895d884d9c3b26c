"""Stalled consumers do not use up the file descriptors that other clients and the data files need."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from reads_kit import FROM_FILES, ReadsCluster, batch_of, fetch, fetch_request, produce, response_size

from harness.raw_client import RawClient


LIMIT, STALLED = 512, 300


@pytest.mark.parametrize("tls", [False, True], ids=["plaintext", "tls"])
def test_a_large_response_arrives_beside_many_stalled_ones(work: Path, tls: bool) -> None:
    site = ReadsCluster(work, FROM_FILES)
    site.entry.prefix = ["prlimit", f"--nofile={LIMIT}"]
    with site, ExitStack() as links:
        site.create("events")
        values = site.fill("events", 10, 90_000)
        site.seal(values[-1])
        expected = fetch(RawClient(site.connect()), "events")["records"]
        assert all(value in expected for value in values)
        for _ in range(STALLED):
            link = links.enter_context(site.connect(tls, narrow=True))
            link.sendall(fetch_request("events"))
            assert response_size(link) > len(expected)
        client = RawClient(site.connect(tls, narrow=True))
        assert fetch(client, "events")["records"] == expected
        assert produce(client, "events", batch_of(10)) == len(values)
        assert len(os.listdir(f"/proc/{site.entry.pid}/fd")) < LIMIT * 7 // 8
