"""The suites: which programs each of them runs, with what, for how long. The driver knows nothing else about them.

A suite is prepared (libraries fetched, programs built) and then gives its programs. A program that wants a broker gets
one of its own, with the address in `OTTLA_BOOTSTRAP` and the control line in `OTTLA_CONTROL`; the others start theirs.
"""

import os
import sys
from argparse import Namespace
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from harness import toolchain

HERE = Path(__file__).resolve().parent
KAFKA = "4.4.0"
CONNECT = "4.3.1"  # the file and mirror connectors of 4.4.0 are not published
JAVA_CLIENTS = ["4.4.0", "4.3.1", "3.9.1"]


@dataclass
class Program:
    """One process of a suite."""

    label: str
    command: list
    broker: bool = False
    nodes: int = 1
    limit_s: int = 900
    env: dict = field(default_factory=dict)


@dataclass
class Suite:
    """A named set of programs. `prepare(options)` may raise `toolchain.Missing`."""

    name: str
    what: str
    prepare: object


@dataclass
class Part:
    """What the short run takes of a suite: these cases and programs, or all of them."""

    cases: str | None = None
    programs: str | None = None

    def of(self, suite: Suite, options: Namespace) -> list[Program]:
        """Prepares the suite, and returns the programs of this part."""
        programs = suite.prepare(Namespace(**{**vars(options), "cases": self.cases}))
        if self.programs is None:
            return programs
        by_label = {program.label: program for program in programs}
        return [by_label[label] for label in self.programs.split()]


def _tools(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "suite.py"]
    if options.compare:
        command.append("--compare")
    if options.nodes > 1:
        command += ["--nodes", str(options.nodes)]
    return [Program("tools", command + (options.cases or "").split(), limit_s=3600)]


def _secured_tools(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "suite.py", "--secured"]
    if options.compare:
        command.append("--compare")
    return [Program("secured-tools", command + (options.cases or "").split(), limit_s=3600)]


def _twin_tools(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "twins.py", *(options.cases or "").split()]
    return [Program("twin-tools", command, limit_s=3600)]


def _java(options):
    programs = []
    for version in JAVA_CLIENTS:
        classes = toolchain.java_classes(HERE / "java", version)
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Main"]
        programs.append(Program(f"java-{version}", command, broker=True))
    return programs


def _python_confluent(options):
    folder = HERE / "python-confluent"
    python = toolchain.python_with("confluent", folder / "requirements.txt")
    # The second time in groups whose coordinator assigns the partitions (KIP-848).
    members = "20" if options.full else "3"
    assigned = Program("python-confluent-groups", [python, folder / "assigned.py", members], broker=True)
    return [Program("python-confluent", [python, folder / "client.py"], broker=True), assigned]


def _protobuf(options):
    folder = HERE / "protobuf"
    python = toolchain.python_with("protobuf", folder / "requirements.txt")
    return [Program("protobuf", [python, folder / "suite.py", "1000" if options.full else "50"])]


def _kafka_python(options):
    folder = HERE / "kafka-python"
    python = toolchain.python_with("kafka-python", folder / "requirements.txt")
    return [Program("kafka-python", [python, folder / "client.py"], broker=True)]


def _aiokafka(options):
    folder = HERE / "aiokafka"
    python = toolchain.python_with("aiokafka", folder / "requirements.txt")
    return [Program("aiokafka", [python, folder / "client.py"], broker=True)]


def _franz_go(options):
    program = toolchain.go_program(HERE / "franz-go", HERE / "harness" / "go")
    assigned = Program("franz-go-groups", [program, "groups"], broker=True)
    return [Program("franz-go", [program], broker=True), assigned]


def _sarama(options):
    return [Program("sarama", [toolchain.go_program(HERE / "sarama", HERE / "harness" / "go")], broker=True)]


def _kafka_go(options):
    return [Program("kafka-go", [toolchain.go_program(HERE / "kafka-go", HERE / "harness" / "go")], broker=True)]


def _rdkafka(options):
    return [Program("rdkafka", [toolchain.cargo_program(HERE / "rdkafka", "compat-rdkafka")], broker=True)]


