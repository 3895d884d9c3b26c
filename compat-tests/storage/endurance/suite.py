"""One node for an hour: retention, compaction, transactions and lagging consumers, and a kill every few minutes.

Consumers judge every record as it passes, and everything that is stored is read again after each kill (`streams`).
Disk, memory, open files and latency must be flat, removed values must leave the disk in time (`erasure`), and
`ottla verify` must find the directory sound. A run of less than a quarter of an hour shortens all times alike.
"""

import argparse
import os
import statistics
import subprocess
import sys
import time

from erasure import Erasure
from flatness import LOWER_QUARTILE, MEDIAN, Allowance, check_flat
from harness import load
from harness.broker import Broker, Target, exit_on_sigterm
from harness.gauges import open_files
from harness.report import Report, log
from harness.seed import SEEDED
from streams import Bounded, Compacted, Expiring, Probe, Reader, Scattered, Stream, Transactional, Truncated, audit

# In a run of full length: how long records are kept, the broker's two delays, and the pauses between kills and samples.
FULL_LENGTH_S = 900
LIFE_S, SEAL_DELAY_S, RECLAIM_DELAY_S, KILL_S, SAMPLE_S = 150, 30, 60, 180, 10
# Beyond the broker's delays, until a removed value is gone: the work itself, and the bytes that a seal waits for.
ERASURE_SLACK_S = 15
FLAT = {"disk": Allowance("MB", MEDIAN, 1.1, 70), "memory": Allowance("MB", MEDIAN, 1.15, 16),
        "files": Allowance("files", MEDIAN, 1.15, 8), "latency": Allowance("ms", LOWER_QUARTILE, 1.5, 0.5)}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="length of the run, at least 1")
    length_s = 60 * max(1, parser.parse_args().minutes)
    scale = min(1, length_s / FULL_LENGTH_S)
    exit_on_sigterm()
    report = Report()
    settings = {"log.retention.check.interval.ms": "2000", "log.cleaner.backoff.ms": "2000",
                "log.initial.task.delay.ms": "1000", "transaction.state.log.num.partitions": "1",
                "ottla.seal.delay.ms": str(int(SEAL_DELAY_S * scale * 1000)),
                "ottla.reclaim.delay.max.ms": str(int(RECLAIM_DELAY_S * scale * 1000))}
    with Broker(Target.from_env(), os.environ["OTTLA_WORK"], settings) as broker:
        run = Run(broker, scale, report)
        with report.check("nothing-lost"):
            run.live(length_s)
            run.end()
        with report.check("erased"):
            run.check_erased()
        for name in FLAT:
            with report.check(f"flat-{name}"):
                check_flat(name, run.samples[name], FLAT[name], report)
        with report.check("verify"):
            assert broker.stop() == 0 and not broker.panics, f"{broker.panics} panics, or no clean stop"
            done = subprocess.run([broker.target.program, "verify", broker.data], capture_output=True, text=True)
            assert done.returncode == 0, done.stdout + done.stderr
    return report.exit_code()


class Run:
    """The clients, and what happens to the broker."""

    def __init__(self, broker: Broker, scale: float, report: Report) -> None:
        self.broker, self.scale, self.report = broker, scale, report
        at, life_s = {"bootstrap.servers": broker.bootstrap}, LIFE_S * scale
        self.admin = load.admin(broker.bootstrap)
        self.probe, self.truncated = Probe(at, "kept", 200, 10), Truncated(at, "truncated", 8000, 40, life_s)
        self.streams: list[Stream] = [
            self.probe, self.truncated, Expiring(at, "by-time", 16000, 80, life_s),
            Bounded(at, "by-size", 10000, 80, life_s), Scattered(at, "small", 120, 100, life_s),
            Compacted(at, "compacted", 2000, 160), Transactional(at, "transactions", 2000, 80, life_s)]
        for stream in self.streams:
            stream.start()
        self.readers = [Reader(stream, life_s / 2) for stream in self.streams]
        for reader in self.readers:
            reader.thread.start()
        self.erasure = Erasure(broker, self.admin, SEAL_DELAY_S * scale + ERASURE_SLACK_S,
                               (SEAL_DELAY_S + RECLAIM_DELAY_S) * scale + ERASURE_SLACK_S)
        self.not_erased: AssertionError | None = None
        self.samples: dict[str, list[float]] = {name: [] for name in FLAT}

    def live(self, length_s: float) -> None:
        """Lets everything go on for so long."""
        began, sample_s, kill_s = time.monotonic(), 0.0, self._until_kill_s()
        while (passed_s := time.monotonic() - began) < length_s:
            self._turn()
            if passed_s >= sample_s:
                self._sample(passed_s)
                self.truncated.cut(self.admin)
                sample_s = passed_s + SAMPLE_S * self.scale
            if passed_s >= kill_s:
                self.broker.kill()
                took_s = self.broker.start()
                self.erasure.started_at = time.monotonic()
                log(f"{passed_s:.0f} s: killed, ready after {took_s:.2f} s, {audit(self.streams)} records read again")
                kill_s = time.monotonic() - began + self._until_kill_s()

    def end(self) -> None:
        """Finishes the round of planted values while records still come, stops the clients and reads everything."""
        while not self._turn():
            pass
        for worker in [*self.streams, *self.readers]:
            worker.stop()
        for reader in self.readers:
            reader.catch_up()
            reader.consumer.close()
        written = sum(sum(stream.acked) * stream.length for stream in self.streams)
        self.report.figure("written", round(written / 1e9, 2), "GB")
        self.report.figure("kills", self.broker.starts - 1, "times")
        self.report.figure("read-by-lagging-consumers", sum(reader.count for reader in self.readers), "records")
        self.report.figure("stored-at-the-end", audit(self.streams), "records")

    def check_erased(self) -> None:
        """Every round of planted values has ended in time."""
        if self.not_erased:
            raise self.not_erased
        self.report.figure("erased-within", round(max(self.erasure.took_s)),
                           f"s, the longest of {len(self.erasure.took_s)} rounds")

    def _turn(self) -> bool:
        """A short wait and a step of the erasure. True if none of its rounds is under way."""
        time.sleep(0.25)
        assert self.broker.alive(), f"the broker has ended by itself:\n{self.broker.log_tail()}"
        for worker in [*self.streams, *self.readers]:
            worker.check()
        try:
            return bool(self.not_erased) or self.erasure.step()
        except AssertionError as failure:  # the rest of the run is still worth its time
            log(f"not erased: {failure}")
            self.not_erased = failure
            return True

    def _until_kill_s(self) -> float:
        return SEEDED.uniform(2 / 3, 4 / 3) * KILL_S * self.scale

    def _sample(self, passed_s: float) -> None:
        latencies_ms, self.probe.latencies_ms = self.probe.latencies_ms, []
        now = {"disk": self.broker.disk_bytes() / 1e6, "memory": self.broker.memory_bytes() / 1e6,
               "files": open_files(self.broker)}
        if latencies_ms:
            now["latency"] = statistics.median(latencies_ms)
        for name, value in now.items():
            self.samples[name].append(value)
        if len(self.samples["disk"]) % 6 == 0:
            log(f"{passed_s:.0f} s: " + ", ".join(f"{name} {value:.1f} {FLAT[name][0]}" for name, value in now.items()))


if __name__ == "__main__":
    sys.exit(main())
