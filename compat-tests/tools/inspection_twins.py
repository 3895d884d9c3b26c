"""kafka-log-dirs, kafka-get-offsets, kafka-metadata-quorum and kafka-features: what readiness checks call."""

import json
import re
from typing import Any

LOG_DIRS, OFFSETS, QUORUM, FEATURES = "kafka-log-dirs", "kafka-get-offsets", "kafka-metadata-quorum", "kafka-features"


def sorted_replicas(lines: list[str]) -> list[str]:
    """Kafka's tool lists replicas in the order of a hash map. The order of fields and the spacing stay as they are."""
    def sort(found: re.Match[str]) -> str:
        return ",".join(sorted(re.findall(r"\{.*?\}", found[0])))

    return [re.sub(r'(?<="partitions":\[)[^]]*', sort, line) for line in lines]


def broker_ids(lines: list[str]) -> list[str]:
    """Only the brokers, because the other replicas depend on the cases that ran before."""
    return [str([it["broker"] for it in json.loads(line)["brokers"]]) if line[:1] == "{" else line for line in lines]


def without_positions(lines: list[str]) -> list[str]:
    """Two brokers have different IDs, metadata offsets and ages. Each cell of a table keeps its width."""
    patterns = (r"(?<![\w-])[\w-]{22}(?![\w-])", r"(?:(?<=HighWatermark:)|(?<=Epoch:))( +)\d+$")
    for pattern, replacement in zip(patterns, ("<id>", r"\1#"), strict=True):
        lines = [re.sub(pattern, replacement, line) for line in lines]
    cell = r"(?<=<id>\t)\d+ *|\d+ ms ago *"
    return [re.sub(cell, lambda found: "#" * len(found[0]), line) for line in lines]


def requires_java(s: Any, name: str, *args: str) -> None:
    """Ottla's command names what it does not support. Kafka's tool is not run."""
    if s.is_twin:
        code, out, err = s.run(name, *args)
        assert (code, out) == (1, "") and args[0] in err and "requires Kafka's Java tool" in err, (code, out, err)


def log_dirs(s: Any) -> None:
    """Topic and broker lists."""
    s.prepare("kafka-topics", "--create", "--topic", "stored", "--partitions", "3")
    s.prepare("kafka-console-producer", "--topic", "stored", "--reader-property", "parse.key=true", stdin="k\tv\n")
    s.step("all", LOG_DIRS, "--describe", view=broker_ids, expect=[r"^\[1\]$"])
    s.step("topics", LOG_DIRS, "--describe", "--topic-list", "stored,,absent", "--broker-list", "1",
           view=sorted_replicas, expect=['"stored-2"'])
    s.step("no-topic", LOG_DIRS, "--describe", "--topic-list", "absent", "--broker-list", "")
    s.step("no-broker", LOG_DIRS, "--describe", "--broker-list", "1,7", code=1, expect=["--broker-list: 7. Current"])
    s.step("no-number", LOG_DIRS, "--describe", "--broker-list", "x", code=1)
    s.step("no-action", LOG_DIRS, code=1, expect=["describe"])


def get_offsets(s: Any) -> None:
    """Every way to select partitions and a time."""
    s.prepare("kafka-topics", "--create", "--topic", "counted", "--partitions", "12")
    s.prepare("kafka-console-producer", "--topic", "counted", "--reader-property", "parse.key=true",
              stdin="a\t1\nb\t2\nb\t3\n")
    s.prepare("kafka-console-producer", "--topic", "counted.too", stdin="one\n")
    s.step("pattern", OFFSETS, "--topic", "count.*", expect=[r"^counted:\d+:2$", "^counted.too:0:1$"])
    for time in ("earliest", "-1", "max-timestamp", "-4", "latest-tiered", "1000", "9000000000000"):
        s.step(f"time-{time}", OFFSETS, "--topic", "counted.too", "--time", time)
    s.step("partitions", OFFSETS, "--topic", "counted", "--partitions", "11,2,40")
    s.step("ranges", OFFSETS, "--topic-partitions", "counted:-2,counted:4,counted:6-8,count.*:11-,counted.too")
    s.step("any-topic", OFFSETS, "--topic-partitions", ":11", "--exclude-internal-topics", expect=["^counted:11:"])
    s.step("no-match", OFFSETS, "--topic", "absent", code=1, expect=["Could not match any"])
    s.step("bad-time", OFFSETS, "--time", "noon", code=1, expect=["Malformed time argument noon"])
    s.step("bad-partitions", OFFSETS, "--partitions", "a", code=1, expect=["numeric partition ids"])
    s.step("bad-rule", OFFSETS, "--topic-partitions", "a:1-2-3", code=1, expect=["Invalid rule specification"])
    s.step("both", OFFSETS, "--topic-partitions", "a", "--topic", "a", code=1, expect=["cannot be used with"])
    requires_java(s, OFFSETS, "--time", "earliest-pending-upload")


def metadata_quorum(s: Any) -> None:
    """Both views of a quorum of one."""
    s.step("status", QUORUM, "describe", "--status", view=without_positions, expect=["^LeaderId: 1$"])
    s.step("replication", QUORUM, "describe", "--replication", view=without_positions, expect=["Leader$"])
    s.step("ages", QUORUM, "describe", "--replication", "--human-readable", view=without_positions)
    s.step("no-view", QUORUM, "describe", code=1)
    s.step("both-views", QUORUM, "describe", "--status", "--replication", code=1)
    s.step("status-ages", QUORUM, "describe", "--status", "--human-readable", code=1)
    s.step("unknown-action", QUORUM, "elect", code=1, expect=["elect"])
    requires_java(s, QUORUM, "add-controller")
    requires_java(s, QUORUM, "remove-controller", "--controller-id", "1")


def features(s: Any) -> None:
    """The levels, from any node and from a given one."""
    s.step("describe", FEATURES, "describe", view=without_positions, expect=[r"metadata.version .* 3\.3-IV3"])
    s.step("node", FEATURES, "describe", "--node-id", "1", view=without_positions)
    s.step("negative-node", FEATURES, "describe", "--node-id=-1", code=1)
    requires_java(s, FEATURES, "upgrade", "--feature", "kraft.version=1")


def inspection_denied(s: Any) -> None:
    """A user without ACLs may not describe log directories, and sees no topic."""
    s.prepare("kafka-topics", "--create", "--topic", "hidden")
    s.step("allowed", OFFSETS, "--topic", "hidden", expect=["^hidden:0:0$"])
    s.user = "bob"
    s.step("log-dirs", LOG_DIRS, "--describe", code=1)
    s.step("offsets", OFFSETS, "--topic", "hidden", code=1, expect=["Could not match any"])
    s.user = "admin"


CASES = [log_dirs, get_offsets, metadata_quorum, features]
SECURED = [inspection_denied]
