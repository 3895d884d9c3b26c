"""How the suites of catalog.py are prepared: each function fetches and builds what one needs, and returns programs."""

import os
import sys
from argparse import Namespace
from dataclasses import replace
from pathlib import Path

from harness import nginx, toolchain
from runner.folders import folder_of
from runner.preparation import pytest_command, pytest_folder, pytest_in_namespaces, with_releases
from runner.suite import Program

HERE = Path(__file__).resolve().parent
KAFKA = "4.4.0"
CONNECT = "4.3.1"  # the file and mirror connectors of 4.4.0 are not published
JAVA_CLIENTS = ["4.4.0", "4.3.1", "3.9.1"]


def tools(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "suite.py"]
    if options.compare:
        command.append("--compare")
    if options.nodes > 1:
        command += ["--nodes", str(options.nodes)]
    return [Program("tools", command + (options.cases or "").split(), limit_s=7200)]


def secured_tools(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "suite.py", "--secured"]
    if options.compare:
        command.append("--compare")
    return [Program("secured-tools", command + (options.cases or "").split(), limit_s=3600)]


def twin_tools(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "tools" / "twins.py", *(options.cases or "").split()]
    return [Program("twin-tools", command, limit_s=3600)]


def java(options):
    programs = []
    for version in JAVA_CLIENTS[:1] if options.short else JAVA_CLIENTS:
        classes = toolchain.java_classes(HERE / "java", version)
        command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Main"]
        programs.append(Program(f"java-{version}", command, broker=True))
    return programs


def python_confluent(options):
    folder = HERE / "python-confluent"
    python = toolchain.python_with("confluent", folder / "requirements.txt")
    # The second time in groups whose coordinator assigns the partitions (KIP-848).
    members = "20" if options.full else "3"
    assigned = Program("python-confluent-groups", [python, folder / "assigned.py", members], broker=True)
    return [Program("python-confluent", [python, folder / "client.py"], broker=True), assigned]


def protobuf(options):
    folder = folder_of("protobuf")
    python = toolchain.python_with("protobuf", folder / "requirements.txt")
    return [Program("protobuf", [python, folder / "suite.py", "1000" if options.full else "50"], limit_s=3600)]


def kafka_python(options):
    folder = HERE / "kafka-python"
    python = toolchain.python_with("kafka-python", folder / "requirements.txt")
    return [Program("kafka-python", [python, folder / "client.py"], broker=True)]


def aiokafka(options):
    folder = HERE / "aiokafka"
    python = toolchain.python_with("aiokafka", folder / "requirements.txt")
    return [Program("aiokafka", [python, folder / "client.py"], broker=True)]


def franz_go(options):
    program = toolchain.go_program(HERE / "franz-go", HERE / "harness" / "go")
    assigned = Program("franz-go-groups", [program, "groups"], broker=True)
    return [Program("franz-go", [program], broker=True), assigned]


def sarama(options):
    return [Program("sarama", [toolchain.go_program(HERE / "sarama", HERE / "harness" / "go")], broker=True)]


def kafka_go(options):
    return [Program("kafka-go", [toolchain.go_program(HERE / "kafka-go", HERE / "harness" / "go")], broker=True)]


def rdkafka(options):
    return [Program("rdkafka", [toolchain.cargo_program(HERE / "rdkafka", "compat-rdkafka")], broker=True)]