def _kafkajs(options):
    modules = toolchain.node_modules(HERE / "kafkajs")
    env = {"NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    return [Program("kafkajs", ["node", HERE / "kafkajs" / "main.js"], broker=True, env=env)]


def _node_rdkafka(options):
    toolchain.need("cc", "c++", "make", "python3")
    modules = toolchain.node_modules(HERE / "node-rdkafka")
    # Every consumer occupies a thread of the pool while it waits.
    env = {"NODE_PATH": str(modules), "UV_THREADPOOL_SIZE": "16"}
    return [Program("node-rdkafka", ["node", HERE / "node-rdkafka" / "main.js"], broker=True, env=env)]


def _streams_classes():
    java = HERE / "java" / "src" / "ottla" / "compat"
    shared = [java / name for name in ("Clients.java", "Report.java", "Samples.java")]
    return toolchain.java_classes(HERE / "streams", KAFKA, *shared)


def _streams(options):
    classes = _streams_classes()
    lines = "200000" if options.full else "2000"
    command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Streams", lines]
    # The second time the coordinator assigns the tasks (KIP-1071).
    by_coordinator = Program("streams-groups", [*command, "streams"], broker=True)
    kills = Program("streams-kills", [*command[:-2], "ottla.compat.StreamsKills", "10" if options.full else "1"],
                    broker=True, limit_s=3600)
    return [Program("streams", command, broker=True), by_coordinator, kills]


def _share(options):
    java = HERE / "java" / "src" / "ottla" / "compat"
    shared = [java / name for name in ("Clients.java", "Report.java", "Samples.java")]
    classes = toolchain.java_classes(HERE / "share", KAFKA, *shared)
    records = "200000" if options.full else "5000"
    command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Share", records]
    kills = [*command[:-2], "ottla.compat.ShareKills", "20" if options.full else "2"]
    return [Program("share", command, broker=True), Program("share-kills", kills, broker=True, nodes=3, limit_s=3600)]


def _connect(options):
    env = {"OTTLA_CONNECT_JARS": toolchain.java_jars(HERE / "connect", CONNECT)}
    lines = "20000" if options.full else "500"
    command = [sys.executable, HERE / "connect" / "files.py", "--lines", lines]
    return [Program("connect", command, broker=True, env=env)]


def _mirror(options):
    env = {"OTTLA_CONNECT_JARS": toolchain.java_jars(HERE / "connect", CONNECT)}
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    return [Program("mirror", [python, HERE / "connect" / "mirror.py"], broker=True, env=env)]


def _kill(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    rounds, stored = ("50", "5G") if options.full else ("5", "200M")
    command = [python, HERE / "kill" / "suite.py", "--rounds", options.rounds or rounds]
    command += ["--stored", options.size or stored]
    return [Program("kill", command, limit_s=3600)]


def _cluster(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    command = [python, HERE / "cluster" / "suite.py", "--rounds", options.rounds or ("20" if options.full else "3")]
    return [Program("cluster", command, limit_s=3600)]


def _transactions(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    rounds, records = ("30", "200000") if options.full else ("4", "10000")
    command = [python, HERE / "transactions" / "suite.py", "--rounds", options.rounds or rounds, "--records", records]
    if options.cases:
        command += ["--only", ",".join(options.cases.split())]
    env = {"OTTLA_STREAMS_CLASSES": _streams_classes()}
    return [Program("transactions", command, limit_s=7200, env=env)]


def _transaction_rate(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    seconds = "20" if options.full else "5"
    return [Program("transaction-rate", [python, HERE / "transactions" / "rate.py", "--seconds", seconds])]


def _operations(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "operations" / "suite.py", *(options.cases or "").split()]
    return [Program("operations", command, limit_s=3600)]


def _with_cases(name: str, options: Namespace) -> list[Program]:
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    command = [python, HERE / name / "suite.py", *(["--full"] if options.full else []), *(options.cases or "").split()]
    return [Program(name, command, limit_s=3600)]


def _with_packages(name: str, options: Namespace) -> list[Program]:
    """A suite of named cases with a requirements.txt."""
    python = toolchain.python_with(name, HERE / name / "requirements.txt")
    words = [*(["--full"] if options.full else []), *(options.cases or "").split()]
    return [Program(name, [python, HERE / name / "suite.py", *words], limit_s=3600)]


def _migrate(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    return _with_cases("migrate", options)


def _rest(options: Namespace) -> list[Program]:
    toolchain.need("curl")
    return _with_packages("rest", options)


def _kubernetes(options: Namespace) -> list[Program]:
    toolchain.need("curl", "openssl")
    return _with_cases("kubernetes", options)


def _console(options: Namespace) -> list[Program]:
    toolchain.need("chromium")
    axe = toolchain.node_modules(HERE / "console") / "axe-core" / "axe.min.js"
    return [replace(program, env={"OTTLA_AXE": str(axe)}) for program in _with_packages("console", options)]


def _fixtures(options: Namespace) -> list[Program]:
    toolchain.need("cc", "objdump")
    env = {"OTTLA_NODE_MODULES": str(toolchain.node_modules(HERE / "fixtures"))}
    return [replace(program, env=env) for program in _with_packages("fixtures", options)]


def _old_clients(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    env = {"OTTLA_GO_CLIENT": str(toolchain.go_program(HERE / "old-clients" / "go"))}
    return [replace(program, env=env) for program in _with_packages("old-clients", options)]


def _registry(options: Namespace) -> list[Program]:
    folder, cases, env = HERE / "registry", (options.cases or "").split(), {"KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    toolchain.need("openssl")
    if not cases or "javascript" in cases:
        env["NODE_PATH"] = str(toolchain.node_modules(folder / "js"))
    if not cases or "go" in cases:
        env["OTTLA_GO_CLIENT"] = str(toolchain.go_program(folder / "go", HERE / "harness" / "go"))
    if not cases or "java" in cases:
        report = HERE / "java" / "src" / "ottla" / "compat" / "Report.java"
        env["OTTLA_JAVA_CLIENT"] = toolchain.java_classes(folder / "java", KAFKA, report)
    python = toolchain.python_with("registry", folder / "requirements.txt")
    command = [python, folder / "suite.py", *(["--full"] if options.full else []), *cases]
    return [Program("registry", command, limit_s=3600, env=env)]


def _chaos(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    command = [python, HERE / "chaos" / "suite.py", "--rounds", options.rounds or "1"]
    mix = str(float(options.minutes) * 60) if options.minutes else ("1800" if options.full else "60")
    only = ",".join((options.cases or "").split())
    return [Program("chaos", [*command, "--mix", mix, "--only", only], limit_s=7200)]


def _hostile(options):
    python = toolchain.python_with("kafka-python", HERE / "kafka-python" / "requirements.txt")
    frames = options.frames or ("100000" if options.full else "10000")
    return [Program("hostile", [python, HERE / "hostile" / "suite.py", "--frames", frames], limit_s=3600)]


def _image(options):
    return [Program("image", ["bash", "-c", 'exec "$0" "$OTTLA_BIN"', HERE.parent / "docker" / "test"])]


def _package(options: Namespace) -> list[Program]:
    toolchain.need("cargo", "dpkg-deb", "dpkg-shlibdeps")
    return [Program("package", [sys.executable, HERE / "package" / "suite.py"])]


def _install(options: Namespace) -> list[Program]:
    release = os.environ.get("OTTLA_RELEASE")
    if not release:
        toolchain.need("cargo", "dpkg-deb", "dpkg-shlibdeps")
    command = [sys.executable, HERE / "install" / "suite.py", *(options.cases or "").split()]
    env = {"OTTLA_RELEASE": os.path.abspath(release)} if release else {}
    return [Program("install", command, limit_s=3600, env=env)]


def _retention(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    size, slack = ("5G", "0") if options.full else ("1G", "300M")
    command = [python, HERE / "retention" / "suite.py", "--size", options.size or size, "--slack", slack]
    return [Program("retention", command, limit_s=3600)]


def _disk_full(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    return [Program("disk-full", [python, HERE / "disk-full" / "suite.py"], limit_s=1800)]


def _long_life(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    minutes = options.minutes or ("60" if options.full else "3")
    command = [python, HERE / "long-life" / "suite.py", "--minutes", minutes]
    return [Program("long-life", command, limit_s=int(float(minutes) * 60) + 1800)]


def _endurance(options: Namespace) -> list[Program]:
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    # Among all suites it is short, unless the sizes of a release are wanted.
    minutes = options.minutes or ("60" if options.full or "endurance" in options.suites else "3")
    command = [python, HERE / "endurance" / "suite.py", "--minutes", minutes]
    return [Program("endurance", command, limit_s=int(float(minutes) * 60) + 900)]


def _conversion(options: Namespace) -> list[Program]:
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    kills = options.rounds or ("50" if options.full else "20")
    command = [python, HERE / "conversion" / "suite.py", "--size", options.size or "300M", "--kills", kills]
    return [Program("conversion", command)]


def _many_partitions(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    count, seconds = ("100000", "60") if options.full else ("10000", "5")
    command = [python, HERE / "many-partitions" / "suite.py", "--partitions", options.partitions or count]
    return [Program("many-partitions", [*command, "--seconds", seconds, "--kill"], limit_s=7200)]


def _compaction(options):
    toolchain.need("java", "mvn")
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    updates, keys = ("10M", "100K") if options.full else ("500K", "5K")
    command = [python, HERE / "compaction" / "suite.py", "--updates", updates, "--keys", keys]
    return [Program("compaction", command, limit_s=3600)]


def _quotas(options):
    toolchain.need("java", "mvn")
    return [Program("quotas", [sys.executable, HERE / "quotas" / "suite.py"])]


def _security(options):
    toolchain.need("keytool", "openssl")
    modules = toolchain.node_modules(HERE / "kafkajs")
    jvm = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp"]
    clients = {f"java-{version}": [*jvm, toolchain.java_classes(HERE / "java", version), "ottla.compat.Login"]
               for version in ("4.4.0", "3.9.1")}
    for name, folder in (("confluent", "python-confluent"), ("kafka-python", "kafka-python")):
        python = toolchain.python_with(name, HERE / folder / "requirements.txt")
        clients[folder] = [python, HERE / folder / "login.py"]
    clients["kafkajs"] = ["env", f"NODE_PATH={modules}", "node", HERE / "kafkajs" / "login.js"]
    for name in ("franz-go", "sarama"):
        clients[name] = [toolchain.go_program(HERE / name, HERE / "harness" / "go")]
    told = "\n\n".join("\n".join([name, *map(str, command)]) for name, command in clients.items())
    confluent = clients["python-confluent"][0]
    programs = [Program("logins", [confluent, HERE / "security" / "suite.py"], env={"OTTLA_CLIENTS": told}),
                Program("setups", [confluent, HERE / "security" / "setups.py"]),
                Program("beyond", [confluent, HERE / "security" / "beyond.py"]),
                Program("moving", [confluent, HERE / "security" / "moving.py"]),
                Program("flood", [confluent, HERE / "security" / "flood.py"])]
    every = "logins setups moving flood" + (" beyond" if options.against == "ottla" else "")
    return [program for program in programs if program.label in (options.cases or every).split()]


def _coordinators(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    return [Program("coordinators", [sys.executable, HERE / "coordinators" / "suite.py"])]


def _avro(options: Namespace) -> list[Program]:
    env = {"OTTLA_AVRO_CLASSES": toolchain.java_classes(HERE / "avro", "1.12.1")}
    command = [sys.executable, HERE / "avro" / "suite.py", "--pairs", "100000" if options.full else "3000"]
    return [Program("avro", command, limit_s=3600, env=env)]


def _kafka_tests(options):
    folder = HERE / "kafka-tests"
    classes = toolchain.java_classes(folder, KAFKA)
    lists = ["selection.txt", "further.txt"] if options.full else ["selection.txt"]
    chosen = (options.cases or "\n".join((folder / name).read_text() for name in lists)).split()
    command = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-Djdk.attach.allowAttachSelf=true",
               f"-Dlog4j2.configurationFile={HERE / 'kafka' / 'logging.yaml'}", "-Dcompat.log.level=WARN",
               "-cp", classes, "ottla.kit.Main", *(["--inside"] if options.against == "kafka" else []), *chosen]
    return [Program("kafka-tests", command, limit_s=7200, env={"OTTLA_LEFT_OUT": str(folder / "left-out.txt")})]


SUITES = [
    Suite("tools", "Kafka's own command-line tools; --compare puts their output beside a real Kafka's", _tools),
    Suite("secured-tools", "the tools for rights, users and delegation tokens; --compare as above", _secured_tools),
    Suite("twin-tools", "Ottla's kafka-* commands beside Kafka's tools of the same names", _twin_tools),
    Suite("kafka-tests", "Kafka's own integration tests, with Ottla's processes as their brokers", _kafka_tests),
    Suite("java", "Kafka's Java client, three versions of it", _java),
    Suite("python-confluent", "librdkafka through its Python binding", _python_confluent),
    Suite("kafka-python", "the pure Python client", _kafka_python),
    Suite("aiokafka", "the asyncio client", _aiokafka),
    Suite("franz-go", "the Go client franz-go", _franz_go),
    Suite("sarama", "the Go client sarama", _sarama),
    Suite("kafka-go", "the Go client kafka-go", _kafka_go),
    Suite("rdkafka", "librdkafka through its Rust binding", _rdkafka),
    Suite("kafkajs", "the JavaScript client", _kafkajs),
    Suite("node-rdkafka", "librdkafka through its JavaScript binding", _node_rdkafka),
    Suite("old-clients", "versions that Kafka 4 has dropped, beside Kafka 3.9; old libraries", _old_clients),
    Suite("streams", "Kafka Streams, at least once: stores, repartitioning, windows; results computed twice", _streams),
    Suite("share", "Kafka's share consumer: every record is accepted once, over crashes of members and the broker",
          _share),
    Suite("connect", "Kafka Connect, two distributed workers: a file through a topic into a file", _connect),
    Suite("mirror", "MirrorMaker 2 from a real Kafka: topics, records, offsets of groups", _mirror),
    Suite("kill", "SIGKILL under load; nothing acknowledged may be missing", _kill),
    Suite("cluster", "three nodes: one after the other is killed, restarted, all are stopped; nothing is lost", _cluster),
    Suite("transactions", "exactly once on three nodes while copiers, Streams jobs and nodes are killed", _transactions),
    Suite("transaction-rate", "transactions per second, and their cost; --against kafka for comparison",
          _transaction_rate),
    Suite("operations", "docs/operations.md, step by step: a node is down, added, drained, replaced, upgraded",
          _operations),
    Suite("runbooks", "the runbooks of docs/operations.md as printed, under load; the records are counted afterwards",
          partial(_with_cases, "runbooks")),
    Suite("restarts", "nodes are killed and started at once; two live nodes with one id are refused",
          partial(_with_cases, "restarts")),
    Suite("balancing", "brokers are filled, drained and removed under load, also over kills; every record is counted",
          partial(_with_cases, "balancing")),
    Suite("erasure", "erased records leave every file, replica, backup and the tier; keys change; kills lose nothing",
          partial(_with_cases, "erasure")),
    Suite("backups", "every kind of node and its backup is verified; a deleted topic is restored",
          partial(_with_cases, "backups")),
    Suite("tiering", "tiered storage on two S3 servers and a folder: real consumers, faults of the store, switching off",
          partial(_with_cases, "tiering")),
    Suite("encryption", "a planted value is in no file, no nonce comes twice, and a start without keys changes nothing",
          partial(_with_cases, "encryption")),
    Suite("restoring", "all disks are lost and the cluster comes back from its bucket; receipts of erasures are proved",
          partial(_with_cases, "restoring")),
    Suite("import", "the directories of a real Kafka are imported and exported, under running clients and after kills",
          partial(_with_cases, "import")),
    Suite("monitoring", "health pages, and a real Prometheus with the dashboard and the alerts on three nodes",
          partial(_with_cases, "monitoring")),
    Suite("rest", "the REST proxy beside confluent-kafka: formats, groups, rights, three nodes, its manual", _rest),
    Suite("console", "the console in Chromium, on three nodes: its tasks, five incidents, rights, axe", _console),
    Suite("commands", "produce, consume, groups and Ottla's other commands; profiles; input files as people save them",
          partial(_with_packages, "commands")),
    Suite("migrate", "`ottla migrate check` and `compare` with Kafka 2.8, 3.9 and 4.4: planted findings and differences",
          _migrate),
    Suite("moving", "clients move from Kafka 2.8, 3.9 and 4.4 by the runbook as printed; the mirror at two sizes",
          partial(_with_cases, "moving")),
    Suite("mirroring", "mirrors under kills, lost records, damaged batches and refusals; their stop loses nothing",
          partial(_with_cases, "mirroring")),
    Suite("dev", "`ottla dev`: its services, its end, and a real client under each of its faults",
          partial(_with_cases, "dev")),
    Suite("registry", "the schema registry: its API, its topic, rights, limits, kills, and real clients", _registry),
    Suite("chaos", "three nodes: processes, networks, disks and clocks fail in forty ways; most of them take root", _chaos),
    Suite("hostile", "malformed, oversized and slow input; nobody else may notice", _hostile),
    Suite("image", "what the container image starts with, in a scratch root; takes root", _image),
    Suite("image-run", "the container image is built, and serves compose files; takes root",
          partial(_with_cases, "image-run")),
    Suite("kubernetes", "the Helm chart on a real control plane, from install to uninstall, under load; takes root",
          _kubernetes),
    Suite("coordinators", "the coordinators' records, expressions and limits against Kafka's own code", _coordinators),
    Suite("avro", "generated schemas, pairs and records beside Avro's Java library: same text, same verdict", _avro),
    Suite("package", "what the Debian package and the archive hold", _package),
    Suite("fixtures", "the wheel and the npm package: their fixtures, the examples, tests that are killed", _fixtures),
    Suite("install", "every file of a release is installed and used in a bare Debian 12 and 13; takes root", _install),
    Suite("protobuf", "what the schema registry prints compiles with protoc to the descriptor of its input", _protobuf),
    Suite("retention", "expired data gives its disk space back", _retention),
    Suite("disk-full", "a small disk is filled; producers wait, nothing is lost; takes root", _disk_full),
    Suite("long-life", "every kind of retention on a small disk: its usage stays flat; then it is filled; takes root",
          _long_life),
    Suite("endurance", "an hour of retention, compaction, transactions and kills: nothing is lost, nothing grows",
          _endurance),
    Suite("conversion", "a directory of OTTLA_OLD_BIN is served at once, and converted in spite of kills", _conversion),
    Suite("many-partitions", "memory, start and work with 100,000 partitions on one broker", _many_partitions),
    Suite("compaction", "the last value of each key stays, at its offset, and nothing else", _compaction),
    Suite("security", "every client logs in over TLS by every mechanism, and is told why if it may not", _security),
    Suite("quotas", "quotas hold the official perf tools to their rate", _quotas),
]

# The run of scripts/test and of CI: every client, and of the rest what fits into some minutes. Nothing here judges a
# speed, so that programs can run side by side. The longest come first, so that none is left to run alone at the end.
SHORT = {
    "kubernetes": Part(cases="life_cycle forms_of_values bad_values"),
    "console": Part(),
    "connect": Part(),
    "mirror": Part(),
    "security": Part(cases="beyond logins setups"),
    "runbooks": Part(cases="lost_majority_static old_voters_are_refused deleted_topic copy_served_alone"),
    "monitoring": Part(cases="single_node catching_up separate_roles wrong_trust prometheus alert_rules admin_clients "
                             "tier_settings leaving_the_tier lost_bucket tier_series second_owner"),
    "rest": Part(),
    "commands": Part(),
    "migrate": Part(cases="a_copy_that_goes_on"),
    "old-clients": Part(cases="sarama_commits"),
    "dev": Part(),
    "streams": Part(),
    "share": Part(programs="share"),
    "tools": Part(cases="verifiable versions"),
    "erasure": Part(cases="batches_and_transactions hidden_at_once retired_keys"),
    "backups": Part(cases="verify-static verify-dynamic deleted-topic"),
    "encryption": Part(cases="planted_value nonces_of_copies changed_byte log_features switching_on refused_starts "
                             "unwritable_ring offline_tools"),
    "restoring": Part(cases="folder receipt"),
    "tiering": Part(cases="on_versitygw on_moto special_offsets kafkas_rules wrong_body folder_is_not_mounted"),
    "restarts": Part(cases="killed moved twins"),
    "balancing": Part(cases="one_more_and_one_less"),
    "mirroring": Part(cases="copy_and_stop"),
    "registry": Part(cases="routes policies stored validation access commands python"),
    "coordinators": Part(),
    "java": Part(),
    "python-confluent": Part(),
    "kafka-python": Part(),
    "aiokafka": Part(),
    "franz-go": Part(),
    "sarama": Part(),
    "kafka-go": Part(),
    "rdkafka": Part(),
    "kafkajs": Part(),
    "node-rdkafka": Part(),
    "fixtures": Part(cases="wheel_contents npm_contents python_api pytest_plugin node_api typescript python_crashes "
                           "node_crashes page example_libraries"),
    "protobuf": Part(),
    "image": Part(),
    "package": Part(),
}
