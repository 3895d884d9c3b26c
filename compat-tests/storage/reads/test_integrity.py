"""A block that was verified, and is then damaged on the device, is not served."""

import time
from contextlib import suppress
from pathlib import Path

import pytest
from reads_kit import CLOSED, FROM_FILES, ReadsCluster, fetch

from harness import cli
from harness.raw_client import RawClient
from harness.sick_disk import flip_bit
from harness.waiting import until

COUNT, RECORD_BYTES, DAMAGED = 40, 20_000, 20
# Positions in a batch. Kafka's checksum covers neither the base offset nor the leader epoch.
PLACES = {"records": 10_000, "offset": 7, "epoch": 15}
# `ottla.read.verification.ms`. Only with `evicted` is the damaged page missing from the page cache.
VERIFICATION_MS = {"evicted": 60_000, "always": 0, "expired": 500}


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("state", VERIFICATION_MS)
def test_damage_is_not_served(work: Path, state: str, place: str) -> None:
    with ReadsCluster(work, {**FROM_FILES, "ottla.read.verification.ms": str(VERIFICATION_MS[state])}) as site:
        site.create("events")
        values = site.fill("events", COUNT, RECORD_BYTES)
        site.seal(values[-1])
        client = RawClient(site.connect())
        # Each reader starts at a different place, and the last asks for the damaged batch alone.
        readers = [(0, 1 << 20), (DAMAGED - 1, 1 << 20), (DAMAGED, 1 << 20), (DAMAGED, 1)]
        expected = [fetch(client, "events", *reader)["records"] for reader in readers]
        verified = time.monotonic()
        (path,) = site.holders("sealed", values[DAMAGED])
        flip_bit(path, path.read_bytes().index(expected[-1]) + PLACES[place])
        if state != "evicted":
            until("the expiry", lambda: time.monotonic() > verified + 2 * VERIFICATION_MS[state] / 1000)
            # Another program, such as a backup, loads the damaged page.
            path.read_bytes()
        # The first fetch loads the page too, which must not make the second trust it.
        for reader, records in 2 * list(zip(readers, expected)):
            with suppress(*CLOSED):
                is_right = records.startswith(fetch(RawClient(site.connect()), "events", *reader)["records"] or b"")
                assert is_right, f"damaged bytes were served for (offset, size) {reader}"


@pytest.mark.parametrize("command", ["verify", "copy"])
def test_backup_commands_do_not_load_damage_into_trusted_pages(work: Path, command: str) -> None:
    with ReadsCluster(work, FROM_FILES) as site:
        site.create("events")
        values = site.fill("events", COUNT, RECORD_BYTES)
        site.seal(values[-1])
        cli.run("backup", "--data-dir", site.entry.data, work / "linked")
        records = fetch(RawClient(site.connect()), "events")["records"]
        (path,) = site.holders("sealed", values[DAMAGED])
        flip_bit(path, path.read_bytes().index(values[DAMAGED]))
        if command == "verify":
            done = cli.run("verify", "--without-keys", work / "linked", code=None)
            assert done.returncode == 1 and f"{COUNT - 1} records" in done.stdout, done
        else:
            cli.run("backup", "--copy", "--data-dir", site.entry.data, work / "copy")
        with suppress(*CLOSED):
            is_right = records.startswith(fetch(RawClient(site.connect()), "events")["records"] or b"")
            assert is_right, "damaged bytes were served"
