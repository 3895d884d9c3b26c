"""Detection of duplicates that librdkafka 2.16 causes itself, so that a scenario does not blame the cluster for them.

When the old leader rejects a batch, librdkafka counts it as drained before it has queued it again. In that moment, it
can send the following batch to the new leader, which must report a gap. librdkafka then bumps its epoch and renumbers
all unacknowledged records, including those that are already stored.
"""

import logging
import re
import sys
import time
from collections.abc import Callable, Iterable

# The name of a broker thread ends with the broker's ID.
PLACE = r" .*?\[thrd:\S+/(?P<broker>\d+)\]: .*?\S+ \[(?P<partition>\d+)\]"
REJECTION = re.compile(f"MSGSET{PLACE}.*encountered error: (?!.*out of order)")
GAP = re.compile(f"ERRSEQ{PLACE}")
# The gap follows the rejection by one request, which a fault may delay.
GAP_DELAY_MAX_S = 30


class Renumbering(logging.Handler):
    """Reads the log of a producer. Add `settings` to its configuration."""

    def __init__(self, unacknowledged: Callable[[], Iterable[tuple[int, int]]]) -> None:
        super().__init__()
        self.unacknowledged = unacknowledged
        # (partition, number) of the records that may be stored twice.
        self.records: set[tuple[int, int]] = set()
        # By partition, the broker that last rejected a batch, and when.
        self.rejections: dict[str, tuple[str, float]] = {}
        logger = logging.Logger("producer")
        logger.addHandler(self)
        self.settings = {"debug": "msg", "logger": logger}

    def emit(self, record: logging.LogRecord) -> None:
        """A gap excuses duplicates only after a recent rejection by another broker."""
        line = record.getMessage()
        if record.levelno > logging.DEBUG or line.startswith("ERRSEQ"):
            print(line, file=sys.stderr)
        if rejection := REJECTION.match(line):
            self.rejections[rejection["partition"]] = (rejection["broker"], time.monotonic())
        elif (gap := GAP.match(line)) and gap["partition"] in self.rejections:
            broker, at = self.rejections[gap["partition"]]
            if broker != gap["broker"] and time.monotonic() - at <= GAP_DELAY_MAX_S:
                self.records.update(self.unacknowledged())
