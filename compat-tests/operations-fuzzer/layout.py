"""The topology of a trial, and the settings of each node. No I/O."""

from dataclasses import dataclass, field
from random import Random

NODES = 4
# Each node draws one value of each. The first is the default.
CHOICES = {
    "num.replica.fetchers": ["1", "3"],
    "ottla.direct.io": ["true", "false"],
    "ottla.log.preallocate": ["true", "false"],
    "replica.fetch.max.bytes": ["1048576", "2000"],
}


@dataclass(frozen=True)
class Layout:
    """The default is three equal nodes with one data directory each."""

    # The fourth node is a broker from the start, so that no node has every partition.
    has_fourth_broker: bool = False
    two_directories: frozenset[int] = frozenset()
    settings: dict[int, dict[str, str]] = field(default_factory=dict)

    def __str__(self) -> str:
        changed = {number: {name: value for name, value in settings.items() if value != CHOICES[name][0]}
                   for number, settings in self.settings.items()}
        return f"{3 + self.has_fourth_broker} brokers; two directories on {sorted(self.two_directories)}; {changed}"


def draw(chance: Random) -> Layout:
    numbers = range(1, NODES + 1)
    return Layout(chance.random() < 0.4, frozenset(number for number in numbers if chance.random() < 0.4),
                  {number: {name: chance.choices(values, [3, 1])[0] for name, values in CHOICES.items()}
                   for number in numbers})
