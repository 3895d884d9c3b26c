"""The entries of the Rust API lists, and the program that uses each of them in one line of code."""

from __future__ import annotations

import re
from typing import NamedTuple

# Follows the entries, so that a line number is the index of an entry.
HELPERS = """
use std::marker::PhantomData;
fn any<T>() -> T { unimplemented!() }
fn type_of<T: ?Sized>(_: *const T) -> PhantomData<T> { PhantomData }
"""


class Entry(NamedTuple):
    """One line of a list: `KIND NAME | INPUTS | OUTPUT | GENERICS | WHERE | CALLEE`, without empty last columns."""

    kind: str
    name: str
    inputs: str = ""
    output: str = ""
    generics: str = ""
    where: str = ""
    callee: str = ""

    @staticmethod
    def parse(line: str) -> Entry:
        kind, rest = line.split(" ", 1)
        return Entry(kind, *(column.strip() for column in rest.split("|")))

    def __str__(self) -> str:
        return f"{self.kind} {' | '.join(self[1:])}".rstrip(" |")

    @property
    def key(self) -> str:
        """Identifies the item whatever its signature is."""
        return f"{self.kind.removeprefix('const-')} {self.name}"

    @property
    def owner(self) -> str:
        return self.name.split("::")[0]


def program(entries: list[Entry]) -> str:
    """Leaves a line empty if it needs a type that no crate exports: such an entry is compared as text."""
    unnameable = {entry.name for entry in entries if entry.kind == "indirect" and not entry.inputs}
    lines = (_use(entry, f"check_{number}") for number, entry in enumerate(entries))
    return "\n".join(it if unnameable.isdisjoint(re.findall(r"(?<!:)\b\w+", it)) else "" for it in lines) + HELPERS


def _use(entry: Entry, unique: str) -> str:
    def function(inputs: str, output: str, body: str) -> str:
        return f"fn {unique}<{entry.generics}>({inputs}) -> {output or '()'} where {entry.where} {{ {body} }}"

    owner, member = entry.inputs or entry.owner, entry.name.rpartition("::")[2]
    match entry.kind:
        case "name" | "indirect":
            return f"use {entry.inputs} as {entry.name};"
        case "path":
            return f"use {entry.name} as {unique};"
        case "type":
            return function(f"it: PhantomData<{entry.name}{entry.inputs}>", f"PhantomData<{entry.output}>", "it")
        case "fn" | "const-fn":
            call = f"{entry.callee or entry.name}({', '.join(re.findall(r'_[0-9]+(?=: )', entry.inputs))})"
            return "const " * (entry.kind == "const-fn") + function(entry.inputs, entry.output, call)
        case "const":
            return "const " + function("", entry.output, entry.callee or entry.name)
        case "static":
            return function("", f"&'static {entry.output}", f"&{entry.name}")
        case "field":
            body = f"let found = type_of(&raw const it.{member}); let _: PhantomData<{entry.output}> = found;"
            return function(f"it: &{owner}", "", body)
        case "literal" | "variant":
            return function("", "", f"let _: {owner} = {entry.name} {entry.output};")
        case "match":
            arms = "".join(f"{entry.name}::{variant} {{ .. }} => {{}} " for variant in entry.output.split())
            return function(f"it: {owner}", "", f"match it {{ {arms} }}")
        case "impl":
            return function(f"it: PhantomData<{entry.name}>", f"PhantomData<impl ?Sized + {entry.inputs}>", "it")
        case "required":
            return ""
    raise ValueError(f"unknown kind of entry: {entry}")
