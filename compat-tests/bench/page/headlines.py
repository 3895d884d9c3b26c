"""The rows of the page that README repeats."""

from dataclasses import dataclass

FSYNC = "Ottla waits for the fsync"
SORTING = "Ottla also sorts the batches by partition"


@dataclass(frozen=True)
class Headline:
    """A row of README's table. `reason` is shown if Kafka wins the row, and is then required."""

    section: str
    measure: str
    title: str
    reason: str = ""


HEADLINES = [
    Headline("writes", "writes.few.mb_per_s", "Produce, 4 connections", FSYNC),
    Headline("writes", "writes.many.mb_per_s", "Produce, 64 connections, 500 partitions"),
    Headline("writes", "writes.replicated.mb_per_s", "Produce, three replicas"),
    Headline("load", "1KiB.produce_mb_per_s", "Produce, Java tools", FSYNC),
    Headline("syncs", "syncs.java-1.mb_per_s", "Produce, Java tools, one partition, 2 ms added to each fsync",
             "the client has only 80 KiB in flight per fsync"),
    Headline("reads", "reads.once.mb_per_s", "Consume, 4 consumers"),
    Headline("reads", "reads.many.mb_per_s", "Consume, 500 consumers"),
    Headline("reads", "reads.cold.mb_per_s", "Consume with an empty page cache", "Ottla verifies what it reads"),
    Headline("writes", "writes.few.cpu", "CPU time per GB produced at full speed", SORTING),
    Headline("retention", "sustained-1-12.cpu", "At 40 MB/s: CPU time per GB", FSYNC),
    Headline("retention", "sustained-1-12.p50_ms", "At 40 MB/s: median produce latency", FSYNC),
    Headline("retention", "sustained-1-12.p99_ms", "At 40 MB/s: p99 produce latency", FSYNC),
    Headline("retention", "sustained-1-12.traffic", "At 40 MB/s: bytes of disk I/O per byte",
             "each fsync writes whole blocks"),
    Headline("retention", "sustained-1-12.memory_mb", "At 40 MB/s: peak memory"),
    Headline("start", "idle_mb", "Idle memory"),
    Headline("start", "start_ms", "Startup, until a produce request succeeds"),
]
