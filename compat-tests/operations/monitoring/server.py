"""Debian's Prometheus, as a process that scrapes the nodes of a cluster."""

import json
import math
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from harness import toolchain
from harness.broker import Broker, free_ports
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
    """Scrapes the nodes of each job, and evaluates the alerts."""

    def __init__(self, work: Path, jobs: Mapping[str, Sequence[Broker]], interval_s: int = 1) -> None:
        (self.port,) = free_ports(1)
        self.work = work / "prometheus"
        self.work.mkdir(parents=True)
        self.targets = {job: [f"127.0.0.1:{node.second_port}" for node in nodes] for job, nodes in jobs.items()}
        self.interval = f"{interval_s}s"

    def __enter__(self) -> "Prometheus":
        jobs = [{"job_name": job, "static_configs": [{"targets": targets}]} for job, targets in self.targets.items()]
        settings = {"global": {"scrape_interval": self.interval, "evaluation_interval": self.interval},
                    "rule_files": [str(RULES)], "scrape_configs": jobs}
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
                return self.values("sum(up)") == [sum(map(len, self.targets.values()))]
            except OSError:
                return False

        until("Prometheus scrapes every node", scraped)

    def await_value(self, query: str, value: float) -> None:
        """Waits until a query returns this number and no other."""
        until(f"{query} is {value}", lambda: self.values(query), lambda seen: seen == [value])

    def check_panels(self, job: str, has_section: Callable[[str], bool]) -> None:
        """Every query in these sections of the dashboard returns a number."""
        section = ""
        queries = []
        for panel in json.loads((DOCS / "grafana" / "dashboard.json").read_text())["panels"]:
            if panel["type"] == "row":
                section = panel["title"]
            elif has_section(section):
                queries += [target["expr"] for target in panel["targets"]]
        assert queries, "the dashboard has no such section"
        for query in queries:
            filled = query.replace("$job", job).replace("$__rate_interval", "1m")
            until(f"{filled} has data", partial(self.values, filled), lambda seen: any(map(math.isfinite, seen)))
