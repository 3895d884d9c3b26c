"""The fuzzer's seeds as tests. `fuzz.py` has more options, and replays and shortens a failure.

By default there are two fixed seeds, whose steps are the same on every machine. `OTTLA_FUZZ_SEEDS=N` runs N seeds from
`OTTLA_TEST_SEED` on, with all actions. `OTTLA_FUZZ_JOBS` is how many run at a time, and `OTTLA_FUZZ_EXCLUDE` names
actions or groups that are not drawn.
"""

import os
from collections.abc import Iterator

import pytest

import plan
from actions import ACTIONS
from campaign import Campaign, choose_actions, unmet_needs
from deployment import Need
from harness.report import Unavailable
from harness.seed import SEED

FIXED_SEEDS = [1, 2]
COUNT = int(os.environ.get("OTTLA_FUZZ_SEEDS") or 0)
SEEDS = list(range(SEED, SEED + COUNT)) or FIXED_SEEDS
EXCLUDED = os.environ.get("OTTLA_FUZZ_EXCLUDE", "").split()
ONLY_IN_LONG_RUNS = set(Need) - {Need.COMPILER}
NAMES = choose_actions([], EXCLUDED, unmet_needs() | (set() if COUNT else ONLY_IN_LONG_RUNS))


@pytest.fixture(scope="module")
def campaign(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Campaign]:
    """Starts the seeds of all selected tests, so that they can run side by side."""
    selected = {item.name for item in request.session.items}
    with Campaign(tmp_path_factory.mktemp("seeds"), int(os.environ.get("OTTLA_FUZZ_JOBS") or 1)) as campaign:
        for seed in SEEDS:
            if f"test_seed[{seed}]" in selected:
                campaign.submit(f"seed-{seed}", plan.draw(seed, NAMES))
        yield campaign


@pytest.mark.parametrize("seed", SEEDS)
def test_seed(campaign: Campaign, seed: int, capsys: pytest.CaptureFixture[str]) -> None:
    label = f"seed-{seed}"
    if failure := campaign.result(label).failure:
        with capsys.disabled():
            # run.py shows the lines that begin with "# ".
            print("", *(f"# {line}" for line in campaign.report(label).splitlines()), sep="\n")
        pytest.fail(f"{failure}: {campaign.result(label).message}", pytrace=False)


def test_effects(campaign: Campaign, capsys: pytest.CaptureFixture[str]) -> None:
    """Prints how often each action took effect. In a long run, each must have."""
    effects = campaign.effects(NAMES)
    with capsys.disabled():
        print("\n# took effect:", ", ".join(f"{name} {count}" for name, count in effects.items()))
    assert any(effects.values())
    if COUNT >= plan.LONG_RUN_SEEDS:
        assert [name for name, count in effects.items() if not count] == []
        if missing := [ACTIONS[name] for name in choose_actions([], EXCLUDED, set()) if name not in NAMES]:
            raise Unavailable("; ".join(f"{it.name} needs {it.need.value}" for it in missing if it.need))
