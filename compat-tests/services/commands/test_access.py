"""`ottla users`, `ottla acls` and `ottla roles`, and what their presets allow real clients."""

import json
import os
import pty
import subprocess
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness.report import Report
from harness.waiting import LIMIT_S
from harness.web import Site, Web, basic, password

SCHEMA = {"schema": '"string"'}


def test_access_commands(work: Path, report: Report) -> None:
    """On one secured node."""
    with Site(work, secured=True) as site:
        for part in (_users, _typed_password, _acls, _roles, _presets):
            with report.check(f"access_commands{part.__name__}"):
                part(site)


def test_access_without_authorizer(work: Path) -> None:
    """ACLs and roles are explained; users work all the same."""
    with Site(work) as site:
        for words in ("acls", "roles", "acls add --principal User:a --operation read --topic t"):
            assert "has no authorizer" in site.ottla(*words.split(), code=1)
        site.ottla("users", "create", "alice", given=b"secret")
        assert "full access" in site.ottla("users", "describe", "alice")
        assert "has no authorizer" in site.web("console").get("/roles").body.decode()


def test_roles_where_all_is_open(work: Path) -> None:
    """A role that would close resources to other clients is created only after a question."""
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Site(work, settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}) as site:
        create = ("roles", "create", "shop", "--preset", "owner", "--prefix", "shop-")
        assert "lose access to it" in site.ottla(*create, code=1) and _json(site, "roles") == []
        assert b"lose access to it" in site.web("console").get("/roles/new").body
        assert len(_json(site, *create, "--yes")["acls"]) == 3


def _json(site: Site, *words: str) -> Any:
    return json.loads(site.ottla(*words, "--json"))


def _logs_in(site: Site, user: str, secret: str) -> bool:
    return Web(site.url("registry"), basic(user, secret)).get("/subjects").status != 401


