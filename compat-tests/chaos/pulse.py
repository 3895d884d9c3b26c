"""Detection of a deadlock in librdkafka 2.16, so that a scenario does not blame the cluster for it.

When a fenced broker disappears from the metadata, `rd_kafka_toppar_forget_leader` locks the client and then a
partition. `rd_kafka_toppar_handle_OffsetForLeaderEpoch` locks them in the opposite order. The client's main thread then
stops, and so do its statistics, which do not depend on any broker.
"""

import time

SILENCE_MAX_S = 15


class Pulse:
    """The time of a consumer's last statistics. Add `settings` to its configuration."""

    def __init__(self) -> None:
        self.last = time.monotonic()
        self.settings = {"statistics.interval.ms": 1000, "stats_cb": self.beat}

    def beat(self, _statistics: str = "") -> None:
        """Notes that the client is alive."""
        self.last = time.monotonic()

    def has_stopped(self) -> bool:
        """True if the consumer must be replaced."""
        return time.monotonic() - self.last > SILENCE_MAX_S
