"""Formats the results as Markdown. Pure.

`Measured` is the content of docs/benchmarks/results.json.
"""

import re
import statistics
import textwrap
from collections import Counter
from string import Template
from typing import TypedDict

from bench.page.headlines import HEADLINES, Headline
from bench.page.sections import SECTIONS, Line, Section
from bench.sustained import SATURATED_BELOW, STEP_S

WIDTH = 120
# Neither broker is called better if the larger median is less than this multiple of the smaller one.
TIE_BELOW = 1.05
# A higher median latency means that most requests waited behind earlier ones.
BACKLOG_MS = 100
OVERLAP = ", but the ranges overlap"
BROKERS = {"ottla": "Ottla", "kafka": "Kafka", "kafka-sync": "Kafka with fsync"}
README_HEAD = "| | Ottla | Kafka | Kafka with fsync | Better |\n|---|---|---|---|---|\n"


class Run(TypedDict):
    """The results of one section. `samples` has all measurements, by measure and broker."""

    arguments: str
    date: str
    stolen_percent: float
    remarks: list[str]
    samples: dict[str, dict[str, list[float]]]


class Measured(TypedDict):
    sha256: str
    facts: dict[str, str]
    runs: dict[str, Run]


def page(template: str, measured: Measured) -> str:
    """The whole of docs/BENCHMARKS.md."""
    runs = [(section, run_of(section, measured)) for section in SECTIONS]
    verdicts = Counter(better(line, run, section.peer).removesuffix(OVERLAP) for section, run in runs
                       for line in section.lines if section.peer == "Kafka")
    dates = sorted({run["date"] for _, run in runs})
    facts = {**measured["facts"], "Date": " to ".join(sorted({dates[0], dates[-1]}))}
    return Template(template).substitute(
        score=paragraphs(f"""
            Of the rows that compare the two brokers, apart from the latency sweeps, Ottla is better in
            {verdicts['Ottla']}, Kafka is better in {verdicts['Kafka']}, and {verdicts['Tie']} are ties. The column
            *Better* names the winner of each row; a tie means that the medians differ by less than
            {100 * (TIE_BELOW - 1):.0f} %."""),
        facts=table(["", ""], [[name[0].upper() + name[1:], fact] for name, fact in facts.items()]),
        sections="\n\n".join(section_text(section, run) for section, run in runs))


def readme(text: str, measured: Measured) -> str:
    """README with a current table of results."""
    before, found, rest = text.partition(README_HEAD)
    if not found:
        raise RuntimeError(f"README.md has no table that starts with {README_HEAD.splitlines()[0]}")
    rows = "".join(f"| {' | '.join(headline_cells(headline, measured))} |\n" for headline in HEADLINES)
    return before + README_HEAD + rows + re.sub(r"\A(\|.*\n)*", "", rest)


def headline_cells(headline: Headline, measured: Measured) -> list[str]:
    section = next(section for section in SECTIONS if section.name == headline.section)
    line = next(line for line in section.lines if line.measure == headline.measure)
    run = run_of(section, measured)
    samples = run["samples"][line.measure]
    values = [f"{figure(statistics.median(samples[name]))} {line.unit}".strip() if name in samples else "–"
              for name in BROKERS]
    winner = better(line, run, section.peer).replace(OVERLAP, " (ranges overlap)")
    if not winner.startswith("Kafka"):
        return [headline.title, *values, winner]
    if not headline.reason:
        raise RuntimeError(f"Kafka wins the row `{headline.title}`: give the reason in bench/page/headlines.py")
    return [headline.title, *values, f"{winner}: {headline.reason}"]


def run_of(section: Section, measured: Measured) -> Run:
    run = measured["runs"].get(section.name)
    if run is None or run["arguments"] != section.arguments:
        raise RuntimeError(f"no result for `scripts/bench {section.arguments}`: run scripts/bench --page resume")
    return run


def section_text(section: Section, run: Run) -> str:
    names = [name for name in BROKERS if any(name in run["samples"][line.measure] for line in section.lines)]
    head = ["", *({**BROKERS, "kafka": section.peer}[name] for name in names), "Better"]
    rows = [[line.title + (f" ({line.unit})" if line.unit else ""),
             *(cell(run["samples"][line.measure].get(name, [])) for name in names), better(line, run, section.peer)]
            for line in section.lines]
    parts = [f"## {section.title}", paragraphs(section.method), f"```\nscripts/bench {section.arguments}\n```",
             table(head, rows), paragraphs(" ".join(caveats(section, run)))]
    if section.sweep:
        parts += sweep_text(section, run)
    return "\n\n".join(parts)


