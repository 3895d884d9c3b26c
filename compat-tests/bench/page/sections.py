"""The benchmarks of the page: the command, the method and the rows of each. The text must not quote a result."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Line:
    """A row of a table."""

    measure: str
    title: str
    unit: str = ""

    @property
    def is_higher_better(self) -> bool:
        return self.unit == "MB/s"


@dataclass(frozen=True)
class Section:
    """One run of scripts/bench. A sustained load has `sweep`, the prefix of its measures, and a rate."""

    name: str
    title: str
    arguments: str
    method: str
    lines: list[Line]
    peer: str = "Kafka"
    sweep: str = ""
    offered_mb_per_s: int = 0


def _sustained(group: str) -> list[Line]:
    rows = [("mb_per_s", "throughput", "MB/s"), ("p50_ms", "median produce latency", "ms"),
            ("p99_ms", "p99 produce latency", "ms"), ("cpu", "CPU time per GB", "s"),
            ("memory_mb", "peak resident memory per node", "MB"),
            ("traffic", "bytes of disk I/O per byte and replica", "")]
    return [Line(f"{group}.{name}", title if name == "p99_ms" else title[0].upper() + title[1:], unit)
            for name, title, unit in rows]


def _writes(case: str, title: str) -> list[Line]:
    return [Line(f"writes.{case}.mb_per_s", f"{title}: throughput", "MB/s"),
            Line(f"writes.{case}.cpu", f"{title}: broker CPU time per GB", "s")]


def _load(workload: str, client: str) -> list[Line]:
    return [line for verb in ("produce", "consume") for line in (
        Line(f"{workload}.{verb}_mb_per_s", f"{client}: {verb} throughput", "MB/s"),
        Line(f"{workload}.{verb}_cpu", f"{client}: broker CPU time per GB {verb}d", "s"))]


def _reads(case: str, title: str) -> list[Line]:
    return [Line(f"reads.{case}.mb_per_s", f"{title}: throughput", "MB/s"),
            Line(f"reads.{case}.cpu", f"{title}: broker CPU time per GB", "s")]


SECTIONS = [
    Section("start", "Startup and idle memory", "start", """
        Startup is measured from the launch of the process until the first successful produce request. Kafka's data
        directory is formatted beforehand. Most of Ottla's idle memory is the binary itself, mapped into memory.""", [
        Line("start_ms", "Startup with one existing topic", "ms"),
        Line("first_start_ms", "First startup, without a data directory", "ms"),
        Line("idle_mb", "Idle resident memory", "MB")]),
    Section("writes", "Producers",
            "writes --both-kafkas --writes few many tls single replicated --rounds 5 --warm-ups 4", """
        A minimal client sends pre-encoded 16 KB batches as fast as possible, with five requests in flight per
        connection. A round lasts four seconds and writes new topics, which nobody reads. The brokers take turns, and
        five rounds follow Kafka's warm-up. The three replicas share the machine's cores and its disk.

        Ottla's CPU time includes [sealing](reference/glossary.md), which sorts the batches by partition when the burst
        has ended.""", [
        *_writes("few", "4 connections, 16 partitions"), *_writes("many", "64 connections, 500 partitions"),
        *_writes("tls", "TLS, 4 connections, 16 partitions"), *_writes("replicated", "Three replicas, 8 connections"),
        Line("writes.single.p50_ms", "1,000 requests of 1 KB a second: median latency", "ms"),
        Line("writes.single.p99_ms", "1,000 requests of 1 KB a second: p99 latency", "ms"),
        Line("writes.single.cpu", "1,000 requests of 1 KB a second: broker CPU time per GB", "s"),
        Line("writes.single.floor_ms", "A synced overwrite of 4 KiB without a broker: median latency", "ms")]),
    Section("one-node", "One node", "sustained --both-kafkas --sweep --retention 12G --duration 60", """
        Twelve connections send 16 KB batches to 12 partitions at 40 MB/s, while a consumer reads at the log end. The
        client sends pre-encoded requests without idempotence, with up to 16 in flight per connection; the Java client
        allows 5. Latency is measured from the time at which a request was due, so a stall counts for every request
        that it delays. The first 60 seconds are a warm-up, and the next 60 are measured once.

        The node retains 12 GB, in segments of 125 MB, and checks retention every 5 seconds. That limit is not reached
        before the sweep. Ottla alone is killed and restarted five times before the sweep.""",
            [*_sustained("sustained-1-12"),
             Line("sustained-1-12.restart_s", "Restart after `kill -9`, until a produce request succeeds", "s")],
            sweep="sustained-1-12", offered_mb_per_s=40),
    Section("retention", "One node, while retention deletes",
            "sustained --both-kafkas --retention 1G --duration 60", """
        The same workload runs with a retention of 1 GB, which is reached during the warm-up. Ottla then overwrites the
        files that retention has freed, and does not sort batches that the consumer has already read.""",
            _sustained("sustained-1-12")),
    Section("three-nodes", "Three nodes",
            "sustained --sweep --nodes 3 --rate 16M --retention 4G --warm-up 180 --duration 60", """
        The same workload runs at 16 MB/s with three replicas and `acks=all`. The warm-up takes three minutes, because
        three JVMs have to compile their code. Each node retains 4 GB, in segments of 42 MB, and leads a third of the
        partitions. A latency is that of the slowest leader, and CPU time is the sum of all nodes.

        The three nodes share the machine's cores and its disk. A broker that needs more CPU time saturates the machine
        sooner, which then dominates its latency. This benchmark therefore says little about three separate
        machines.""",
            _sustained("sustained-3-12"),
            sweep="sustained-3-12", offered_mb_per_s=16),
    Section("load", "Java tools and single records", "load --workload 1KiB small --size 500M", """
        Records of 1 KiB are produced to one node as fast as possible, and are then consumed from the beginning. Three
        rounds are measured after three warm-up rounds. The Java tools are `kafka-producer-perf-test` and
        `kafka-consumer-perf-test`, with 6 partitions; they use most of the machine's CPU time themselves. In the second
        workload, each of 64 producers sends one record and waits for the response.

        Ottla's CPU time for producing includes sealing, which starts without delay here.""",
            [*_load("1KiB", "Java tools"), *_load("small", "Single records")]),
    Section("reads", "Consumers catching up", "reads", """
        Each round writes 2 GB in 16 KB batches, and reads them when the broker is idle again. The single records are
        250 MB, and the TLS topic has 1 GB. A minimal client asks for 1 MiB of each partition, without a fetch session.
        The brokers take turns, and three rounds follow a warm-up round. For the cold rows, the files of both are
        evicted from the page cache. Beside the producers, the CPU time includes theirs. The next row subtracts what
        they needed alone in the two seconds before.

        Ottla verifies what it reads from the device, and Kafka does not. On loopback, Ottla selects the congestion
        control `reno`, and Kafka keeps the host's. That favours Ottla on a host that uses BBR.""", [
        *_reads("once", "4 consumers, 16 partitions"), *_reads("four-times", "The same, read four times at once"),
        *_reads("many", "500 consumers, 5 of 500 partitions each"),
        Line("reads.limited.mb_per_s", "The same with a memory limit of 256 MB: throughput", "MB/s"),
        *_reads("small", "16 consumers, batches of one 200-byte record"),
        *_reads("cold", "Cold, 4 consumers, 16 partitions"),
        *_reads("beside", "Cold, one of 500 partitions at a time, beside producers at 20 MB/s"),
        Line("reads.beside.reading_cpu", "The same without the producers' estimated share", "s"),
        *_reads("tls", "TLS, 16 partitions, read twice at once")]),
    Section("syncs", "Slow fsync", "syncs --size 500M --warm-ups 2", """
        This benchmark adds 2 ms to each of Ottla's fsyncs. Kafka does not wait for an fsync, so it is not slowed down.
        Its latency is not measured here, but Ottla's cannot be lower than the duration of one fsync.

        With default settings, the Java producer has at most five 16 KiB batches in flight per partition. A broker that
        syncs before it acknowledges can therefore accept at most 80 KiB per fsync and partition from that producer. For
        higher throughput, configure the topic to
        [acknowledge writes before the fsync](operate/operations.md#acknowledge-from-memory).""", [
        Line("syncs.java-1.mb_per_s", "Java producer, 1 partition", "MB/s"),
        Line("syncs.java-6.mb_per_s", "Java producer, 6 partitions", "MB/s"),
        Line("syncs.1-at-1000.sync_ms", "Mean duration of an fsync", "ms"),
        Line("syncs.1-at-1000.mean_ms", "Mean latency at 1,000 requests per second, one node", "ms"),
        Line("syncs.3-at-1000.mean_ms", "Mean latency at 1,000 requests per second, three nodes", "ms")]),
    Section("busy", "Reading old records", "busy --rates 20M --per-request 1", """
        Producers send 16 KB batches to 500 partitions in turn, at 20 MB/s. Meanwhile, batches older than two minutes
        are read from disk, one partition at a time. Ottla writes most batches twice, first to a shared log and then
        grouped by partition, so that these reads are sequential. The brokers run one after the other. A round
        takes only a few seconds.""", [
        Line("busy-20000000.mb_per_s", "Read throughput", "MB/s"),
        Line("busy-20000000.disk_reads", "Disk reads per MB"),
        Line("busy-20000000.written", "Bytes written per byte produced")]),
    Section("memory", "Memory with many consumers", "memory", """
        Each consumer reads 50 partitions, with the fetch sizes of the Java client. Each case runs once, directly after
        a restart and with an empty page cache, so Kafka's JVM is not warmed up. The rows with a
        [memory limit](operate/sizing.md) set `ottla.memory.bytes` to 256 MB.""", [
        Line(f"memory-{limit}.{consumers}.{name}", f"{consumers} consumers{said}: {title}", unit)
        for limit, said in ((0, ""), (256_000_000, ", memory limit")) for consumers in (16, 500)
        for name, title, unit in (("peak_mb", "peak resident memory", "MB"), ("mb_per_s", "throughput", "MB/s"))]),
    Section("mirror", "Mirroring from Kafka", "mirror --size 400M --warm-ups 2", """
        Ottla's built-in mirror and MirrorMaker 2 take turns to copy 16 partitions from Kafka, each into its own Ottla
        node. MirrorMaker 2 is configured with large batches and one task per core.""", [
        Line("mirror.mb_per_s", "Throughput", "MB/s"),
        Line("mirror.cpu", "CPU time per GB, copying process and target", "s"),
        Line("mirror.source_cpu", "CPU time per GB, source", "s")], peer="MirrorMaker 2"),
]
