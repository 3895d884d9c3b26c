"""`ottla policies`, and the tools and services that change topics for a user."""

import json
import os
from pathlib import Path

from confluent_kafka import TopicPartition
from governed import DAY_MS, accepted, create, enforce, output, policy, topics

from harness import admin_requests
from harness.broker import Broker, Target
from harness.operated import RECORDS, produce
from harness.stores import must
from harness.waiting import until
from harness.web import Site

FORM = "application/x-www-form-urlencoded"


def test_commands(site: Site) -> None:
    def policies(words: str, code: int = 0) -> str:
        return site.ottla("policies", *words.split(), code=code)

    assert json.loads(policies("--json")) == []
    assert "nothing was checked" in policies("check", 1)
    create(site, "wide", {"retention.ms": "-1"}, partitions=3)
    create(site, "fine")
    policies("create p --topics .* --partitions ..2 --range retention.ms=1h..7d --allow cleanup.policy=delete "
             "--allow cleanup.policy=compact")
    rules = {"retention.ms": {"min": 3_600_000, "max": 7 * DAY_MS},
             "cleanup.policy": {"allowed": ["delete", "compact"]}}
    assert json.loads(policies("show p --json")) == policy("p", ".*", partitions={"max": 2}, settings=rules)
    assert "partitions must be at most 2" in policies("ls")
    for words, code, says in (
        ("add p --topics x", 1, "already exists"),
        ("create q", 2, "--topics"),
        ("create q --topics x --partitions many", 2, "MIN..MAX"),
        ("create q --topics (x", 1, "policy q: topics: invalid regular expression"),
        ("create q --topics x --range retention=1..2", 1, "unknown topic setting retention"),
        ("set q --partitions 1", 1, "does not exist"),
        ("set p", 1, "nothing to change"),
        ("set p --unset segment.ms", 1, "no such rule"),
        ("delete p", 1, "--yes"),
        ("check", 1, "checked 2 topics and found 2 violations"),
    ):
        assert says in policies(words, code), words
    found = json.loads(output(site, "policies", "check", "--json"))["violations"]
    assert [(it["topic"], it["rule"]) for it in found] == [("wide", "partitions"), ("wide", "retention.ms")]
    policies("alter p --partitions ..3 --unset retention.ms")
    assert "2 topics" in policies("check")
    # A setting that Kafka lacks is not among those that a topic describes by default.
    policies("create fast --topics fine --allow ottla.ack.from.memory=true")
    policies("check fast", 1)
    policies("check p")
    site.ottla("configs", "set", "--cluster", "ottla.ack.from.memory=true")
    policies("check fast")
    for name in ("p", "fast"):
        policies(f"rm {name} --yes")
    assert json.loads(policies("list --json")) == []


def test_permissions(work: Path) -> None:
    with Site(work, secured=True) as site:
        site.ottla("topics", "create", "t")
        site.ottla("policies", "create", "hidden-rule", "--topics", "t", "--partitions", "..2")
        for words in ("list", "delete hidden-rule --yes"):
            assert "AUTHORIZATION_FAILED" in site.ottla("policies", *words.split(), user="nobody", code=1)
        page = site.web("console", user="nobody").get("/topics")
        assert page.status == 200 and b"hidden-rule" not in page.body and b"topic policies" not in page.body, page
        site.allow("nobody", "DESCRIBE_CONFIGS", "CLUSTER")
        site.allow("nobody", "DESCRIBE", "TOPIC", "t")
        assert "incomplete" in site.ottla("policies", "check", user="nobody", code=1)
        assert "AUTHORIZATION_FAILED" in site.ottla("policies", "delete", "hidden-rule", "--yes", user="nobody", code=1)


def test_rest_proxy(site: Site) -> None:
    create(site, "t", partitions=2)
    enforce(site, policy("p", ".*", partitions={"min": 2, "max": 2}, settings={"retention.ms": {"min": DAY_MS}},
                         deletion_protection=True))
    rest = site.rest()
    path = f"/v3/clusters/{rest.get('/v3/clusters').ok()['data'][0]['cluster_id']}/topics"
    rest.post(path, {"topic_name": "new", "partitions_count": 3}).refused(40002, "policy p: partitions")
    rest.call("PATCH", f"{path}/t", {"partitions_count": 3}).refused(40002, "policy p: partitions")
    rest.put(f"{path}/t/configs/retention.ms", {"value": "1"}).refused(40002, "policy p: retention.ms")
    rest.delete(f"{path}/t").refused(40002, "deletion protection")
    produced = rest.post("/topics/new", {"records": [{"value": 1}]}, kind="application/vnd.kafka.json.v2+json")
    produced.refused(40002, "topic policy")
    assert topics(site) == {"t": 2}


