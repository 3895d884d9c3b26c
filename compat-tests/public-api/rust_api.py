#!/usr/bin/env python3
"""Checks that `ottla::` exports exactly what rust/*.txt lists, and lints the documentation of every crate.

    cargo quick-clippy --workspace --features sabotage --message-format json | rust_api.py [RUSTDOC_FLAG...]

With --print, it prints the list for the workspace in the current directory instead.
"""

import argparse
import gc
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from rust_build import Build
from rust_items import FORMAT_VERSION, Crates
from rust_program import Entry, program
from rust_surface import Surface

LISTS = Path(__file__).resolve().parent / "rust"
ADVICE = """
The Rust API is frozen; do not edit the lists to make this check pass.
  broken, removed: keep the old item, if necessary as an adapter in src/legacy.
  added: make it pub(crate). If another crate needs it, write a free function or a new type, and do not export that.
  wildcard: name each item in src/exports.
docs/decisions/0032-frozen-rust-api.md shows how to extend an exported type."""
# These entries are no items, so they are neither added nor removed. The generated program checks them.
DERIVED = ("name", "indirect", "impl", "literal", "match")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--print", action="store_true", help="print the current list instead of checking it")
    parser.add_argument("--lists", type=Path, default=LISTS, help="the directory of the lists")
    options, lint_flags = parser.parse_known_args()
    gc.disable()  # The documents are millions of objects without cycles.
    build = Build(Path.cwd(), sys.stdin)
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        promised = [] if options.print else read_lists(options.lists)
        surface = read_surface(build, work, lint_flags, promised)
        if options.print:
            if surface is None:
                sys.exit("--print needs the Rust release that Cargo.toml names")
            print(*record(surface.entries(), build, work), sep="\n")
            return
        problems = broken(promised, build, work) + (differences(promised, surface) if surface else [])
    if problems:
        sys.exit("\n".join([*problems, ADVICE]))
    print(f"{len(promised)} entries of the Rust API hold; additions: {'none' if surface else 'NOT CHECKED'}")


def read_surface(build: Build, work: Path, lint_flags: list[str], promised: list[Entry]) -> Surface | None:
    """`None` if another Rust release than CI's writes a format that this checker cannot read."""
    documents = build.document(work, lint_flags)
    found = documents["ottla"]["format_version"]
    if found == FORMAT_VERSION:
        return Surface(Crates(documents), {it.inputs for it in promised if it.kind == "name"})
    message = f"rustdoc writes JSON format {found}, but rust_items.py reads format {FORMAT_VERSION}"
    release = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["rust-version"]
    if subprocess.check_output(["rustc", "--version"], text=True).startswith(f"rustc {release}."):
        sys.exit(f"{message}: update it")
    print(f"{message}: use Rust {release} to check for additions", file=sys.stderr)
    return None


def read_lists(folder: Path) -> list[Entry]:
    lines = [line for file in sorted(folder.glob("*.txt")) for line in file.read_text().splitlines()]
    entries = [Entry.parse(line) for line in lines if not line.startswith("#")]
    if not entries:
        sys.exit(f"no API list found in {folder}")
    return entries


def record(entries: list[Entry], build: Build, work: Path) -> list[Entry]:
    """Asks the compiler which futures and other `impl Trait` results are `Send`; rustdoc does not say."""
    entries = [
        it._replace(output=it.output.removesuffix(" + Send") + " + Send") if it.output.startswith("impl ") else it
        for it in entries
    ]
    while errors := build.errors(program(entries), work):
        guesses = [line for line in errors if entries[line].output.endswith(" + Send")]
        if not guesses:
            sys.exit("\n".join(f"cannot record {entries[line]}\n    {error}" for line, error in errors.items()))
        for line in guesses:
            entries[line] = entries[line]._replace(output=entries[line].output.removesuffix(" + Send"))
    return entries


def broken(promised: list[Entry], build: Build, work: Path) -> list[str]:
    errors = build.errors(program(promised), work)
    return [f"broken: {promised[line]}\n    {error}" for line, error in sorted(errors.items())]


def differences(promised: list[Entry], surface: Surface) -> list[str]:
    current = surface.entries()
    indirect = {it.name for it in current if it.kind == "indirect"}
    before = {it.key for it in promised if it.kind not in DERIVED}
    exported = {it.key for it in current if it.kind not in DERIVED and it.owner not in indirect}
    lines = program(promised).split("\n")
    uncompiled = {_text(it) for it, line in zip(promised, lines) if not line and it.key in before}
    return [
        *(f"removed or changed: {text}" for text in sorted(uncompiled - set(map(_text, current)))),
        *(f"added: {key}" for key in sorted(exported - before)),
        *(f"wildcard: pub use {source}" for source in surface.wildcards()),
    ]


def _text(entry: Entry) -> str:
    """Stands in for the compiler where a type has no name. Results that have several valid forms are left out."""
    return entry.key if "impl " in entry.output or "Future" in entry.output else str(entry)


if __name__ == "__main__":
    main()
