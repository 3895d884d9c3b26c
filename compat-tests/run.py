#!/usr/bin/env python3
"""Runs the compatibility suites: real clients and tools, unmodified, against a real broker process.

    compat-tests/run.py                          all suites, small sizes
    compat-tests/run.py --short --jobs 3         what CI runs: the core suites, three programs at a time
    compat-tests/run.py --short --only plain     those of plain scripts/test; --only extended selects the others
    compat-tests/run.py --full kill retention    these two, at the sizes of a release
    compat-tests/run.py --against kafka java     the same suite against a real Apache Kafka
    compat-tests/run.py --compare tools          the tools against both, output compared line by line
    compat-tests/run.py --nodes 3 --compare tools  the tools of a cluster against three nodes of each
    compat-tests/run.py --nodes 3 kafkajs        a client against three nodes, of which one after the other is restarted
    compat-tests/run.py --for src/tier           the suites that cover a path; --list only names them
    compat-tests/run.py --list

The broker is `OTTLA_BIN`, or is built by scripts/run. Exit code: 0 passed, 1 something failed, 2 wrong usage.
A check that could not run is a failure, except with --short and no suite or path, which only lists it.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE))
sys.dont_write_bytecode = True  # the clone stays as it is

from catalog import SUITES  # noqa: E402
from harness import broker as brokers  # noqa: E402
from harness import cluster as clusters  # noqa: E402
from harness import control  # noqa: E402
from harness.report import Unavailable  # noqa: E402
from harness.seed import SEED  # noqa: E402
from runner.outcome import Outcome, has_passed, summarize  # noqa: E402
from runner.suite import Program, Suite  # noqa: E402

# The programs that run now, to be ended with this one.
RUNNING: set[subprocess.Popen] = set()
ENDING = threading.Event()


def main():
    options = arguments()
    brokers.exit_on_sigterm()
    selected = chosen(options)
    if options.list:
        for suite in selected:
            print(f"{suite.name:18} {suite.what}")
        return 0
    if options.list_tools:
        print(*sorted({tool for suite in selected for tool in suite.tools.split()}))
        return 0
    if not selected:
        print(f"no suite covers {' '.join(options.paths)}", file=sys.stderr)
        return 1
    os.environ["OTTLA_TEST_SEED"] = str(options.seed)
    os.environ["OTTLA_TARGET"] = options.against
    os.environ["OTTLA_KAFKA_SCRIPTS"] = str(Path(options.kafka_scripts).resolve())
    os.environ["PYTHONPATH"] = str(HERE)
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    if options.against == "ottla" and not options.prepare:
        os.environ["OTTLA_BIN"] = str(Path(os.environ.get("OTTLA_BIN") or build()).resolve())
    # Everything is built first: a compiler beside a suite would take its time away.
    programs, outcomes = [], []
    for suite in selected:
        programs += prepare(suite, options, outcomes)
        if options.prepare and any(outcome.failed for outcome in outcomes):
            break
    if options.prepare:
        return 1 if outcomes else 0
    work = Path(tempfile.mkdtemp(prefix="ottla-compat-"))
    outcomes += run_all(programs, options.jobs, lambda program: run_and_tell(program, work / program.label, options))
    is_strict = bool(options.suites or options.paths or not options.short)
    summarize(outcomes, is_strict)
    failed = not has_passed(outcomes, is_strict)
    if failed or options.keep:
        print(f"seed: {options.seed}\nlogs: {work}")
    else:
        shutil.rmtree(work, ignore_errors=True)
    return 1 if failed else 0


def arguments():
    """The command line."""
    names = [suite.name for suite in SUITES]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("suites", nargs="*", metavar="suite", help=f"any of: {' '.join(names)} (default: all)")
    parser.add_argument("--full", action="store_true", help="sizes of a release: 50 kills, 5 GB, 100,000 frames")
    parser.add_argument("--short", action="store_true", help="the short part of each suite (default: those of CI)")
    parser.add_argument("--only", choices=["plain", "extended"], help="only the suites of this run of scripts/test")
    parser.add_argument("--for", dest="paths", metavar="PATH", type=in_repository, action="append", default=[],
                        help="select the suites that cover this file or folder; may be repeated")
    parser.add_argument("--seed", type=int, default=SEED, help="of random choices (default: OTTLA_TEST_SEED, or 1)")
    parser.add_argument("--jobs", type=int, default=1, help="how many programs run at a time")
    parser.add_argument("--against", choices=["ottla", "kafka"], default="ottla", help="the broker under test")
    parser.add_argument("--compare", action="store_true", help="tools: run them against a real Kafka too and compare")
    parser.add_argument("--kafka-scripts", default=HERE / "kafka", metavar="DIR", help="folder with run-kafka and tool")
    parser.add_argument("--nodes", type=int, default=1, help="nodes of the cluster that a client is run against")
    parser.add_argument("--through", type=int, default=1, help="the node whose address a client is given")
    parser.add_argument("--cases", help="only these cases of the suite, as in 'quorum features'")
    parser.add_argument("--rounds", help="kill, cluster, conversion: kills; chaos: how often each scenario")
    parser.add_argument("--size", help="kill, retention, conversion: bytes stored, such as 500M or 5G")
    parser.add_argument("--partitions", help="many-partitions: how many")
    parser.add_argument("--minutes", help="long-life, endurance, soak: how long it runs; chaos: how long all at once")
    parser.add_argument("--frames", help="hostile: how many mutated frames")
    parser.add_argument("--keep", action="store_true", help="keep logs and data even when all passed")
    parser.add_argument("--prepare", action="store_true", help="only download and build the clients of the suites")
    parser.add_argument("--list", action="store_true", help="list the selected suites")
    parser.add_argument("--list-tools", action="store_true", help="list the extra tools that the selected suites need")
    options = parser.parse_args()
    unknown = set(options.suites) - set(names)
    if not 1 <= options.through <= options.nodes:
        parser.error(f"--through {options.through}: there are nodes 1 to {options.nodes}")
    if unknown:
        parser.error(f"no such suite: {' '.join(sorted(unknown))}")
    if options.only and (options.suites or options.paths):
        parser.error("--only selects the suites itself")
    if options.jobs < 1:
        parser.error(f"--jobs {options.jobs}: at least 1")
    if options.short and (options.full or options.cases):
        parser.error("--short chooses sizes and cases itself")
    return options


def build():
    """Builds the broker and returns its path."""
    print("building the broker (OTTLA_BIN is not set)", flush=True)
    result = subprocess.run([str(HERE.parent / "scripts" / "run"), "--build-only"], stdout=subprocess.PIPE, check=True)
    return result.stdout.decode().splitlines()[-1]


def chosen(options: argparse.Namespace) -> list[Suite]:
    """The suites to run, in the order in which they start."""
    if options.only:
        return [suite for suite in SUITES if getattr(suite, options.only)]
    if not options.suites and not options.paths:
        return [suite for suite in SUITES if suite.plain or suite.extended or not options.short]
    return [suite for suite in SUITES if suite.name in options.suites or any(map(suite.is_affected_by, options.paths))]


def in_repository(path: str) -> str:
    """A path of the command line, relative to the repository."""
    return os.path.relpath(os.path.realpath(path), HERE.parent)


def prepare(suite: Suite, options: argparse.Namespace, unprepared: list[Outcome]) -> list[Program]:
    """Fetches and builds what a suite needs, and returns its programs. If it cannot, `unprepared` is told why."""
    print(f"== {suite.name}: {suite.what}", flush=True)
    outcome = Outcome(suite.name)
    try:
        if programs := suite.programs(options):
            return programs
        outcome.failed.append(("cases", f"no such case: {options.cases}"))
    except Unavailable as why:
        outcome.unavailable.append(("toolchain", str(why)))
        print(f"   {why}", flush=True)
    except Exception as error:
        outcome.failed.append(("prepare", str(error)))
        print(f"   cannot prepare: {error}", flush=True)
    unprepared.append(outcome)
    return []


def run_all(programs: list[Program], jobs: int, run: Callable[[Program], Outcome]) -> list[Outcome]:
    """Runs the programs, `jobs` at a time. When this process is interrupted, they end and no other starts."""
    pool = ThreadPoolExecutor(jobs)
    try:
        futures = [pool.submit(run, program) for program in programs]
        for count, future in enumerate(as_completed(futures), 1):
            future.result()
            print(f"   {count} of {len(programs)} programs completed", flush=True)
        return [future.result() for future in futures]
    finally:
        ENDING.set()
        pool.shutdown(wait=False, cancel_futures=True)
        for process in list(RUNNING):
            end_group(process, threading.Event())


def run_and_tell(program: Program, work: Path, options: argparse.Namespace) -> Outcome:
    """Runs one program; what it says is printed in one piece."""
    outcome = Outcome(program.label, is_live=options.jobs == 1)
    outcome.say(f"\n-- {program.label}")
    run_program(program, work, options, outcome)
    if outcome.held_back:
        print("\n".join(outcome.held_back), flush=True)
    return outcome


def run_program(program: Program, work: Path, options: argparse.Namespace, outcome: Outcome) -> None:
    """Runs one program, with a broker, or a cluster of several nodes, of its own if it wants one."""
    work.mkdir(parents=True, exist_ok=True)
    began = time.monotonic()
    env = {**os.environ, **program.env, "OTTLA_WORK": str(work)}
    if not program.broker:
        watch(program, env, work, outcome)
        outcome.seconds = time.monotonic() - began
        return
    nodes = max(options.nodes, program.nodes)
    if nodes > 1:
        broker = clusters.RollingCluster(work, nodes, options.through)
    else:
        broker = brokers.Broker(brokers.Target.from_env(), work)
    line = None
    try:
        outcome.say(f"   {program.label}: broker ready after {broker.start():.2f} s")
        line = control.ControlServer(broker)
        watch(program, {**env, "OTTLA_BOOTSTRAP": broker.bootstrap, "OTTLA_CONTROL": line.address}, work, outcome)
        if outcome.failed:
            outcome.say("\n".join(["   --- end of the broker's log ---", *broker.log_tail(15).splitlines()]))
        if not broker.alive():
            outcome.failed.append(("broker", "it ended by itself"))
        elif broker.panics:
            outcome.failed.append(("broker", f"{broker.panics} panics in its log"))
        elif getattr(broker, "stop_all", broker.stop)() != 0 and broker.target.kind == "ottla":
            outcome.failed.append(("shutdown", "exit code not 0 after SIGTERM"))
    except RuntimeError as error:
        outcome.failed.append(("broker", str(error)))
        outcome.say(f"   {error}")
    finally:
        if line:
            line.close()
        broker.kill()
    outcome.seconds = time.monotonic() - began


def watch(program, env, work, outcome):
    """Follows a program to its end: facts to the outcome and the screen, everything to its log."""
    command = [str(part) for part in program.command]
    process = subprocess.Popen(command, cwd=work, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, start_new_session=True)
    late = threading.Event()
    RUNNING.add(process)
    if ENDING.is_set():  # while its broker started
        end_group(process, late)
    timer = threading.Timer(program.limit_s, end_group, [process, late])
    timer.start()
    tail = []
    try:
        with open(work / "program.log", "wb") as out:
            for raw in process.stdout:
                out.write(raw)
                out.flush()
                line = raw.decode(errors="replace").rstrip()
                tail = (tail + [line])[-40:]
                if outcome.take(line) or line.startswith("# "):
                    outcome.say(f"   {line}")
        code = process.wait()
    finally:
        timer.cancel()
        RUNNING.discard(process)
        if process.poll() is None:
            end_group(process, late)
    if late.is_set():
        outcome.failed.append(("time", f"not done after {program.limit_s} s"))
    outcome.finish(code)
    if outcome.failed:
        outcome.say("\n".join(["   --- end of its log ---", *("   " + line for line in tail)]))


def end_group(process, late):
    """Ends a program and what it started: politely, so that it can end its brokers, then by force."""
    late.set()
    process.terminate()
    try:
        process.wait(20)
    except subprocess.TimeoutExpired:
        pass
    try:
        os.killpg(process.pid, signal.SIGKILL)  # its own session, hence its own group
    except ProcessLookupError:
        pass


if __name__ == "__main__":
    sys.exit(main())
