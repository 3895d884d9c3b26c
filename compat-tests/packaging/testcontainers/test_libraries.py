"""Runs the code blocks of the manual's Testcontainers section, each followed by a client that produces and consumes."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from engine import Engine, image_tags
from harness.stores import SECRET, Stores

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "docs" / "develop" / "testing.md"
LIMIT_S = 300
JAVA_CLASSES = {"apache": "kafka.KafkaContainer", "confluent": "kafka.ConfluentKafkaContainer",
                "deprecated": "containers.KafkaContainer"}


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.case_name(f"java_{case}"))
                                  for case, name in JAVA_CLASSES.items()])
def test_java(engine: Engine, name: str) -> None:
    imports, statements = documented(f"import org.testcontainers.{name};").split("\n\n")
    (engine.work / "Main.java").write_text(f"""{imports}
        class Main {{
            public static void main(String[] arguments) throws Exception {{
                {statements}
                kafka.start();
                RoundTrip.run(kafka.getBootstrapServers());
                kafka.stop();
            }}
        }}""")
    run_java(engine, "Main.java")


def test_java_cluster(engine: Engine) -> None:
    """The readiness check of the library's cluster example, and the other commands that such checks call."""
    quorum = [f"kafka-metadata-quorum --bootstrap-controller broker-{node}:9094 describe --status" for node in range(3)]
    printed = run_java(engine, "Cluster", image_tags()[-1], *quorum,
                       "kafka-metadata-quorum --bootstrap-server localhost:9093 describe --replication",
                       "kafka-get-offsets --bootstrap-server localhost:9093 --topic greetings",
                       "kafka-features --bootstrap-server localhost:9093 describe --node-id 2")
    assert len(re.findall(r"^LeaderId: +[012]$", printed, re.MULTILINE)) == 3, printed
    assert re.findall(r"\t(Leader|Follower) *\t$", printed, re.MULTILINE) == ["Leader", "Follower", "Follower"], printed
    assert "\ngreetings:0:1\n" in printed and "\nFeature: metadata.version " in printed, printed


def test_node(engine: Engine) -> None:
    run_node(engine, documented("@testcontainers/kafka") + "await roundTrip(bootstrap);")


def test_node_sasl_ssl(engine: Engine) -> None:
    stores = Stores(engine.work / "stores").folder
    user = {"name": "alice", "password": "alice-secret"}
    listener = f"""{{
        port: 9096, sasl: {{ mechanism: "SCRAM-SHA-512", user: {json.dumps(user)} }},
        keystore: {{ content: readFileSync("stores/broker.p12"), passphrase: "{SECRET}" }},
        truststore: {{ content: readFileSync("stores/trust.p12"), passphrase: "{SECRET}" }} }}"""
    security = {"ssl": {"ca": [(stores / "ca.pem").read_text()]},
                "sasl": {"mechanism": "scram-sha-512", "username": user["name"], "password": user["password"]}}
    block = documented("@testcontainers/kafka").replace(".start()", f".withSaslSslListener({listener}).start()")
    run_node(engine, f"""import {{ readFileSync }} from "node:fs";\n{block}
        await roundTrip(`${{kafka.getHost()}}:${{kafka.getMappedPort(9096)}}`, {json.dumps(security)});""")


def test_python_kraft(engine: Engine) -> None:
    run_python(engine, documented(".with_kraft() as kafka"))


def test_python_default(engine: Engine) -> None:
    run_python(engine, documented(".with_kraft() as kafka").replace(".with_kraft()", ""))


def test_documented_versions() -> None:
    """The manual names the versions that this suite runs."""
    java = re.findall(r"testcontainers-kafka</artifactId>\s*<version>(.*)<", (HERE / "pom.xml").read_text())
    node = json.loads((HERE / "package.json").read_text())["dependencies"]["@testcontainers/kafka"]
    python = re.findall(r"testcontainers==(.*)", (HERE / "requirements.txt").read_text())
    assert re.findall(r"\(tested with ([\d.]+)\)", section()) == [*java, node, *python]


def section() -> str:
    return PAGE.read_text().split("\n## Testcontainers\n")[1].split("\n## ")[0]


def documented(text: str) -> str:
    """The one code block of the section that contains `text`."""
    (block,) = [block for block in re.findall(r"```\w+\n(.*?)```", section(), re.DOTALL) if text in block]
    return str(block)


def run_java(engine: Engine, *arguments: str) -> str:
    return run(engine, "java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Duser.home={engine.work}",
               "-Dorg.slf4j.simpleLogger.log.org.apache.kafka=warn", "-cp", os.environ["OTTLA_JAVA_CLIENT"], *arguments)


def run_node(engine: Engine, code: str) -> None:
    (engine.work / "node_modules").symlink_to(os.environ["OTTLA_NODE_MODULES"])
    shutil.copy(HERE / "round-trip.mjs", engine.work)
    program = f'import {{ roundTrip }} from "./round-trip.mjs";\n{code}\nawait kafka.stop();\n'
    (engine.work / "main.mjs").write_text(program)
    run(engine, os.environ["OTTLA_NODE"], "main.mjs")


def run_python(engine: Engine, block: str) -> None:
    shutil.copy(HERE / "round_trip.py", engine.work)
    (engine.work / "main.py").write_text(f"from round_trip import round_trip\n{block}    round_trip(bootstrap)\n")
    run(engine, sys.executable, "main.py")


def run(engine: Engine, *command: str) -> str:
    """The output of a program, which must consume its record and stop the containers that it started."""
    # Ryuk and Java's startup checks need other images. The libraries see none of the user's Docker configuration.
    env = {"PATH": os.environ["PATH"], "HOME": str(engine.work), "DOCKER_HOST": engine.host,
           "TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true",
           "TESTCONTAINERS_HOST_OVERRIDE": "localhost", "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
    result = subprocess.run(command, cwd=engine.work, env=env, capture_output=True, text=True, timeout=LIMIT_S)
    if result.returncode != 0 or "consumed hello" not in result.stdout.splitlines():
        pytest.fail(f"exit code {result.returncode}\n{result.stdout}{result.stderr[-6000:]}\n{engine.logs()}", False)
    assert engine.containers and not any(container.is_running() for container in engine.containers.values())
    return result.stdout
