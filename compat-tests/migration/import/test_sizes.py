"""Both commands on a cluster, and on the same cluster at ten times the size; beside `cp`. --full writes more."""

import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import astuple, dataclass
from pathlib import Path
from statistics import fmean

from moves import NEWEST, create, exporting, importing, running, settings_of, write

from harness.old_kafka import KafkaCluster, log_dirs
from harness.report import Report

RECORD_BYTES = 1000
# Time on the processor is judged, because it hardly depends on what else the machine does. A fifth is for noise.
RATIO_MAX = 12
MEMORY_MB_MAX = 250


@dataclass
class Cost:
    """What a command took."""

    seconds: float
    cpu_s: float
    memory_mb: float


def fill(bootstrap: str, topic: str, partitions: int, size: int) -> None:
    """A new topic with about so many bytes, in batches of 16 kB at most."""
    create(bootstrap, topic, partitions)
    value = os.urandom(RECORD_BYTES)
    write(bootstrap, topic, ((count % partitions, None, value) for count in range(size // RECORD_BYTES)))


def measure(command: list[str]) -> Cost:
    """Runs a command, which must succeed."""
    os.sync()
    began, peak_kb = time.monotonic(), 0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        # The peak that wait4 reports includes this program's, from before the exec.
        while not (ended := os.wait4(process.pid, os.WNOHANG))[0]:
            if found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak_kb = int(found[1])
            time.sleep(0.005)
        process.returncode = ended[1]
    assert ended[1] == 0, f"{command} failed"
    return Cost(time.monotonic() - began, ended[2].ru_utime + ended[2].ru_stime, peak_kb / 1000)


def commands(source: Path, settings: Path, copies: Path) -> dict[str, list[str]]:
    """What is measured, in this order. Each writes a folder of `copies`."""
    copies.mkdir(parents=True)
    return {
        "cp": ["cp", "-r", "--reflink=never", str(source), str(copies / "cp")],
        "cp_and_sync": ["sh", "-c", 'cp -r --reflink=never "$0" "$1" && sync -f "$1"', str(source),
                        str(copies / "sync")],
        "import": importing([source], settings, copies / "ottla"),
        "export": exporting([copies / "ottla"], settings, copies / "back"),
    }


def mean(costs: list[Cost]) -> Cost:
    return Cost(*map(fmean, zip(*map(astuple, costs), strict=True)))


def compare(work: Path, report: Report, grow: Callable[[str, str, int], None]) -> None:
    """`grow` adds a topic of so many tenths of the larger size."""
    kafka = KafkaCluster(work, NEWEST)
    node, copies = kafka.node(1), work / "copies"
    (source,), settings = log_dirs(node), settings_of(node)
    costs = []
    # The small size is copied ten times, so that both fill as much page cache. On a virtual machine a page that was
    # freed a moment ago costs a fraction of any other.
    for name, tenths, times in (("small", 1, 10), ("large", 9, 1)):
        with running(kafka):
            grow(kafka.bootstrap, name, tenths)
        runs = [commands(source, settings, copies / str(count)) for count in range(times)]
        costs.append({what: mean([measure(run[what]) for run in runs]) for what in runs[0]})
        shutil.rmtree(copies)
    shutil.rmtree(source)
    small, large = costs
    for what in large:
        report.figure(f"{work.name}_{what}_time", round(large[what].seconds, 2), "s")
    for what in ("cp", "cp_and_sync"):
        speed = large[what].seconds / large["import"].seconds
        report.figure(f"{work.name}_import_speed_beside_{what}", round(speed, 2), "times")
    for what in ("import", "export"):
        report.figure(f"{work.name}_{what}_time_ratio", round(large[what].seconds / small[what].seconds, 1), "times")
        report.figure(f"{work.name}_{what}_cpu_ratio", round(large[what].cpu_s / small[what].cpu_s, 1), "times")
        report.figure(f"{work.name}_{what}_peak_memory_small", round(small[what].memory_mb), "MB")
        report.figure(f"{work.name}_{what}_peak_memory_large", round(large[what].memory_mb), "MB")
    for what in ("import", "export"):
        assert large[what].cpu_s <= RATIO_MAX * small[what].cpu_s, f"{what}: {small[what]}, then {large[what]}"
        assert large[what].memory_mb <= MEMORY_MB_MAX, f"{what}: {large[what]}"


def test_ten_times_the_data(work: Path, report: Report, is_full: bool) -> None:
    tenth = 400_000_000 if is_full else 100_000_000
    compare(work, report, lambda bootstrap, name, tenths: fill(bootstrap, name, 4, tenths * tenth))


def test_ten_times_the_partitions(work: Path, report: Report, is_full: bool) -> None:
    tenth = 500 if is_full else 200
    compare(work, report, lambda bootstrap, name, tenths: fill(bootstrap, name, tenths * tenth, tenths * tenth * 5000))
