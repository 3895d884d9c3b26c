"""What the image itself promises: its user, files, ports, tools and warnings, and its care for the data."""

import re
import shutil
from pathlib import Path

import outside
from test_compose import FILES, OWN_FILE, client_of, outlive, serve, ssl_services
from containers import Project, Service, image_config, image_root, image_tags, read_compose, stop
from harness.report import Unavailable
from harness.stores import SECRET, Stores, must

DATA = "/var/lib/kafka/data"
PORTS = [{"published": "9092", "target": 9092}, {"published": "19404", "target": 9404}]
# As `docker run -p 9092:9092 -p 19404:9404 -v data:/var/lib/kafka/data ottla`.
PLAIN: Service = {"ports": PORTS, "volumes": [{"type": "volume", "source": "data", "target": DATA}]}


def test_numeric_user(work: Path) -> None:
    assert image_config()["User"] == "1000", image_config()["User"]
    with Project(work, {"broker": PLAIN}) as project:
        [node] = project.up()
        assert node.output("ps -o user=,group=,comm= 1").split() == ["appuser", "appuser", "ottla"]


def test_tags() -> None:
    version = image_config()["Labels"]["org.opencontainers.image.version"]
    assert image_tags() == {f"ottla:{version}", "ottla:8.0.0"}


def test_licences() -> None:
    folder = image_root() / "usr/share/doc/ottla"
    assert (folder / "LICENSE").read_bytes() == (OWN_FILE.parents[1] / "LICENSE").read_bytes()
    assert (folder / "NOTICES").read_text().strip()


def test_volume_without_settings(work: Path) -> None:
    outlive(work / "usual", {"broker": PLAIN})
    outlive(work / "tmp", {"broker": {**PLAIN, "volumes": [{"type": "volume", "source": "data", "target": "/tmp"}]}})


def test_read_only_root(work: Path) -> None:
    """With and without a writable /tmp; as the image's user, and as one that OpenShift makes up."""
    confluent = read_compose(FILES / "cp-kafka.yaml")["kafka"]
    services = {
        "defaults": PLAIN,
        "with-tmp": {**PLAIN, "tmpfs": ["/tmp"]},
        "openshift": {**confluent, "user": "1000650000:0"},
        "confluents-command": {**confluent, "user": "1000650000:0", "command": ["/etc/confluent/docker/run"]},
    }
    for name, service in services.items():
        outlive(work / name, {"kafka": {**service, "read_only": True}})
        written = [path for path in (work / name).glob("kafka.*/files/**/*") if path.is_file()]
        assert {path.name for path in written} == {"hosts"}, written


def test_volume_of_root(work: Path) -> None:
    """The error names the user and the cure."""
    (work / "data").mkdir(mode=0o755)
    service = read_compose(FILES / "plaintext.yaml")["broker"]
    service["environment"]["KAFKA_LOG_DIRS"] = DATA
    service["volumes"] = [{"type": "bind", "source": str(work / "data"), "target": DATA}]
    with Project(work, {"broker": service}) as project:
        node = project.start("broker")
        assert node.wait() != 0
        assert re.search(r"chown.* 1000\b", node.log()), node.log()[-250:]


def test_lost_volume(work: Path) -> None:
    """A voter of a static quorum may have voted before, so it does not come back with an empty volume."""
    with Project(work, read_compose(OWN_FILE)) as project:
        nodes = project.up()
        outside.produce(*outside.published_listeners(nodes))
        stop(nodes[1])
        shutil.rmtree(work / "volumes" / "ottla-2")
        node = project.start("ottla-2")
        assert node.wait() != 0
        assert "KAFKA_OTTLA_CONFIRMED_DIRECTORY_ID" in node.log(), node.log()[-250:]


def test_dynamic_quorum(work: Path) -> None:
    services = read_compose(FILES / "three-nodes.yaml")
    for variables in (service["environment"] for service in services.values()):
        variables["KAFKA_OTTLA_INITIAL_CONTROLLERS"] = variables.pop("KAFKA_CONTROLLER_QUORUM_VOTERS")
    serve(work, services)


def test_certificates_of_version_1(work: Path) -> None:
    """Kafka's examples have such certificates, for brokers and for clients."""
    stores = Stores(work / "secrets")
    key, request, old, authority = (stores.folder / name for name in ("new.key", "new.csr", "old.pem", "ca.pem"))
    must("openssl", "x509", "-req", "-in", request, "-CA", authority, "-CAkey", stores.folder / "ca.key", "-out", old)
    if "Version: 1 " not in must("openssl", "x509", "-in", old, "-noout", "-text"):  # OpenSSL 3.2 and later
        must("openssl", "req", "-x509v1", "-config", "/dev/null", "-in", request, "-CA", authority,
             "-CAkey", stores.folder / "ca.key", "-out", old)
    if "Version: 1 " not in must("openssl", "x509", "-in", old, "-noout", "-text"):
        raise Unavailable("this openssl issues no certificates of version 1")
    must("openssl", "pkcs12", "-export", "-name", "broker", "-inkey", key, "-in", old, "-certfile", authority,
         "-passout", f"pass:{SECRET}", "-out", stores.folder / "broker.p12")
    serve(work, ssl_services(stores), client_of(stores))


