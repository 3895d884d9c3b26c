"""Ways to prepare a suite that rows of catalog.py share: a pytest folder, and the binaries of earlier releases."""

import os
import subprocess
import sys
from argparse import Namespace
from dataclasses import replace
from pathlib import Path

from harness import toolchain
from harness.report import Unavailable
from runner.folders import TESTS, folder_of
from runner.suite import Prepare, Program

# The commit that is built if the variable names no binary.
RELEASES = {"OTTLA_OLD_BIN": "1c1c712", "OTTLA_PREVIOUS_BIN": "928d2afa", "OTTLA_LEVEL_7_BIN": "c99f0f61"}


def pytest_folder(name: str) -> Prepare:
    """Runs pytest on the folder of a suite, with that folder's requirements.txt if it has one."""
    def prepare(options: Namespace) -> list[Program]:
        owner = name if (folder_of(name) / "requirements.txt").exists() else "runner"
        python = toolchain.python_with(owner, folder_of(owner) / "requirements.txt")
        command = pytest_command(folder_of(name), options.cases, python, options.full)
        return [Program(name, command, limit_s=7200 if options.full else 3600)]

    return prepare


def pytest_in_namespaces(name: str) -> Prepare:
    """Like `pytest_folder`, but the folder's suite.py prepares namespaces and starts pytest in them."""
    def prepare(options: Namespace) -> list[Program]:
        (program,) = pytest_folder(name)(options)
        python = program.command[0]
        return [replace(program, command=[python, folder_of(name) / "suite.py", *program.command])]

    return prepare


def pytest_command(folder: Path, cases: str | None, python: str | Path = sys.executable,
                   full: bool = False) -> list[str | Path]:
    """The command that runs the tests in `folder` that the words of `cases` select, or all."""
    return [python, "-m", "pytest", "-p", "runner.pytest_plugin", "-p", "no:cacheprovider", "--quiet", "--tb=short",
            "--capture=no", "--strict-markers", "-o", "python_files=test_*.py", "--basetemp=cases",
            f"--rootdir={folder}", f"--cases={cases or ''}", *(["--full"] if full else []), folder]


def with_releases(prepare: Prepare, variables: str = "OTTLA_OLD_BIN", cases: str = "", full: bool = False) -> Prepare:
    """Also sets `variables`. If only some `cases` need them, only when those run; `full` if they need `--full`."""
    def prepare_both(options: Namespace) -> list[Program]:
        programs = prepare(options)
        if cases and options.cases:
            is_needed = bool(set(cases.split()) & set(options.cases.split()))
        else:
            is_needed = options.full or not full
        if not is_needed or options.against != "ottla":
            return programs
        binaries = {variable: release_binary(variable) for variable in variables.split()}
        return [replace(program, env={**program.env, **binaries}) for program in programs]

    return prepare_both


def operations_fuzzer(options: Namespace) -> list[Program]:
    """Two fixed seeds, or with `--full` sixty, of which some start on the previous release."""
    prepare = pytest_folder("operations-fuzzer")
    if not options.full:
        return prepare(options)
    (program,) = with_releases(prepare, "OTTLA_PREVIOUS_BIN")(options)
    seeds = os.environ.get("OTTLA_FUZZ_SEEDS", "60")
    return [replace(program, env={**program.env, "OTTLA_FUZZ_SEEDS": seeds}, limit_s=4 * 3600)]


def arm(options: Namespace) -> list[Program]:
    """Cross-compiles the release, unless OTTLA_ARM_BIN names a binary."""
    (program,) = pytest_folder("arm")(options)
    binary = given_or_built("OTTLA_ARM_BIN", "packaging/program", "aarch64")
    return [replace(program, env={**program.env, "OTTLA_ARM_BIN": binary})]


def given_or_built(variable: str, script: str, argument: str) -> str:
    """The binary that the variable names, or else the one that a script in `scripts` builds."""
    if given := os.environ.get(variable):
        return os.path.abspath(given)
    built = subprocess.run([TESTS.parent / "scripts" / script, argument], stdout=subprocess.PIPE, text=True,
                           check=False)
    if built.returncode != 0:
        raise Unavailable(f"scripts/{script} {argument} failed; set {variable} to use an existing binary")
    return built.stdout.strip()


def release_binary(variable: str) -> str:
    """The binary that the variable names, or else that of its release, which is built once."""
    return given_or_built(variable, "build-commit", RELEASES[variable])
