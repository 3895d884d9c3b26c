"""The topic `_schemas`: what other registries have written there, what Ottla writes, and when it must not."""

import base64
import json
import uuid
from pathlib import Path
from typing import Any

from common import TOPIC, Body, Registry, avro, check_each, compact, consume, guid, produce, restart, same, using
from confluent_kafka import KafkaError

from harness import load
from harness.gauges import metrics
from harness.raw_client import RawClient
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site

A, B, C = avro("a"), avro("a", "b"), avro("a", "b", "c")
KNOWN_KEYS = {"SCHEMA", "DELETE_SUBJECT", "CONFIG", "MODE", "CLEAR_SUBJECT", "CONTEXT", "NOOP"}


def schema_key(subject: str, version: int) -> Body:
    """The key of a version, as Confluent writes it today."""
    return {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}


def other_key(kind: str, subject: str | None = None) -> Body:
    """Any other key of Confluent's."""
    return {"keytype": kind, **({"subject": subject} if subject else {}), "magic": 0}


def version(subject: str, number: int, schema_id: int, body: Body, key: Body | None = None) -> Body:
    """The record of a version."""
    value = {"subject": subject, "version": number, "id": schema_id, "deleted": False, **body}
    return stored(key or schema_key(subject, number), value)


def stored(key: Body, value: Body | None) -> Body:
    """A record."""
    return {"key": compact(key), "value": None if value is None else compact(value)}


def write(site: Site, records: list[Body]) -> None:
    """Writes as another registry would, to a topic that is created if it is missing."""
    if TOPIC not in site.admin().list_topics().topics:
        load.create_topic(site.bootstrap, TOPIC, 1, {"cleanup.policy": "compact"})
    same(set(produce(site, TOPIC, records)), {None})


def serves(web: Registry, answers: dict[str, object]) -> None:
    """The answers hold for a registry that has followed the topic, and for one that loads it."""
    web.expect(answers)
    restart(web)
    web.expect(answers)


def last_values(site: Site) -> dict[str, bytes | None]:
    """What compaction would leave, and the tombstones."""
    return {one.key().decode(): one.value() for one in consume(site, TOPIC)}


def of_confluent(web: Registry) -> None:
    digest = uuid.UUID(int=7)
    extras = {"schemaType": "AVRO", "md5": base64.b64encode(digest.bytes).decode(), "offset": 3, "ts": 1, "later": [1]}
    user = avro("r:R", name="User") | using("R", "s")
    write(web.site, [
        stored(other_key("NOOP"), None), version("s", 1, 1, A), version("s", 2, 21, B | extras),
        version("user", 1, 22, user), version("broken", 1, 23, {"schema": "not a schema", "schemaType": "PROTOBUF"}),
        version("thief", 1, 1, C),
        version("gone", 1, 24, C), stored(other_key("DELETE_SUBJECT", "gone"), {"subject": "gone", "version": 1}),
        stored(schema_key("gone", 1), None), version("gone", 1, 25, avro("again")),
        version("cleared", 1, 26, avro("x") | {"deleted": True}),
        stored(other_key("CLEAR_SUBJECT", "cleared"), {"subject": "cleared"}),
        stored(other_key("CONFIG"), {"compatibilityLevel": "FULL"}),
        stored(other_key("CONFIG", "s"), {"subject": "s", "compatibilityLevel": "NONE"}),
        stored(other_key("CONFIG", "s"), None),
        stored(other_key("MODE", "user"), {"subject": "user", "mode": "READONLY"}),
        stored({"keytype": "CONTEXT", "tenant": "default", "context": ".x", "magic": 0},
               {"tenant": "default", "context": ".x"}),
        version(":.x:s", 1, 1, C), stored({"keytype": "ASSOC", "resourceName": "t", "magic": 0}, {"subject": "s"}),
    ])
    serves(web, {
        "/subjects?deleted=true": [":.x:s", "broken", "gone", "s", "user"], "/contexts": [".", ".x"],
        "/schemas/ids/1": A | {"schemaType": "AVRO", "guid": guid(A["schema"])}, "/schemas/ids/1?subject=:.x:": C,
        f"/schemas/guids/{digest}": B, "/schemas/ids/21": {"guid": str(digest)}, "/schemas/ids/22": user,
        "/schemas/ids/23": {"schema": "not a schema"}, "/schemas/ids/24": 40403, "/subjects/gone/versions": [1],
        "/subjects/s/versions/1/referencedby": [22], "/config": {"compatibilityLevel": "FULL"}, "/config/s": 40408,
        "/mode/user": {"mode": "READONLY"},
    })
    for answer in (web.get("/schemas/ids/23?format=serialized"), web.offer("broken", A), web.find("broken", A)):
        assert answer.status < 500, answer
    same((web.add("s", B), web.add("new", avro("new"))), (21, 27))
    web.delete("/subjects/s/versions/2").ok()
    rewritten = json.loads(last_values(web.site)[compact(schema_key("s", 2))] or "")
    same([rewritten.get(name) for name in ("deleted", "later", "md5")], [True, [1], extras["md5"]])


