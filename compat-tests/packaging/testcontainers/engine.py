"""A stand-in for the part of the Docker Engine API that the Kafka modules of Testcontainers use, on a Unix socket.

Invariants: the only images are the tags that docker/build gives, and nothing is pulled. A request that the stand-in
does not implement fails the case.
"""

import contextlib
import json
import os
import re
import secrets
import socketserver
import struct
import threading
import time
from collections.abc import Callable, Iterator
from functools import cache
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Self
from urllib.parse import parse_qsl, unquote, urlsplit

from container import DOCKER
from harness.stores import must
from runtime import Container, Json

VERSION = {"Version": "28.0.0", "ApiVersion": "1.48", "MinAPIVersion": "1.24", "Os": "linux", "Arch": "amd64"}
SYSTEM = {"ServerVersion": VERSION["Version"], "OperatingSystem": "stand-in", "OSType": "linux", "NCPU": 2,
          "Architecture": "x86_64", "MemTotal": 2**32, "IndexServerAddress": "", "Labels": [], "Runtimes": {}}
STDOUT, STDERR = 1, 2


@cache
def image_tags() -> list[str]:
    """The tags of a release image."""
    (alias,) = re.findall(r"^alias=(\S+)$", (DOCKER / "build").read_text(), re.MULTILINE)
    return [f"ottla:{must(os.environ['OTTLA_BIN'], '--version').split()[1]}", alias]


class Engine(socketserver.ThreadingUnixStreamServer):
    """Serves requests while its `with` block runs, and then stops its containers."""

    daemon_threads = True

    def __init__(self, work: Path) -> None:
        self.work, self.host = work, f"unix://{work}/engine.sock"
        self.containers: dict[str, Container] = {}
        self.executions: dict[str, Json] = {}
        self.unsupported: list[str] = []
        (work / "hosts").write_text("127.0.0.1 localhost\n")
        super().__init__(str(work / "engine.sock"), Request)

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
        for container in self.containers.values():
            container.stop()
        assert not self.unsupported, f"the stand-in does not implement {self.unsupported}"

    def logs(self) -> str:
        """The end of each container's log."""
        return "\n".join(f"--- {it.hostname}\n{it.log.read_text()[-2000:]}" for it in self.containers.values())


