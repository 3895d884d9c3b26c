#!/usr/bin/env python3
"""Runs, replays and shortens seeds of the operations fuzzer against the binary in OTTLA_BIN.

    fuzz.py --seeds 1-60 --jobs 2                   a long run
    fuzz.py --seeds 7 --exclude sick-disk           one seed, without a group of actions
    fuzz.py --seeds 1-40 --only mirror nodes        seeds that all have a second cluster
    fuzz.py --steps 'backup:3 kill:41 restore:5'    the steps that a failure printed
    fuzz.py --seeds 7 --shorten                     after a failure, search for fewer steps that fail alike

The action `upgrade` needs OTTLA_PREVIOUS_BIN, and full disks need root; without these they are not drawn. The steps of
a seed depend on the set of actions. Exit code: 0 passed, 1 failed, 2 wrong usage.
"""

import argparse
import importlib.util
import os
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS))
sys.dont_write_bytecode = True

from harness import toolchain  # noqa: E402

if __name__ == "__main__" and not importlib.util.find_spec("confluent_kafka"):
    python = toolchain.python_with("runner", TESTS / "runner" / "requirements.txt")
    os.execv(python, [str(python), *sys.argv])

import plan  # noqa: E402
from actions import ACTIONS  # noqa: E402
from campaign import Campaign, choose_actions, unmet_needs  # noqa: E402
from harness.broker import exit_on_sigterm  # noqa: E402


def main() -> int:
    parser = argument_parser()
    options = parser.parse_args()
    try:
        names, plans = choose_plans(options)
    except ValueError as error:
        parser.error(str(error))
    if options.list:
        print("\n".join(f"{label}: {plan.as_text(steps)}" for label, steps in plans.items()))
        return 0
    if not os.environ.get("OTTLA_BIN"):
        parser.error("OTTLA_BIN is not set: expected the path of the binary to test")
    for variable in {"OTTLA_BIN", "OTTLA_PREVIOUS_BIN"} & set(os.environ):
        os.environ[variable] = os.environ[variable] and os.path.abspath(os.environ[variable])
    exit_on_sigterm()
    work = Path(tempfile.mkdtemp(prefix="ottla-fuzzer-", dir=options.work)).resolve()
    print(f"logs: {work}", flush=True)
    with Campaign(work, options.jobs, options.keep) as campaign:
        for label, steps in plans.items():
            campaign.submit(label, steps)
        for label in plans:
            print(campaign.report(label), flush=True)
        failed = [label for label in plans if campaign.result(label).failure]
        effects = campaign.effects(names)
        print("took effect:", ", ".join(f"{name} {count}" for name, count in effects.items()))
        print(f"{len(plans) - len(failed)} of {len(plans)} passed. Failed: {' '.join(failed) or 'none'}", flush=True)
        for label in failed if options.shorten else []:
            print(f"{label} shortened: --steps '{plan.as_text(campaign.shorten(label))}'", flush=True)
    if not any(step.action == "upgrade" for steps in plans.values() for step in steps) and "mirror-start" in names:
        effects.pop("upgrade", None)  # Seeds with a second cluster never upgrade.
    if unused := [name for name, count in effects.items() if not count and len(plans) >= plan.LONG_RUN_SEEDS]:
        print("FAILED: never took effect:", *unused)
    if not any(work.iterdir()):
        work.rmdir()
    return 1 if failed or unused else 0


def argument_parser() -> argparse.ArgumentParser:
    groups: dict[str, list[str]] = {}
    for action in ACTIONS.values():
        groups.setdefault(action.group, []).append(action.name)
    table = "\n".join(["groups and their actions:", *(f"  {group}: {' '.join(it)}" for group, it in groups.items())])
    parser = argparse.ArgumentParser(description=__doc__, epilog=table,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--seeds", nargs="+", metavar="N[-M]", help="seeds, or ranges of seeds")
    what.add_argument("--steps", help="a list of ACTION[:SEED], separated by spaces")
    parser.add_argument("--only", nargs="+", default=[], metavar="ACTION", help="draw only these actions or groups")
    parser.add_argument("--exclude", nargs="+", default=[], metavar="ACTION", help="do not draw these")
    parser.add_argument("--length", type=int, default=plan.STEPS, help="steps of each seed (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=1, help="how many seeds run at a time")
    parser.add_argument("--shorten", action="store_true", help="shorten the steps of each failure")
    parser.add_argument("--list", action="store_true", help="print the steps, and run nothing")
    parser.add_argument("--keep", action="store_true", help="keep the logs and data of seeds that pass")
    parser.add_argument("--work", metavar="DIR", help="where the data is kept (default: the temporary folder)")
    return parser


def choose_plans(options: argparse.Namespace) -> tuple[list[str], dict[str, list[plan.Step]]]:
    """The actions in use, and the steps of each trial by its label."""
    unmet = unmet_needs()
    if options.steps:
        steps = plan.parse(options.steps)
        for step in steps:
            if (need := ACTIONS[step.action].need) and need in unmet:
                raise ValueError(f"the action {step.action} needs {need.value}")
        return list(dict.fromkeys(step.action for step in steps)), {"steps": steps}
    names = choose_actions(options.only, options.exclude, unmet)
    for need in unmet:
        print(f"not drawn, without {need.value}:", *(it.name for it in ACTIONS.values() if it.need is need))
    ranges = [range(int(word.split("-")[0]), int(word.split("-")[-1]) + 1) for word in options.seeds]
    plans = {f"seed-{seed}": plan.draw(seed, names, options.length) for seeds in ranges for seed in seeds}
    if not plans or not all(plans.values()):
        raise ValueError("nothing to run: expected at least one seed, and an action that needs no other one")
    return names, plans


if __name__ == "__main__":
    sys.exit(main())