def _users(site: Site) -> None:
    assert site.ottla("users", "create", "ann", given=b" first \r\n") == "Created user ann.\n"
    assert _logs_in(site, "ann", " first ")
    assert "already exists" in site.ottla("users", "create", "ann", given=b"other", code=1)
    assert "empty" in site.ottla("users", "set", "ann", code=1)
    assert "one-line" not in site.ottla("users", "set", "ann", given=b"one-line\nanother\n", code=1)
    assert "require Alter" in site.ottla("users", "set", "ann", given=b"other", user="reader", code=1)
    file = site.work / "password"
    file.write_bytes("\ufeffsécond\r\n".encode())
    assert _json(site, "users", "set", "ann", "--password-file", str(file)) == {"name": "ann", "created": False}
    assert _logs_in(site, "ann", "sécond") and not _logs_in(site, "ann", " first ")
    site.ottla("acls", "add", "--principal", "User:ann", "--operation", "read", "--topic", "t")
    listed = {"name": "ann", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"], "roles": [], "own_acls": 1}
    assert listed in _json(site, "users")
    assert "--yes" in site.ottla("users", "delete", "ann", code=1)
    assert site.ottla("users", "delete", "ann", "--with-acls", "--yes") == "Deleted user ann and 1 ACL.\n"
    assert not _logs_in(site, "ann", "sécond") and "ann" not in site.ottla("users")
    assert "user 'ann' does not exist" in site.ottla("users", "delete", "ann", "--yes", code=1)
    assert "sécond" not in site.node().log.read_text()


def _typed_password(site: Site) -> None:
    """A terminal asks twice, and shows nothing of the answer."""
    terminal, its = pty.openpty()
    command = [os.environ["OTTLA_BIN"], "users", "create", "typist", "--command-config", str(site.client_properties())]
    with subprocess.Popen(command, stdin=its, stdout=its, stderr=its), open(terminal, "r+b", 0) as screen:
        os.close(its)
        shown = b""
        for prompt, answer in ((b"Password: ", b"unseen\n"), (b"Confirm password: ", b"unseen\n"), (b"Created", b"")):
            while prompt not in shown:
                shown += screen.read(1024)
            screen.write(answer)
    assert b"unseen" not in shown and _logs_in(site, "typist", "unseen"), shown


def _acls(site: Site) -> None:
    who = ("--principal", "User:CN=a,O=b")
    assert len(_json(site, "acls", "add", *who, "--consumer", "--topic", "ord", "--group", "g", "--prefixed")) == 3
    site.ottla("acls", "add", *who, "--deny", "--operation", "all", "--topic", "orders", "--host", "::1")
    assert [line.split() for line in site.ottla("acls", "list", *who, "--topic", "orders").splitlines()[1:]] == [
        ["User:CN=a,O=b", "deny", "all", "topic", "orders", "0:0:0:0:0:0:0:1"],
        ["User:CN=a,O=b", "allow", "read,", "describe", "topics", "with", "prefix", "ord", "*"],
    ]
    for wrong, said in (("--topic ord*", "literally"), ("--cluster", "Operation read does not apply"),
                        ("", "specify a resource"), ("--topic t --host localhost", "expected an IP address")):
        assert said in site.ottla("acls", "add", *who, "--operation", "read", *wrong.split(), code=1)
    denial = ("acls", "remove", *who, "--deny", "--operation", "all", "--topic", "orders")
    assert "no matching ACL" in site.ottla(*denial, "--yes", code=1)
    assert "--yes" in site.ottla(*denial, "--host", "::1", code=1)
    assert [acl["permission"] for acl in _json(site, *denial, "--host", "::1", "--yes")] == ["DENY"]
    assert site.ottla("acls", "remove", *who, "--all", "--yes").endswith("Removed 3 ACLs.\n")
    assert _json(site, "acls", "list", *who) == []


def _roles(site: Site) -> None:
    def sees() -> bool:
        return site.registry(user="nobody").get("/config").status != 403

    assert "Role 'watch' does not exist" in site.ottla("roles", "assign", "watch", "nobody", code=1)
    assert "whole cluster" in site.ottla("roles", "create", "watch", "--preset", "viewer", "--prefix", "a", code=1)
    for _ in range(2):
        site.ottla("roles", "create", "watch", "--preset", "viewer")
    more = ("roles", "create", "watch", "--preset", "DeveloperWrite", "--topic", "notes")
    assert "exists" in site.ottla(*more, code=1)
    assert "topic notes" in site.ottla(*more, "--extend")
    assert not sees()
    assert "a single user or group" in site.ottla("roles", "assign", "watch", "User:*", code=1)
    assert _json(site, "roles", "assign", "watch", "nobody", "Group:g")["members"] == ["Group:g", "User:nobody"]
    assert sees() and "Role:watch" in site.ottla("users", "describe", "nobody", user="nobody")
    assert "ottla/" not in site.ottla("acls"), "a mark is listed"
    site.node().stop()
    site.node().start()
    assert sees()
    site.ottla("roles", "unassign", "watch", "nobody")
    assert not sees() and "not a member" in site.ottla("roles", "unassign", "watch", "nobody", code=1)
    # As with Kafka's tool alone.
    site.ottla("kafka-acls", "--add", "--allow-principal", "Members:watch", "--user-principal", "User:nobody")
    assert sees()
    site.ottla("roles", "delete", "watch", "--yes")
    assert not sees() and _json(site, "roles") == [] and "watch" not in site.ottla("acls")


def _presets(site: Site) -> None:
    """Each preset suffices for its purpose, and for no more."""
    def member(preset: str, *scope: str) -> dict[str, Any]:
        user = f"the-{preset}"
        site.ottla("users", "create", user, given=password(user).encode())
        site.ottla("roles", "create", preset, "--preset", preset, *scope)
        site.ottla("roles", "assign", preset, user)
        return {**site.kafka(user), "sasl.mechanism": "SCRAM-SHA-256", "log_level": 0}

    manager = AdminClient(member("manager", "--prefix", "shop-"))
    created = manager.create_topics([NewTopic("shop-orders", 1), NewTopic("other", 1)])
    created["shop-orders"].result(LIMIT_S)
    assert "AUTHORIZATION_FAILED" in str(created["other"].exception(LIMIT_S))

    writer = Producer({**member("writer", "--prefix", "shop-"), "transactional.id": "shop-1"})
    writer.init_transactions(LIMIT_S)
    writer.begin_transaction()
    writer.produce("shop-orders", b"first")
    writer.commit_transaction(LIMIT_S)
    schema = site.registry(user="the-writer").post("/subjects/shop-orders-value/versions", SCHEMA).ok()["id"]

    settings = {"group.protocol": "consumer", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    reader = Consumer({**member("reader", "--prefix", "shop-"), "group.id": "shop-readers", **settings})
    reader.subscribe(["shop-orders"])
    record = reader.poll(LIMIT_S)
    assert record and record.value() == b"first", record and record.error()
    assert not reader.commit(record, asynchronous=False)[0].error
    reader.close()
    assert site.registry(user="the-reader").get(f"/schemas/ids/{schema}").ok()["schema"] == SCHEMA["schema"]
    site.registry(user="the-reader").post("/subjects/shop-orders-key/versions", SCHEMA).refused(40301)

    # What Kafka Streams does: it creates internal topics, commits in a transaction, and purges records.
    login = member("owner", "--prefix", "shop-")
    admin, owner = AdminClient(login), Producer({**login, "transactional.id": "shop-app-1"})
    admin.create_topics([NewTopic("shop-app-repartition", 1)])["shop-app-repartition"].result(LIMIT_S)
    group = Consumer({**login, "group.id": "shop-app"})
    owner.init_transactions(LIMIT_S)
    owner.begin_transaction()
    owner.produce("shop-app-repartition", b"moved")
    owner.send_offsets_to_transaction([TopicPartition("shop-orders", 0, 1)], group.consumer_group_metadata(), LIMIT_S)
    owner.commit_transaction(LIMIT_S)
    group.close()
    for purged in admin.delete_records([TopicPartition("shop-app-repartition", 0, 1)]).values():
        purged.result(LIMIT_S)

    member("viewer")
    viewer = site.web("console", user="the-viewer")
    for page in ("", "topics", "topics/shop-orders", "topics/shop-orders/settings", "groups", "clients", "refusals",
                 "transactions", "users", "roles", "acls", "quotas"):
        assert viewer.get(f"/{page}").status == 200, page
    site.registry(user="the-viewer").get(f"/schemas/ids/{schema}").refused(40301)

    member("security-admin")
    console = Web(site.url("console"), basic("the-security-admin"))
    assert "Create role" in console.get("/roles").body.decode()
