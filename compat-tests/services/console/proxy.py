"""A reverse proxy that serves a console below a path prefix, as nginx does with `proxy_pass http://host/`."""

import contextlib
import http.client
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PREFIX = "/ops/kafka"
OF_ONE_HOP = ("connection", "transfer-encoding", "content-length")


class Proxy(ThreadingHTTPServer):
    """`strips`: it takes the prefix off. Otherwise it passes the path on, and names the console in Host."""

    daemon_threads = True

    def __init__(self, console: str = "", strips: bool = True) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.console, self.strips = console, strips
        self.url = f"http://127.0.0.1:{self.server_address[1]}{PREFIX}/"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Forwarder(BaseHTTPRequestHandler):
    """One request. Its response is passed on as it comes, and a response that breaks off stays broken."""

    server: Proxy
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.close_connection = True
        if not self.path.startswith(PREFIX):
            self.send_error(404, "a link has left the prefix")
            return
        headers = {name: value for name, value in self.headers.items() if self.server.strips or name != "Host"}
        path = self.path.removeprefix(PREFIX) if self.server.strips else self.path
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        behind = http.client.HTTPConnection(self.server.console, timeout=120)
        with contextlib.closing(behind), contextlib.suppress(OSError, http.client.HTTPException):
            behind.request(self.command, path or "/", body or None, headers)
            response = behind.getresponse()
            self.send_response_only(response.status)
            kept = [(name, value) for name, value in response.getheaders() if name.lower() not in OF_ONE_HOP]
            for name, value in [*kept, ("Transfer-Encoding", "chunked"), ("Connection", "close")]:
                self.send_header(name, value)
            self.end_headers()
            while piece := response.read1():
                self.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
            self.wfile.write(b"0\r\n\r\n")

    do_POST = do_GET

    def log_message(self, format: str, *args: object) -> None:
        pass
