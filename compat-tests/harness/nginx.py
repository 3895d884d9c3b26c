"""Debian's nginx as a reverse proxy that ends TLS, with the settings that the manual names.

With `OTTLA_NGINX` set to the program, `harness.web.Site` puts it before the console and the REST proxy of every node.
"""

import os
import subprocess
import tempfile
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from socket import socket

from harness import toolchain
from harness.broker import free_ports
from harness.stores import KEY, must
from harness.waiting import until

PROGRAM = os.environ.get("OTTLA_NGINX", "")
_UPSTREAMS: dict[str, str] = {}
CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    {folders}
    ssl_certificate {identity};
    ssl_certificate_key {identity}.key;
    client_max_body_size 0;
    proxy_buffering off;
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-Proto $scheme;
    {servers}
}}
"""


def install() -> Path:
    """The program, unpacked into the cache. Installing the package would start a server on port 80."""
    toolchain.need("apt-get", "dpkg-deb")
    with toolchain.entry("nginx") as (folder, fresh):
        if fresh:
            download = "apt-get download nginx || { apt-get update && apt-get download nginx; }"
            toolchain.run(["sh", "-c", download], folder)
            toolchain.run(["dpkg-deb", "--extract", max(folder.glob("nginx_*.deb")), folder], folder)
    return Path(folder) / "usr" / "sbin" / "nginx"


@cache
def certificate() -> Path:
    """The self-signed certificate of all proxies of this process. Its key lies beside it."""
    file = Path(tempfile.mkdtemp(prefix="nginx-", dir=os.environ.get("OTTLA_WORK"))) / "nginx.pem"
    must("openssl", "req", "-x509", *KEY, "-keyout", f"{file}.key", "-out", file, "-subj", "/CN=localhost",
         "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
    os.environ["CURL_CA_BUNDLE"] = str(file)
    return file


def upstream_of(url: str) -> str:
    """The address behind a proxy of this process. Any other address is returned as it is."""
    return _UPSTREAMS.get(url, url)


class Nginx:
    """Serves each `host:port` of `upstreams` on a port of its own, below `prefix`. `urls` has their addresses."""

    def __init__(self, upstreams: list[str], prefix: str = "", program: str = PROGRAM) -> None:
        folder = Path(tempfile.mkdtemp(dir=certificate().parent))
        ports = dict(zip(upstreams, free_ports(len(upstreams))))
        self.urls: Mapping[str, str] = {name: f"https://127.0.0.1:{port}{prefix}" for name, port in ports.items()}
        _UPSTREAMS.update({url: f"http://{name}" for name, url in self.urls.items()})
        # With a path in `proxy_pass`, nginx would decode `%2F` in names.
        strip = f"if ($request_uri ~ ^{prefix}(/.*)) {{ proxy_pass http://UPSTREAM$1; }}"
        location = f"location {prefix}/ {{ {strip if prefix else 'proxy_pass http://UPSTREAM;'} }}"
        servers = [f"server {{ listen 127.0.0.1:{port} ssl; {location.replace('UPSTREAM', name)} }}"
                   for name, port in ports.items()]
        folders = [f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")]
        text = CONFIGURATION.format(folders=" ".join(folders), identity=certificate(), servers="\n".join(servers))
        (folder / "nginx.conf").write_text(text)
        command = ["setpriv", "--pdeathsig", "KILL", program, "-p", str(folder), "-c", "nginx.conf", "-e", "error.log"]
        self.process = subprocess.Popen(command, cwd=folder)

        def is_listening() -> bool:
            assert self.process.poll() is None, (folder / "error.log").read_text()
            with socket() as probe:
                return probe.connect_ex(("127.0.0.1", ports[upstreams[-1]])) == 0

        until("nginx", is_listening)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
