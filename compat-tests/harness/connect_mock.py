"""A mock of a Kafka Connect worker's REST API on 127.0.0.1, for what a real worker does not do on request."""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

# The status, the body (bytes, or else JSON) and further headers.
Response = tuple[int, Any, dict[str, str]]


class _Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_: object) -> None:
        """The broker closes the connection of a request that has timed out."""


class MockWorker:
    """Serves `connectors`, and accepts every change without applying it."""

    def __init__(self) -> None:
        self.connectors: dict[str, Any] = {}
        self.kafka_cluster_id: str | None = None
        # The method and the path of each request, as they were sent; and the values of its Authorization header.
        self.requests: list[str] = []
        self.authorizations: set[str | None] = set()
        # Requests wait while this is cleared.
        self.responsive = threading.Event()
        self.responsive.set()
        # Given the method and the path, returns the response, or None for the usual one.
        self.override: Callable[[str, str], Response | None] = lambda _method, _path: None
        mock = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                mock.requests.append(f"{self.command} {self.path}")
                mock.authorizations.add(self.headers["Authorization"])
                mock.responsive.wait()
                status, body, headers = mock.override(self.command, self.path) or mock.respond(self.command, self.path)
                data = body if isinstance(body, bytes) else json.dumps(body).encode()
                self.send_response(status)
                for name, value in {"Content-Length": str(len(data)), **headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

            do_PUT = do_POST = do_GET

            def log_message(self, *_: object) -> None:
                pass

        self._server = _Server(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def add(self, name: str, config: dict[str, str] | None = None, trace: str | None = None) -> None:
        """Adds a sink with one task, which has failed if it has a trace."""
        running = {"state": "RUNNING", "worker_id": "worker-1:8083"}
        task = {"id": 0, **running, **({"state": "FAILED", "trace": trace} if trace else {})}
        self.connectors[name] = {
            "status": {"name": name, "type": "sink", "connector": running, "tasks": [task]},
            "info": {"name": name, "config": {"connector.class": "org.example.MockSink", **(config or {})}},
        }

    def changes(self) -> list[str]:
        """The requests that are not reads."""
        return [request for request in self.requests if not request.startswith("GET ")]

    def respond(self, method: str, path: str) -> Response:
        """The response of a healthy worker."""
        match [unquote(segment) for segment in path.partition("?")[0].split("/")[1:]]:
            case [""]:
                return 200, {"kafka_cluster_id": self.kafka_cluster_id}, {}
            case ["connectors"]:
                return 200, self.connectors, {}
            case ["connectors", name, "status"] if name in self.connectors:
                return 200, self.connectors[name]["status"], {}
            case ["connectors", name, "topics"] if name in self.connectors:
                return 200, {name: {"topics": []}}, {}
            case ["connectors", name, *_] if name in self.connectors and method != "GET":
                return 202, b"", {}
        return 404, {"error_code": 404, "message": "not found"}, {}

    def __enter__(self) -> "MockWorker":
        threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.responsive.set()
        self._server.shutdown()
        self._server.server_close()
