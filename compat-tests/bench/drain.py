"""The latency of a producer while a broker is drained at the default throttle, beside its usual one. Ottla only.

Four brokers on this machine, of which the fourth is no voter. One topic with three replicas holds `--size`, and the
producers write to all of its partitions, so they meet every move and every change of a leader. Each round measures
the settled cluster, then from the start of `ottla drain 4 --wait` to its end, and then fills the broker again.
"""

import json
import shutil
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path

from bench import cluster, perf_tools, wire
from bench.load import LEADERS_LIMIT_S, ROOM, need_room
from bench.progress import say
from bench.results import Results
from bench.settling import settle
from bench.subject import Contestant
from bench.table import AtMost, Row
from bench.workloads import Workload
from harness import toolchain
from harness.cluster import Cluster

HERE = Path(__file__).resolve().parent
TOPIC, PARTITIONS, BROKERS = "drained", 24, 4
STORED = Workload("stored", "", 1024, PARTITIONS)
USUAL_S, COMMAND_LIMIT_S = 10, 3600
# By their linger.ms; 5 is the default.
PRODUCERS = {"5": "librdkafka with its defaults", "0": "with linger.ms=0"}
ROWS = [
    Row("usual_p99_ms", "usual latency, 99 %", "ms", 2),
    Row("draining_p99_ms", "latency during the drain, 99 %", "ms", 2),
    Row("factor", "during the drain over usual", "times", 2, AtMost(2)),
    Row("draining_max_ms", "slowest record during the drain", "ms", 0),
]


def measure(contestants: list[Contestant], options: Namespace, work: Path, results: Results) -> None:
    """`options`: size (stored bytes), rounds, kafka_scripts."""
    ottla, folder = contestants[0], work / "drain"
    need_room(work, BROKERS * options.size * ROOM)
    with Cluster(folder, cluster.NODES, {**ottla.settings, **cluster.SETTINGS}, ottla.target, brokers=1) as four:
        wire.insist(four.nodes[0], [wire.broker_ready(BROKERS), wire.create_topic(TOPIC, PARTITIONS, cluster.NODES),
                                    wire.topic_ready(TOPIC, PARTITIONS)], LEADERS_LIMIT_S)
        say(f"drain: {options.size / 1e6:g} MB to {PARTITIONS} partitions")
        perf_tools.produce(options.kafka_scripts, four, TOPIC, STORED, options.size // STORED.record_bytes)
        for _ in range(options.rounds):
            command(four, "balance", "--wait")
            settle(four.nodes)
            one_round(four, results)
            command(four, "drain", str(BROKERS), "--cancel")
    shutil.rmtree(folder)


def rows(options: Namespace) -> list[Row]:
    """The lines of the table."""
    lines = [row.under(f"drain.linger-{linger}", said) for linger, said in PRODUCERS.items() for row in ROWS]
    return [*lines, Row("drain.all.seconds", f"drain of one of four brokers with {options.size / 1e6:g} MB", "s")]


def one_round(four: Cluster, results: Results) -> None:
    """The same producers before and during one drain."""
    python = toolchain.python_with("confluent", HERE.parent / "python-confluent" / "requirements.txt")
    words = [python, HERE / "steady.py", four.bootstrap, TOPIC, str(PARTITIONS), *PRODUCERS]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producers:
        def during(work: Callable[[], None]) -> dict[str, dict[str, float]]:
            assert producers.stdout
            work()
            print(file=producers.stdin, flush=True)
            return json.loads(producers.stdout.readline())

        during(lambda: time.sleep(2))  # they connect
        usual = during(lambda: time.sleep(USUAL_S))
        began = time.monotonic()
        draining = during(lambda: command(four, "drain", str(BROKERS), "--wait"))
        results.note("drain.all", "ottla", {"seconds": time.monotonic() - began})
    for linger in PRODUCERS:
        before, now = usual[linger], draining[linger]
        results.note(f"drain.linger-{linger}", "ottla", {
            "usual_p99_ms": before["p99_ms"], "draining_p99_ms": now["p99_ms"],
            "factor": now["p99_ms"] / before["p99_ms"], "draining_max_ms": now["max_ms"]})


def command(four: Cluster, *words: str) -> None:
    """Runs one of Ottla's commands to its end."""
    subprocess.run([four.target.program, *words, "--bootstrap-server", four.bootstrap], stdin=subprocess.DEVNULL,
                   stdout=subprocess.DEVNULL, timeout=COMMAND_LIMIT_S, check=True)
