"""The broker's CPU time with and without encryption. It means something only for a release build."""

import shutil
import statistics
from pathlib import Path

from keyed import ENCRYPTED, keyed_broker

from harness import load
from harness.broker import Broker
from harness.report import Report

ROUNDS, PARTITIONS, RECORD_BYTES = 5, 4, 1000


def consume(broker: Broker, count: int) -> None:
    assert sum(1 for _ in load.scan(broker.bootstrap, "t", [(0, count)] * PARTITIONS)) == count * PARTITIONS


def measure(work: Path, is_encrypted: bool, size_bytes: int) -> dict[str, float]:
    """CPU seconds for each GB: produced, read from the tail cache, and read from the disk after a restart."""
    broker = keyed_broker(work, {**(ENCRYPTED if is_encrypted else {}), "ottla.tail.cache.bytes": str(2 * size_bytes)})
    with broker:
        load.create_topic(broker.bootstrap, "t", PARTITIONS)
        began = broker.cpu_s()
        count = load.fill(broker.bootstrap, "t", PARTITIONS, size_bytes, RECORD_BYTES)
        produced = broker.cpu_s()
        consume(broker, count)
        spent = {"produce": produced - began, "consume-recent": broker.cpu_s() - produced}
    with broker:
        began = broker.cpu_s()
        consume(broker, count)
        spent["consume-from-disk"] = broker.cpu_s() - began
    shutil.rmtree(broker.data)
    spent["produce-and-consume"] = spent["produce"] + spent["consume-recent"]
    return {name: seconds * 1e9 / size_bytes for name, seconds in spent.items()}


def cpu(work: Path, report: Report) -> None:
    """Plain and encrypted runs take turns; the figures are medians."""
    runs = [[measure(work, is_encrypted, 400_000_000) for is_encrypted in (False, True)] for _ in range(ROUNDS)]
    for name in runs[0][0]:
        plain, encrypted = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
        report.figure(f"{name}-plain", round(plain, 3), "CPU-s/GB")
        report.figure(f"{name}-encrypted", round(encrypted, 3), "CPU-s/GB")
        report.figure(f"{name}-more", round(100 * (encrypted / plain - 1)), "%")


FULL = [cpu]