def caveats(section: Section, run: Run) -> list[str]:
    """Sentences about what has distorted the figures."""
    rates = run["samples"].get(f"{section.sweep}.mb_per_s", {})
    behind = [name for name, (rate,) in rates.items() if rate < SATURATED_BELOW * section.offered_mb_per_s]
    medians = run["samples"].get(f"{section.sweep}.p50_ms", {})
    queued = [name for name, (median,) in medians.items() if median > BACKLOG_MS and name not in behind]
    return [*(f"{BROKERS[name]} did not sustain the rate, so its latency is mostly time in the client's queue."
              for name in behind),
            *(f"{BROKERS[name]} had a backlog, so its latency is mostly time in the client's queue. The sweep below "
              "measures the same rate again." for name in queued),
            f"The hypervisor withheld {run['stolen_percent']:.1f} % of the machine's CPU time during this benchmark.",
            *(f"The benchmark reported: `{remark}`." for remark in run["remarks"])]


def sweep_text(section: Section, run: Run) -> list[str]:
    curves, rows = sweep_curves(section, run), []
    for rate in sorted({rate for curve in curves.values() for rate in curve}):
        steps = {name: curve.get(rate, {}) for name, curve in curves.items()}
        problems = {name: problem(step, rate) for name, step in steps.items()}
        kept_up = {name: step for name, step in steps.items() if not problems[name]}
        cells = [problems[name] or f"{figure(step['p50_ms'])} / {figure(step['p99_ms'])}"
                 for name, step in steps.items()]
        is_void = "failed" in (problems["Ottla"], problems["Kafka"])
        rows.append([f"{rate:g}", *cells,
                     *("–" if is_void else lower_latency(kept_up, it) for it in ("p50_ms", "p99_ms"))])
    return [f"### {section.title}: latency by throughput", paragraphs(f"""
        The same cluster then gets each rate for {STEP_S} seconds, until it accepts less than
        {100 * SATURATED_BELOW:.0f} % of the rate. The table shows the median / p99 produce latency in milliseconds. At
        the last point of each curve, the latency is mostly the time spent in the client's queue. The steps are short,
        so the highest rates are bursts: both brokers defer some of their disk writes."""),
            f"![Produce latency by throughput, {section.title.lower()}](benchmarks/{section.name}.svg)",
            table(["Offered (MB/s)", *curves, "Lower median", "Lower p99"], rows)]


def problem(step: dict[str, float], rate: float) -> str:
    """What the table shows instead of the latencies of a step; empty if the broker kept up."""
    if not step or "failed" in step:
        return "failed" if step else "–"
    if step["mb_per_s"] < SATURATED_BELOW * rate:
        return f"saturated at {figure(step['mb_per_s'])} MB/s"
    return "the consumer fell behind" if step["consumed"] < SATURATED_BELOW else ""


def sweep_curves(section: Section, run: Run) -> dict[str, dict[float, dict[str, float]]]:
    """The figures of each step, by the title of the broker and the offered MB/s."""
    curves: dict[str, dict[float, dict[str, float]]] = {title: {} for title in BROKERS.values()}
    for measure, brokers in run["samples"].items():
        if step := re.fullmatch(rf"{section.sweep}\.at-(\d+)\.(\w+)", measure):
            for name, samples in brokers.items():
                curves[BROKERS[name]].setdefault(int(step[1]) / 1e6, {})[step[2]] = statistics.median(samples)
    return {title: curve for title, curve in curves.items() if curve}


def lower_latency(kept_up: dict[str, dict[str, float]], quantile: str) -> str:
    """Compares Ottla with Kafka's defaults. A saturated broker loses against one that keeps up."""
    ours, theirs = (kept_up[name][quantile] if name in kept_up else float("inf") for name in ("Ottla", "Kafka"))
    return "–" if ours == theirs == float("inf") else lower(ours, theirs, "Kafka")


def better(line: Line, run: Run, peer: str) -> str:
    samples = run["samples"][line.measure]
    if "kafka" not in samples:
        return "–"
    ours, theirs = statistics.median(samples["ottla"]), statistics.median(samples["kafka"])
    winner = lower(theirs, ours, peer) if line.is_higher_better else lower(ours, theirs, peer)
    overlap = min(samples["ottla"]) <= max(samples["kafka"]) and min(samples["kafka"]) <= max(samples["ottla"])
    return winner + OVERLAP if overlap and winner != "Tie" else winner


def lower(ours: float, theirs: float, peer: str) -> str:
    if ours == theirs or max(ours, theirs) < TIE_BELOW * min(ours, theirs):
        return "Tie"
    return "Ottla" if ours < theirs else peer


def cell(samples: list[float]) -> str:
    if not samples:
        return "–"
    spread = f" ({figure(min(samples))} to {figure(max(samples))})" if len(samples) > 1 else ""
    return figure(statistics.median(samples)) + spread


def figure(value: float) -> str:
    """About three significant digits."""
    return f"{value:,.{0 if value >= 99.95 else 1 if value >= 9.995 else 2}f}"


def table(head: list[str], rows: list[list[str]]) -> str:
    lines = ["|" + "".join(f" {text} |" if text else " |" for text in row) for row in [head, *rows]]
    return "\n".join([lines[0], "|" + "---|" * len(head), *lines[1:]])


def paragraphs(text: str) -> str:
    return "\n\n".join(textwrap.fill(" ".join(part.split()), WIDTH, break_long_words=False, break_on_hyphens=False)
                       for part in text.split("\n\n"))
