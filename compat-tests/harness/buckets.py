"""Places for the tier: versitygw, moto and a folder, and a proxy that makes an S3 server fail.

Invariants: everything listens on loopback and has dummy keys; a server ends with the `with` that started it.
"""

import glob
import hashlib
import hmac
import http.client
import os
import re
import socket
import ssl
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

from harness import toolchain
from harness.broker import free_ports
from harness.waiting import LIMIT_S, until

VERSITYGW = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"
BUCKET, PREFIX, KEY, SECRET = "tier", "ottla", "dummy-key", "dummy-secret"
NO_BODY = hashlib.sha256().hexdigest()


def versitygw() -> Path:
    """The program. Its first build takes minutes."""
    toolchain.need("go")
    with toolchain.entry("versitygw", extra=VERSITYGW) as (folder, fresh):
        if fresh:
            toolchain.run(["go", "install", VERSITYGW], folder, {"GOBIN": str(folder), "GOTOOLCHAIN": "auto"})
    return folder / "versitygw"


def moto() -> Path:
    """The program."""
    return Path(toolchain.python_with("moto", Path(__file__).with_name("moto.txt"))).with_name("moto_server")


@dataclass
class Store:
    """A bucket that exists. `port` is that of its S3 server, `folder` is where its objects are files."""

    port: int | None
    folder: Path | None

    def settings(self, proxy: "FaultProxy | None" = None) -> dict[str, str]:
        """What a node needs to use it, perhaps through a proxy."""
        if self.port is None:
            return {"ottla.tier.url": f"file://{self.folder}"}
        return {"ottla.tier.url": f"s3://{BUCKET}/{PREFIX}",
                "ottla.tier.endpoint": proxy.address if proxy else f"http://127.0.0.1:{self.port}",
                "ottla.tier.credentials": "keys", "ottla.tier.access.key.id": KEY,
                "ottla.tier.secret.access.key": SECRET}

    def objects(self, kind: str = "") -> dict[str, int]:
        """The sizes of the objects by their names behind the prefix; only those in a folder `kind`, such as packs."""
        found: dict[str, int] = {}
        if self.folder:
            # versitygw removes a folder with its last object, at which Path.glob fails.
            for file in map(Path, glob.glob(f"{glob.escape(str(self.folder))}/*/*/*")):
                try:
                    found[str(file.relative_to(self.folder))] = file.stat().st_size
                except FileNotFoundError:
                    pass  # deleted between the listing and the look
        after: list[str] = [] if self.folder else [""]
        while after:
            query = f"continuation-token={quote(after[0], safe='')}&" if after[0] else ""
            page = self.ask("GET", f"{query}list-type=2")
            sizes = re.findall(rf"<Key>{PREFIX}/(.*?)</Key>.*?<Size>(\d+)</Size>", page, re.S)
            found.update((name, int(size)) for name, size in sizes)
            after = re.findall("<NextContinuationToken>(.+?)</", page)
        return {name: size for name, size in found.items() if not kind or f"/{kind}/" in name}

    def ask(self, method: str, query: str = "") -> str:
        """A signed request for the bucket itself, which must succeed."""
        now, host = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), f"127.0.0.1:{self.port}"
        headers = {"host": host, "x-amz-content-sha256": NO_BODY, "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
        request = "\n".join([method, f"/{BUCKET}", query, *map(":".join, headers.items()), "", names, NO_BODY])
        signed = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        key = f"AWS4{SECRET}".encode()
        for part in (*scope.split("/"), signed):
            key = hmac.digest(key, part.encode(), "sha256")
        headers["authorization"] = (f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, "
                                    f"Signature={key.hex()}")
        connection = http.client.HTTPConnection(host, timeout=LIMIT_S)
        connection.request(method, f"/{BUCKET}?{query}".rstrip("?"), headers=headers)
        with connection.getresponse() as answer:
            text = answer.read().decode()
        connection.close()
        assert answer.status == 200, text
        return text


@contextmanager
def serving(command: list[object], port: int, log: Path) -> Iterator[None]:
    """Runs a server, which knows nothing of the caller's environment and its credentials."""
    env = {"PATH": os.environ["PATH"], "HOME": str(log.parent), "AWS_EC2_METADATA_DISABLED": "true",
           "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    with open(log, "ab") as out:
        process = subprocess.Popen(list(map(str, command)), env=env, stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def listens() -> bool:
        assert process.poll() is None, f"{command[0]} has ended: {log.read_text()[-600:]}"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        until(f"{command[0]} listens", listens)
        yield
    finally:
        process.kill()
        process.wait()


@contextmanager
def store(kind: str, work: Path) -> Iterator[Store]:
    """An empty bucket of the kind `versitygw`, `moto` or `folder`."""
    data = work / "bucket"
    data.mkdir(parents=True)
    if kind == "folder":
        yield Store(None, data)
        return
    (port,) = free_ports(1)
    command: list[object]
    if kind == "versitygw":
        command = [versitygw(), "--port", f"127.0.0.1:{port}", "--access", KEY, "--secret", SECRET, "--quiet",
                   "--keep-alive", "posix", data]
        found = Store(port, data / BUCKET / PREFIX)
    else:
        command, found = [moto(), "-H", "127.0.0.1", "-p", port], Store(port, None)
    with serving(command, port, work / f"{kind}.log"):
        found.ask("PUT")
        yield found


@dataclass
class Request:
    """What the proxy has been asked. The names of headers are in small letters."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes

    def is_for(self, method: str, kind: str = "packs") -> bool:
        """True for such a request for an object in the folder `kind`."""
        return self.method == method and f"/{kind}/" in self.path.split("?")[0]


# What becomes of a request: None passes it on; a status and a body are the answer; "away" closes the connection at
# once, "lost" after the request was carried out; "short" and "wrong" cut off the body or change its bytes.
Fault = None | str | tuple[int, str]
SLOW_DOWN: Fault = (503, "<Error><Code>SlowDown</Code></Error>")
NO_SUCH_KEY: Fault = (404, "<Error><Code>NoSuchKey</Code></Error>")


class FaultProxy(ThreadingHTTPServer):
    """Asks `fault` about every request. That may also wait, and the request is then carried out late."""

    request_queue_size = 128

    def __init__(self, behind: Store, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", free_ports(1)[0]), Relay)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.address = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.behind = behind
        self.fault: Callable[[Request], Fault] = lambda _: None
        self.delay_s = 0.0
        # Requests by their method, and those that `fault` has spoilt under "spoilt".
        self.counts: Counter[str] = Counter()
        # Method and path of what the store has carried out.
        self.done: list[tuple[str, str]] = []
        # The path and a hash of the body of each PUT among them.
        self.written: set[tuple[str, int]] = set()

    def heal(self) -> None:
        """Passes every further request on."""
        self.fault = lambda _: None

    def handle_error(self, *_: object) -> None:
        """A broker that is killed, or has given up, breaks its connections."""

    def __enter__(self) -> "FaultProxy":
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Relay(BaseHTTPRequestHandler):
    """One connection to the proxy."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: FaultProxy

    def relay(self) -> None:
        """Answers one request."""
        proxy, length = self.server, int(self.headers.get("content-length", 0))
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, self.path, headers, self.rfile.read(length))
        proxy.counts[request.method] += 1
        time.sleep(proxy.delay_s)
        fault = proxy.fault(request) if len(request.body) == length else "away"
        proxy.counts["spoilt"] += fault is not None
        self.close_connection = fault in ("away", "lost", "short")
        if isinstance(fault, tuple):
            status, headers, body = fault[0], {}, fault[1].encode()
        elif fault != "away":
            status, headers, body = self.pass_on(request)
        if fault in ("away", "lost"):
            return
        self.send_response_only(status)
        for name, value in {**headers, "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        if fault == "wrong":
            # Single bytes throughout, so that every part that has a checksum of its own is hit.
            changed = bytearray(body)
            changed[100::997] = bytes(byte ^ 1 for byte in body[100::997])
            body = bytes(changed)
        self.wfile.write(body[:len(body) // 2] if fault == "short" else body)

    def pass_on(self, request: Request) -> tuple[int, dict[str, str], bytes]:
        """The answer of the store. The request keeps its `Host`, which is signed."""
        connection = http.client.HTTPConnection("127.0.0.1", self.server.behind.port, timeout=LIMIT_S)
        try:
            connection.request(request.method, request.path, request.body or None, request.headers)
            answer = connection.getresponse()
            headers = {name.lower(): value for name, value in answer.getheaders()
                       if name.lower() not in ("connection", "transfer-encoding")}
            if answer.status < 300:
                if request.method == "PUT":
                    self.server.written.add((request.path, hash(request.body)))
                self.server.done.append((request.method, request.path))
            return answer.status, headers, answer.read()
        finally:
            connection.close()

    do_GET = do_PUT = do_POST = do_DELETE = relay