def test_authorities(work: Path) -> None:
    """The image has the public authorities, and without a trust store the program trusts those of the system."""
    assert (image_root() / "etc/ssl/certs/ca-certificates.crt").read_text().count("BEGIN CERTIFICATE") > 100
    services = ssl_services(Stores(work / "secrets"))
    services["broker"]["environment"]["KAFKA_SSL_CLIENT_AUTH"] = "none"
    ask = "ottla topics list --bootstrap-server localhost:9093 --command-config <(echo security.protocol=SSL)"
    with Project(work, services) as project:
        [node] = project.up()
        code, said = node.execute(ask)
        assert code != 0 and "certificate" in said and "install ca-certificates" not in said, said
        node.output("cp /etc/kafka/secrets/ca.pem /usr/local/share/ca-certificates/a.crt && update-ca-certificates",
                    user="root")
        node.output(ask)


def test_metrics_port(work: Path) -> None:
    """It is reached from outside, also without the scripts. If it is taken, the broker starts all the same."""
    bare = {**PLAIN, "command": ["ottla", "--data-dir", DATA]}
    for name, service in {"scripts": PLAIN, "bare": bare}.items():
        with Project(work / name, {"broker": service}) as project:
            project.up()
            assert "# TYPE kafka_" in outside.page(19404, "/metrics")
            assert "ready" in outside.page(19404, "/health/ready")
    taken = "nc -dlk 9404 & until nc -z localhost 9404; do :; done; exec /opt/kafka/docker/run"
    with Project(work / "taken", {"broker": {"command": ["sh", "-c", taken]}}) as project:
        [node] = project.up()
        assert "metrics are disabled" in node.log()


def test_tools(work: Path) -> None:
    """What tutorials, health checks and jobs call inside a container."""
    server = "--bootstrap-server localhost:9092"
    with Project(work, {"broker": PLAIN}) as project:
        [node] = project.up()
        node.output(f"kafka-topics {server} --create --topic a && echo hi | kafka-console-producer {server} --topic a")
        read = node.output(f"kafka-console-consumer.sh {server} --topic a --group g --from-beginning --max-messages 1")
        assert "hi" in read.splitlines(), read
        assert node.output(f"kafka-consumer-groups {server} --list") == "g\n"
        node.output(f"kafka-configs {server} --describe --topic a && kafka-acls --help")
        node.output("curl -fsS localhost:9404/health/ready && wget -qO- localhost:9404/health/ready")
        node.output(f"cub kafka-ready -b localhost:9092 1 60 && ub kafka-ready 1 60 {server.replace(' ', '=')}")
        for script, code, text in [("cub kafka-ready -b localhost:9092 2 1", 1, "of 2 brokers"),
                                   ("cub ensure-topic a b 1", 2, "no other cub commands"),
                                   ("kafka-reassign-partitions --list", 127, "with-tools"),
                                   ("/opt/kafka/bin/kafka-leader-election.sh", 127, "with-tools")]:
            ended, said = node.execute(script)
            assert ended == code and text in said, (script, ended, said)


def test_warnings(work: Path) -> None:
    """What the scripts have used is not said to have no effect, and only a typing mistake is called unknown."""
    services = ssl_services(Stores(work / "secrets"))
    services["broker"]["environment"] |= {
        "KAFKA_JMX_PORT": "9101", "KAFKA_JMX_HOSTNAME": "localhost", "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
        "KAFKA_SECURITY_PROTOCOL": "SSL", "KAFKA_PORT": "tcp://10.0.0.1:9092", "KAFKA_SERVICE_HOST": "10.0.0.1",
        "KAFKA_NUM_PARTITONS": "3",
    }
    with Project(work, services) as project:
        [node] = project.up()
        warning = r"\(set by the variable (\w+)\) (has no effect: |is ignored: it is not a setting)"
        said = dict(re.findall(warning, node.log()))
    explained = dict.fromkeys(["KAFKA_JMX_PORT", "KAFKA_ZOOKEEPER_CONNECT", "KAFKA_SECURITY_PROTOCOL"],
                              "has no effect: ")
    assert said == {**explained, "KAFKA_NUM_PARTITONS": "is ignored: it is not a setting"}, said
