"""Three nodes with TLS, logins, ACLs and every feature on, for a given time. Timers are short, so all work repeats.

Nodes 2 and 3 are killed or stopped in turn. Node 1 runs throughout, and its resources must stay flat. Consumers judge
every record (`streams`, `members`), `chores` repeats what operators and applications do, and `background` counts the
nodes' own work.
"""

import argparse
import os
import statistics
import sys
import time
from pathlib import Path

from background import LOG_FILTER, Background
from chores import Chores, ottla
from flatness import LOWER_QUARTILE, MEDIAN, Allowance, check_flat
from members import GroupMember, ShareMember
from streams import (
    BoundedEncrypted,
    Compacted,
    Delayed,
    Expiring,
    Mirrored,
    Probe,
    Reader,
    Scattered,
    Stream,
    Tiered,
    Transactional,
    Worker,
    audit,
)

from harness.broker import exit_on_sigterm
from harness.gauges import metrics
from harness.report import Report, Skipped, log
from harness.web import Site

# How long records are kept, and the pauses between restarts and samples. A shorter run shortens them alike.
FULL_LENGTH_S, LIFE_S, RESTART_S, SAMPLE_S = 1800, 180, 300, 30
FLAT = {"memory": Allowance("MB", MEDIAN, 1.1, 8), "descriptors": Allowance("descriptors", MEDIAN, 1.05, 5),
        # The store keeps up to 0.35 MB of metadata log, depending on when it was last compacted. Snapshots and
        # compactions have almost the same period here, so the amount can stay high or low for a whole third of the run.
        "metadata": Allowance("MB", MEDIAN, 1.1, 0.5), "disk": Allowance("MB", MEDIAN, 1.1, 15),
        "tier-objects": Allowance("objects", MEDIAN, 1.2, 20), "p99": Allowance("ms", LOWER_QUARTILE, 1.5, 2),
        "retirement": Allowance("s", LOWER_QUARTILE, 1.25, 5)}
# In a run of full length, each kind of background work must be seen so often, and so often in the last third.
REPEATS_MIN, LATE_REPEATS_MIN = 10, 2
# The clients' user. It is not a super user, so its ACLs are evaluated.
USER = "nobody"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="at least 3, or 30 to judge growth")
    length_s = 60 * max(3, parser.parse_args().minutes)
    scale, work, report = min(1, length_s / FULL_LENGTH_S), Path(os.environ["OTTLA_WORK"]), Report()
    exit_on_sigterm()
    site = Site(work, 3, settings(work, scale), tls=True)
    for node in site.nodes:
        node.env["OTTLA_LOG"] = LOG_FILTER
    with Site(work / "source", settings={"log.retention.check.interval.ms": "2000"}) as source, site:
        soak = Soak(site, source, length_s, scale)
        with report.check("nothing-lost"):
            soak.live()
            report.figure("stored-at-the-end", soak.end(), "records")
            report.figure("read", sum(reader.count for reader in soak.readers), "records")
            report.figure("restarts", sum(node.starts - 1 for node in site.nodes), "times")
        if report.failed:
            return report.exit_code()
        with report.check("work-repeated"):
            repeats = soak.background.repeats()
            for name, (count, late) in repeats.items():
                report.figure(name, count, f"times, {late} of them in the last third")
                if scale == 1:
                    assert count >= REPEATS_MIN and late >= LATE_REPEATS_MIN, repeats
                elif "merging" not in name:  # in a short run, too little accumulates for a merge
                    assert count >= max(1, REPEATS_MIN * scale), repeats
        for name, allowance in FLAT.items():
            with report.check(f"flat-{name}"):
                if scale < 1:
                    raise Skipped(f"caches are still filling; run for at least {FULL_LENGTH_S // 60} minutes")
                check_flat(name, soak.samples[name], allowance, report)
        with report.check("verify"):
            assert [node.stop() for node in site.nodes] == [0, 0, 0], "a node did not stop cleanly"
            for node in site.nodes:
                ottla("verify", str(node.data), "--override", f"ottla.encryption.root.key=file:{work}/root.key")
        with report.check("no-errors-logged"):
            soak.background.read_logs()
            assert not soak.background.errors, soak.background.errors[:3]
    return report.exit_code()


