"""Four client libraries authenticate with tickets from the KDC: every AES type, with and without pre-authentication."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kdc import AES_TYPES, REALM, Kdc

from harness import toolchain
from harness.sasl import SaslBroker, ottla, properties
from harness.stores import must

HERE = Path(__file__).resolve().parent
USERS = {f"{kind}-{number}": number for number in AES_TYPES for kind in ("with", "without")}


def test_java(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    files = [properties(work / user, {**kdc.client(ottla_broker.address(f"AES{number}"), user, f"aes{number}"),
                                      "client.id": f"java {user}"}) for user, number in USERS.items()]
    with logins_of("java", kdc, ottla_broker):
        must(Path(os.environ["OTTLA_KAFKA_SCRIPTS"]) / "tool", HERE / "Logins.java", *files,
             env={"JAVA_OPTS": kdc.java_options})


def test_kcat(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    with logins_of("kcat", kdc, ottla_broker):
        for user, number in USERS.items():
            settings = properties(work / "kcat.properties", {
                "security.protocol": "SASL_PLAINTEXT", "sasl.mechanisms": "GSSAPI",
                "sasl.kerberos.service.name": f"aes{number}", "sasl.kerberos.min.time.before.relogin": "0",
                "broker.address.family": "v4", "message.timeout.ms": "60000"})
            must("kcat", "-F", settings, "-b", ottla_broker.address(f"AES{number}"), "-P", "-t", "logins",
                 text=f"kcat {user}\n", env={**kdc.tools_env, **kdc.kinit(user, work / user)})


@pytest.mark.parametrize("library", ["franz-go", "sarama"])
def test_go(kdc: Kdc, ottla_broker: SaslBroker, library: str) -> None:
    program = toolchain.go_program(HERE / "go")
    with logins_of(library, kdc, ottla_broker):
        for user, number in USERS.items():
            must(program, library, ottla_broker.address(f"AES{number}"), f"aes{number}", user, REALM, kdc.keytab(user),
                 f"{library} {user}", env=kdc.env)


@contextmanager
def logins_of(library: str, kdc: Kdc, broker: SaslBroker) -> Iterator[None]:
    """The block must produce one record per user, with a ticket and a session key of that user's encryption type."""
    ottla("topics", "create", "logins", "--if-not-exists", "-B", broker.bootstrap)
    logged = len(kdc.log())
    yield
    lines = ottla("consume", "logins", "--until", "end", "--json", "-B", broker.bootstrap).splitlines()
    values = [json.loads(line)["value"] for line in lines]
    assert [it for it in values if it.startswith(library)] == [f"{library} {user}" for user in USERS]
    issued = re.findall(r"TGS_REQ .* tkt=\S+\((\d+)\), ses=\S+\((\d+)\)}, (\S+)@", kdc.log()[logged:])
    assert set(issued) == {(str(number), str(number), user) for user, number in USERS.items()}
