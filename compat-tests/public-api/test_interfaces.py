"""The binary at OTTLA_BIN has every listed interface, and the check fails when one is removed."""

import os
import shutil
from pathlib import Path

import pytest
from binary_surface import described
from interfaces import LIST, ROOT, accept, compare, observe, read
from json_surface import fields
from source_surface import declared


@pytest.fixture
def binary() -> str:
    return os.path.abspath(os.environ["OTTLA_BIN"])


def test_the_interfaces_match_the_list(binary: str) -> None:
    problems = compare(read(LIST), observe(binary))
    assert not problems, "\n".join(problems)


def test_a_removed_flag_metric_and_setting_fail(binary: str, tmp_path: Path) -> None:
    without = tmp_path / "ottla"
    filters = "-e '^ *--free-ports' -e '^| `ottla_corrupt_reads_total' -e '^| `fetch.max.bytes'"
    without.write_text(f'#!/bin/sh\n"{binary}" "$@" | grep -v {filters}\n')
    without.chmod(0o755)
    assert compare(read(LIST) & set(described(binary)), set(described(str(without))))[:4] == [
        "removed: flag ottla dev --free-ports",
        "removed: metric ottla_corrupt_reads_total counter",
        "removed: metric ottla_corrupt_reads_total label topic",
        "removed: setting broker fetch.max.bytes int",
    ]


def test_renames_in_the_source_tree_fail(tmp_path: Path) -> None:
    renames = [
        ("src/monitoring/pages.rs", "may-stop", "route metrics GET /health/may-stop"),
        ("src/registry/routes.rs", "schemas/types", "route registry GET /schemas/types"),
        ("src/cli/profiles.rs", "OTTLA_PROFILE", "variable OTTLA_PROFILE"),
        ("scripts/run", "build-only", "script scripts/run --build-only"),
        ("scripts/packaging/python/ottla/_faults.py", "abrupt", "python ottla.Faults.stop_node keyword abrupt"),
        ("scripts/packaging/npm/index.d.ts", "restUrl", "npm Broker.restUrl: string"),
    ]
    for folder in ("src", "scripts"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    before = read(LIST) & set(declared(tmp_path))
    for file, name, _ in renames:
        (tmp_path / file).write_text((ROOT / file).read_text().replace(name, "renamed"))
    assert before - set(declared(tmp_path)) == {line for _, _, line in renames}


def test_accepting_records_an_addition_but_not_a_removal(tmp_path: Path) -> None:
    file = tmp_path / "list"
    file.write_text("json status .old\n")
    assert compare(read(file), {"json status .old", "flag --new"})[0] == "added: flag --new"
    accept(file, {"flag --new"})
    assert compare(read(file), {"json status .old", "flag --new"}) == []
    assert compare(read(file), {"flag --new"})[0] == "removed: json status .old"


def test_json_fields_are_paths_without_data() -> None:
    assert list(fields([{"nodes": {"1": {"id": None}}}])) == [".[].nodes", ".[].nodes.*", ".[].nodes.*.id"]
