"""A cluster whose disks can be made to hang or fail, and whose stored records can be found and damaged."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness import admin_requests, cli
from harness.cluster import Node
from harness.gauges import metrics
from harness.operated import OperatedCluster
from harness.raw_client import RawClient
from harness.seed import SEEDED
from harness.sick_disk import SickDisk, flip_bit
from harness.waiting import until

SEALS_AT_ONCE = {"ottla.seal.delay.ms": "300"}
SCRUBS_OFTEN = {"ottla.scrub.interval.ms": "200", "ottla.scrub.bytes.per.second": "200000000"}
NO_SCRUBBER = {"ottla.scrub.bytes.per.second": "0"}
CORRUPT_MESSAGE = 2


class SickCluster(OperatedCluster):
    """Every node has a `SickDisk`. With `defaults`, no timeout is shortened."""

    def __init__(self, work: Path, voters: int, brokers: int = 0, settings: dict[str, str] | None = None,
                 defaults: bool = False) -> None:
        super().__init__(work, voters, brokers, {"min.insync.replicas": str(min(voters, 2)), **(settings or {})})
        for node in self.nodes if defaults else []:
            for key in ("broker.heartbeat.interval.ms", "broker.session.timeout.ms", "replica.lag.time.max.ms"):
                del node.settings[key]
        self.disks = {node.number: SickDisk(node) for node in self.nodes}

    def __enter__(self) -> "SickCluster":
        self.start()
        return self

    def __exit__(self, *details: object) -> None:
        for disk in self.disks.values():
            disk.heal()
        super().__exit__(*details)

    def replicated(self, topic: str, replicas: list[int], settings: dict[str, str] | None = None,
                   partitions: int = 1) -> None:
        """Creates a topic that the first of `replicas` leads, and that needs two of them for a write."""
        needed = {"min.insync.replicas": str(min(len(replicas), 2))}
        self.create(topic, {**needed, **(settings or {})}, replicas, partitions)

    def fill(self, topic: str, count: int = 100, length: int = 500) -> list[bytes]:
        """Writes `count` batches of one record each to partition 0, and adds them to `expected`."""
        records = [(b"k%d" % number, SEEDED.randbytes(length)) for number in range(count)]
        self.produce(topic, [{"key": key, "value": value, "partition": 0} for key, value in records],
                     enable_idempotence=True, batch_num_messages=1)
        self.expected.setdefault(topic, []).extend(records)
        return [value for _, value in records]

    def provoke_sealing(self) -> None:
        """Small value files are sealed only if they hold deleted records, so this leaves one on every node."""
        topic = f"scratch-{SEEDED.getrandbits(32)}"
        self.create(topic, replicas=[node.number for node in self.running()])
        self.fill(topic, 1, 10)
        del self.expected[topic]
        self.ottla(f"topics delete {topic} --yes")

    def seal(self, value: bytes, nodes: list[Node] | None = None) -> None:
        """Waits until `value` is in a sealed file and in no value file, by default on every node."""
        self.provoke_sealing()
        for node in nodes or self.running():
            until("the sealing", lambda: locate(node, "sealed", value) and not locate(node, "values", value))

    def partition(self, topic: str, through: Node | None = None) -> dict[str, Any]:
        return admin_requests.partitions((through or self.entry).bootstrap)[topic][0]

    def messages(self, topic: str, partitions: int = 1, committed: bool = True) -> list[Any]:
        isolation = "read_committed" if committed else "read_uncommitted"
        return self.consume(topic, partitions, isolation_level=isolation, auto_offset_reset="earliest")

    def status(self) -> tuple[int, str]:
        """The exit code and the output of `ottla status`, with its lines joined."""
        done = cli.run("status", "--bootstrap-server", self.bootstrap, code=None)
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    def await_status(self, words: str) -> str:
        """Waits until `ottla status` fails with these words."""
        def look() -> str | None:
            code, output = self.status()
            return output if code and words in output else None

        return until(f"status says {words!r}", look)

    def await_repaired(self, nodes: Iterable[Node] | None = None) -> None:
        """Waits until the scrubber has seen all that the nodes have now, nothing is damaged, and all is in sync."""
        for node in nodes or self.running():
            await_scrubbed(node)
        self.healthy_status()

    def verify(self) -> None:
        """Stops all nodes, and checks every byte of their directories."""
        self.stop()
        for node in self.nodes:
            keys = [f"--override={key}={value}" for key, value in node.settings.items() if "root.key" in key]
            cli.run("verify", node.data, *keys)


def gauges(node: Node) -> dict[str, float]:
    """The metrics of a node; none while it restarts."""
    with suppress(OSError):
        return metrics(node)
    return {}


def await_scrubbed(node: Node) -> None:
    first: list[float] = []

    def is_clean() -> bool:
        now = gauges(node)
        passes = now.get("ottla_scrub_passes_total", -1)
        if passes < 0 or now["ottla_damaged_file_count"] + now["ottla_damaged_replica_count"] > 0:
            first.clear()
        elif not first or passes < first[0]:
            first[:] = [passes]
        return bool(first) and passes >= first[0] + 2

    until(f"node {node.number} is scrubbed and sound", is_clean)


def files_of(node: Node, folder: str) -> list[Path]:
    """The files in `values`, in `sealed`, or the tables in `rows`."""
    return sorted((node.data / "records" / folder).glob("*.sst" if folder == "rows" else "[0-9]*"))


def locate(node: Node, folder: str, value: bytes) -> tuple[Path, int] | None:
    for path in files_of(node, folder):
        with suppress(FileNotFoundError):
            if (at := path.read_bytes().find(value)) >= 0:
                return path, at
    return None


def damage(node: Node, folder: str, value: bytes) -> Path:
    """Inverts one bit of a stored value. Returns its file."""
    path, at = until(f"the value is in {folder} of node {node.number}", lambda: locate(node, folder, value))
    flip_bit(path, at + len(value) // 2)
    return path


def fetch_error(node: Node, topic: str, offset: int) -> int:
    """The error code of a fetch from partition 0."""
    wanted = {"topic": topic, "partitions": [{"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1}]}
    response = RawClient(node.bootstrap).call("Fetch", 4, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1,
                                              isolation_level=0, topics=[wanted])
    return int(response["responses"][0]["partitions"][0]["error_code"])
