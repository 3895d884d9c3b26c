"""The types of the rows in catalog.py."""

from argparse import Namespace
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from runner.folders import TESTS, folder_of


@dataclass
class Program:
    """One process of a suite. With `broker`, it gets `OTTLA_BOOTSTRAP` and `OTTLA_CONTROL` of its own broker."""

    label: str
    command: list[str | Path]
    broker: bool = False
    nodes: int = 1
    limit_s: int = 900
    env: dict[str, str] = field(default_factory=dict)


# Fetches and builds what a suite needs, and returns its programs. May raise `Unavailable`.
Prepare = Callable[[Namespace], list[Program]]


@dataclass(frozen=True)
class Part:
    """What `--short` runs of a suite: these cases and programs (default: all), with these further arguments."""

    cases: str | None = None
    programs: str | None = None
    arguments: str = ""


@dataclass(frozen=True)
class Suite:
    """A named set of programs. Lists are words separated by spaces."""

    name: str
    what: str
    prepare: Prepare
    # The paths whose changes select the suite, besides its own folder.
    covers: str
    # Whether plain scripts/test runs its short part, or else scripts/test --extended.
    plain: bool = False
    extended: bool = False
    short: Part = Part()
    # What scripts/test installs only for the whole suite: see `need_suite_tools` in scripts/lib.sh.
    tools: str = ""

    def programs(self, options: Namespace) -> list[Program]:
        """Prepares the suite, or with `--short` its short part."""
        if not options.short:
            return self.prepare(options)
        programs = self.prepare(Namespace(**{**vars(options), "cases": self.short.cases}))
        if self.short.programs is not None:
            by_label = {program.label: program for program in programs}
            programs = [by_label[label] for label in self.short.programs.split()]
        return [replace(program, command=[*program.command, *self.short.arguments.split()]) for program in programs]

    def is_affected_by(self, path: str) -> bool:
        """Whether `path`, relative to the repository, is inside a covered path or contains one."""
        changed = PurePosixPath(path)
        covered = map(PurePosixPath, [str(folder_of(self.name).relative_to(TESTS.parent)), *self.covers.split()])
        return any(changed.is_relative_to(other) or other.is_relative_to(changed) for other in covered)
