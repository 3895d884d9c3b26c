"""What Ottla does about security beyond one node's admissions: clusters, renewals, commands, variables and its log."""

import os
import socket
import ssl
import struct
import subprocess
import sys
from pathlib import Path

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from harness.broker import Target, exit_on_sigterm, free_ports
from harness.cluster import Cluster, ClusterTarget, Node
from harness.report import Report
from harness.stores import run
from harness.waiting import until

from bare import LIMIT_S, Connection, admitted_as, bearer, plain, scram, shown_certificate, tls
from configured import KAFKA, PLAIN, PROVIDERS, Configured
from pki import AUTHORITY, LOCAL, Identity, Pki
from setups import checking_tokens, pem
from web import Provider, kubernetes, proxy

LOGIN_HANDLER = f"{KAFKA}.oauthbearer.OAuthBearerLoginCallbackHandler"


def der(identity: Identity) -> bytes:
    """Its certificate."""
    return ssl.PEM_cert_to_DER_cert(identity.certificate.read_text())


class WithAdvertised(ClusterTarget):
    """A node listens where it advertises."""

    def command(self, broker: Node) -> list[str]:
        listeners = f"{broker.settings['advertised.listeners']},CONTROLLER://127.0.0.1:{broker.controller_port}"
        return [*super().command(broker), "--override", f"listeners={listeners}"]


def secured_cluster(work: Path, protocol: str, settings: dict[str, object]) -> Cluster:
    """Three nodes that speak `protocol` among themselves, as brokers and as controllers; clients need no security."""
    cluster = Cluster(work, settings={key: str(value) for key, value in settings.items()})
    for node, port in zip(cluster.nodes, free_ports(3)):
        node.target = WithAdvertised(node.target)
        node.settings.update({
            "advertised.listeners": f"PLAINTEXT://{node.bootstrap},NODES://127.0.0.1:{port}",
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,NODES:{protocol},CONTROLLER:{protocol}",
            "inter.broker.listener.name": "NODES",
        })
    return cluster


def replicate(cluster: Cluster, topic: str) -> None:
    """Makes a topic, and writes a record that all three replicas have to take."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic(topic, 1, 3, config={"min.insync.replicas": "3"})])[topic].result(LIMIT_S)
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"}), []
    producer.produce(topic, b"record", on_delivery=lambda error, _: errors.append(error))
    producer.flush(LIMIT_S)
    assert errors == [None], errors


def usual_certificates(work: Path, pki: Pki) -> None:
    """Nodes replicate with each kind of certificate that the usual scripts make."""
    ca, alone = pki.issue("ca", extensions=None), pki.issue("localhost", extensions=f"{AUTHORITY}\n{LOCAL}")
    old, leaf = pki.issue("localhost", ca, None), pki.issue("leaf", pki.issue("absent", extensions=AUTHORITY))
    trusted = pem("truststore", pki.trusting(ca, alone, leaf))
    cluster = secured_cluster(work, "SSL", {"ssl.client.auth": "required", **trusted,
                                            "ssl.endpoint.identification.algorithm": " "})
    for node, identity in zip(cluster.nodes, (old, alone, leaf)):
        node.settings["ssl.keystore.location"] = str(identity.whole)
    with cluster:
        replicate(cluster, "usual")


def signed_tokens(work: Path, pki: Pki) -> None:
    """Nodes log in to each other with tokens that expire every few seconds, and stay in sync."""
    provider = Provider(pki)
    provider.life_s = 5
    own = {**checking_tokens(provider, provider.url("keys"), "node"),
           "oauthbearer.sasl.login.callback.handler.class": LOGIN_HANDLER}
    cluster = secured_cluster(work, "SASL_PLAINTEXT", {
        **{f"listener.name.{name}.{key}": value for name in ("nodes", "controller") for key, value in own.items()},
        "sasl.oauthbearer.token.endpoint.url": provider.url("token"),
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
        "sasl.mechanism.controller.protocol": "OAUTHBEARER",
    })
    with cluster:
        replicate(cluster, "first")
        issued = provider.issued
        until("the tokens are renewed", lambda: provider.issued >= issued + 12, limit_s=LIMIT_S)
        replicate(cluster, "later")


def commands(work: Path, pki: Pki) -> None:
    """Ottla's commands read a client's file as Kafka's tools do. The node has no token, as in its manual."""
    provider, node = Provider(pki), Configured(work, "node")
    tokens = node.listen("SASL_PLAINTEXT", checking_tokens(provider, provider.url("keys")))
    node.settings.update({"inter.broker.listener.name": f"L{tokens}",
                          "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER"})
    passwords = node.listen("SASL_PLAINTEXT", {"sasl.enabled.mechanisms": "PLAIN",
                                               "plain.sasl.jaas.config": f'{PLAIN} user_a="right";'})
    login = pki.file("conf", f'\ufeffKafkaClient {{ {PLAIN} username="a" password="${{pw}}"; }};')
    by_plain = "sasl.mechanism=PLAIN"
    of_variable = (f"{by_plain}\nconfig.providers=env\nconfig.providers.env.class={PROVIDERS}.EnvVarConfigProvider\n"
                   f'sasl.jaas.config={PLAIN} username="a" password="${{env:PW}}";')

    def by_token(url: str, secret: str = provider.CLIENT_SECRET) -> str:
        return (f"sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class={LOGIN_HANDLER}\n"
                f"sasl.oauthbearer.token.endpoint.url={url}\nsasl.jaas.config={provider.login('a', secret)}")

    def ask(port: int, settings: str, **env: str) -> tuple[int, str]:
        file = pki.file("properties", f"security.protocol=SASL_PLAINTEXT\n{settings}")
        return run(node.target.program, "cluster-id", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config",
                   file, env={"KAFKA_SSL_CLIENT_AUTH": "of the broker", **env})

    with node:
        assert admitted_as(tokens, login=bearer(provider.token("a"))) == "a"
        for code, said in (
            ask(passwords, of_variable, PW="right"),
            ask(passwords, by_plain, KAFKA_OPTS=f"-Djava.security.auth.login.config={login} -Dpw=right"),
            ask(tokens, by_token(provider.url("token"))),
            ask(tokens, by_token(pki.file("jwt", provider.token("a") + "\n").as_uri())),
            ask(tokens, by_token(provider.url("token", provider.HOST)),
                https_proxy=f"http://127.0.0.1:{proxy(provider.HOST)}", no_proxy=""),
        ):
            assert code == 0 and "Cluster ID" in said, said
        for (code, said), named in (
            (ask(passwords, by_plain), "KafkaClient"),
            (ask(tokens, by_token(provider.url("token"), "wrong")), "invalid_client"),
            (ask(tokens, by_token(pki.file("jwt", provider.token("a", aud="other")).as_uri())), "invalid_token"),
        ):
            assert code != 0 and named in said, said


