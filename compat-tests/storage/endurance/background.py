"""Counts the background work of the soak's nodes, from their logs and metrics."""

from collections import Counter

from chores import Chores

from harness.gauges import metrics
from harness.web import Site

LOG_FILTER = ("info,openraft=error,ottla_storage::engine::maintenance::merging=debug,ottla_tier::reclaimer=debug,"
              "ottla_partitions::cleaner=debug")
# Work is counted on node 1 only, and once for each sample in which it occurred.
LOG_LINES = {"retention": "deleting records due to retention", "compaction": "log compaction completed",
             "file-merging": "merging data files", "tier-merging": "merged small ranges"}
ERRORS_MAX = 100


class Background:
    """`errors` has the first error lines of all nodes."""

    def __init__(self, site: Site, chores: Chores) -> None:
        self.site, self.chores, self.positions = site, chores, Counter[int]()
        self.errors: list[str] = []
        self.counters = {"scrubbing": 0.0, "key-rotation": 0.0}
        self.samples: list[set[str]] = []

    def sample(self) -> None:
        """Notes the kinds of work that were done since the last call."""
        counters = {"scrubbing": metrics(self.site.node(1))["ottla_scrub_passes_total"],
                    "key-rotation": self.chores.rounds}
        self.samples.append(self.read_logs() | {name for name, now in counters.items() if now > self.counters[name]})
        self.counters = counters

    def read_logs(self) -> set[str]:
        """Reads the new lines. Returns the kinds of work that they show."""
        seen: set[str] = set()
        for node in self.site.nodes:
            with open(node.log, "rb") as log:
                log.seek(self.positions[node.number])
                whole, newline, _ = log.read().rpartition(b"\n")
            self.positions[node.number] += len(whole) + len(newline)
            text = whole.decode(errors="replace")
            self.errors = [*self.errors, *(line for line in text.splitlines() if " ERROR " in line)][:ERRORS_MAX]
            if node.number == 1:
                seen.update(name for name, line in LOG_LINES.items() if line in text)
        return seen

    def repeats(self) -> dict[str, tuple[int, int]]:
        """For each kind of work, the number of samples that had it: in the whole run, and in its last third."""
        late = self.samples[-(len(self.samples) // 3):]
        return {name: (sum(name in it for it in self.samples), sum(name in it for it in late))
                for name in [*LOG_LINES, *self.counters]}
