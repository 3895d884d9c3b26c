"""Which measures the result shows, which of them have a goal, and the table made of them. Pure."""

from dataclasses import dataclass, replace

from bench.groups import PROTOCOLS, SIZES

# Before the measures that are taken after a long run.
AGED = "aged."


@dataclass(frozen=True)
class Below:
    """A goal for Ottla's own median."""

    limit: float

    def shown(self, unit):
        """For the table."""
        return f"< {self.limit:g} {unit}"

    def met(self, results, measure):
        """`None` when it was not measured."""
        median = results.median(measure, "ottla")
        return None if median is None else median < self.limit


@dataclass(frozen=True)
class AtMost:
    """A goal for Ottla's own median, which may reach the limit."""

    limit: float

    def shown(self, unit: str) -> str:
        """For the table."""
        return f"≤ {self.limit:g} {unit}".rstrip()

    def met(self, results, measure: str) -> bool | None:
        """`None` when it was not measured."""
        median = results.median(measure, "ottla")
        return None if median is None else median <= self.limit


@dataclass(frozen=True)
class AtMostKafkas:
    """A goal for the ratio of the medians."""

    share: float

    def shown(self, _):
        """For the table."""
        return f"ratio ≤ {self.share:.2g}"

    def met(self, results, measure):
        """`None` when one of the two was not measured."""
        ratio = results.ratio(measure)
        return None if ratio is None else ratio <= self.share


@dataclass(frozen=True)
class AtLeastKafkas:
    """A goal for the ratio of the medians, where more is better."""

    times: float

    def shown(self, _):
        """For the table."""
        return f"ratio ≥ {self.times:g}"

    def met(self, results, measure):
        """`None` when one of the two was not measured."""
        ratio = results.ratio(measure)
        return None if ratio is None else ratio >= self.times


@dataclass(frozen=True)
class Row:
    """One line of the table."""

    measure: str
    title: str
    unit: str
    digits: int = 1
    goal: object = None

    def under(self, group: str, said: str) -> "Row":
        """This line for the measures of one case."""
        return replace(self, measure=f"{group}.{self.measure}", title=f"{said}: {self.title}")


START_ROWS = [
    Row("start_ms", "start to first accepted produce, one topic there", "ms", goal=Below(60)),
    Row("first_start_ms", "first start ever to first accepted produce", "ms"),
    Row("idle_mb", "resident memory, idle", "MB", goal=Below(30)),
]
# Of each workload; its goals are its own.
LOAD_ROWS = [
    Row("produce_cpu", "broker CPU per GB produced", "s", 2),
    Row("produce_mb_per_s", "throughput of producing", "MB/s", 0),
    Row("ceiling_mb_per_s", "minimal server that writes and syncs, throughput", "MB/s", 0),
    Row("answering_mb_per_s", "minimal server that only answers, throughput", "MB/s", 0),
    Row("produce_p50", "produce latency, half of all requests", "ms", 2),
    Row("produce_p99", "produce latency, 99 %", "ms", 2),
    Row("produce_p999", "produce latency, 99.9 %", "ms", 2),
    Row("produce_stolen", "cores held by the hypervisor meanwhile", "%"),
    Row("floor_p50", "minimal program that writes and syncs, half of all records", "ms", 2),
    Row("floor_p99", "minimal program that writes and syncs, 99 %", "ms", 2),
    Row("floor_stolen", "minimal program, cores held by the hypervisor meanwhile", "%"),
    Row("produce_wall", "wall time per GB produced", "s", 2),
    Row("consume_cpu", "broker CPU per GB consumed", "s", 3),
    Row("consume_mb_per_s", "throughput of consuming", "MB/s", 0),
    Row("consume_wall", "wall time per GB consumed", "s", 2),
    Row("loaded_mb", "resident memory after {first}", "MB"),
    Row("end_mb", "resident memory after {all} in and out", "MB"),
    Row("disk_per_byte", "bytes on disk per byte produced", "", 3),
]

PARTITION_ROWS = [
    Row("partitions.created_mib", "100,000 partitions: resident memory", "MiB", 0, Below(200)),
    Row("partitions.restarted_mib", "100,000 partitions: resident memory after a restart", "MiB", 0, Below(200)),
]

LONG_RUN_ROWS = [
    Row(f"{AGED}run_cpu", "long run: broker CPU per GB", "s", 2),
    Row(f"{AGED}run_written", "long run: bytes written per byte produced", "", 2),
    Row(f"{AGED}run_disk_mb", "long run: on disk at its end", "MB", 0),
    Row(f"{AGED}run_memory_mb", "long run: resident memory at its end", "MB", 0),
]

CLUSTER_ROWS = [
    Row("cluster.produce_cpu", "three nodes: CPU of all per GB produced", "s", 2),
    Row("cluster.produce_mb_per_s", "three nodes: throughput of producing", "MB/s", 0),
    Row("cluster.steady_p50", "three nodes, 5 MB/s: produce latency, half of all records", "ms", 0),
    Row("cluster.steady_p99", "three nodes, 5 MB/s: produce latency, 99 %", "ms", 0),
    Row("cluster.steady_p999", "three nodes, 5 MB/s: produce latency, 99.9 %", "ms", 0),
    Row("cluster.memory_mb", "three nodes: resident memory of all, loaded", "MB", 0),
    Row("cluster.failover_s", "leader killed: time to the next accepted produce", "s", 2),
    Row("cluster.many_created_s", "{many} partitions: created", "s", 1),
    Row("cluster.many_led_s", "{many} partitions, a node killed: time until all have leaders", "s", 2),
]