def renewal(work: Path, pki: Pki) -> None:
    """A key and a certificate are renewed in two files, and in a Secret of Strimzi; a key that does not fit is not."""
    node, (first, second) = Configured(work, "node"), (pki.issue("localhost") for _ in range(2))
    key, chain = pki.file("key", first.key.read_text()), pki.file("crt", first.certificate.read_text())
    secrets = {"node": {"tls.key": first.key.read_text(), "tls.crt": first.certificate.read_text()}}
    node.env.update({"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_AUTH_TOKEN": "account",
                     "KUBERNETES_SERVICE_PORT": str(kubernetes(first, "account", secrets)),
                     "KUBERNETES_CERTS_CA_FILE": str(first.certificate)})
    node.settings.update({"config.providers": "d,s", "config.providers.d.class": f"{PROVIDERS}.DirectoryConfigProvider",
                          "config.providers.s.class": "io.strimzi.kafka.KubernetesSecretConfigProvider"})
    of_files, of_secret = (node.listen("SSL", dict(zip(("ssl.keystore.key", "ssl.keystore.certificate.chain"), places)))
                           for places in ([f"${{d:{pki.folder}:{file.name}}}" for file in (key, chain)],
                                          ["${s:kafka/node:tls.key}", "${s:kafka/node:*.crt}"]))
    with node:
        assert shown_certificate(of_files) == shown_certificate(of_secret) == der(first)
        key.write_text(second.key.read_text())
        secrets["node"] = {"tls.key": second.key.read_text(), "tls.crt": second.certificate.read_text()}
        until("only the complete pair is loaded",
              lambda: shown_certificate(of_secret) == der(second) and "key does not match" in node.log.read_text(),
              limit_s=LIMIT_S)
        assert shown_certificate(of_files) == der(first)
        chain.write_text(second.certificate.read_text())
        until("the new files are loaded", lambda: shown_certificate(of_files) == der(second), limit_s=LIMIT_S)