class Request(BaseHTTPRequestHandler):
    """One request. Every response closes its connection, which also ends a stream."""

    protocol_version = "HTTP/1.1"
    server: Engine

    def dispatch(self) -> None:
        url = urlsplit(self.path)
        self.query = dict(parse_qsl(url.query))
        line = f"{self.command} {re.sub(r'^/v[0-9.]+', '', unquote(url.path))}"
        # Node.js keeps the body of this request open, as the standard input of the command.
        chunks = self.chunks()
        self.body = next(chunks, b"") if line.startswith("POST /exec/") else b"".join(chunks)
        for pattern, handle in ROUTES.items():
            if found := re.fullmatch(pattern, line):
                with contextlib.suppress(ConnectionError):  # a client stops following a log by disconnecting
                    handle(self, *found.groups())
                return
        self.server.unsupported.append(line)
        self.reply({"message": f"not implemented: {line}"}, 501)

    do_GET = do_POST = do_PUT = do_DELETE = dispatch

    def log_message(self, *_: object, **__: object) -> None:
        """Logs nothing."""

    def inspect_image(self, name: str) -> None:
        if name in image_tags():
            self.reply({"Id": "sha256:" + "0" * 64, "RepoTags": image_tags(), "Created": "2026-01-01T00:00:00Z",
                        "Os": "linux", "Architecture": "amd64", "Config": {}})
        else:
            self.reply({"message": f"No such image: {name}"}, 404)

    def create(self) -> None:
        config = json.loads(self.body)
        if config["Image"] not in image_tags():
            return self.inspect_image(config["Image"])
        container = Container(self.server.work, config)
        self.server.containers[container.id] = container
        return self.reply({"Id": container.id, "Warnings": []}, 201)

    def start(self, container: str) -> None:
        self.server.containers[container].start()
        self.reply(None, 204)

    def stop(self, container: str) -> None:
        self.server.containers[container].stop(float(self.query.get("t", 0)))
        self.reply(None, 204)

    def put_archive(self, container: str) -> None:
        self.server.containers[container].extract(self.body, self.query["path"])
        self.reply(None)

    def logs(self, name: str) -> None:
        """All output counts as standard output."""
        container = self.server.containers[name]
        wants_stdout, follows = (self.query.get(key, "").lower() in ("1", "true") for key in ("stdout", "follow"))
        self.begin_stream()
        with open(container.log, "rb") as log:
            while wants_stdout:
                is_last = not (follows and container.is_running())
                self.send_frame(STDOUT, log.read())
                if is_last:
                    break
                time.sleep(0.05)
        self.send_chunk(b"")

    def create_execution(self, container: str) -> None:
        name = secrets.token_hex(32)
        self.server.executions[name] = {"ID": name, "ContainerID": container, "Cmd": json.loads(self.body)["Cmd"]}
        self.reply({"Id": name}, 201)

    def start_execution(self, name: str) -> None:
        execution = self.server.executions[name]
        result = self.server.containers[execution["ContainerID"]].execute(execution["Cmd"])
        execution |= {"Running": False, "ExitCode": result.returncode}
        self.begin_stream()
        self.send_frame(STDOUT, result.stdout)
        self.send_frame(STDERR, result.stderr)
        self.send_chunk(b"")

    def chunks(self) -> Iterator[bytes]:
        if self.headers.get("Transfer-Encoding") != "chunked":
            yield self.rfile.read(int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(), 16):
            yield self.rfile.read(size + 2)[:-2]
        self.rfile.readline()

    def reply(self, value: object, status: int = 200) -> None:
        body = b"" if value is None else json.dumps(value).encode()
        self.begin(status, {"Content-Type": "application/json", "Content-Length": str(len(body))})
        self.wfile.write(body)

    def begin_stream(self) -> None:
        self.begin(200, {"Content-Type": "application/vnd.docker.multiplexed-stream", "Transfer-Encoding": "chunked"})

    def begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {**headers, "Connection": "close"}.items():
            self.send_header(name, value)
        self.end_headers()

    def send_frame(self, stream: int, data: bytes) -> None:
        if data:
            self.send_chunk(struct.pack(">BxxxI", stream, len(data)) + data)

    def send_chunk(self, data: bytes) -> None:
        self.wfile.write(b"%x\r\n%b\r\n" % (len(data), data))


ROUTES: dict[str, Callable[..., None]] = {
    "GET /_ping": lambda request: request.reply("OK"),
    "GET /version": lambda request: request.reply(VERSION),
    "GET /info": lambda request: request.reply(SYSTEM),
    "GET /images/json": lambda request: request.reply([]),
    "GET /images/(.+)/json": Request.inspect_image,
    # All containers are on one bridge, so a network is only a name.
    "POST /networks/create": lambda request: request.reply({"Id": secrets.token_hex(32)}, 201),
    r"DELETE /networks/\w+": lambda request: request.reply(None, 204),
    # Without Ryuk, Java cleans up when it exits.
    "GET /(?:containers/json|networks)": lambda request: request.reply([]),
    "POST /(?:networks|volumes|images)/prune": lambda request: request.reply({}),
    "POST /containers/create": Request.create,
    r"GET /containers/(\w+)/json": lambda request, name: request.reply(request.server.containers[name].inspect()),
    r"POST /containers/(\w+)/start": Request.start,
    r"POST /containers/(\w+)/(?:stop|kill)": Request.stop,
    r"DELETE /containers/(\w+)": Request.stop,
    r"PUT /containers/(\w+)/archive": Request.put_archive,
    r"GET /containers/(\w+)/logs": Request.logs,
    r"POST /containers/(\w+)/exec": Request.create_execution,
    r"POST /exec/(\w+)/start": Request.start_execution,
    r"GET /exec/(\w+)/json": lambda request, name: request.reply(request.server.executions[name]),
}
