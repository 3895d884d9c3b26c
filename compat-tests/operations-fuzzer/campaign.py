"""Runs many trials side by side, and reports their failures and the effects of their actions."""

import os
import shutil
import threading
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import plan
import trial
from actions import ACTIONS
from deployment import Need
from plan import Step
from trial import Result

REPLAY = "compat-tests/operations-fuzzer/fuzz.py"


def unmet_needs() -> set[Need]:
    is_met = {Need.COMPILER: shutil.which("cc"), Need.VOLUMES: os.geteuid() == 0,
              Need.PREVIOUS_RELEASE: os.environ.get("OTTLA_PREVIOUS_BIN")}
    return {need for need, found in is_met.items() if not found}


def choose_actions(only: list[str], exclude: list[str], unmet: set[Need]) -> list[str]:
    chosen = (plan.select(only) or set(ACTIONS)) - plan.select(exclude)
    return [name for name, action in ACTIONS.items() if name in chosen and action.need not in unmet]


class Campaign:
    """Leaving the `with` block cancels the trials that have not completed."""

    def __init__(self, work: Path, jobs: int, keep: bool = False) -> None:
        self.work = work
        self.keep = keep
        self.pool = ThreadPoolExecutor(jobs)
        self.cancelled = threading.Event()
        self.trials: dict[str, tuple[list[Step], Future[Result]]] = {}

    def submit(self, label: str, steps: list[Step]) -> None:
        self.trials[label] = steps, self.pool.submit(self._run, label, steps)

    def result(self, label: str) -> Result:
        """Waits for the trial."""
        return self.trials[label][1].result()

    def report(self, label: str) -> str:
        result = self.result(label)
        if not result.failure:
            return f"{label} passed: {result.steps_run} steps in {result.seconds:.0f} s"
        log = (self.work / label / "trial.log").read_text()
        # All steps, because the later ones also decide whether the cluster starts on volumes or on an old release.
        steps = plan.as_text(self.trials[label][0])
        return (f"{label} FAILED in step {result.steps_run} with {result.failure}: {result.message}\n{log}"
                f"logs: {self.work / label}\nreplay: {REPLAY} --steps '{steps}' [--shorten]")

    def effects(self, names: list[str]) -> dict[str, int]:
        """How often each of these actions took effect, over all trials."""
        counts = Counter(name for label in self.trials for name in self.result(label).effects)
        return {name: counts[name] for name in names}

    def shorten(self, label: str) -> list[Step]:
        """The fewest steps that were found to fail in the same way. Timing varies, so they may not be minimal."""
        def fails(steps: list[Step]) -> bool:
            result = trial.run(steps, self.work / f"{label}-shortening", self.cancelled)
            print(f"  {result.failure or 'passed'}: {plan.as_text(steps)}", flush=True)
            return result.failure == self.result(label).failure

        steps = self.trials[label][0][:self.result(label).steps_run]
        return plan.shorten(steps, fails) if steps else []

    def _run(self, label: str, steps: list[Step]) -> Result:
        result = trial.run(steps, self.work / label, self.cancelled)
        if not result.failure and not self.keep:
            shutil.rmtree(self.work / label)
        return result

    def __enter__(self) -> "Campaign":
        return self

    def __exit__(self, *_: object) -> None:
        self.cancelled.set()
        self.pool.shutdown(cancel_futures=True)