def kafkajs(options):
    modules = toolchain.node_modules(HERE / "kafkajs")
    env = {"NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    return [Program("kafkajs", ["node", HERE / "kafkajs" / "main.js"], broker=True, env=env)]


def node_rdkafka(options):
    toolchain.need("cc", "c++", "make", "python3")
    modules = toolchain.node_modules(HERE / "node-rdkafka", "zstd" if Path("/usr/include/zstd.h").exists() else "")
    # Every consumer occupies a thread of the pool while it waits.
    env = {"NODE_PATH": str(modules), "UV_THREADPOOL_SIZE": "16"}
    return [Program("node-rdkafka", ["node", HERE / "node-rdkafka" / "main.js"], broker=True, env=env)]


def _kafka_tools():
    """Fetches the jars now, so that the download counts against no time limit."""
    toolchain.need("java", "mvn")
    toolchain.run([HERE / "kafka" / "install"], HERE)


def _streams_classes():
    common = HERE / "java" / "src" / "ottla" / "compat"
    shared = [common / name for name in ("Clients.java", "Report.java", "Samples.java")]
    return toolchain.java_classes(HERE / "streams", KAFKA, *shared)


def streams(options):
    classes = _streams_classes()
    lines = "200000" if options.full else "2000"
    command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Streams", lines]
    # The second time the coordinator assigns the tasks (KIP-1071).
    by_coordinator = Program("streams-groups", [*command, "streams"], broker=True)
    kills = Program("streams-kills", [*command[:-2], "ottla.compat.StreamsKills", "10" if options.full else "1"],
                    broker=True, limit_s=3600)
    return [Program("streams", command, broker=True), by_coordinator, kills]


def share(options):
    common = HERE / "java" / "src" / "ottla" / "compat"
    shared = [common / name for name in ("Clients.java", "Report.java", "Samples.java")]
    classes = toolchain.java_classes(HERE / "share", KAFKA, *shared)
    records = "200000" if options.full else "5000"
    command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", classes, "ottla.compat.Share", records]
    kills = [*command[:-2], "ottla.compat.ShareKills", "20" if options.full else "2"]
    return [Program("share", command, broker=True), Program("share-kills", kills, broker=True, nodes=3, limit_s=3600)]


def connect(options):
    env = {"OTTLA_CONNECT_JARS": toolchain.java_jars(HERE / "connect", CONNECT)}
    lines = "20000" if options.full else "500"
    command = [sys.executable, HERE / "connect" / "files.py", "--lines", lines]
    return [Program("connect", command, broker=True, env=env)]


def mirror(options):
    env = {"OTTLA_CONNECT_JARS": toolchain.java_jars(HERE / "connect", CONNECT)}
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    return [Program("mirror", [python, HERE / "connect" / "mirror.py"], broker=True, env=env)]


def kill(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    rounds, stored = ("50", "5G") if options.full else ("5", "200M")
    command = [python, HERE / "kill" / "suite.py", "--rounds", options.rounds or rounds]
    command += ["--stored", options.size or stored]
    return [Program("kill", command, limit_s=3600)]


def cluster(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    command = [python, HERE / "cluster" / "suite.py", "--rounds", options.rounds or ("20" if options.full else "3")]
    return [Program("cluster", command, limit_s=3600)]


def transactions(options):
    _kafka_tools()
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    rounds, records = ("30", "200000") if options.full else ("4", "10000")
    command = [python, HERE / "transactions" / "suite.py", "--rounds", options.rounds or rounds, "--records", records]
    if options.cases:
        command += ["--only", ",".join(options.cases.split())]
    env = {"OTTLA_STREAMS_CLASSES": _streams_classes()} if "streams" in (options.cases or "streams") else {}
    return [Program("transactions", command, limit_s=7200, env=env)]


def transaction_rate(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    seconds = "20" if options.full else "5"
    return [Program("transaction-rate", [python, HERE / "transactions" / "rate.py", "--seconds", seconds])]


def operations(options):
    toolchain.need("java", "mvn")
    command = [sys.executable, HERE / "operations" / "suite.py", *(options.cases or "").split()]
    return [Program("operations", command, limit_s=3600)]


def migrate(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    return pytest_folder("migrate")(options)


def rest(options: Namespace) -> list[Program]:
    toolchain.need("curl")
    return pytest_folder("rest")(options)


def kubernetes(options: Namespace) -> list[Program]:
    toolchain.need("curl", "openssl")
    return pytest_in_namespaces("kubernetes")(options)


def testcontainers(options: Namespace) -> list[Program]:
    toolchain.need("ip", "keytool", "openssl", "setpriv")
    folder = folder_of("testcontainers")
    # The Node.js library requires a newer Node.js than Debian has.
    env = {"OTTLA_NODE": str(toolchain.conda_programs("nodejs", "nodejs=24.16.0") / "node"),
           "OTTLA_NODE_MODULES": str(toolchain.node_modules(folder)),
           "OTTLA_JAVA_CLIENT": toolchain.java_classes(folder, KAFKA)}
    return [replace(program, env=env) for program in pytest_in_namespaces("testcontainers")(options)]


def console(options: Namespace) -> list[Program]:
    toolchain.need("chromium")
    axe = toolchain.node_modules(folder_of("console")) / "axe-core" / "axe.min.js"
    programs = with_releases(pytest_folder("console"), cases="cost_of_facts", full=True)(options)
    return [replace(program, env={**program.env, "OTTLA_AXE": str(axe)}) for program in programs]


def connect_admin(options: Namespace) -> list[Program]:
    toolchain.need("chromium", "openssl")
    stage = folder_of("console")
    python = toolchain.python_with("console", stage / "requirements.txt")
    env = {"OTTLA_CONNECT_JARS": toolchain.java_jars(HERE / "connect", CONNECT), "PYTHONPATH": f"{HERE}:{stage}",
           "OTTLA_AXE": str(toolchain.node_modules(stage) / "axe-core" / "axe.min.js")}
    command = pytest_command(HERE / "connect", options.cases, python, full=options.full)
    return [Program("connect-admin", command, limit_s=3600, env=env)]


def behind_nginx(options: Namespace) -> list[Program]:
    toolchain.need("openssl", "setpriv")
    env = {"OTTLA_NGINX": str(nginx.install())}
    programs = rest(options) + console(options)
    return [replace(it, label=f"{it.label}-behind-nginx", env={**it.env, **env}) for it in programs]


def fixtures(options: Namespace) -> list[Program]:
    toolchain.need("cc", "objdump")
    env = {"OTTLA_NODE_MODULES": str(toolchain.node_modules(folder_of("fixtures")))}
    return [replace(program, env=env) for program in pytest_folder("fixtures")(options)]


def old_clients(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    env = {"OTTLA_GO_CLIENT": str(toolchain.go_program(HERE / "old-clients" / "go"))}
    return [replace(program, env=env) for program in pytest_folder("old-clients")(options)]


def registry(options: Namespace) -> list[Program]:
    folder, cases = folder_of("registry"), (options.cases or "").split()
    env = {"KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    toolchain.need("openssl")
    if not cases or "javascript" in cases:
        env["NODE_PATH"] = str(toolchain.node_modules(folder / "js"))
    if not cases or "go" in cases:
        env["OTTLA_GO_CLIENT"] = str(toolchain.go_program(folder / "go", HERE / "harness" / "go"))
    if not cases or "java" in cases:
        report = HERE / "java" / "src" / "ottla" / "compat" / "Report.java"
        env["OTTLA_JAVA_CLIENT"] = toolchain.java_classes(folder / "java", KAFKA, report)
    return [replace(program, env=env) for program in pytest_folder("registry")(options)]


def chaos(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    command = [python, HERE / "chaos" / "suite.py", "--rounds", options.rounds or "1"]
    mix = str(float(options.minutes) * 60) if options.minutes else ("1800" if options.full else "60")
    only = ",".join((options.cases or "").split())
    return [Program("chaos", [*command, "--mix", mix, "--only", only], limit_s=7200)]


def hostile(options):
    python = toolchain.python_with("kafka-python", HERE / "kafka-python" / "requirements.txt")
    frames = options.frames or ("100000" if options.full else "10000")
    return [Program("hostile", [python, HERE / "hostile" / "suite.py", "--frames", frames], limit_s=3600),
            Program("long-arrays", [python, HERE / "hostile" / "long_arrays.py"], limit_s=1800)]


def image(options):
    return [Program("image", ["bash", "-c", 'exec "$0" "$OTTLA_BIN"', HERE.parent / "docker" / "test"])]


def package(options: Namespace) -> list[Program]:
    toolchain.need("cargo", "dpkg-deb", "dpkg-shlibdeps")
    return [Program("package", [sys.executable, folder_of("package") / "suite.py"])]


def install(options: Namespace) -> list[Program]:
    release = os.environ.get("OTTLA_RELEASE")
    if not release:
        toolchain.need("cargo", "dpkg-deb", "dpkg-shlibdeps")
    env = {"OTTLA_RELEASE": os.path.abspath(release)} if release else {}
    return [replace(program, env=env) for program in pytest_folder("install")(options)]


def retention(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    size, slack = ("5G", "0") if options.full else ("1G", "300M")
    command = [python, HERE / "retention" / "suite.py", "--size", options.size or size, "--slack", slack]
    return [Program("retention", command, limit_s=3600)]


def disk_full(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    return [Program("disk-full", [python, HERE / "disk-full" / "suite.py"], limit_s=1800)]


def long_life(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    minutes = options.minutes or ("60" if options.full else "3")
    command = [python, HERE / "long-life" / "suite.py", "--minutes", minutes]
    return [Program("long-life", command, limit_s=int(float(minutes) * 60) + 1800)]


def endurance(options: Namespace) -> list[Program]:
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    # Among all suites it is short, unless the sizes of a release are wanted.
    minutes = options.minutes or ("60" if options.full or "endurance" in options.suites else "3")
    command = [python, folder_of("endurance") / "suite.py", "--minutes", minutes]
    return [Program("endurance", command, limit_s=int(float(minutes) * 60) + 900)]


def soak(options: Namespace) -> list[Program]:
    python = toolchain.python_with("runner", HERE / "runner" / "requirements.txt")
    minutes = options.minutes or ("120" if options.full or "soak" in options.suites else "5")
    command = [python, folder_of("endurance") / "soak.py", "--minutes", minutes]
    return [Program("soak", command, limit_s=int(float(minutes) * 60) + 1800)]


def conversion(options: Namespace) -> list[Program]:
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    kills = options.rounds or ("50" if options.full else "20")
    command = [python, folder_of("conversion") / "suite.py", "--size", options.size or "300M", "--kills", kills]
    return [Program("conversion", command)]


def many_partitions(options):
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    count, seconds = ("100000", "60") if options.full else ("10000", "5")
    command = [python, HERE / "many-partitions" / "suite.py", "--partitions", options.partitions or count]
    return [Program("many-partitions", [*command, "--seconds", seconds, "--kill"], limit_s=7200)]


def compaction(options):
    _kafka_tools()
    python = toolchain.python_with("confluent", HERE / "python-confluent" / "requirements.txt")
    updates, keys = ("10M", "100K") if options.full else ("500K", "5K")
    command = [python, HERE / "compaction" / "suite.py", "--updates", updates, "--keys", keys]
    return [Program("compaction", command, limit_s=3600)]


def quotas(options):
    toolchain.need("java", "mvn")
    return [Program("quotas", [sys.executable, HERE / "quotas" / "suite.py"])]


def security(options):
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


def coordinators(options: Namespace) -> list[Program]:
    toolchain.need("java", "mvn")
    return [Program("coordinators", [sys.executable, HERE / "coordinators" / "suite.py"])]


def avro(options: Namespace) -> list[Program]:
    env = {"OTTLA_AVRO_CLASSES": toolchain.java_classes(folder_of("avro"), "1.12.1")}
    command = [sys.executable, folder_of("avro") / "suite.py", "--pairs", "100000" if options.full else "3000"]
    return [Program("avro", command, limit_s=3600, env=env)]


def kafka_tests(options):
    folder = HERE / "kafka-tests"
    classes = toolchain.java_classes(folder, KAFKA)
    lists = ["selection.txt", "further.txt"] if options.full else ["selection.txt"]
    chosen = (options.cases or "\n".join((folder / name).read_text() for name in lists)).split()
    command = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-Djdk.attach.allowAttachSelf=true",
               f"-Dlog4j2.configurationFile={HERE / 'kafka' / 'logging.yaml'}", "-Dcompat.log.level=WARN",
               "-cp", classes, "ottla.kit.Main", *(["--inside"] if options.against == "kafka" else []), *chosen]
    return [Program("kafka-tests", command, limit_s=7200, env={"OTTLA_LEFT_OUT": str(folder / "left-out.txt")})]
