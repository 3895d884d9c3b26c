"""Workers that are slow, unreachable or misbehave; permissions; and the broker's settings."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import islice
from pathlib import Path
from urllib.parse import urlencode

from harness.broker import free_ports
from harness.connect_mock import MockWorker, Response
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site, basic, segment
from stage import MARKUP, Tab
from topic_data import create

FORM = "application/x-www-form-urlencoded"
TRACE = "org.example.SinkException: cannot use db-secret\n\tat org.example.MockSink.start(MockSink.java:1)\n"


def _unreachable() -> str:
    return f"http://127.0.0.1:{free_ports(1)[0]}"


def _responding(method: str, response: Response) -> Callable[[str, str], Response | None]:
    return lambda requested, _path: response if requested == method else None


def test_without_workers_the_setting_is_named(work: Path) -> None:
    with Site(work, secured=True) as site, Tab(url=site.url("console") + "/") as tab:
        for words in ([], ["describe", "a"], ["restart", "a"]):
            assert "set ottla.connect.urls" in site.ottla("connect", *words, code=1)
        tab.go("connect")
        tab.shows("No Kafka Connect workers are configured", "ottla.connect.urls=")
        tab.audit("connect-disabled")


def test_a_slow_worker_delays_no_other_page(work: Path, report: Report) -> None:
    """One user has 100 Connect pages open. Every other page completes while those that were admitted still wait."""
    with MockWorker() as slow, MockWorker() as healthy:
        slow.add("slow-sink")
        healthy.add("healthy-sink")
        settings = {"ottla.connect.urls": slow.url, "ottla.connect.timeout.ms": "25000",
                    "ottla.connect.cluster.healthy.urls": healthy.url,
                    "ottla.connect.cluster.down.urls": _unreachable()}
        with Site(work, 3, settings, secured=True) as site, ThreadPoolExecutor(100) as pool:
            create(3, "orders", on=site)
            console = site.web("console", 2)
            paths = ["/", "/topics", "/topics/orders/records", "/groups", "/clients", "/connect?cluster=healthy",
                     "/connect/connector?cluster=healthy&name=healthy-sink", "/connect?cluster=down"]

            def slowest_s() -> float:
                times = []
                for path in paths:
                    began = time.monotonic()
                    assert console.get(path).status == 200, path
                    times.append(time.monotonic() - began)
                return max(times)

            slowest_s()
            report.figure("slowest-page-before", round(slowest_s() * 1000), "ms")
            slow.responsive.clear()
            pages = [pool.submit(site.web("console", 2).get, "/connect/connector?cluster=default&name=slow-sink")
                     for _ in range(100)]
            # One principal gets 51 of the 64 places.
            rejected = set(islice(as_completed(pages, LIMIT_S), 49))
            assert {page.result().status for page in rejected} == {429}
            report.figure("slowest-page-while-51-wait", round(slowest_s() * 1000), "ms")
            assert "healthy-sink" in site.ottla("connect", "list", "--cluster", "healthy")
            waiting = set(pages) - rejected
            assert not any(page.done() for page in waiting)
            assert len(slow.requests) == 4, "the others wait in the broker"
            slow.responsive.set()
            assert {page.result().status for page in waiting} == {200}


def test_failover_and_unavailable_clusters(work: Path) -> None:
    with MockWorker() as hanging, MockWorker() as healthy, MockWorker() as other:
        healthy.add("sink")
        hanging.responsive.clear()
        other.responsive.clear()
        settings = {"ottla.connect.urls": f"{_unreachable()},{hanging.url},{healthy.url}",
                    "ottla.connect.basic.auth.user.info": "monitor:monitor-secret",
                    "ottla.connect.cluster.slow.urls": other.url, "ottla.connect.cluster.slow.timeout.ms": "300",
                    "ottla.connect.cluster.down.urls": _unreachable()}
        with Site(work, settings=settings, secured=True) as site, Tab(url=site.url("console") + "/") as tab:
            assert "add --cluster with one of: default, down, slow" in site.ottla("connect", "pause", "sink", code=1)
            assert "there is no Connect cluster" in site.ottla("connect", "list", "--cluster", healthy.url, code=1)
            for verb in ("describe", "pause", "resume", "restart"):
                site.ottla("connect", verb, "sink", "--cluster", "default")
            assert healthy.changes() == ["PUT /connectors/sink/pause", "PUT /connectors/sink/resume",
                                         "POST /connectors/sink/restart?includeTasks=true&onlyFailed=false"]
            assert len(hanging.requests) == 1, "the worker that responded is tried first"

            errors = site.ottla("connect", code=1)
            assert "no response within 300 ms (ottla.connect.cluster.slow.timeout.ms)" in errors, errors
            assert re.search("Connect cluster down: .*refused", errors), errors
            assert (healthy.authorizations, other.authorizations) == ({basic("monitor")}, {None})
            tab.go("connect")
            tab.shows("Connect cluster down are unknown", "Connect cluster slow are unknown", "MockSink")
            tab.audit("connect-unavailable")
            with tab.refused(502):
                tab.go("connect/connector?cluster=slow&name=sink")
            tab.shows("no response within 300 ms")


def test_bad_responses_are_errors_that_quote_nothing(work: Path) -> None:
    with MockWorker() as worker, MockWorker() as elsewhere:
        worker.add("sink")
        settings = {"ottla.connect.urls": worker.url, "ottla.connect.basic.auth.user.info": "monitor:monitor-secret",
                    "ottla.connect.timeout.ms": "25000"}
        with Site(work, settings=settings) as site:
            for response, expected in [
                ((307, b"", {"Location": f"{elsewhere.url}/connectors"}), "redirects are not followed"),
                ((302, b"", {"Location": "/elsewhere"}), "redirects are not followed"),
                ((401, {"message": "monitor-secret"}, {}), "check ottla.connect.basic.auth.user.info"),
                ((500, {"message": "db-secret"}, {}), "HTTP status 500"),
                ((200, {"sink": "db-secret"}, {}), "is not that of Kafka Connect"),
                ((200, b" " * (65 << 20), {}), "exceeds the limit"),
            ]:
                worker.override = _responding("GET", response)
                error = site.ottla("connect", code=1)
                assert expected in error and "-secret" not in error, error
            assert not elsewhere.requests and "GET /elsewhere" not in worker.requests

            for response, expected in [
                ((409, {"message": "db-secret"}, {}), "rebalancing"),
                ((202, b"", {"Content-Length": "9"}), "may or may not have taken effect"),
                ((204, b"", {}), "restart each task separately"),
            ]:
                worker.override = _responding("POST", response)
                worker.requests.clear()
                error = site.ottla("connect", "restart", "sink", code=1)
                assert expected in error and "-secret" not in error, error
                assert len(worker.changes()) == 1, "a change is not retried"
            until("the log", lambda: re.findall("administrative change: (sent|requested)", site.node().log.read_text()),
                  lambda found: found == ["sent", "requested"])
            assert "-secret" not in site.node().log.read_text()


def test_names_stay_text_and_reach_no_other_path(work: Path) -> None:
    names = [MARKUP, "a/tasks/0", "a b?c#d%2F", "line\nbreak\x1b[2J\u202e", "--json"]
    unaddressable = ["..", ".", "../admin/loggers", "a/../b"]
    with MockWorker() as worker, Site(work, settings={"ottla.connect.urls": worker.url}, secured=True) as site:
        for name in names + unaddressable:
            worker.add(name, {name: "x", "topics": name}, f"org.example.SinkException: {name}")
        console = site.web("console")
        for name in names + unaddressable:
            response = console.post(f"/connect/pause?{urlencode({'name': name})}", b"", kind=FORM)
            assert response.status == (303 if name in names else 400), response
        assert worker.changes() == [f"PUT /connectors/{segment(name)}/pause" for name in names]
        for shown in (site.ottla("connect"), site.ottla("connect", "describe", names[3]), site.node().log.read_text()):
            assert not re.search("\x1b\\[2J|\u202e|line\nbreak.*sink", shown), shown
        with Tab(url=site.url("console") + "/") as tab:
            tab.go("connect")
            tab.audit("connect-names")
            for number, link in enumerate((MARKUP, "..", r"line\nbreak\u{1b}[2J\u{202e}")):
                tab.go("connect")
                tab.press(link)
                tab.shows("Task 0 failed")
                tab.audit(f"connector-name-{number}")
            tab.press("Restart task 0")
            tab.shows("accepted the request")
            assert worker.changes()[-1] == f"POST /connectors/{segment(names[3])}/tasks/0/restart"

        # As behind a proxy that decodes slashes.
        worker.add("a")
        worker.requests.clear()
        worker.override = lambda method, path: worker.respond(method, path.replace("%2F", "/"))
        assert "cannot restart" in site.ottla("connect", "restart", "a/tasks/0", code=1)
        assert not worker.changes() and not [it for it in worker.requests if ".." in it]


def test_permissions(work: Path) -> None:
    with MockWorker() as worker, Site(work, settings={"ottla.connect.urls": worker.url}, secured=True) as site:
        worker.add("sink", {"topics": "orders", "db.password": "db-secret"}, TRACE)
        assert "Describe permission on the cluster" in site.ottla("connect", user="nobody", code=1)
        assert not worker.requests
        shown = site.ottla("connect", "describe", "sink", user="reader")
        assert "SinkException: cannot use [hidden]" in shown and "orders" in shown and "-secret" not in shown
        for verb in ("pause", "resume", "restart"):
            assert "Alter permission on the cluster" in site.ottla("connect", verb, "sink", user="reader", code=1)
        assert b"Restart" not in site.web("console", user="reader").get("/connect/connector?name=sink").body
        assert not worker.changes()

        site.allow("nobody", "DESCRIBE", "CLUSTER")
        found = json.loads(site.ottla("connect", "describe", "sink", "--json", user="nobody"))
        assert found["tasks"] == [{"id": 0, "state": "FAILED", "worker": "worker-1:8083"}]
        assert (found["config"], found["topics"], found["group"]) == (None, [], None)
        site.allow("nobody", "ALTER", "CLUSTER")
        site.ottla("connect", "pause", "sink", user="nobody")
        logged = 'administrative change: requested to pause connector "sink" in Connect cluster default.*User:nobody'
        until("the log", lambda: re.search(logged, site.node().log.read_text()))
        for key in ("ottla.connect.urls", "ottla.connect.cluster.new.urls"):
            assert "dynamically" in site.ottla("configs", "set", "--cluster", f"{key}={worker.url}", code=1)


def test_the_lag_of_foreign_workers_is_unknown(work: Path) -> None:
    with MockWorker() as worker, Site(work, settings={"ottla.connect.urls": worker.url}) as site:
        worker.add("sink", {"topics": "orders"})
        site.ottla("produce", "orders", given=b"a\nb\n")
        site.ottla("groups", "seek", "connect-sink", "--topic", "orders", "--to", "earliest", "--yes")
        until("the lag", lambda: json.loads(site.ottla("connect", "--json"))["connectors"][0]["lag"] == 2)
        worker.add("sink", {"consumer.override.bootstrap.servers": "another:9092"})
        assert json.loads(site.ottla("connect", "--json"))["connectors"][0]["lag"] is None
        worker.add("sink")
        worker.kafka_cluster_id = "another"
        assert json.loads(site.ottla("connect", "--json"))["connectors"][0]["lag"] is None
        assert "another Kafka cluster" in site.ottla("connect", "describe", "sink")


def test_a_slow_restart_and_disabled_topic_tracking(work: Path) -> None:
    def respond(method: str, path: str) -> Response | None:
        # As a worker that waits for a hanging task to stop.
        time.sleep(1.5 if method == "POST" else 0)
        return (403, {}, {}) if path.endswith("/topics") else None

    with MockWorker() as worker:
        worker.add("sink", {"region": "north", "zone": "south"})
        worker.override = respond
        settings = {"ottla.connect.urls": worker.url, "ottla.connect.timeout.ms": "1000",
                    "ottla.connect.visible.keys": "region"}
        with Site(work, settings=settings) as site:
            assert "accepted" in site.ottla("connect", "restart", "sink", "--task", "0")
            shown = site.ottla("connect", "describe", "sink")
            assert "topic.tracking.enable" in shown and "north" in shown and "south" not in shown, shown


def test_invalid_settings_fail_startup(work: Path) -> None:
    secure = _unreachable().replace("http:", "https:")
    for lines, expected in [
        ([f"urls={secure.replace('//', '//monitor:monitor-secret@')}"], "line 1 of server.properties"),
        ([f"urls={secure}", "ssl.truststore.location=missing.pem"], "invalid ottla.connect.ssl.* settings"),
    ]:
        (work / "server.properties").write_text("".join(f"ottla.connect.{line}\n" for line in lines))
        command = [os.environ["OTTLA_BIN"], "dev", "--free-ports", "--exit-with-parent", "--config=server.properties"]
        ended = subprocess.run(command, cwd=work, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        assert ended.returncode and expected in ended.stderr and "-secret" not in ended.stderr, ended.stderr