def changed_logins(work: Path, _: Pki) -> None:
    """A password that kafka-configs changes is the one in force, also at the first moment after a restart."""
    node = Configured(work, "node")
    port = node.listen("SASL_PLAINTEXT", {"sasl.enabled.mechanisms": "PLAIN",
                                          "plain.sasl.jaas.config": f'{PLAIN} user_a="old";'})

    def change(text: str) -> None:
        entry = ConfigEntry(f"listener.name.l{port}.plain.sasl.jaas.config", text,
                            incremental_operation=AlterConfigOpType.SET)
        admin = AdminClient({"bootstrap.servers": node.bootstrap})
        resource = ConfigResource("broker", "1", incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(LIMIT_S)

    with node:
        try:
            change("com.example.Ldap required;")
            raise AssertionError("a foreign module is accepted")
        except KafkaException as refused:
            assert "com.example.Ldap" in str(refused), refused
        change(f' {PLAIN} user_a="new"; ')
        until("the new password is accepted", lambda: admitted_as(port, login=plain("a", "new")), limit_s=LIMIT_S)
    with node:
        assert [admitted_as(port, login=plain("a", password)) for password in ("old", "new")] == [None, "a"]


def variables(work: Path, pki: Pki) -> None:
    """Bitnami's users and certificates, escapes, and an authorizer of ZooKeeper's time."""
    node, own = Configured(work, "node"), pki.issue("localhost")
    certs = work / "config" / "certs"
    certs.mkdir(parents=True)
    mounted = {"keystore.key": own.key, "keystore.pem": own.certificate, "truststore.pem": own.certificate}
    for name, file in mounted.items():
        (certs / f"kafka.{name}").write_text(file.read_text())
    logins, certificates = node.listen("SASL_SSL", {}), node.listen("SSL", {})
    node.env.update({
        "KAFKA_CLIENT_USERS": "a,b", "KAFKA_CLIENT_PASSWORDS": "one,two", "KAFKA_TLS_TYPE": "PEM",
        "KAFKA_MOUNTED_CONF_DIR": str(certs.parent),
        "KAFKA_SSL_PRINCIPAL_MAPPING_RULES": r"RULE:^CN=(\\w+)$/$1/U,DEFAULT",
        "KAFKA_CFG_AUTHORIZER_CLASS_NAME": "kafka.security.auth.SimpleAclAuthorizer", "KAFKA_SUPER_USERS": "User:a\r",
    })
    with node:
        tried = (plain("a", "one"), scram("b", "two"), scram("a", "one", 256), plain("a", "two"),
                 plain("user", "bitnami"))
        assert [admitted_as(logins, tls(), login) for login in tried] == ["a", "b", "a", None, None]
        assert [admitted_as(certificates, tls(identity)) for identity in (own.whole, None)] == ["LOCALHOST", None]
        code, said = run(node.target.program, "topics", "--bootstrap-server", node.bootstrap, "--create",
                         "--topic", "t")
        assert code != 0 and "AUTHORIZATION_FAILED" in said, said


def log_lines(work: Path, pki: Pki) -> None:
    """A health check writes no line, and a weak certificate one, though it has to be shown on every connection."""
    node, ca = Configured(work, "node"), pki.issue("ca", extensions=AUTHORITY)
    port = node.listen("SSL", {**pem("keystore", pki.issue("localhost", ca).whole), **pem("truststore", ca.certificate),
                               "ssl.client.auth": "required"})
    weak = pki.issue("weak", ca, options=("-sha1",))
    with node:
        for sent, resets in ((b"", False), (b"", True), (b"\n", False)):
            with socket.create_connection(("127.0.0.1", port)) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
                probe.sendall(sent)
        assert [admitted_as(port, tls(weak.whole)) for _ in range(3)] == ["CN=weak"] * 3
        context, session = tls(weak.whole), None
        for _ in range(2):
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port)), session=session) as stream:
                assert Connection(stream).principal() == "CN=weak" and not stream.session_reused
                session = stream.session
        assert admitted_as(port) is None
        until("the plaintext client is logged", lambda: "is not using TLS" in node.log.read_text(), limit_s=LIMIT_S)
    log = node.log.read_text()
    assert (log.count("connection closed"), log.count("SHA-1")) == (1, 1), log


def manual(work: Path, _: Pki) -> None:
    """The three nodes of docs/operate/security.md, as printed."""
    here = Path(__file__).resolve().parent
    page = (here.parent.parent / "docs" / "operate" / "security.md").read_text("utf-8")
    section = page.split("## Three secured nodes\n")[1].split("\n## ")[0]
    script = "".join(block.split("```")[0] for block in section.split("```bash\n")[1:])
    path = work / "bin"
    path.mkdir(parents=True)
    (path / "ottla").symlink_to(Target.from_env().program)
    for tool in ("configs", "topics", "acls", "console-producer", "console-consumer"):
        (path / f"kafka-{tool}.sh").write_text(f'#!/bin/sh\nexec "{here.parent}/kafka/tool" kafka-{tool} "$@"\n')
        (path / f"kafka-{tool}.sh").chmod(0o755)
    env = {name: text for name, text in os.environ.items() if not name.startswith("KAFKA_")}
    done = subprocess.run(["bash", "-ec", f"trap 'kill -9 $(jobs -p)' EXIT; trap exit TERM\n{script}"], cwd=work,
                          env={**env, "PATH": f"{path}:{env['PATH']}"},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    said = done.stdout + done.stderr
    assert done.returncode == 0 and "the first order\n" in done.stdout, said[-2000:]
    assert "TopicAuthorizationException" in said and "refused, as it should be" in said, said[-2000:]


CHECKS = (usual_certificates, signed_tokens, commands, renewal, changed_logins, variables, log_lines, manual)


def main() -> int:
    """Runs the checks that the arguments name, or all."""
    exit_on_sigterm()
    report, work = Report(), Path(os.environ["OTTLA_WORK"])
    pki = Pki(work / "pki")
    for check in CHECKS:
        if check.__name__ in sys.argv[1:] or not sys.argv[1:]:
            with report.check(check.__name__.replace("_", "-")):
                check(work / check.__name__, pki)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
