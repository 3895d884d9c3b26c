"""Runs the benchmarks of the page with one binary on a quiet machine, and writes the page from their results.

The results are saved after each benchmark, so that an interrupted run can be resumed.
"""

import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from bench import machine
from bench.page import text
from bench.page.sections import SECTIONS, Line, Section
from bench.progress import say
from harness import toolchain

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
RESULTS = ROOT / "docs" / "benchmarks" / "results.json"
# Before each benchmark, the cores must be idle, apart from this share, for one of several windows.
BUSY_SHARE_MAX, QUIET_WINDOW_S, QUIET_WINDOWS = 0.1, 2, 30
MACHINE_FACTS = ("CPU", "cores", "memory", "kernel", "Java")


def publish(mode: str, find_binary: Callable[[], str], work: Path | None) -> None:
    """`mode` is measure, resume or render. `work` is the directory for the brokers' data."""
    python = toolchain.python_with("plots", HERE / "requirements.txt")
    if mode != "render":
        with tempfile.TemporaryDirectory(prefix="ottla-page-", dir=work) as folder:
            # A build during the run must not replace the binary.
            measure(Path(shutil.copy(find_binary(), Path(folder, "ottla"))), mode == "resume")
    measured = json.loads(RESULTS.read_text())
    for path, content in documents(measured).items():
        path.write_text(content, encoding="utf-8")
        say(f"written: {path}")
    for section in (section for section in SECTIONS if section.sweep):
        curves = text.sweep_curves(section, text.run_of(section, measured))
        subprocess.run([python, "-B", HERE / "plot.py", section.title, RESULTS.with_name(f"{section.name}.svg")],
                       input=json.dumps(curves), text=True, check=True)


def documents(measured: text.Measured) -> dict[Path, str]:
    """The Markdown files, as they must be for these results."""
    readme, template = ROOT / "README.md", (HERE / "template.txt").read_text(encoding="utf-8")
    return {ROOT / "docs" / "BENCHMARKS.md": text.page(template, measured),
            readme: text.readme(readme.read_text(encoding="utf-8"), measured)}


def measure(binary: Path, resume: bool) -> None:
    """Runs the benchmarks in the directory of `binary`."""
    await_quiet()
    facts = {"Ottla": machine.first_line([binary, "--version"]), **machine.description(binary.parent)}
    measured = text.Measured(sha256=hashlib.sha256(binary.read_bytes()).hexdigest(), facts=facts, runs={})
    if resume:
        measured = resumed(json.loads(RESULTS.read_text()), measured)
    RESULTS.parent.mkdir(exist_ok=True)
    for number, section in enumerate(SECTIONS, 1):
        if section.name in measured["runs"] and measured["runs"][section.name]["arguments"] == section.arguments:
            continue
        say(f"== {number} of {len(SECTIONS)}: scripts/bench {section.arguments}")
        await_quiet()
        measured["runs"][section.name] = run(section, binary)
        RESULTS.write_text(as_json(measured))


def resumed(saved: text.Measured, current: text.Measured) -> text.Measured:
    """The saved results, if they are for the current binary and machine."""
    changed = ["binary"] if saved["sha256"] != current["sha256"] else []
    changed += [name for name in MACHINE_FACTS if saved["facts"][name] != current["facts"][name]]
    if changed:
        raise RuntimeError(f"cannot resume: the saved results differ in {', '.join(changed)}; run scripts/bench --page")
    return saved


def await_quiet() -> None:
    for _ in range(QUIET_WINDOWS):
        if (share := machine.busy_share(QUIET_WINDOW_S)) <= BUSY_SHARE_MAX:
            return
    raise RuntimeError(f"other processes keep the machine {100 * share:.0f} % busy; stop them first "
                       "(--page resume keeps the finished benchmarks)")


def run(section: Section, binary: Path) -> text.Run:
    output, began, stolen_s = binary.with_name("results.json"), time.monotonic(), machine.stolen_s()
    command = [sys.executable, f"{ROOT}/scripts/bench", *section.arguments.split(), "--json", str(output),
               "--work", str(binary.parent)]
    with subprocess.Popen(command, env={**os.environ, "OTTLA_BIN": str(binary)}) as process:
        try:
            process.wait()
        finally:
            process.terminate()  # on SIGTERM it stops its brokers
    if process.returncode != 0:
        raise RuntimeError(f"scripts/bench {section.arguments} failed; continue with scripts/bench --page resume")
    stolen = machine.stolen_percent(stolen_s, time.monotonic() - began)
    results = json.loads(output.read_text())
    samples = {measure: {name: [round(value, 3) for value in values] for name, values in brokers.items()}
               for measure, brokers in results["samples"].items() if "warm-up" not in measure}
    if missing := [line.measure for line in section.lines if not is_complete(line, samples)]:
        raise RuntimeError(f"scripts/bench {section.arguments} could not measure: {', '.join(missing)}")
    return text.Run(arguments=section.arguments, date=time.strftime("%Y-%m-%d"), stolen_percent=round(stolen, 1),
                    remarks=results["remarks"], samples=samples)


def is_complete(line: Line, samples: dict[str, dict[str, list[float]]]) -> bool:
    """True if the row was measured, and no broker failed in its case."""
    failures = samples.get(f"{line.measure.rpartition('.')[0]}.failed", {})
    return "ottla" in samples.get(line.measure, {}) and not any(map(any, failures.values()))


def as_json(value: object, depth: int = 0) -> str:
    """JSON with one line for each measure."""
    if not isinstance(value, dict) or depth == 4:
        return json.dumps(value)
    members = [f"{' ' * (depth + 1)}{json.dumps(key)}: {as_json(item, depth + 1)}" for key, item in value.items()]
    return "{\n" + ",\n".join(members) + f"\n{' ' * depth}}}" + ("" if depth else "\n")
