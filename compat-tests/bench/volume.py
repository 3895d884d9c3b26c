"""A model of a cloud volume for one broker: limits on bytes and operations, and a latency (`volume.c`).

It works inside the process, so it needs no privileges, and each node has a volume of its own. The real disk's time
comes on top. Kafka's buffered writes are charged but not delayed: that is fair for its throughput, and flatters its
latency.
"""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness.broker import Broker

SOURCE = Path(__file__).with_name("volume.c")
COMPILE_LIMIT_S = 120


@dataclass(frozen=True)
class Volume:
    """The defaults are those of the usual general-purpose volume."""

    bytes_per_s: int = 125_000_000
    operations_per_s: int = 3000
    latency_us: int = 1000

    def attach(self, broker: Broker) -> None:
        """Takes effect with the broker's next start."""
        preload(broker, SOURCE)
        broker.env["VOLUME_MODEL"] = f"{self.bytes_per_s} {self.operations_per_s} {self.latency_us}"


def preload(broker: Broker, source: Path) -> None:
    """Compiles a library, which the broker loads at its next start."""
    broker.work.mkdir(parents=True, exist_ok=True)
    library = broker.work / source.with_suffix(".so").name
    if not library.exists():
        command = ["cc", "-O2", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o", str(library), str(source)]
        subprocess.run(command, check=True, timeout=COMPILE_LIMIT_S)
    broker.env["LD_PRELOAD"] = str(library)
