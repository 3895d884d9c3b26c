"""The wait until a broker has done what it puts off: sealing, reclaiming, flushing.

Ottla's metrics say whether records wait to be sealed. Of Kafka, and of a release without sealed files, only the process
tells: it has settled when it has been idle for some time.
"""

import time
from collections.abc import Sequence

from bench.progress import say
from harness.broker import Broker
from harness.gauges import io_of, metrics

UNSEALED, RUNNING = "ottla_storage_unsealed_bytes", "ottla_storage_upkeep_running"
# Less than this is not sealed.
UNSEALED_BYTES_MIN = 16 << 20
# Seconds of idleness: longer than the wait before a file is rewritten, or than two pauses of an older release.
WINDOW_S, OLDER_WINDOW_S = 8, 22
# What an idle process uses in a second; metadata goes on, and a JVM never stands still.
IDLE_CPU_S, IDLE_BYTES = {"ottla": 0.02, "kafka": 0.2}, 50_000
LIMIT_S, TELL_S = 1800, 15


def has_upkeep_left(broker: Broker) -> bool:
    """True if the broker says that it seals or reclaims, or that it will seal."""
    now = metrics(broker)
    return now.get(UNSEALED, 0) >= UNSEALED_BYTES_MIN or now.get(RUNNING, 0) > 0


def settle(brokers: Sequence[Broker]) -> None:
    """Waits until all have been idle for a window, and none has upkeep left."""
    is_older = any(each.target.kind == "ottla" and UNSEALED not in metrics(each) for each in brokers)
    window_s = OLDER_WINDOW_S if is_older else WINDOW_S
    cpu_s_max = window_s * sum(IDLE_CPU_S[each.target.kind] for each in brokers)
    readings: list[tuple[float, int]] = []
    while len(readings) < LIMIT_S:
        readings.append((sum(each.cpu_s() for each in brokers), sum(io_of(each)["write_bytes"] for each in brokers)))
        if len(readings) > window_s:
            cpu_s, written = (now - then for now, then in zip(readings[-1], readings[-1 - window_s]))
            is_idle = cpu_s <= cpu_s_max and written <= IDLE_BYTES * window_s * len(brokers)
            if is_idle and not any(map(has_upkeep_left, brokers)):
                return
        if len(readings) % TELL_S == 0:
            unsealed = sum(metrics(each).get(UNSEALED, 0) for each in brokers)
            say("waiting for the end of upkeep" + (f": {unsealed / 1e6:.0f} MB are not sealed" if unsealed else ""))
        time.sleep(1)
    raise RuntimeError(f"a broker is still at work after {LIMIT_S} s")