def test_console(site: Site) -> None:
    console = site.web("console")
    create(site, "t")
    produce(site.bootstrap, "t")
    assert b"Topic policies" not in console.get("/topics").body
    enforce(site, policy("strict", "t|new", partitions={"max": 1}, settings={"segment.ms": {"min": DAY_MS}},
                         deletion_protection=True),
            policy("markup", "<img src=x>"))
    listed, own = console.get("/topics").body, console.get("/topics/t/settings").body
    assert b"strict" in listed and b"&lt;img src=x&gt;" in listed and b"<img src=x>" not in listed
    assert b"partitions must be at most 1" in own and b"markup" not in own
    for path, form, says in (
        ("/new-topic", b"name=new&partitions=2", b"would violate policy strict"),
        ("/topics/t/add-partitions", b"total=2", b"would violate policy strict"),
        ("/topics/t/settings/segment.ms", b"value=1", b"would violate policy strict"),
        ("/topics/t/delete-records", b"starts=0:1", b"protects against deletion"),
        ("/topics/t/delete", b"name=t", b"deletion protection from policy strict"),
    ):
        page = console.post(path, form, kind=FORM)
        assert page.status == 400 and says in page.body, page
    assert topics(site) == {"t": 1}


def test_mirror(site: Site, work: Path) -> None:
    def shows(text: str) -> None:
        until(text, lambda: output(site, "cluster-mirrors", "--describe", "--mirror", "m"), lambda it: text in it)

    enforce(site, policy("limits", ".*", partitions={"max": 2}, settings={"retention.ms": {"max": 7 * DAY_MS}}))
    with Broker(Target.from_env(), work, name="source") as source:
        for topic, partitions in (("wide", 3), ("fine", 1)):
            admin_requests.create_topic(source.bootstrap, topic, 1, {}, partitions)
        properties = work / "source.properties"
        properties.write_text(f"bootstrap.servers={source.bootstrap}\n")
        site.ottla("cluster-mirrors", "--create", "--mirror", "m", "--mirror-config", str(properties))
        said = site.ottla("cluster-mirrors", "--start", "--mirror", "m", "--topics", ".*", code=1)
        assert "Topic wide would violate policy limits" in said, said
        shows("Topic wide would violate policy limits: partitions")
        admin_requests.create_partitions(source.bootstrap, "fine", 3)
        shows("Topic fine would violate policy limits: partitions")
        admin_requests.alter_topic(source.bootstrap, "fine", {"retention.ms": "-1"})
        shows("Topic fine would violate policy limits: retention.ms")
        assert topics(site) == {"fine": 1}
        site.ottla("policies", "delete", "limits", "--yes")
        until("both topics are copied", lambda: topics(site) == {"fine": 3, "wide": 3})


def test_restore_topic(site: Site, work: Path) -> None:
    def restore(name: str, code: int = 0) -> str:
        return site.ottla("restore-topic", str(work / "backup"), "--topic", "t", "--as", name, "--no-groups", code=code)

    create(site, "t", {"retention.ms": str(DAY_MS)})
    produce(site.bootstrap, "t")
    accepted(site.admin().delete_records([TopicPartition("t", 0, 3)]))
    must(os.environ["OTTLA_BIN"], "backup", "--data-dir", site.node().data, work / "backup")
    for name in ("short.empty", "long.empty", "kept.empty"):
        create(site, name)
    enforce(site, policy("short", "short.*", settings={"retention.ms": {"max": 7 * DAY_MS}}),
            policy("long", "long.*", settings={"retention.ms": {"min": 7 * DAY_MS}}),
            policy("kept", "kept.*", deletion_protection=True), policy("narrow", ".*", partitions={"max": 1}))
    before = topics(site)
    for name in ("short", "long", "kept"):
        for topic in (name, f"{name}.empty"):
            assert f"policy {name}" in restore(topic, 1)
        assert admin_requests.own_settings(site.bootstrap, f"{name}.empty") == {}
    assert topics(site) == before
    site.ottla("policies", "set", "short", "--exclude", "short")
    assert f"{RECORDS - 3} records" in restore("short")
    site.ottla("policies", "set", "short", "--unset", "exclude")
    site.ottla("policies", "check", "short")
