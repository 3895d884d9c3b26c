"""`ottla schemas`, the variables of Confluent's image, and the commands of docs/develop/schema-registry.md."""

import json
import os
import re
import shutil
import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from common import Registry, avro, consume, json_schema, proto, same, using
from test_stored import version, write

from harness import cli
from harness.broker import Broker, Target, free_ports
from harness.report import Report, Unavailable, log
from harness.stores import must
from harness.web import Site, Web, bearer, password

HERE = Path(__file__).resolve().parent
MANUAL = (HERE.parents[2] / "docs" / "develop" / "schema-registry.md").read_text()


def schemas(url: str, *words: str | Path, code: int = 0, data: bytes = b"", **variables: str) -> tuple[str, str]:
    """Runs the command, which must end with `code`; its output and its errors."""
    done = cli.run("schemas", *words, "--url", url, code=code, given=data, env={**os.environ, **variables})
    return done.stdout, done.stderr


def files_and_verdicts(site: Site) -> None:
    url, file = site.url("registry"), site.work / "a.AVSC"
    stored = avro({"name": "a", "type": "int", "doc": "größe"})["schema"]
    text = json.dumps(json.loads(stored), indent=1, ensure_ascii=False)
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "latin-1"):
        file.write_bytes(text.replace("\n", "\r\n").encode(encoding))
        same(schemas(url, "register", "a/b c", file)[0], "id 1, version 1, type AVRO\n")
        printed, _ = schemas(url, "register", "s", "-", "--type=AVRO", "--json", data=file.read_bytes())
        same(json.loads(printed)["id"], 1)
    same(schemas(url, "show", "a/b c"), (f"{stored}\n", "id 1, subject a/b c, version 1, type AVRO\n"))
    same([schemas(url, *words)[0] for words in (("show", "--id", "1"), ("show", "s", "1"), ("list",), ("list", "s"),
                                                ("list", "--prefix", "s", "--json"), ("check", "s", file))],
         [f"{stored}\n", f"{stored}\n", "a/b c\ns\n", "1\n", '["s"]\n', "compatible\n"])
    assert "no version" in schemas(url, "check", "misspelt", file)[1]
    file.write_text(avro("b:int")["schema"])
    for more in ((), ("--against", "1"), ("--json",)):
        assert "READER_FIELD_MISSING_DEFAULT_VALUE" in schemas(url, "check", "s", file, *more, code=1)[0]
    assert "READER_FIELD_MISSING_DEFAULT_VALUE" in schemas(url, "register", "s", file, code=1)[1]
    for subject, name, body, more in (
        ("i.proto", "i.proto", proto("message I {}"), ()), ("t", "t.json", json_schema({}), ("--normalize",)),
        ("m", "m.proto", proto('import "i.proto"; message M { I i = 1; }'), ("--reference", "i.proto")),
    ):
        (site.work / name).write_text(body["schema"])
        schemas(url, "register", subject, site.work / name, *more)
    assert "reference i.proto=i.proto@1" in schemas(url, "show", "m")[1]


def mistakes(site: Site) -> None:
    url, missing = site.url("registry"), site.work / "missing.avsc"
    for words, data, code, said in (
        (("register", "s", "-", "--type", "avro"), b"{", 1, "42201"), (("register", "s", "-"), b"{}", 2, "--type"),
        (("register", "s", "-", "--type", "avro"), b" ", 2, "empty"), (("check", "s", missing), b"", 2, "missing.avsc"),
        (("show", "s"), b"", 3, "40401"), (("show", "s", "one"), b"", 2, "latest"),
        (("list", "--user", "a"), b"", 2, "--password"), (("list", "--ca-file", missing), b"", 2, "https"),
    ):
        assert said in schemas(url, *words, code=code, data=data)[1], words
    assert "hidden" not in schemas(url.replace("//", "//a:hidden@"), "list", code=2)[1]
    schemas(url.removeprefix("http://"), "list", code=2)
    assert "not from a schema registry" in schemas(f"http://127.0.0.1:{site.node().second_port}", "list", code=3)[1]
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        schemas(f"http://127.0.0.1:{closed.getsockname()[1]}", "list", code=3)
    escapes = "\x1b[2J\x9b\u202e\r"
    write(site, [version(escapes, 1, 1, {"schema": escapes + "x"} | using(escapes, escapes))])
    for command in ("list", "list --json", "show --id 1", "show --id 1 --json"):
        printed = "".join(schemas(url, *command.split()))
        assert "[2J" in printed and printed.isascii() and not re.search("[\x1b\r]", printed), printed


