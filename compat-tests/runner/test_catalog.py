"""The catalog maps every crate and every suite."""

import re
from pathlib import Path

from catalog import SUITES
from runner.folders import AREAS

ROOT = Path(__file__).resolve().parents[2]
# Only Cargo's tests, scripts/fuzz or scripts/bench use these.
WITHOUT_A_SUITE = {"src/tidy", "src/testing", "compat-tests/wire", "compat-tests/simulation", "compat-tests/fuzz",
                   "compat-tests/bench"}


def covering(path: str) -> set[str]:
    return {suite.name for suite in SUITES if suite.is_affected_by(path)}


def test_every_crate_and_test_folder_has_a_suite() -> None:
    areas = {f"compat-tests/{area}" for area in AREAS}
    folders = {f"{parent}/{path.name}" for parent in ("src", "compat-tests", *areas)
               for path in (ROOT / parent).iterdir() if path.is_dir() and path.name[0] not in "._"} - areas
    assert {folder for folder in folders if not covering(f"{folder}/any-file")} == WITHOUT_A_SUITE


def test_every_suite_covers_existing_paths() -> None:
    assert [suite.name for suite in SUITES if not suite.covers] == []
    assert [path for suite in SUITES for path in suite.covers.split() if not (ROOT / path).exists()] == []


def test_no_suite_is_in_both_short_runs() -> None:
    assert [suite.name for suite in SUITES if suite.plain and suite.extended] == []


def test_paths_match_by_whole_components() -> None:
    assert covering("compat-tests/packaging/image-run/suite.py") == {"image-run"}
    assert "balancing" in covering("src/metadata") - covering("src/metadata/lib.rs")


def test_tests_are_in_files_that_pytest_collects() -> None:
    others = [file for file in ROOT.glob("compat-tests/**/*.py") if not file.name.startswith("test_")]
    assert [file for file in others if re.search(r"(?m)^def test_", file.read_text())] == []


def test_one_version_of_confluent_kafka() -> None:
    files = [*ROOT.glob("compat-tests/**/requirements.txt"), *ROOT.glob("scripts/**/requirements.txt")]
    assert len({it for file in files for it in re.findall(r"confluent-kafka.*==(.*)", file.read_text())}) == 1
