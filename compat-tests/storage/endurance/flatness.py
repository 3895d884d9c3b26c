"""Judges whether a series of samples has stopped growing."""

import statistics
from typing import NamedTuple

from harness.report import Report

# Other programs on the machine only ever add to a latency, so its lower quartile is compared.
LOWER_QUARTILE, MEDIAN = 0, 1


class Allowance(NamedTuple):
    """The last third of a run may lie above the middle third by a factor and an amount.

    Linear growth from zero gives a ratio of only 1.67 (medians) or 1.8 (lower quartiles): keep the factor below that.
    """

    unit: str
    quartile: int
    factor: float
    slack: float


def check_flat(name: str, samples: list[float], allowance: Allowance, report: Report) -> None:
    """Compares the last third with the middle one; in the first the topics fill up."""
    (unit, quartile, factor, slack), third = allowance, len(samples) // 3
    middle, last = (statistics.quantiles(some)[quartile] for some in (samples[third:-third], samples[-third:]))
    bar = middle * factor + slack
    report.figure(name, f"{middle:.1f}", f"{unit} in the middle third, {last:.1f} in the last, the bar is {bar:.1f}")
    assert last <= bar, f"it grew from {middle:.1f} to {last:.1f} {unit}"