@dataclass(frozen=True)
class ColdRead:
    """Old records are read from one partition after the other; by several consumers: each reads all of them."""

    partitions: int
    readers: int = 1
    reads_per_s: int = 0
    """The limit of the disk; 0 is none."""

    @property
    def name(self):
        """Of its measures."""
        return f"cold-{self.partitions}" + (f"-at-{self.reads_per_s}" if self.reads_per_s else "")

    @property
    def title(self):
        """For the table."""
        one = f"one of {self.partitions:,} partitions" + (f", {self.reads_per_s:,} IOPS" if self.reads_per_s else "")
        return one if self.readers == 1 else f"{one}, {self.readers} consumers of the same"


COLD_READS = [ColdRead(500), ColdRead(500, reads_per_s=3000), ColdRead(5000),
              ColdRead(5000, reads_per_s=3000), ColdRead(16, readers=50)]
COLD_ROWS = [
    Row("mb_per_s", "throughput", "MB/s", 0, AtLeastKafkas(1)),
    Row("cpu", "broker CPU per GB", "s", 2, AtMostKafkas(1)),
    Row("disk_reads", "reads of the disk per MB", "", 2, AtMostKafkas(1.5)),
    Row("disk_bytes", "bytes from the disk per byte", "", 2),
]

# Of each protocol and size.
GROUP_ROWS = [
    Row("form_s", "formed after", "s", 2),
    Row("leave_s", "one left, shared out after", "s", 2),
    Row("join_s", "ten joined, shared out after", "s", 2),
    Row("form_cpu", "broker CPU while it formed", "s", 2),
    Row("leave_cpu", "broker CPU after one left", "s", 2),
    Row("join_cpu", "broker CPU after ten joined", "s", 2),
    Row("cpu", "broker CPU for all three", "s", 2, AtMostKafkas(0.25)),
    Row("rest_cpu", "broker CPU at rest", "% of a core", 2),
    Row("slowest_ms", "slowest answer to a heartbeat", "ms", 0),
]


def rows(options, results):
    """The lines for the parts that ran; of a workload, those that its driver measured or that have a goal."""
    parts, size, many, rounds = options.parts, options.size, options.many, options.rounds + options.warm_ups
    lines = list(START_ROWS) if "start" in parts else []
    if "load" in parts:
        for workload in options.workloads:
            gb = size * workload.share / 1e9
            said = {"first": f"{gb:g} GB produced", "all": f"{gb * rounds:g} GB"}
            for row in LOAD_ROWS:
                title = f"{workload.name}: {row.title.format(**said)}"
                goal = workload.goals.get(row.measure)
                measure = f"{workload.name}.{row.measure}"
                if goal or results.samples.get(measure):
                    lines.append(Row(measure, title, row.unit, row.digits, goal))
    if "cluster" in parts:
        lines += [replace(row, title=row.title.format(many=f"{many:,}")) for row in CLUSTER_ROWS]
    if "cold" in parts:
        lines += [row.under(read.name, read.title) for read in COLD_READS for row in COLD_ROWS]
    if "groups" in parts:
        lines += [replace(row, measure=f"{protocol}-{size}.{row.measure}",
                          title=f"{size:,} members, {protocol}: {row.title}")
                  for protocol in PROTOCOLS for size in SIZES for row in GROUP_ROWS]
    if "partitions" in parts:
        lines += PARTITION_ROWS
    if options.age:
        again = [replace(row, measure=AGED + row.measure, title=f"aged, {row.title}") for row in lines]
        lines += [row for row in LONG_RUN_ROWS + again if results.samples.get(row.measure)]
    return lines


def markdown(lines, contestants, results):
    """The table: medians, with the lowest and highest of several measurements behind them."""
    titles = [contestant.title for contestant in contestants]
    head = ["", *titles, "ratio", "goal", ""]
    body = []
    for row in lines:
        ratio = results.ratio(row.measure)
        cells = [row.title + (f" ({row.unit})" if row.unit else "")]
        cells += [cell(results.of(row.measure, c.name), results.median(row.measure, c.name), row.digits)
                  for c in contestants]
        cells += ["–" if ratio is None else f"{ratio:.2f}"]
        cells += [row.goal.shown(row.unit) if row.goal else "", verdict(row, results)]
        body.append(cells)
    widths = [max(len(line[i]) for line in [head, *body]) for i in range(len(head))]
    rule = ["-" * max(3, width) for width in widths]
    return "\n".join("| " + " | ".join(text.ljust(len(rule[i])) for i, text in enumerate(line)) + " |"
                     for line in [head, rule, *body])


def cell(samples, median, digits):
    """A median with its spread."""
    if not samples:
        return "–"
    text = f"{median:.{digits}f}"
    if len(samples) > 1:
        text += f" ({min(samples):.{digits}f}–{max(samples):.{digits}f})"
    return text


def verdict(row, results):
    """A word on the goal of a row."""
    if row.goal is None:
        return ""
    return {True: "met", False: "MISSED", None: "not measured"}[row.goal.met(results, row.measure)]


def as_data(lines, results):
    """The same for a program: medians, ratio and verdict by measure. Without a goal the verdict is empty."""
    return {row.measure: {"title": row.title, "unit": row.unit, "ratio": results.ratio(row.measure),
                          "median": {name: results.median(row.measure, name)
                                     for name in results.samples.get(row.measure, {})},
                          "goal": row.goal.shown(row.unit) if row.goal else "",
                          "verdict": verdict(row, results)} for row in lines}