def settings(work: Path, scale: float) -> dict[str, str]:
    """Creates the root key and the bucket."""
    (work / "bucket").mkdir()
    (work / "root.key").touch(0o600)
    (work / "root.key").write_text(ottla("encryption", "new-root-key"))
    timers_s = {"ottla.seal.delay.ms": 30, "ottla.reclaim.delay.max.ms": 60, "ottla.scrub.interval.ms": 30,
                "ottla.tier.restore.point.interval.ms": 30, "log.roll.ms": 60,
                "ottla.tier.restore.point.retention.ms": 120,
                "remote.log.manager.task.interval.ms": 10, "log.cleaner.delete.retention.ms": 60,
                "connections.max.reauth.ms": 300}
    return {**{name: str(int(seconds * scale * 1000)) for name, seconds in timers_s.items()},
            "ottla.encryption.root.key": f"file:{work}/root.key", "ottla.encrypt": "true",
            "ottla.tier.url": f"file://{work}/bucket", "ottla.balance.enable": "true",
            # A job waits for an upload that a kill has interrupted: 20 seconds, and then six times this delay.
            "ottla.tier.delete.delay.ms": "5000",
            "ottla.tier.metadata.runs": "200", "producer.id.expiration.ms": "180000",
            "producer.id.expiration.check.interval.ms": "10000",
            "default.replication.factor": "3", "min.insync.replicas": "2", "auto.create.topics.enable": "false",
            "log.retention.check.interval.ms": "2000", "log.cleaner.backoff.ms": "2000",
            "log.initial.task.delay.ms": "1000", "offsets.retention.minutes": "1",
            "offsets.retention.check.interval.ms": "10000", "offsets.topic.segment.bytes": "1048576",
            "transaction.state.log.segment.bytes": "1048576", "share.coordinator.state.topic.segment.bytes": "1048576",
            "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3",
            "share.coordinator.state.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}


class Soak:
    """The clients, the restarts and the samples."""

    def __init__(self, site: Site, source: Site, length_s: float, scale: float) -> None:
        self.site, self.length_s, self.scale, at, life_s = site, length_s, scale, site.kafka(USER), LIFE_S * scale
        for resource in ("TOPIC", "GROUP", "TRANSACTIONAL_ID"):
            site.allow(USER, "ALL", resource)
        # Its size is steady before the middle third, however long the run is.
        self.probe = Probe(at, "kept", 100, 20, length_s / 4)
        self.streams: list[Stream] = [
            self.probe, Expiring(at, "by-time", 8000, 30, life_s),
            BoundedEncrypted(at, "by-size", 8000, 20, life_s),
            Scattered(at, "small", 120, 30, life_s), Transactional(at, "transactions", 1000, 20, life_s),
            Tiered(at, "tiered", 4000, 20, 3 * life_s), Delayed(at, "delayed", 200, 20, life_s),
            Compacted(at, "compacted", 500, 80), Mirrored(at, "mirrored", life_s, source.kafka())]
        for stream in self.streams:
            stream.start()
        self.chores = Chores(site, source, SAMPLE_S * scale)
        self.readers = [Reader(stream, life_s / 2) for stream in self.streams]
        self.members: list[GroupMember | ShareMember] = [
            ShareMember(site, at, "small"), GroupMember(self.probe, "classic"), GroupMember(self.probe, "consumer")]
        self.workers: list[Worker] = [self.chores, *self.members, *self.readers]
        for worker in self.workers:
            worker.thread.start()
        self.workers += self.streams
        self.samples: dict[str, list[float]] = {name: [] for name in FLAT}
        self.background = Background(site, self.chores)

    def live(self) -> None:
        """Lets everything go on for the length of the run."""
        began, restart_s, restarts = time.monotonic(), RESTART_S * self.scale, 0
        while (passed_s := time.monotonic() - began) < self.length_s:
            time.sleep(SAMPLE_S * self.scale)
            for worker in self.workers:
                worker.check()
            assert all(node.alive() for node in self.site.nodes), "a node has ended by itself"
            self._sample(passed_s)
            if passed_s >= restart_s:
                with self.chores.lock:
                    node = self.site.node(2 + restarts % 2)
                    if restarts % 3 == 2:
                        assert node.stop() == 0, "a node did not stop cleanly"
                    node.kill()
                    node.start()
                    self.chores.await_healthy()
                restart_s, restarts = time.monotonic() - began + RESTART_S * self.scale, restarts + 1

    def end(self) -> int:
        """Stops the clients, and reads everything again. Returns the number of records."""
        for worker in self.workers:
            worker.stop()
        for reader in self.readers:
            reader.catch_up()
            reader.consumer.close()
        for member in self.members:
            member.finish()
        self.chores.await_healthy()
        return audit(self.streams)

    def _sample(self, passed_s: float) -> None:
        node, (latencies_ms, self.probe.latencies_ms) = self.site.node(1), (self.probe.latencies_ms, [])
        objects = sum(metrics(it).get("ottla_tier_objects", 0) for it in self.site.nodes)
        now = {"memory": node.memory_bytes() / 1e6, "descriptors": len(os.listdir(f"/proc/{node.pid}/fd")),
               "metadata": metadata_bytes(node.data) / 1e6, "disk": node.disk_bytes() / 1e6,
               "tier-objects": objects, "retirement": self.chores.retirement_s}
        if len(latencies_ms) > 1:
            now["p99"] = statistics.quantiles(latencies_ms, n=100, method="inclusive")[-1]
        for name, value in now.items():
            self.samples[name].append(value)
        self.background.sample()
        log(f"{passed_s:.0f} s: " + ", ".join(f"{name} {value:.1f}" for name, value in now.items()))


def metadata_bytes(data: Path) -> int:
    """The length of the metadata store's files. Allocated space would hide growth, because RocksDB preallocates.

    RocksDB's diagnostic log is excluded: it takes hours to reach its limit of four files of 1 MiB.
    """
    total = 0
    for file in (data / "metadata").iterdir():
        try:
            total += 0 if file.name.startswith("LOG") else file.stat().st_size
        except FileNotFoundError:
            continue  # deleted since the listing
    return total


if __name__ == "__main__":
    sys.exit(main())
