"""The fuzzer itself, without a cluster: the model notices each kind of violation, and step lists are sound."""

from dataclasses import replace

import pytest

import plan
from actions import ACTIONS
from failures import Violation
from model import Commit, Outcome, Partition, Record, State, Write

FIRST, SECOND, ABORTED, UNKNOWN = (Record(serial, b"key", b"value", 1000 * serial) for serial in range(4))
BOTH = {0: FIRST, 1: SECOND}


def partition() -> Partition:
    states = [State.DURABLE, State.DURABLE, State.INVISIBLE, State.UNKNOWN]
    writes = {record.serial: Write(record, Outcome(state), None if state is State.UNKNOWN else record.serial)
              for record, state in zip((FIRST, SECOND, ABORTED, UNKNOWN), states)}
    commits = [Commit(offset, Outcome(state)) for offset, state in enumerate(states)]
    return Partition("topic-0", False, writes, {"group": commits})


def violation(model: Partition, found: dict[int, Record]) -> str | None:
    try:
        model.compare_records(model.expectation(), found, "on node 1")
    except Violation as error:
        return error.kind
    return None


def test_model_notices_wrong_records() -> None:
    assert violation(partition(), BOTH) is None
    assert violation(partition(), {1: SECOND}) == "lost-record"
    assert violation(partition(), {**BOTH, 2: ABORTED}) == "aborted-record"
    assert violation(partition(), {**BOTH, 5: SECOND}) == "moved-record"
    assert violation(partition(), {**BOTH, 1: replace(SECOND, value=b"other")}) == "changed-record"
    assert violation(partition(), {**BOTH, 5: replace(SECOND, serial=9)}) == "deleted-record"
    assert violation(replace(partition(), start=1), BOTH) == "deleted-record"


def test_model_accepts_only_announced_losses() -> None:
    for model in (replace(partition(), start=1), replace(partition(), expired_before_ms=1000),
                  replace(partition(), is_compacted=True)):
        assert violation(model, {1: SECOND}) is None
        assert violation(model, {}) == "lost-record"


def test_model_keeps_a_record_that_was_read_once() -> None:
    model = partition()
    before = model.expectation()
    assert violation(model, {**BOTH, 3: UNKNOWN}) is None
    assert violation(model, BOTH) == "lost-record"
    model.roll_back(before)
    assert violation(model, BOTH) is None


def test_model_notices_wrong_group_offsets() -> None:
    model = partition()
    for offset in (1, 3):
        model.compare_commit(model.expectation(), "group", offset)
    for offset in (-1, 0, 2):
        with pytest.raises(Violation):
            model.compare_commit(model.expectation(), "group", offset)


def test_steps_are_repeatable_and_use_every_action() -> None:
    plans = [plan.draw(seed, list(ACTIONS)) for seed in range(plan.LONG_RUN_SEEDS)]
    assert plans[7] == plan.draw(7, list(ACTIONS)) == plan.parse(plan.as_text(plans[7]))
    assert min(map(len, plans)) >= 15
    assert {step.action for steps in plans for step in steps} == set(ACTIONS)


def test_shortening_keeps_the_steps_that_matter() -> None:
    steps = [plan.Step("kill", seed) for seed in range(15)]
    needed = [steps[2], steps[9], steps[14]]
    assert plan.shorten(steps, lambda candidate: set(needed) <= set(candidate)) == needed
