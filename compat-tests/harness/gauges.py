"""What a running broker says of itself in its metrics, and what the kernel counts of its process."""

import os
from pathlib import Path

from harness.broker import Broker
from harness.volume import ask


def metrics(broker: Broker) -> dict[str, float]:
    """Every metric by its name, summed over its labels. A Kafka has none."""
    found: dict[str, float] = {}
    for line in ask(broker, "/metrics").splitlines() if broker.target.kind == "ottla" else []:
        if line and not line.startswith("#"):
            series, value = line.rsplit(" ", 1)
            name = series.split("{")[0]
            found[name] = found.get(name, 0) + float(value)
    return found


def io_of(broker: Broker) -> dict[str, int]:
    """The lines of /proc/PID/io; `read_bytes` and `write_bytes` are those of the disk."""
    lines = Path(f"/proc/{broker.pid}/io").read_text().splitlines()
    return {name: int(value) for name, value in (line.split(": ") for line in lines)}


def open_files(broker: Broker) -> int:
    """File descriptors, without sockets."""
    count = 0
    for entry in os.scandir(f"/proc/{broker.pid}/fd"):
        try:
            count += not os.readlink(entry.path).startswith("socket:")
        except FileNotFoundError:
            pass  # closed between the listing and the look
    return count


def peak_memory_bytes(broker: Broker) -> int:
    """The most resident memory that the process has had."""
    lines = Path(f"/proc/{broker.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("VmHWM:"))
