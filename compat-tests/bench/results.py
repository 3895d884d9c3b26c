"""The numbers: every single measurement, by measure and broker. Nothing is averaged away before the end."""

import copy
import statistics

from bench.progress import say


class Results:
    """Measurements, in the order they were made, and remarks on them."""

    def __init__(self):
        self.samples = {}
        self.remarks = []
        self.prefix = ""

    def under(self, prefix: str) -> "Results":
        """The same results; what is added through the returned object has `prefix` before its measure."""
        view = copy.copy(self)
        view.prefix += prefix
        return view

    def add(self, measure, broker, value):
        """Notes one measurement."""
        self.samples.setdefault(self.prefix + measure, {}).setdefault(broker, []).append(value)

    def note(self, group: str, broker: str, figures: dict[str, float]) -> None:
        """Adds the measures `group.name`, and shows them as progress."""
        say(f"{group} {broker}: {', '.join(f'{name} {value:.2f}' for name, value in figures.items())}")
        for name, value in figures.items():
            self.add(f"{group}.{name}", broker, value)

    def add_factor(self, measure: str, above: str, below: str, broker: str = "ottla") -> None:
        """Adds the median of one measure over that of another, if both were measured. Nothing over nothing is 1."""
        top, bottom = self.median(above, broker), self.median(below, broker)
        if top is not None and bottom is not None:
            self.add(measure, broker, top / bottom if bottom else 1 + top)

    def of(self, measure, broker):
        """All measurements of one kind; empty if there are none."""
        return self.samples.get(measure, {}).get(broker, [])

    def median(self, measure, broker):
        """The median, or `None`."""
        samples = self.of(measure, broker)
        return statistics.median(samples) if samples else None

    def ratio(self, measure):
        """Median of Ottla over median of Kafka, or `None`."""
        ours, theirs = self.median(measure, "ottla"), self.median(measure, "kafka")
        return ours / theirs if ours is not None and theirs else None
