"""Logins with Amazon MSK's IAM. A proxy on loopback takes them, and AWS's own libraries say what they must be.

A signature covers its time to the second, so each message is compared with that of a library at the same second.
"""

import base64
import json
import os
import struct
import subprocess
from pathlib import Path
from typing import Any

from mirror import site, stage
from proxy import API_VERSIONS, Proxy, Request

from harness import toolchain
from harness.raw_client import encode
from harness.waiting import LIMIT_S

HERE = Path(__file__).parent / "iam"
HANDSHAKE, AUTHENTICATE = 17, 36
REGION = "eu-west-1"
KEYS = {"AWS_ACCESS_KEY_ID": "DUMMYKEY", "AWS_SECRET_ACCESS_KEY": "dummy/secret+key", "AWS_REGION": REGION,
        "AWS_EC2_METADATA_DISABLED": "true"}
TOKEN = {"AWS_SESSION_TOKEN": "dummy/token+with=signs"}
JSON_LOGIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=AWS_MSK_IAM
sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler
"""
BEARER_LOGIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler
"""
# Prints the token of AWS's signer for Python, with its clock fixed at the first argument.
PYTHON_SIGNER = """
import datetime, sys, botocore.auth
from aws_msk_iam_sasl_signer.MSKAuthTokenProvider import generate_auth_token
botocore.auth.get_current_datetime = lambda *_: datetime.datetime.strptime(sys.argv[1], "%Y%m%dT%H%M%SZ")
print(generate_auth_token(sys.argv[2])[0])
"""


class IamProxy(Proxy):
    """Accepts every login, and keeps its message."""

    def __init__(self) -> None:
        super().__init__()
        self.messages: list[bytes] = []
        self.on_request, self.on_answer = self._take, self._accept_login

    def _take(self, request: Request) -> bytes:
        if request.key == AUTHENTICATE:
            self.messages.append(request.frame[request.body + 3:])
        if request.key not in (HANDSHAKE, AUTHENTICATE):
            return request.frame
        return struct.pack(">hh", API_VERSIONS, 0) + request.frame[4:8] + encode("str", "proxy")

    def _accept_login(self, request: Request, answer: bytes) -> bytes:
        if request.key == HANDSHAKE:
            return answer[:4] + bytes(6)
        if request.key == AUTHENTICATE:
            said = b'{"version":"2020_10_22","request-id":"1"}' if b"2020_10_22" in request.frame else b""
            return answer[:4] + struct.pack(">hh", 0, -1) + encode("bytes", said) + bytes(8)
        return answer


def check(work: Path, lines: str, variables: dict[str, str]) -> "subprocess.CompletedProcess[str]":
    """Runs `ottla migrate check` with these properties, and only these variables of AWS."""
    (work / "msk.properties").write_text(lines)
    return subprocess.run([os.environ["OTTLA_BIN"], "migrate", "check", work / "msk.properties"], text=True,
                          env=environment(work, variables), capture_output=True, timeout=LIMIT_S, check=False)


def environment(home: Path, variables: dict[str, str]) -> dict[str, str]:
    """One in which no library finds real keys."""
    return {"PATH": os.environ["PATH"], "HOME": str(home), **variables}


def url_of(token: str) -> str:
    """The signed URL in a token, without the name of the program."""
    assert "=" not in token
    return base64.urlsafe_b64decode(token + "==").decode().split("&User-Agent=")[0]


def test_iam_messages_equal_those_of_aws(work: Path) -> None:
    """Both mechanisms, with and without a session token."""
    python = toolchain.python_with("msk-signer", HERE / "requirements.txt")
    classes, proxy = toolchain.java_classes(HERE, "4.4.0"), IamProxy()
    with stage(work, proxy=proxy) as (source, _target, mirror):
        source.create("orders")
        for variables in (KEYS, KEYS | TOKEN):
            env = environment(work, variables)
            checked = check(work, f"{mirror.lines}\n{BEARER_LOGIN}", variables)
            assert checked.returncode == 0 and "IAM policies" in checked.stdout, checked
            head, rest = proxy.messages[-1].decode().split("auth=Bearer ")
            url = url_of(rest.removesuffix("\x01\x01"))
            command = [python, "-c", PYTHON_SIGNER, url.split("X-Amz-Date=")[1][:16], REGION]
            theirs = subprocess.run(command, env=env, capture_output=True, text=True, timeout=LIMIT_S, check=True)
            assert (head, url) == ("n,,\x01", url_of(theirs.stdout.strip()))

            with subprocess.Popen(["java", "-cp", classes, "Signer", "127.0.0.1"], env=env, text=True,
                                  stdout=subprocess.PIPE) as signer:
                try:
                    assert signer.stdout and signer.stdout.readline() and signer.stdout.readline()
                    assert check(work, f"{mirror.lines}\n{JSON_LOGIN}", variables).returncode == 0
                    ours = _fields(proxy.messages[-1])
                    same_second = (it for it in map(_fields, signer.stdout) if it["x-amz-date"] >= ours["x-amz-date"])
                    assert (expected := next(same_second)) == ours, (expected, ours)
                finally:
                    signer.kill()


def _fields(message: str | bytes) -> Any:
    fields = json.loads(message)
    assert fields.pop("user-agent")
    return fields


def test_mirror_logs_in_with_iam(work: Path) -> None:
    """With keys in its settings, or with those of the broker's environment. Mistakes name their setting."""
    proxy, ours = IamProxy(), site(work / "target")
    ours.node().prefix = ["env", *(f"{key}={value}" for key, value in KEYS.items())]
    with stage(work, target=ours, proxy=proxy) as (source, _target, mirror):
        source.create("orders")
        source.write("orders", 5)
        mistakes = {"sasl.aws.credentials=keys": "sasl.aws.access.key.id", "sasl.aws.regoin=x": "sasl.aws.regoin",
                    "sasl.aws.credentials=file\nsasl.aws.credentials.file=/keys":
                        "cannot read credentials from a custom file",
                    'sasl.jaas.config=IAMLoginModule required awsRoleArn="x";': "awsRoleArn"}
        for lines, words in mistakes.items():
            assert words in mirror.define(more=JSON_LOGIN + lines, code=1)
        assert "AWS_ACCESS_KEY_ID" in check(work, f"{mirror.lines}\n{JSON_LOGIN}", {}).stderr
        assert not proxy.messages
        mirror.start(JSON_LOGIN)
        mirror.await_level("orders")
        assert _fields(proxy.messages[-1])["x-amz-credential"].startswith("DUMMYKEY/")
        own = "sasl.aws.access.key.id=OTHER\nsasl.aws.secret.access.key=dummy\nsasl.aws.region=us-east-2"
        mirror.define("--alter", JSON_LOGIN + own)
        source.write("orders", 5)
        mirror.stop()
        mirror.await_same("orders")
        assert _fields(proxy.messages[-1])["x-amz-credential"].split("/")[::2] == ["OTHER", "us-east-2", "aws4_request"]