def older_registry(_: Site) -> None:
    """One that knows neither the check against all versions nor any field but `schema`."""
    class Older(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            is_known = self.path.startswith("/apis/compatibility/subjects/s/versions/latest?") and len(body) == 1
            self.send_response(200 if is_known else 404)
            self.end_headers()
            self.wfile.write(b'{"is_compatible": false}' if is_known else b"Not Found")
    with HTTPServer(("127.0.0.1", 0), Older) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/apis/"
        same(schemas(url, "check", "s", "-", "--type", "avro", data=b'"int"', code=1)[0], "incompatible\n")
        server.shutdown()


def logins(site: Site) -> None:
    Registry(site).add("s", avro("a"))
    url, trust = site.url("registry"), ("--ca-file", site.authority)
    whole, secret, token, store = site.identity("reader"), *(site.work / name for name in ("secret", "token", "p12"))
    secret.write_text(password("reader") + "\r\n", "utf-16")
    token.write_text(bearer("reader").split()[1] + "\n")
    must("openssl", "pkcs12", "-export", "-in", whole, "-passout", f"pass:{password('reader')}", "-out", store)
    for words, variables in (
        (("--user", "reader", "--password", password("reader")), {}),
        (("--user", "reader", "--password-file", secret), {}),
        (("--user", "reader"), {"OTTLA_REGISTRY_PASSWORD": password("reader")}), (("--token-file", token), {}),
        ((), {"OTTLA_REGISTRY_TOKEN": token.read_text()}), (("--cert-file", whole), {}),
        (("--cert-file", whole.with_suffix(".crt"), "--key-file", whole.with_suffix(".key")), {}),
        (("--cert-file", store, "--key-password-file", secret), {}),
    ):
        same(schemas(url, "list", *trust, *words, code=0, data=b"", **variables)[0], "s\n")
    assert "--user" in schemas(url, "list", *trust, code=3)[1]
    assert "certificate" in schemas(url, "list", "--token-file", token, code=3)[1]
    assert "--ca-file" in schemas(url, "list", "--ca-file", token, code=2)[1]
    assert "40301" in schemas(url, "show", "s", *trust, "--user", "nobody", "--password", password("nobody"), code=3)[1]


def listening_sockets(broker: Broker) -> int:
    """How many TCP ports the process listens on."""
    own = {os.readlink(link) for link in Path(f"/proc/{broker.pid}/fd").iterdir()}
    rows = [line.split() for table in ("tcp", "tcp6") if (path := Path("/proc/net", table)).exists()
            for line in path.read_text().splitlines()]
    return sum(row[3] == "0A" and f"socket:[{row[9]}]" in own for row in rows)


def variables(work: Path) -> None:
    # The console would listen only while no other broker has its default port.
    broker = Broker(Target.from_env(), work, {"ottla.console.listener": ""})
    url = f"http://127.0.0.1:{free_ports(1)[0]}"

    def given(**values: str) -> Broker:
        broker.env = {f"SCHEMA_REGISTRY_{name}": value for name, value in values.items()}
        return broker
    with given(URL=url, PORT=url.replace("http", "tcp"), SERVICE_HOST="127.0.0.1", SSL_CA_LOCATION="ca.pem"):
        assert listening_sockets(broker) == 2 and "SCHEMA_REGISTRY" not in broker.log.read_text()
    with given(LISTENERS=url, HOST_NAME="registry.example", KAFKASTORE_TOPIC="mine", SCHEMA_COMPATIBILITY_LEVEL="full",
               MODE_MUTABILITY="false", KAFKASTORE_BOOTSTRAP_SERVERS=broker.bootstrap, DEBUG="true"):
        web = Web(url)
        same(web.get("/config", headers={"Host": "registry.example"}).ok(), {"compatibilityLevel": "FULL"})
        web.put("/mode", {"mode": "READONLY"}).refused(42205)
        web.post("/subjects/s/versions", avro("a")).ok()
        same(must(os.environ["OTTLA_BIN"], "topics", "--bootstrap-server", broker.bootstrap, "--list").count("mine"), 1)
        same((listening_sockets(broker), broker.log.read_text().count("SCHEMA_REGISTRY_DEBUG")), (3, 1))
    for name, value in {"AUTHENTICATION_METHOD": "BASIC", "SSL_KEYSTORE_LOCATION": "store.jks",
                        "LISTENERS": url.replace("http", "https")}.items():
        try:
            with given(**{"LISTENERS": url, name: value}):
                raise AssertionError(f"it has started with {name}={value}")
        except RuntimeError:
            assert re.search(f"SCHEMA_REGISTRY_{name}|ottla.registry.listener", broker.log_tail(1)), broker.log_tail(3)


def test_commands(work: Path, report: Report) -> None:
    """The command and the variables."""
    for check in (files_and_verdicts, mistakes, older_registry, logins):
        with report.check(f"commands/{check.__name__}"), Site(work / check.__name__, tls=check is logins) as site:
            check(site)
    with report.check("commands/variables"):
        variables(work / "variables")


def script_of(heading: str, site: Site) -> str:
    """The commands under a heading of the manual, with the addresses of this site."""
    section = MANUAL.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    script = "".join(re.findall(r"```bash\n(.*?)```", section, re.DOTALL))
    return script.replace("localhost:9092", site.bootstrap).replace("localhost:8081", site.url("registry")[7:])


def follow(script: str, site: Site) -> str:
    """Runs commands of the manual; what they print."""
    tools = "".join(f'{name}.sh() {{ "{HERE.parents[1]}/kafka/tool" {name} "$@"; }}\n'
                    for name in ("kafka-acls", "kafka-console-producer"))
    ottla = f'ottla() {{ [ "$1" != schemas ] || set -- "$@" --url {site.url("registry")}; "$OTTLA_BIN" "$@"; }}\n'
    printed = must("bash", "-euo", "pipefail", "-c", f'cd "{site.work}"\n{tools}{ottla}{script}')
    log(printed[-1500:])
    return printed


def test_manual(work: Path) -> None:
    """Every command of the manual."""
    if missing := [program for program in ("curl", "jq", "java", "mvn") if not shutil.which(program)]:
        raise Unavailable(f"{missing[0]} is not installed")
    with Site(work / "first") as first, Site(work / "second") as second:
        start = script_of("Enabling the registry", first).strip().removeprefix("ottla")
        assert start and start in " ".join(first.node().target.command(first.node())), start
        printed = follow(script_of("From the command line", first), first)
        assert "address\norders-value\n" in printed and "refused:" in printed and "NONE\ncompatible\n" in printed
        assert printed.endswith("Soft-deleted version 1 of subject refunds-value.\n")
        assert "InvalidRecordException" in follow(script_of("Validation in the broker", first), first)
        same(consume(first, "orders"), [])
        Registry(first).add(":.x:a/b", proto("message M {}"))
        copying = script_of("Migrating to and from another registry", second)
        follow(copying.replace("http://old-registry:8081", first.url("registry")), second)
        old, new = (Registry(site).read("/schemas?subjectPrefix=:*:") for site in (first, second))
        same([one | {"ts": 0} for one in new], [one | {"ts": 0} for one in old])
        same(Registry(second).add("new", avro("a")), 1 + max(one["id"] for one in old))
    login = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    users = f'{login} username="admin" password="admin-secret" user_admin="admin-secret" user_alice="alice-secret"'
    settings = {"listener.name.clients.plain.sasl.jaas.config": f'{users} user_reader="reader-secret";'}
    with Site(work / "secured", 1, settings, secured=True) as site:
        (site.work / "admin.properties").write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
                                                    f"sasl.jaas.config={users};\n")
        assert "refused, as it should be" in follow(script_of("Authentication and authorization", site), site)
        same(Registry(site).read("/subjects"), ["notes-value"])
