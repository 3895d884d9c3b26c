"""Detection of duplicates that librdkafka 2.16 causes itself, so that a scenario does not blame the cluster for them.

When the old leader rejects a batch, librdkafka counts it as drained before it has queued it again. In that moment, it
can send the following batch to the new leader, which must report a gap. librdkafka then bumps its epoch and renumbers
all unacknowledged records, including those that are already stored.
"""

import logging
import re
import sys
from collections.abc import Callable, Iterable

# The name of a broker thread ends with the broker's ID.
PLACE = r" .*?\[thrd:\S+/(?P<broker>\d+)\]: .*?\S+ \[(?P<partition>\d+)\]"
REJECTION = re.compile(f"MSGSET{PLACE}.*encountered error: (?!.*out of order)")
GAP = re.compile(f"ERRSEQ{PLACE}")


class Renumbering(logging.Handler):
    """Reads the log of a producer. Add `settings` to its configuration."""

    def __init__(self, unacknowledged: Callable[[], Iterable[tuple[int, int]]]) -> None:
        super().__init__()
        self.unacknowledged = unacknowledged
        # (partition, number) of the records that may be stored twice.
        self.records: set[tuple[int, int]] = set()
        self.rejected_by: dict[str, str] = {}
        logger = logging.Logger("producer")
        logger.addHandler(self)
        self.settings = {"debug": "msg", "logger": logger}

    def emit(self, record: logging.LogRecord) -> None:
        """A gap that is reported by the broker that rejected the missing batch excuses nothing."""
        line = record.getMessage()
        if record.levelno > logging.DEBUG or line.startswith("ERRSEQ"):
            print(line, file=sys.stderr)
        if rejection := REJECTION.match(line):
            self.rejected_by[rejection["partition"]] = rejection["broker"]
        elif (gap := GAP.match(line)) and self.rejected_by.get(gap["partition"]) != gap["broker"]:
            self.records.update(self.unacknowledged())
