"""The coordinators against Kafka's own code.

* What unit tests know of Kafka (records, regular expressions, limits of settings) is asked of its jars again and
  compared with the golden files. `UPDATE=1` writes them.
* Clients of every kind use a broker. Kafka's classes then read the three internal topics, and must write the same
  bytes. With `UPDATE=1` and a real Kafka as the broker, the topics become a golden file too.
"""

import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

from harness import toolchain  # noqa: E402
from harness.broker import Broker, Target, exit_on_sigterm  # noqa: E402
from harness.report import Report  # noqa: E402

SOURCES = HERE.parent.parent / "src"
UPDATE = os.environ.get("UPDATE") == "1"
GOLDEN = {
    "Samples": SOURCES / "coordinator" / "golden" / "kafka-records.golden",
    "Patterns": SOURCES / "coordinator" / "pattern" / "re2j.golden",
    "Limits": SOURCES / "config" / "group_limits.golden",
}
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.compression.codec": "4",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "200",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.compression.codec": "1",
}


def java() -> list[str]:
    """The beginning of a command that runs one of the classes in `src`."""
    toolchain.need("java", "javac", "mvn")
    home = subprocess.run([HERE.parent / "kafka" / "install"], check=True, stdout=subprocess.PIPE, text=True).stdout
    jars, sources = f"{home.strip()}/libs/*", sorted((HERE / "src").glob("*.java"))
    with toolchain.entry("coordinators", *sources, extra=jars) as (folder, fresh):
        if fresh:
            toolchain.run(["javac", "-nowarn", "-proc:none", "-encoding", "UTF-8", "-cp", jars, "-d", folder, *sources],
                          folder)
    return ["java", "-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8",
            f"-Dlog4j2.configurationFile={HERE.parent / 'kafka' / 'logging.yaml'}", "-Dcompat.log.level=OFF",
            "-cp", f"{folder}:{jars}"]


def main() -> int:
    exit_on_sigterm()
    report, command, target = Report(), java(), Target.from_env()
    work = Path(os.environ.get("OTTLA_WORK", ".")).resolve()
    for name, golden in GOLDEN.items():
        with report.check(f"golden_{name.lower()}"):
            said = subprocess.run([*command, name], check=True, stdout=subprocess.PIPE).stdout
            if UPDATE:
                golden.write_bytes(said)
            assert golden.read_bytes() == said, f"Kafka's jars do not say what {golden.name} does"
    is_golden = UPDATE and target.kind == "kafka"
    topics = GOLDEN["Samples"].with_name("kafka-topics.golden") if is_golden else work / "topics"
    with Broker(target, work, SETTINGS) as broker:
        failed = subprocess.run([*command, "Scenario", broker.bootstrap, topics]).returncode
    return failed or report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
