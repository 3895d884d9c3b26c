"""What programs reported, and whether that passes.

A check that does not apply never fails a run. A check that could not run fails a strict run and is listed in any other.
A program without a single passed check has not run.
"""

import os
from dataclasses import dataclass, field

# The name of a check, and its reason or duration.
Check = tuple[str, str]


@dataclass
class Outcome:
    """What one program reported."""

    label: str
    is_live: bool = True
    held_back: list[str] = field(default_factory=list)
    ok: list[Check] = field(default_factory=list)
    failed: list[Check] = field(default_factory=list)
    skipped: list[Check] = field(default_factory=list)
    unavailable: list[Check] = field(default_factory=list)
    figures: list[str] = field(default_factory=list)
    seconds: float = 0.0

    def say(self, text: str) -> None:
        """Prints at once, or at the end if other programs print too."""
        if self.is_live:
            print(text, flush=True)
        else:
            self.held_back.append(text)

    def take(self, line: str) -> bool:
        """Records a `check` or `figure` line (see harness/report.py). Returns False for any other line."""
        words = line.split(maxsplit=3)
        if len(words) >= 3 and words[0] == "check" and words[2] in ("ok", "failed", "skipped", "unavailable"):
            getattr(self, words[2]).append((words[1], words[3] if len(words) > 3 else ""))
        elif len(words) >= 3 and words[0] == "figure":
            self.figures.append(line.split(maxsplit=1)[1])
        else:
            return False
        return True

    def finish(self, exit_code: int) -> None:
        """Records what the exit of the program adds to its checks."""
        if self.failed:
            return
        if exit_code != 0:
            self.failed.append(("exit", f"code {exit_code}"))
        elif self.ok or self.unavailable:
            return
        elif self.skipped:
            self.unavailable.append(("checks", "none of them applies"))
        else:
            self.failed.append(("checks", "the program reported none"))

    def verdict(self, is_strict: bool) -> str:
        """One word for the summary."""
        if self.failed or (self.unavailable and is_strict):
            return "FAILED"
        return "INCOMPLETE" if self.unavailable else "ok"


def has_passed(outcomes: list[Outcome], is_strict: bool) -> bool:
    """Whether the run exits with code 0."""
    return any(it.ok for it in outcomes) and all(it.verdict(is_strict) != "FAILED" for it in outcomes)


def summarize(outcomes: list[Outcome], is_strict: bool) -> None:
    """Prints the results, and appends to the files `OTTLA_NOT_RUN` and `OTTLA_TOTALS`, which scripts/test reads."""
    row = "{:24} {:10} {:>4} {:>7} {:>14} {:>15} {:>8}".format
    print("\n" + row("program", "result", "ok", "failed", "could not run", "does not apply", "seconds"))
    for it in outcomes:
        counts = map(len, (it.ok, it.failed, it.unavailable, it.skipped))
        print(row(it.label, it.verdict(is_strict), *counts, round(it.seconds)))
    for it in outcomes:
        for figure in it.figures:
            print(f"  {it.label}: {figure}")
    for result, heading in (("skipped", "does not apply"), ("unavailable", "could not run"), ("failed", "failed")):
        for line in describe(outcomes, result):
            print(f"{heading}: {line}")
    if path := os.environ.get("OTTLA_NOT_RUN"):
        with open(path, "a") as file:
            file.writelines(f"{line}\n" for line in describe(outcomes, "unavailable"))
    if path := os.environ.get("OTTLA_TOTALS"):
        with open(path, "a") as file:
            file.writelines(f"{len(it.ok)} {len(it.failed)} {len(it.skipped)}\n" for it in outcomes)


def describe(outcomes: list[Outcome], result: str) -> list[str]:
    """One line for each check with this result."""
    return [f"{it.label}: {name}: {why}".splitlines()[0] for it in outcomes for name, why in getattr(it, result)]
