"""Kafka's Connect worker, with mutual TLS and Basic authentication, through `ottla connect` and the console."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from harness.broker import free_ports
from harness.stores import KEY, must
from harness.waiting import until
from harness.web import Site, Web, basic
from playwright.sync_api import expect
from process import JavaProcess
from stage import MARKUP, NARROW, WIDE, Tab
from topic_data import create

AUTHENTICATION = "org.apache.kafka.connect.rest.basic.auth.extension"
# Every password of these tests ends so.
SECRET = re.compile(r"\w-secret")


@dataclass
class Deployment:
    """A secured broker, and a worker that only the tests and that broker can use."""

    site: Site
    worker: Web
    worker_id: str

    def create_sink(self, name: str, topic: str, **config: str) -> Path:
        """Creates a sink, whose task fails until the directory of the returned file exists."""
        create(1, topic, on=self.site)
        self.site.ottla("produce", topic, given=b"a\nb\nc\n")
        file = self.site.work / f"out-{topic}" / "lines"
        config = {"connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "topics": topic,
                  "file": str(file), **config}
        until("the connector", lambda: self.worker.post("/connectors", {"name": name, "config": config}),
              lambda response: response.status == 201)
        self.await_task(name, "FAILED")
        return file

    def await_task(self, name: str, state: str) -> None:
        """Waits until the worker itself reports this state."""
        def states() -> list[str]:
            connector = self.worker.get("/connectors?expand=status").ok().get(name)
            return [task["state"] for task in connector["status"]["tasks"]] if connector else []
        until(f"a task that is {state}", states, lambda found: found == [state])

    def describe(self, name: str, user: str = "admin") -> Any:
        """The output of `ottla connect describe --json`."""
        return json.loads(self.site.ottla("connect", "describe", name, "--json", user=user))


def _worker_settings(site: Site, port: int) -> dict[str, str]:
    client = dict(line.split("=", 1) for line in site.client_properties().read_text().splitlines())
    return {
        **{f"{prefix}{key}": value for prefix in ("", "consumer.", "producer.") for key, value in client.items()},
        **{f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")},
        **{f"{kind}.storage.replication.factor": "1" for kind in ("config", "offset", "status")},
        **{f"{kind}.storage.partitions": "1" for kind in ("offset", "status")},
        **{f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")},
        "group.id": "workers", "offset.flush.interval.ms": "200", "plugin.discovery": "service_load",
        "listeners": f"https://127.0.0.1:{port}", "rest.advertised.listener": "https",
        "listeners.https.ssl.keystore.type": "PKCS12",
        "listeners.https.ssl.keystore.location": str(site.work.parent / "worker.p12"),
        "listeners.https.ssl.keystore.password": "store-secret", "listeners.https.ssl.key.password": "store-secret",
        "listeners.https.ssl.client.auth": "required", "listeners.https.ssl.truststore.type": "PKCS12",
        "listeners.https.ssl.truststore.location": str(site.work.parent / "worker.p12"),
        "listeners.https.ssl.truststore.password": "store-secret",
        "rest.extension.classes": f"{AUTHENTICATION}.BasicAuthSecurityRestExtension",
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
    }


@pytest.fixture(scope="module")
def deployment() -> Iterator[Deployment]:
    work = Path(os.environ["OTTLA_WORK"]) / "real"
    work.mkdir()
    key, certificate = work / "worker.key", work / "worker.pem"
    must("openssl", "req", "-x509", *KEY, "-keyout", key, "-out", certificate, "-subj", "/CN=worker",
         "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1")
    must("openssl", "pkcs12", "-export", "-in", certificate, "-inkey", key, "-out", work / "worker.p12",
         "-passout", "pass:store-secret")
    identity = work / "identity.pem"
    identity.write_text(key.read_text() + certificate.read_text())
    (work / "users").write_text("monitor=monitor-secret\n")
    (work / "jaas").write_text(
        f'KafkaConnect {{ {AUTHENTICATION}.PropertyFileLoginModule required file="{work / "users"}"; }};')
    down, port = free_ports(2)
    settings = {"ottla.connect.urls": f"https://127.0.0.1:{down},https://127.0.0.1:{port}",
                "ottla.connect.basic.auth.user.info": "monitor:monitor-secret", "ottla.connect.timeout.ms": "25000",
                "ottla.connect.ssl.truststore.location": str(certificate),
                "ottla.connect.ssl.keystore.location": str(work / "worker.p12"),
                "ottla.connect.ssl.keystore.password": "store-secret",
                "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0"}
    with Site(work / "site", settings=settings, secured=True) as site:
        process = JavaProcess("worker", "org.apache.kafka.connect.cli.ConnectDistributed", _worker_settings(site, port),
                              work)
        process.start(f"-Djava.security.auth.login.config={work / 'jaas'}")
        worker = Web(f"https://127.0.0.1:{port}", basic("monitor"), certificate, identity)

        def is_ready() -> bool:
            assert process.process.poll() is None, process.log_tail()
            with suppress(OSError):
                return worker.get("/health").status == 200
            return False

        try:
            until("the worker", is_ready, limit_s=300)
            assert Web(worker.url, None, certificate, identity).get("/connectors").status == 401
            yield Deployment(site, worker, f"127.0.0.1:{port}")
        finally:
            process.kill()
        assert not SECRET.search(site.node().log.read_text())


def test_cli_shows_and_restarts_a_failed_task(deployment: Deployment) -> None:
    site = deployment.site
    file = deployment.create_sink("orders-sink", "orders")
    listed = site.ottla("connect")
    assert re.search(rf"orders-sink +default +sink +1 task failed +0/1 +- +{deployment.worker_id}", listed), listed
    described = site.ottla("connect", "describe", "orders-sink")
    for text in ("Task 0 failed.", f"Caused by: java.nio.file.NoSuchFileException: {file}", "FileStreamSinkTask.start(",
                 "ottla connect restart --failed orders-sink"):
        assert text in described, described
    assert deployment.describe("orders-sink")["topics"] == [{"name": "orders", "lag": None}]

    file.parent.mkdir()
    assert "accepted the request" in site.ottla("connect", "restart", "orders-sink", "--failed")
    until("the records in the file", lambda: file.exists() and file.read_text() == "a\nb\nc\n")
    until("no lag", lambda: deployment.describe("orders-sink")["lag"] == 0)
    assert re.search(r"orders-sink +default +sink +running +1/1 +0 ", site.ottla("connect", "list"))
    assert "Nothing was restarted" in site.ottla("connect", "restart", "orders-sink", "--failed")
    assert "no such task" in site.ottla("connect", "restart", "orders-sink", "--task", "1", code=1)
    assert "does not exist" in site.ottla("connect", "pause", "missing", code=1)
    (logged,) = re.findall('administrative change: .*"orders-sink".*', site.node().log.read_text())
    assert "restart the failed" in logged and "User:admin" in logged


def test_pause_resume_and_lag_of_an_overridden_group(deployment: Deployment) -> None:
    site = deployment.site
    file = deployment.create_sink("audit-sink", "audit", **{"consumer.override.group.id": "auditors"})
    file.parent.mkdir()
    site.ottla("connect", "restart", "audit-sink", "--task", "0")
    until("no lag", lambda: deployment.describe("audit-sink")["lag"] == 0)
    site.ottla("connect", "pause", "audit-sink")
    deployment.await_task("audit-sink", "PAUSED")
    site.ottla("produce", "audit", given=b"x\n" * 7)
    until("the lag", lambda: deployment.describe("audit-sink")["topics"] == [{"name": "audit", "lag": 7}])
    assert deployment.describe("audit-sink")["group"] == "auditors"
    until("the listed lag", lambda: re.search(r"audit-sink +default +sink +paused +0/1 +7 ", site.ottla("connect")))
    site.ottla("connect", "resume", "audit-sink")
    until("no lag", lambda: deployment.describe("audit-sink")["lag"] == 0)

    # The task opens its file again only if it is restarted.
    file.unlink()
    site.ottla("connect", "restart", "audit-sink")
    until("the restarted task", file.exists)


def test_a_source_shows_its_topics(deployment: Deployment) -> None:
    file = deployment.site.work / "source"
    file.write_text("line\n")
    config = {"connector.class": "FileStreamSource", "file": str(file), "topic": "lines"}
    until("the connector", lambda: deployment.worker.put("/connectors/source/config", config).status < 300)
    deployment.await_task("source", "RUNNING")
    found = until("the topic", lambda: deployment.describe("source"), lambda it: it["topics"])
    assert (found["type"], found["group"], found["topics"]) == ("source", None, [{"name": "lines", "lag": None}])


@pytest.mark.parametrize("width", ["desktop", "phone"])
def test_console_shows_and_restarts_a_failed_task(deployment: Deployment, width: str) -> None:
    name = f"{width} {MARKUP}"
    file = deployment.create_sink(name, width, **{"db.password": "db-secret"})
    viewport = NARROW if width == "phone" else WIDE
    with Tab(url=deployment.site.url("console") + "/") as tab:
        tab.page.get_by_role("link", name="Kafka Connect").click()
        tab.shows("1 task failed")
        tab.audit("connect")
        tab.page.set_viewport_size(viewport)
        expect(tab.row(name).get_by_text("1 task failed")).to_be_in_viewport(ratio=1)
        tab.press(name)
        expect(tab.page.get_by_role("alert")).to_contain_text("Task 0 failed")
        expect(tab.page.get_by_text(f"NoSuchFileException: {file}").first).to_be_in_viewport()
        expect(tab.page.get_by_role("button", name="Restart failed")).to_be_in_viewport(ratio=1)
        tab.page.get_by_text("Stack trace").click()
        expect(tab.page.get_by_text("FileStreamSinkTask.start(")).to_be_visible()
        tab.shows(deployment.worker_id, "db.password[hidden]")
        assert not SECRET.search(tab.page.content())
        tab.audit("connector-failed")
        tab.page.set_viewport_size(viewport)

        file.parent.mkdir()
        tab.page.get_by_role("button", name="Restart failed" if width == "phone" else "Restart task 0").click()
        tab.shows("Kafka Connect accepted the request to restart")
        until("the records in the file", lambda: file.exists() and file.read_text() == "a\nb\nc\n")
        expect(tab.page.locator("#summary .badge")).to_have_text("running")
        expect(tab.page.get_by_role("region", name="Topics").get_by_role("cell")).to_have_text([width, "0"])
        expect(tab.page.get_by_role("alert")).to_have_count(0)
        tab.audit("connector-running")
        tab.page.set_viewport_size(viewport)
        for button, state in (("Pause", "PAUSED"), ("Resume", "RUNNING")):
            tab.press(button)
            deployment.await_task(name, state)


def test_traces_of_a_real_worker_show_no_secret(deployment: Deployment) -> None:
    site = deployment.site
    (site.work / "provided").write_text(f"path={site.work}/missing/provided-secret\n")
    echoed = {"url": f"jdbc:postgresql://app:url-secret@db/{site.work}",
              "jaas": f'{site.work}/missing/Module required password="jaas-secret";',
              "provider": f"${{file:{site.work}/provided:path}}"}
    for name, file in echoed.items():
        deployment.create_sink(name, name, file=file)
        assert SECRET.search(deployment.worker.get(f"/connectors/{name}/status").body.decode()), "nothing to remove"
        page = site.web("console").get(f"/connect/connector?name={name}").body.decode()
        for shown in (site.ottla("connect", "describe", name), json.dumps(deployment.describe(name)), page):
            assert "NoSuchFileException" in shown and not SECRET.search(shown), shown
    assert "ottla.connect.provider.messages.enable" in site.ottla("connect", "describe", "provider")
    settings = site.ottla("configs", "describe", "--broker", "1")
    assert "ottla.connect.basic.auth.user.info" in settings and not SECRET.search(settings)


def test_unusual_names_reach_their_own_connector(deployment: Deployment) -> None:
    """Every name is described. The worker accepts no slash, percent sign or dot segment in a path."""
    site = deployment.site
    deployment.create_sink("plain", "plain").parent.mkdir()
    for number, name in enumerate(["a.b c+d?e#f&g", "żółw", "plain/tasks/0", "plain;x", "50%", ".."]):
        file = deployment.create_sink(name, f"unusual-{number}")
        assert "NoSuchFileException" in deployment.describe(name)["tasks"][0]["trace"], name
        file.parent.mkdir()
        if name not in ("plain/tasks/0", "50%", ".."):
            site.ottla("connect", "restart", name, "--failed")
            deployment.await_task(name, "RUNNING")
        else:
            assert "URL" in site.ottla("connect", "restart", name, "--failed", code=1)
    assert deployment.describe("plain")["tasks"][0]["state"] == "FAILED"
