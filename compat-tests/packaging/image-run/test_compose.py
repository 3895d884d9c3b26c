"""Compose files are served: those of the folder compose, docker/compose.yaml, and those of other people."""

import os
import re
import shlex
from collections.abc import Mapping
from pathlib import Path

import outside
import pytest
from containers import Container, Project, Service, read_compose, stop
from harness.report import Skipped, log
from harness.stores import SECRET, Stores, must

FILES = Path(__file__).resolve().parent / "compose"
OWN_FILE = FILES.parents[3] / "docker" / "compose.yaml"
REPLACED_IMAGES = re.compile(r"(.*/)?(ottla|apache/kafka(-native)?|confluentinc/cp-kafka)(:.*)?")


def test_plaintext(work: Path) -> None:
    serve(work, read_compose(FILES / "plaintext.yaml"))


def test_ssl(work: Path) -> None:
    stores = Stores(work / "secrets")
    serve(work, ssl_services(stores), client_of(stores))


def test_three_nodes(work: Path) -> None:
    serve(work, read_compose(FILES / "three-nodes.yaml"))


def test_cp_kafka(work: Path) -> None:
    """The file names no data directory, and mounts a volume where Confluent's image has its data."""
    outlive(work, read_compose(FILES / "cp-kafka.yaml"))


def test_own_file(work: Path) -> None:
    with Project(work, read_compose(OWN_FILE)) as project:
        nodes, topic = replace_containers(project)
        for number, node in enumerate(nodes, 1):
            assert_healthy(node)
            assert outside.page(number * 10000 + 8081, "/subjects").strip() == "[]"
            assert topic in outside.page(number * 10000 + 8082, "/topics")
            assert "<html" in outside.page(number * 10000 + 9480, "/")
        stop(*nodes)


def files_below(name: str) -> list[object]:
    """The parameters of a case for every docker-compose.yml below a folder."""
    folder = Path(name)
    files = sorted(folder.rglob("docker-compose.yml")) if folder.is_absolute() else []
    if not files:
        raise ValueError(f"OTTLA_COMPOSE_FILES={name}: expected the absolute path of a folder with docker-compose.yml")
    names = ("-".join(file.parent.relative_to(folder).parts) or folder.name for file in files)
    return [pytest.param(folder.resolve(), file, id=name, marks=pytest.mark.case_name(name))
            for name, file in zip(names, files)]


# Without parameters pytest would skip the test, which counts as "could not run".
if FOREIGN_FOLDER := os.environ.get("OTTLA_COMPOSE_FILES"):
    @pytest.mark.parametrize(("folder", "file"), files_below(FOREIGN_FOLDER))
    def test_foreign_file(folder: Path, file: Path, work: Path) -> None:
        serve_foreign_file(folder, file, work)


def serve_foreign_file(folder: Path, file: Path, work: Path) -> None:
    """Runs the services whose image Ottla's replaces. Clients of TLS take the stores of Kafka's examples."""
    every = read_compose(file)
    services = {name: one for name, one in every.items() if REPLACED_IMAGES.fullmatch(one.get("image", ""))}
    if not services:
        raise Skipped("no service has an image of Kafka")
    if others := sorted(every.keys() - services.keys()):
        log(f"not started: {' '.join(others)}")
    for volume in (volume for service in services.values() for volume in service.get("volumes", [])):
        if volume["type"] == "bind" and not Path(volume["source"]).resolve().is_relative_to(folder):
            raise Skipped(f"it mounts {volume['source']}, which is not below {folder}")
    tls = None
    if (client := folder / "fixtures/client-secrets/client-ssl.properties").exists():
        said = dict(re.findall(r"^([\w.]+)=(.*)$", client.read_text(), re.MULTILINE))
        key, trust = (folder / said[f"ssl.{kind}store.location"].split("examples/")[-1] for kind in ("key", "trust"))
        tls = outside.with_stores(work, key, trust, said["ssl.keystore.password"])
        tls["ssl.endpoint.identification.algorithm"] = said["ssl.endpoint.identification.algorithm"] or "none"
    serve(work, services, tls)


def serve(work: Path, services: Mapping[str, Service], tls: outside.Settings | None = None) -> None:
    """The brokers start, pass their health checks, serve a client outside on every listener for it, and stop.

    A service with a command of its own and no settings is a job, such as one that creates topics, and must succeed.
    """
    jobs = [name for name, one in services.items() if (one.get("command") or one.get("entrypoint"))
            and not any("LISTENERS" in variable for variable in one.get("environment", {}))]
    with Project(work, services) as project:
        nodes = project.up(*(name for name in services if name not in jobs))
        for node in nodes:
            assert_healthy(node)
        for job in jobs:
            assert project.start(job).wait() == 0, f"{job} failed"
        listeners = outside.published_listeners(nodes, tls)
        if not listeners:
            raise Skipped("it starts, but no listener advertises a published port of localhost")
        for settings in listeners:
            outside.consume(settings, outside.produce(settings))
        # Brokers go first: without a controller they could not hand over.
        stop(*(node for node in nodes if not is_controller_only(node)))
        stop(*filter(is_controller_only, nodes))


def outlive(work: Path, services: Mapping[str, Service]) -> None:
    """The records outlive the containers, which pass their health checks."""
    with Project(work, services) as project:
        nodes, _ = replace_containers(project)
        for node in nodes:
            assert_healthy(node)
        stop(*nodes)


def replace_containers(project: Project) -> tuple[list[Container], str]:
    """Writes records, and reads them from new containers on the same volumes. Returns those, and the topic."""
    first = project.up()
    [settings] = outside.published_listeners(first)
    topic = outside.produce(settings)
    stop(*first)
    second = project.up()
    outside.consume(settings, topic)
    return second, topic


def assert_healthy(node: Container) -> None:
    kind, *words = node.service.get("healthcheck", {}).get("test", ["NONE"])
    if kind != "NONE":
        node.output(words[0] if kind == "CMD-SHELL" else shlex.join(words))


def is_controller_only(node: Container) -> bool:
    return node.service.get("environment", {}).get("KAFKA_PROCESS_ROLES") == "controller"


def ssl_services(stores: Stores) -> dict[str, Service]:
    """The services of ssl.yaml, with the key of these stores in a JKS file."""
    folder = stores.folder
    must("keytool", "-importkeystore", "-noprompt", "-srckeystore", folder / "broker.p12", "-srcstorepass", SECRET,
         "-destkeystore", folder / "broker.jks", "-deststoretype", "JKS", "-deststorepass", SECRET)
    (folder / "password").write_text(f"{SECRET}\n")
    must("chmod", "-R", "a+rX", folder)
    return read_compose(FILES / "ssl.yaml", SECRETS=str(folder))


def client_of(stores: Stores) -> outside.Settings:
    """A client that shows the broker's own certificate."""
    return {"ssl.keystore.location": str(stores.folder / "broker.p12"), "ssl.keystore.password": SECRET,
            "ssl.ca.location": str(stores.folder / "ca.pem")}
