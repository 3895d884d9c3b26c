"""What Cargo would compile for each test command, compared with the release build. Nothing is compiled here."""

import json
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).resolve().parents[2]
RELEASE = "build --release --bin ottla"
ON_RELEASE_LIBRARIES = ["test --release --test wire", "test --release --test simulation",
                        "test --release --lib --package ottla-records", "test --release --lib --package ottla"]
INCREMENTAL = ["quick-test", "quick-test --package ottla-config", "optimised-test"]


@cache
def units(command: str) -> list[dict[str, Any]]:
    """The compiled units of a Cargo command. `identity` differs if a unit or one of its dependencies would differ."""
    output = subprocess.check_output(["cargo", *command.split(), "--locked", "--unit-graph", "-Zunstable-options"],
                                     cwd=ROOT, env={**os.environ, "RUSTC_BOOTSTRAP": "1"})
    graph = json.loads(output)["units"]

    @cache
    def identity(index: int) -> int:
        unit = graph[index]
        own = json.dumps([unit[key] for key in ("pkg_id", "target", "profile", "mode", "features")])
        return hash((own, *sorted(identity(it["index"]) for it in unit["dependencies"])))

    return [{**unit, "identity": identity(index)} for index, unit in enumerate(graph) if unit["mode"] != "test"]


def compiled_again(command: str) -> list[dict[str, Any]]:
    """The units of the release build's packages that the command cannot reuse."""
    packages = {unit["pkg_id"] for unit in units(RELEASE)}
    built = {unit["identity"] for unit in units(RELEASE)}
    assert len(packages) > 100
    return [unit for unit in units(command) if unit["pkg_id"] in packages and unit["identity"] not in built]


def advice(command: str) -> str:
    def features(of: str) -> set[str]:
        return {f"{unit['target']['name']}/{feature}" for unit in units(of) for feature in unit["features"]}

    released = {unit["target"]["name"] for unit in units(RELEASE)}
    added = sorted(it for it in features(command) - features(RELEASE) if it.split("/")[0] in released)
    return f"tests add the features {added}: enable those of third-party crates in [workspace.dependencies]"


def is_ottla(unit: dict[str, Any]) -> bool:
    return unit["target"]["name"].startswith("ottla") or unit["target"]["src_path"] == str(ROOT / "src/build.rs")


@pytest.mark.parametrize("command", ON_RELEASE_LIBRARIES)
def test_release_libraries_are_reused(command: str) -> None:
    assert [unit["pkg_id"] for unit in compiled_again(command)] == [], advice(command)


@pytest.mark.parametrize("command", INCREMENTAL)
def test_third_party_crates_are_compiled_once(command: str) -> None:
    again = compiled_again(command)
    assert any(map(is_ottla, again))
    assert [unit["pkg_id"] for unit in again if not is_ottla(unit)] == [], advice(command)


@pytest.mark.parametrize("command", INCREMENTAL)
def test_no_test_build_replaces_the_release_binary(command: str) -> None:
    binaries = [unit["target"]["name"] for unit in units(command) if unit["target"]["kind"] == ["bin"]]
    assert "ottla" not in binaries


@pytest.mark.parametrize(("alias", "levels"), [("quick-test", ["0"]), ("optimised-test", ["0", "1"])])
def test_aliases_lower_the_level_of_every_crate(alias: str, levels: list[str]) -> None:
    optimized = [unit for unit in units(alias) if is_ottla(unit) and unit["profile"]["opt_level"] not in levels]
    assert [unit["pkg_id"] for unit in optimized] == [], f"add them to {alias} in .cargo/config.toml"
