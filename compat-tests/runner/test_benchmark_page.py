"""docs/BENCHMARKS.md and README's table show the saved results, and name the right winner."""

import json

import pytest
from bench.page import publishing, text
from bench.page.headlines import Headline
from bench.page.sections import SECTIONS, Line

SAVED: text.Measured = json.loads(publishing.RESULTS.read_text())


def test_documents_show_the_saved_results() -> None:
    for path, content in publishing.documents(SAVED).items():
        assert path.read_text(encoding="utf-8") == content, f"{path.name} is stale: run scripts/bench --page render"


@pytest.mark.parametrize(("unit", "ours", "theirs", "winner"), [
    ("ms", [1], [2], "Ottla"), ("ms", [2], [1], "Kafka"), ("MB/s", [1], [2], "Kafka"), ("MB/s", [2], [1], "Ottla"),
    ("ms", [100], [104], "Tie"), ("ms", [0], [0], "Tie"), ("ms", [3, 4, 5], [1, 2], "Kafka"),
    ("ms", [1, 3, 3], [2], "Kafka, but the ranges overlap")])
def test_winner(unit: str, ours: list[float], theirs: list[float], winner: str) -> None:
    run = text.Run(arguments="", date="", stolen_percent=0, remarks=[], samples={"m": {"ottla": ours, "kafka": theirs}})
    assert text.better(Line("m", "", unit), run, "Kafka") == winner


def test_a_row_that_kafka_wins_has_a_reason_in_readme() -> None:
    run = SAVED["runs"]["start"] | {"samples": {"idle_mb": {"ottla": [2.0], "kafka": [1.0]}}}
    lost = SAVED | {"runs": {"start": run}}
    cells = text.headline_cells(Headline("start", "idle_mb", "Memory", "a cache"), lost)
    assert cells == ["Memory", "2.00 MB", "1.00 MB", "–", "Kafka: a cache"]
    with pytest.raises(RuntimeError, match="Kafka wins the row `Memory`"):
        text.headline_cells(Headline("start", "idle_mb", "Memory"), lost)


def test_a_saturated_broker_loses() -> None:
    slow = {"p99_ms": 900.0}
    verdicts = [text.lower_latency(kept_up, "p99_ms") for kept_up in ({"Kafka": slow}, {"Ottla": slow}, {})]
    assert verdicts == ["Kafka", "Ottla", "–"]


def test_latencies_count_only_if_the_broker_kept_up() -> None:
    steps: list[dict[str, float]] = [{}, {"failed": 1}, {"mb_per_s": 70, "consumed": 1},
                                     {"mb_per_s": 80, "consumed": 0.5}, {"mb_per_s": 79, "consumed": 1}]
    assert [text.problem(step, 80) for step in steps] == [
        "–", "failed", "saturated at 70.0 MB/s", "the consumer fell behind", ""]


def test_a_failed_case_is_not_a_result() -> None:
    line, peaks = Line("case.peak_mb", ""), {"case.peak_mb": {"ottla": [1.0], "kafka": [2.0]}}
    assert publishing.is_complete(line, {**peaks, "case.failed": {"ottla": [0], "kafka": [0]}})
    assert not publishing.is_complete(line, {**peaks, "case.failed": {"ottla": [0], "kafka": [1]}})
    assert not publishing.is_complete(line, {})


def test_results_of_different_builds_or_machines_are_not_mixed() -> None:
    assert publishing.resumed(SAVED, {**SAVED, "runs": {}}) == SAVED
    with pytest.raises(RuntimeError, match="differ in binary;"):
        publishing.resumed(SAVED, {**SAVED, "sha256": "0"})
    with pytest.raises(RuntimeError, match="differ in CPU;"):
        publishing.resumed(SAVED, {**SAVED, "facts": {**SAVED["facts"], "CPU": "other"}})


def test_a_missing_benchmark_is_an_error() -> None:
    with pytest.raises(RuntimeError, match="no result for `scripts/bench start`"):
        publishing.documents({**SAVED, "runs": {}})


@pytest.mark.parametrize(("rate", "median_ms", "words"), [(16, 8, "hypervisor"), (16, 394, "Kafka had a backlog"),
                                                          (10, 1900, "Kafka did not sustain")])
def test_queued_latency_has_a_caveat(rate: float, median_ms: float, words: str) -> None:
    section = next(section for section in SECTIONS if section.name == "three-nodes")
    samples = {f"{section.sweep}.mb_per_s": {"kafka": [rate]}, f"{section.sweep}.p50_ms": {"kafka": [median_ms]}}
    run = text.Run(arguments="", date="", stolen_percent=0, remarks=[], samples=samples)
    assert words in text.caveats(section, run)[0]