def of_old_confluent(web: Registry) -> None:
    old = {"subject": "s", "version": 1, "magic": 0, "keytype": "SCHEMA"}
    spaced = {"schema": json.dumps(json.loads(A["schema"]), indent=1)}
    write(web.site, [
        stored(old, {"subject": "s", "version": 1, "id": 1, **spaced}), version("s", 1, 1, spaced),
        stored({"subject": None, "magic": 0, "keytype": "CONFIG"}, {"compatibilityLevel": "FORWARD"}),
    ])
    serves(web, {"/subjects/s/versions/1": spaced | {"deleted": False}, "/config": {"compatibilityLevel": "FORWARD"}})
    same((web.find("s", A).ok()["id"], web.add("s", A)), (1, 1))
    web.purge("/subjects/s")
    web.delete("/config").ok()
    left = last_values(web.site)
    same([key for key in left if left[key] is not None and ('"SCHEMA"' in key or '"subject":null' in key)], [])
    serves(web, {"/subjects?deleted=true": [], "/config": {"compatibilityLevel": "BACKWARD"}})


def of_karapace(web: Registry) -> None:
    def key(number: int) -> Body:
        return {"subject": "s", "version": number, "magic": 1, "keytype": "SCHEMA"}
    in_order = {"schema": json.dumps(json.loads(A["schema"]), sort_keys=True, separators=(",", ":"))}
    headers = {"headers": {"X-Schema-Registry": "karapace", "X-Correlation-Id": "1"}}
    write(web.site, [one | headers for one in (
        version("s", 1, 1, in_order, key(1)), version("s", 2, 2, B, key(2)), {"key": compact(key(2)), "value": ""},
        stored({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FULL"}),
    )])
    serves(web, {"/subjects/s/versions?deleted=true": [1], "/schemas/ids/1": in_order, "/schemas/ids/2": 40403,
                 "/config": {"compatibilityLevel": "FULL"}})
    same((web.find("s", A).ok()["id"], web.add("s", A), web.add("t", C)), (1, 1, 3))
    web.purge("/subjects/s")
    left = last_values(web.site)
    same([left[compact(key(number))] for number in (1, 2)], [None, None])


def of_redpanda(web: Registry) -> None:
    def key(number: int, offset: int, node: int = 0) -> Body:
        return schema_key("s", number) | {"seq": offset, "node": node}
    write(web.site, [
        version("s", 1, 1, A, key(1, 0)), version("s", 2, 2, B, key(2, 1)), version("s", 2, 2, C, key(2, 1, node=1)),
        version("s", 3, 3, C, key(3, 3)), version("s", 3, 3, C | {"deleted": True}, key(3, 4)),
        stored(key(3, 3), None), stored(key(3, 4), None),
        stored({"keytype": "CONFIG", "seq": 7, "node": 0, "subject": "s", "magic": 0}, {"compatibilityLevel": "NONE"}),
    ])
    serves(web, {"/subjects/s/versions?deleted=true": [1, 2], "/schemas/ids/2": B, "/schemas/ids/3": 40403,
                 "/config/s": {"compatibilityLevel": "NONE"}})
    web.purge("/subjects/s")
    left = last_values(web.site)
    same([left[compact(one)] for one in (key(1, 0), key(2, 1))], [None, None])


def of_nobody(web: Registry) -> None:
    junk: list[Body] = [{"key": "junk", "value": "junk"}, {"key": b"\xff", "value": None}, {"key": "[" * 100_000},
                        stored({"keytype": "LATER", "magic": 9}, {}), stored(schema_key("s", 7), {"id": "x"}),
                        {"key": compact(schema_key("s", 8)), "value": "{"}, stored(other_key("MODE"), {"mode": 7})]
    write(web.site, [version("s", 1, 1, A), *junk, version("s", 2, 2, B)])
    serves(web, {"/subjects/s/versions": [1, 2], "/mode": {"mode": "READWRITE"}})
    same(metrics(web.site.node())["ottla_registry_skipped_records_total"], len(junk))
    same(web.add("s", C), 3)


def own_records(web: Registry) -> None:
    web.add("größe", A)
    web.add(":.x:s", avro("r:R", name="User") | using("R", ":.:größe"))
    web.level("", "FULL")
    web.level("größe", "NONE")
    web.mode("t", "IMPORT").ok()
    web.purge("/subjects/:.x:s")
    web.delete("/subjects/gr%C3%B6%C3%9Fe/versions/1").ok()
    written = [(one.key().decode(), one.value() and json.loads(one.value())) for one in consume(web.site, TOPIC)]
    assert {json.loads(key)["keytype"] for key, _ in written} <= KNOWN_KEYS, written
    first, user = {"subject": "größe", "version": 1, "id": 1, **A}, {"id": 1, **using("R", ":.:größe")}
    expected: list[tuple[str, Body | None]] = [
        ('{"keytype":"SCHEMA","subject":"größe","version":1,"magic":1}', first | {"deleted": False}),
        ('{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0}', {"tenant": "default", "context": ".x"}),
        ('{"keytype":"SCHEMA","subject":":.x:s","version":1,"magic":1}', user),
        ('{"keytype":"CONFIG","magic":0}', {"compatibilityLevel": "FULL"}),
        ('{"keytype":"CONFIG","subject":"größe","magic":0}', {"subject": "größe", "compatibilityLevel": "NONE"}),
        ('{"keytype":"CLEAR_SUBJECT","subject":"t","magic":0}', {"subject": "t"}),
        ('{"keytype":"MODE","subject":"t","magic":0}', {"subject": "t", "mode": "IMPORT"}),
        ('{"keytype":"DELETE_SUBJECT","subject":":.x:s","magic":0}', {"subject": ":.x:s", "version": 1}),
        ('{"keytype":"SCHEMA","subject":":.x:s","version":1,"magic":1}', None),
        ('{"keytype":"SCHEMA","subject":"größe","version":1,"magic":1}', first | {"deleted": True}),
    ]
    # Further records and further fields may stand between these.
    rest = iter(written)
    for key, fields in expected:
        assert any(key == one and fields == (value and {name: value.get(name) for name in fields or {}})
                   for one, value in rest), f"no {key} with {fields} in its place: {written}"
    same(len(web.site.admin().list_topics().topics[TOPIC].partitions), 1)


def topic_is_protected(web: Registry) -> None:
    web.add("s", A)
    refusal = web.site.admin().delete_topics([TOPIC])[TOPIC].exception(LIMIT_S)
    same(refusal and refusal.args[0].code(), KafkaError.POLICY_VIOLATION)
    same(web.add("s", B), 2)


def topic_that_forgets(web: Registry) -> None:
    load.create_topic(web.site.bootstrap, "other", 1)
    restart(web, {"ottla.registry.topic": "other"})
    web.offer("s", A).refused(42205, "cleanup.policy")
    load.alter_topic(web.site.bootstrap, "other", {"cleanup.policy": "compact"})
    same(web.add("s", A), 1)


def group_request(site: Site, api: str, version: int, **fields: Any) -> Any:
    """Sends a request about the group `schema-registry`."""
    with RawClient(site.node().bootstrap) as client:
        return client.call(api, version, group_id="schema-registry", **fields)


def join(site: Site) -> str | None:
    """Joins the group as Confluent's registry does. Returns the member ID."""
    group_request(site, "FindCoordinator", 1, key="schema-registry", key_type=0)
    joined = group_request(site, "JoinGroup", 2, session_timeout_ms=300_000, rebalance_timeout_ms=300_000, member_id="",
                           protocol_type="sr", protocols=[{"name": "v0", "metadata": b""}])
    if joined["error_code"]:
        return None
    member = str(joined["leader"])
    synced = group_request(site, "SyncGroup", 1, generation_id=joined["generation_id"], member_id=member,
                           assignments=[])
    same(synced["error_code"], 0)
    return member


def another_owner(web: Registry) -> None:
    web.add("s", A)
    member = until("a member of the group", lambda: join(web.site))
    before = len(consume(web.site, TOPIC))
    for answer in (web.offer("s", B), web.delete("/subjects/s"), web.delete("/subjects/s/versions/1"),
                   web.put("/config", {"compatibility": "NONE"}), web.mode("", "READONLY")):
        answer.refused(42205, "schema-registry")
    same((web.add("s", A), len(consume(web.site, TOPIC))), (1, before))
    write(web.site, [version("s", 2, 2, B)])
    web.expect({"/schemas/ids/2": B})
    restart(web)
    web.offer("s", C).refused(42205, "schema-registry")
    until("the member leaves", lambda: group_request(web.site, "LeaveGroup", 1, member_id=member)["error_code"] == 0)
    same(web.add("s", C), 3)


def ids_outlive_compaction(web: Registry) -> None:
    old = {"subject": "old", "version": 1, "magic": 0, "keytype": "SCHEMA"}
    write(web.site, [version("kept", 1, 1, A), version("old", 1, 2, B, old)])
    same((web.add("new", C), web.add(":.x:new", C)), (3, 1))
    for subject in ("new", "old", ":.x:new"):
        web.purge(f"/subjects/{subject}")
    load.alter_topic(web.site.bootstrap, TOPIC, {"segment.ms": "100", "min.cleanable.dirty.ratio": "0",
                                                 "delete.retention.ms": "0", "max.compaction.lag.ms": "100"})

    def is_compacted() -> bool:
        write(web.site, [stored(other_key("NOOP"), None)])
        return [key for key in last_values(web.site) if '"SCHEMA"' in key] == [compact(schema_key("kept", 1))]
    until("the deleted versions and their tombstones are gone", is_compacted)
    restart(web)
    web.expect({"/subjects?deleted=true": ["kept"], "/schemas/ids/2": 40403})
    same((web.add("new", avro("d")), web.add(":.x:new", avro("d"))), (4, 2))
    web.expect({"/subjects/new/versions": [1]})


def test_stored(work: Path, report: Report) -> None:
    check_each(work, report, of_confluent, of_old_confluent, of_karapace, of_redpanda, of_nobody, own_records,
               topic_is_protected, topic_that_forgets, another_owner, ids_outlive_compaction,
               settings={"log.cleaner.backoff.ms": "100", "log.retention.check.interval.ms": "500"})
