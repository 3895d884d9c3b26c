"""A lagging consumer gains on the producers, whatever the latency of their syncs."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from reads_kit import SMALL_MEMORY, ReadsCluster, batch_of, fetch, produce

from chaos.shims import Shims
from harness.raw_client import RawClient
from harness.report import Report
from harness.waiting import LIMIT_S, until

# That is 40 MB/s. The consumer starts four seconds behind, which is more than the broker's memory holds.
PRODUCERS, BATCHES_PER_S, RECORD_BYTES, LAG = 8, 200, 200_000, 800
RETENTION_MS = 12_000


def test_a_lagging_consumer_catches_up_with_uneven_syncs(work: Path, report: Report) -> None:
    site = ReadsCluster(work, {**SMALL_MEMORY, "log.retention.check.interval.ms": "500"})
    shims, batch, done = Shims(site, work), batch_of(RECORD_BYTES), threading.Event()

    def write() -> None:
        client, due = RawClient(site.connect()), time.monotonic()
        while not done.wait(max(0, due - time.monotonic())):
            produce(client, "events", batch)
            due += PRODUCERS / BATCHES_PER_S

    with site, ThreadPoolExecutor(PRODUCERS) as pool:
        site.create("events", {"retention.ms": str(RETENTION_MS), "message.timestamp.type": "LogAppendTime",
                               "segment.ms": "500"})
        client = RawClient(site.connect())
        writers = [pool.submit(write) for _ in range(PRODUCERS)]
        try:
            # One second of fast syncs shows the broker what the disk can do. All later ones take 5 ms longer.
            until("the fast syncs", lambda: client.end_offset("events") >= BATCHES_PER_S)
            shims.slow(site.entry, 0.005)
            # A slow machine writes less than it should, so the lag is also limited in time.
            latest = time.monotonic() + LAG / BATCHES_PER_S
            until("the lag", lambda: client.end_offset("events") >= BATCHES_PER_S + LAG or time.monotonic() > latest)
            offset, lag, began = BATCHES_PER_S, LAG, time.monotonic()
            while lag > PRODUCERS:
                response, took_s = fetch(client, "events", offset), time.monotonic() - began
                rate = round((offset - BATCHES_PER_S) * RECORD_BYTES / 1e6 / took_s)
                assert response["error_code"] == 0, f"overtaken after {took_s:.0f} s at {rate} MB/s"
                assert took_s < LIMIT_S, f"still {lag} records behind at {rate} MB/s"
                offset += len(response["records"]) // len(batch)
                lag = response["high_watermark"] - offset
            report.figure("catch-up", rate, "MB/s")
        finally:
            done.set()
        for writer in writers:
            writer.result()
