"""Runs one step list on a new cluster.

A trial has its own process, so that several can run at once, and so that a blocked client library cannot outlive it.
It logs its steps to `trial.log`, and writes its result to `result.json`.
"""

import faulthandler
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random

import layout
import plan
from actions import ACTIONS
from checks import check_all
from deployment import Deployment
from failures import Violation
from harness.broker import exit_on_sigterm
from plan import Step

STEP_LIMIT_S = 300
CLEANUP_LIMIT_S = 15


@dataclass
class Result:
    # How many steps began. If the trial failed, it was in the last of them.
    steps_run: int = 0
    # The action of each step that had an effect and passed its checks.
    effects: list[str] = field(default_factory=list)
    # The kind of violation, or None if the trial passed.
    failure: str | None = None
    message: str = ""
    seconds: float = 0


def run(steps: list[Step], work: Path, cancelled: threading.Event) -> Result:
    """Runs the trial in a child process. `work` is emptied first."""
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    here = Path(__file__).resolve()
    env = {**os.environ, "PYTHONPATH": str(here.parents[1]), "PYTHONDONTWRITEBYTECODE": "1"}
    deadline = time.monotonic() + STEP_LIMIT_S * (len(steps) + 1)
    with (work / "trial.log").open("w") as log:
        child = subprocess.Popen([sys.executable, here, work, plan.as_text(steps)], env=env, stdin=subprocess.DEVNULL,
                                 stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
    try:
        while child.poll() is None and time.monotonic() < deadline and not cancelled.wait(0.2):
            pass
    finally:
        # SIGTERM lets the trial unmount its volumes. SIGKILL ends the nodes of a trial that crashed.
        child.terminate()
        with suppress(subprocess.TimeoutExpired):
            child.wait(CLEANUP_LIMIT_S)
        with suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
    if not (work / "result.json").exists():
        return Result(len(steps), failure="fuzzer-error", message=f"no result; exit code {child.wait()}")
    return Result(**json.loads((work / "result.json").read_text()))


def perform(steps: list[Step], work: Path) -> Result:
    result = Result()
    began = time.monotonic()
    needs = {need for step in steps if (need := ACTIONS[step.action].need)}
    drawn = next((layout.draw(Random(step.seed)) for step in steps if step.action == "layout"), layout.Layout())
    cluster = Deployment(work, needs, os.environ.get("OTTLA_PREVIOUS_BIN"), drawn)
    try:
        cluster.launch()
        check_all(cluster)
        for step in steps:
            result.steps_run += 1
            if _perform_step(cluster, step, result.steps_run):
                result.effects.append(step.action)
        cluster.check_processes()
    except Violation as violation:
        # A client that hangs looks like a cluster that serves nothing.
        faulthandler.dump_traceback()
        result.failure, result.message = violation.kind, str(violation)
    except Exception as error:
        traceback.print_exc()
        # The harness raises RuntimeError for a node that does not start or stop.
        result.failure = "crash" if isinstance(error, RuntimeError) else "fuzzer-error"
        result.message = f"{type(error).__name__}: {error}"
    finally:
        cluster.close()
    result.seconds = time.monotonic() - began
    return result


def _perform_step(cluster: Deployment, step: Step, number: int) -> bool:
    """Returns whether the step had an effect."""
    action = ACTIONS[step.action]
    # The nodes log in UTC too.
    print(f"{number:3}. {step} at {time.strftime('%H:%M:%S', time.gmtime())}", flush=True)
    began = time.monotonic()
    effect = action.run(cluster, Random(step.seed)) if action.during_upgrade or not cluster.outdated() else None
    acted = time.monotonic()
    print(f"     {effect or 'no effect'} ({acted - began:.1f} s)", flush=True)
    check_all(cluster)
    print(f"     checked ({time.monotonic() - acted:.1f} s)", flush=True)
    return effect is not None


if __name__ == "__main__":
    exit_on_sigterm()
    folder = Path(sys.argv[1])
    (folder / "result.json").write_text(json.dumps(asdict(perform(plan.parse(sys.argv[2]), folder))))
    sys.stdout.flush()
    # A normal exit would wait for clients whose brokers no longer run.
    os._exit(0)
