"""A driver: pre-encoded requests over many connections (`replay/main.rs`), so that the broker is the limit.

It is compiled with the Rust compiler alone, in seconds, into the cache folder. Its report counts what was acknowledged
or read; an error code in any response ends it.
"""

import hashlib
import json
import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from bench.perf_tools import Run
from bench.progress import say
from harness.broker import Broker

SOURCE = Path(__file__).resolve().parent / "replay" / "main.rs"
COMPILE_LIMIT_S = 300
SLOWEST_BYTES_PER_S = 2_000_000
START_LIMIT_S = 120


def program():
    """The compiled driver; compiled now if the source is newer."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ottla" / "bench"
    version = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(SOURCE.parent.glob("*.rs"))))).hexdigest()[:16]
    path = cache / f"replay-{version}"
    if not path.exists():
        cache.mkdir(parents=True, exist_ok=True)
        say("compiling the driver of pre-encoded requests")
        fresh = path.with_suffix(f".{os.getpid()}")
        subprocess.run(["rustc", "-O", "--edition", "2024", "-o", str(fresh), str(SOURCE)], check=True,
                       timeout=COMPILE_LIMIT_S)
        fresh.rename(path)
    return path


def produce(_, subject, topic, workload, records):
    """Produces `records` records over the workload's connections."""
    size = records * workload.record_bytes
    report = wait(start(subject, topic, "produce", {
        "bytes": size, "partitions": workload.partitions, "connections": workload.connections,
        "record": workload.record_bytes, "batch": workload.batch_bytes, "in-flight": workload.in_flight,
        "per-request": workload.per_request, "rate": workload.rate}), size, workload.rate)
    return run_of(report, workload.rate)


def consume(_, subject, topic, workload, records):
    """Reads as many bytes of batches as `records` have bytes of values, from the beginning."""
    size = records * workload.record_bytes
    report = wait(start(subject, topic, "fetch", {
        "bytes": size, "partitions": workload.partitions, "connections": workload.readers, "wait": 20}), size, 0)
    if report["bytes"] < 0.99 * size:
        raise RuntimeError(f"{report['bytes']} of {size} bytes were read")
    return run_of(report, 0)


def floor(subject, workload, records: int) -> Run:
    """Writes and syncs the records of a workload at its rate, without a broker, on the disk of `subject`."""
    size = records * workload.record_bytes
    report = wait(start(subject, "none", "floor", {
        "file": subject.work / "floor", "bytes": size, "record": workload.record_bytes, "rate": workload.rate}),
        size, workload.rate)
    return run_of(report, workload.rate)


def ceiling(subject, workload, records: int, syncs: bool) -> Run:
    """Produces the records of a workload to a minimal server, which may sync them on the disk of `subject`."""
    size = records * workload.record_bytes
    report = wait(start(subject, "none", "ceiling", {
        "file": subject.work / "ceiling" if syncs else "", "threads": len(os.sched_getaffinity(0)), "bytes": size,
        "connections": workload.connections, "record": workload.record_bytes, "batch": workload.batch_bytes,
        "in-flight": workload.in_flight}), size, 0)
    return run_of(report, 0)


class Tail:
    """A driver whose consumers read at the tail while it produces: each of `readers` reads everything."""

    @staticmethod
    def produce(_, subject, topic, workload, records):
        """Both at once; the CPU time of both is told as that of producing."""
        size = records * workload.record_bytes
        tail = start(subject, topic, "tail", {
            "bytes": size, "seconds": size // workload.rate + START_LIMIT_S // 2, "partitions": workload.partitions,
            "connections": workload.readers})
        await_ready(tail)  # every consumer knows where the end is
        run = produce(None, subject, topic, workload, records)
        report = wait(tail, size, workload.rate)
        if report["bytes"] < size * workload.readers:
            raise RuntimeError(f"{workload.readers} consumers read {report['bytes']} bytes of {size} each")
        return run

    consume = None


class CatchUp:
    """A driver that reads what lies on disk while it produces to another topic."""

    @staticmethod
    def produce(scripts, subject, topic, workload, records):
        """What will be read: nothing is read yet."""
        return produce(scripts, subject, topic, workload, records)

    @staticmethod
    def consume(_, subject, topic, workload, records):
        """Reads, while a producer writes to the same topic at a tenth of the bytes."""
        size = records * workload.record_bytes
        writer = start(subject, topic, "produce", {
            "bytes": size // 10, "partitions": workload.partitions, "connections": 1, "record": workload.record_bytes,
            "batch": workload.batch_bytes, "in-flight": workload.in_flight})
        run = consume(None, subject, topic, workload, records)
        wait(writer, size, 0)
        return run


@contextmanager
def writing(subject: Broker, topic: str, options: Mapping[str, int]) -> Iterator["subprocess.Popen[bytes]"]:
    """A producer that goes on until `wait` is called for it, or the block ends."""
    with start(subject, topic, "produce", {**options, "bytes": 1 << 60, "until-closed": 1}) as writer:
        try:
            await_ready(writer)
            yield writer
        finally:
            writer.kill()


def start(subject, topic, command, options):
    """Starts the driver."""
    arguments = [str(program()), command, "--broker", subject.bootstrap, "--topic", topic]
    for name, value in options.items():
        arguments += [f"--{name}", str(value)]
    return subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def await_ready(process) -> None:
    """Waits until the driver has prepared everything and begins its work."""
    process.stdout.readline()


def wait(process, size, rate):
    """Its report."""
    limit = START_LIMIT_S + size / (min(rate, SLOWEST_BYTES_PER_S) or SLOWEST_BYTES_PER_S)
    try:
        out, err = process.communicate(timeout=limit)
    except subprocess.TimeoutExpired:
        process.kill()
        raise
    if process.returncode != 0:
        raise RuntimeError(f"replay: {err.decode(errors='replace')[-2000:]}")
    return json.loads(out.splitlines()[-1])


def run_of(report, rate):
    """Latencies mean something where the rate is fixed; a saturated queue only shows its own length."""
    names = {"p50": "p50_ms", "p99": "p99_ms", "p999": "p999_ms"} if rate else {}
    return Run(report["seconds"], {name: report[key] for name, key in names.items()})
