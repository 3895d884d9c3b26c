"""Debian's Prometheus, as a process that scrapes the nodes of a cluster."""

import json
import shutil
import subprocess
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from harness import toolchain
from harness.broker import free_ports
from harness.cluster import Cluster
from harness.report import Unavailable
from harness.waiting import LIMIT_S, until

DOCS = Path(__file__).resolve().parents[3] / "docs"
RULES = DOCS / "prometheus" / "alerts.yml"


def program(name: str) -> str:
    """`prometheus` or `promtool`: where scripts/test unpacks it, or on the path."""
    found = shutil.which(name, path=toolchain.cache() / "tools" / "prometheus") or shutil.which(name)
    if not found:
        raise Unavailable(f"{name} is not installed (scripts/test fetches it on Debian)")
    return found


class Prometheus:
    """Scrapes every second as job `ottla`, and evaluates the alerts."""

    def __init__(self, work: Path, cluster: Cluster) -> None:
        (self.port,) = free_ports(1)
        self.work = work / "prometheus"
        self.work.mkdir(parents=True)
        self.targets = [{"targets": [f"127.0.0.1:{node.second_port}"]} for node in cluster.nodes]

    def __enter__(self) -> "Prometheus":
        settings = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(RULES)],
                    "scrape_configs": [{"job_name": "ottla", "static_configs": self.targets}]}
        (self.work / "settings.yml").write_text(json.dumps(settings))
        command = [program("prometheus"), "--config.file=settings.yml", "--storage.tsdb.path=data",
                   f"--web.listen-address=127.0.0.1:{self.port}"]
        with open(self.work / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=self.work, stdout=log, stderr=log)
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def get(self, path: str, **parameters: str) -> Any:
        """The data of an answer of the HTTP API."""
        address = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        with urllib.request.urlopen(address, timeout=LIMIT_S) as answer:
            return json.load(answer)["data"]

    def values(self, query: str) -> list[float]:
        """The value of every series that a query returns."""
        return [float(series["value"][1]) for series in self.get("query", query=query)["result"]]

    def await_scrapes(self) -> None:
        """Waits until every node has been scraped."""
        def scraped() -> bool:
            try:
                return self.values("sum(up)") == [len(self.targets)]
            except OSError:
                return False

        until("Prometheus scrapes every node", scraped)

    def await_value(self, query: str, value: float) -> None:
        """Waits until a query returns this number and no other."""
        until(f"{query} is {value}", lambda: self.values(query), lambda seen: seen == [value])
