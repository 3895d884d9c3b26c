"""Step lists: drawn from a seed, written as text, and shortened. No I/O."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from random import Random

from actions import ACTIONS

STEPS = 16
# From this many seeds on, a run fails if an action never took effect.
LONG_RUN_SEEDS = 30
# The share of seeds that start on the previous release, and the steps that upgrade its three nodes.
UPGRADE_SHARE, UPGRADE_STEPS = 0.3, 3
# One seed in so many has no tier and no encryption.
PLAIN_SEEDS = 3
# One seed in so many has a second cluster. It draws only from these groups, whose restores know about the mirror.
MIRROR_SEEDS, BESIDE_MIRRORS = 5, {"mirror", "nodes", "topics", "state"}
# One seed in so many has clusters of one node.
SINGLE_NODE_SEEDS = 4


@dataclass(frozen=True)
class Step:
    action: str
    # Each step has its own seed, so that removing a step does not change the choices of the others.
    seed: int

    def __str__(self) -> str:
        return f"{self.action}:{self.seed}"


def draw(seed: int, names: list[str], count: int = STEPS) -> list[Step]:
    """The same seed and the same actions give the same steps."""
    chance = Random(seed)
    drawn: list[str] = []
    groups = {ACTIONS[name].group for name in names}
    if "mirror" in groups and (seed % MIRROR_SEEDS == 0 or groups <= BESIDE_MIRRORS):
        names = [name for name in names if ACTIONS[name].group in BESIDE_MIRRORS]
        names = [name for name in names if name not in ("upgrade", "layout")]
    else:
        names = [name for name in names if ACTIONS[name].group != "mirror"]
    if seed % PLAIN_SEEDS == 0:
        names = [name for name in names if ACTIONS[name].group != "tier"] or names

    def add(candidates: list[str]) -> None:
        # An action that needs another one is drawn at most once for each time that the other ran.
        ready = [action for action in map(ACTIONS.__getitem__, candidates) if action.weight
                 and (not action.after or drawn.count(action.after) > drawn.count(action.name))]
        if ready:
            drawn.append(chance.choices(ready, [action.weight for action in ready])[0].name)

    if "single-node" in names and seed % SINGLE_NODE_SEEDS == 0:
        names = [name for name in names if not ACTIONS[name].replicated]
        drawn.append("single-node")
    elif "layout" in names:
        drawn.append("layout")
    if chance.random() < UPGRADE_SHARE and "upgrade" in names:
        for _ in range(UPGRADE_STEPS):
            for _ in range(chance.randrange(3)):
                add([name for name in names if ACTIONS[name].during_upgrade])
            drawn.append("upgrade")
    for _ in range(count - len(drawn)):
        add(names)
    return [Step(name, chance.randrange(1000)) for name in drawn]


def select(words: Iterable[str]) -> set[str]:
    """The actions with these names, or in these groups."""
    selected: set[str] = set()
    for word in words:
        if not (named := {action.name for action in ACTIONS.values() if word in (action.name, action.group)}):
            raise ValueError(f'unknown action "{word}": expected a group or one of {" ".join(ACTIONS)}')
        selected |= named
    return selected


def parse(text: str) -> list[Step]:
    """Reads what `as_text` writes. A step without a seed has the seed 0."""
    steps = [Step(name, int(seed or 0)) for name, _, seed in (word.partition(":") for word in text.split())]
    if unknown := [step.action for step in steps if step.action not in ACTIONS]:
        raise ValueError(f'unknown action "{unknown[0]}": expected one of {" ".join(ACTIONS)}')
    return steps


def as_text(steps: list[Step]) -> str:
    return " ".join(map(str, steps))


def shorten(steps: list[Step], fails: Callable[[list[Step]], bool]) -> list[Step]:
    """Removes ever smaller runs of steps as long as the list still fails. The last step, which failed, stays."""
    *kept, last = steps
    size = len(kept)
    while size:
        at = 0
        while at < len(kept):
            candidate = kept[:at] + kept[at + size:]
            if fails([*candidate, last]):
                kept = candidate
            else:
                at += size
        size = min(size // 2, len(kept))
    return [*kept, last]
