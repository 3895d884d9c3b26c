"""Requests and answers as Confluent's registry 8.3 has them: HTTP, subjects, versions, ids, references, deletion."""

import base64
import select
import time
from pathlib import Path

from common import Body, Registry, avro, check_each, compact, guid, json_schema, proto, record, restart, same, using

from harness.gauges import metrics
from harness.report import Report

V1 = "application/vnd.schemaregistry.v1+json"
A, B, C = avro("a"), avro("a", "b"), avro("a", "b", "c")


def media_types(web: Registry) -> None:
    for kind in (V1, "application/vnd.schemaregistry+json", "application/json", "application/octet-stream",
                 "application/json; charset=UTF-8", "Application/JSON"):
        same(web.post("/subjects/s/versions", A, kind=kind).ok()["id"], 1)
    for kind in ("text/plain", "application/x-www-form-urlencoded"):
        web.post("/subjects/s/versions", A, kind=kind).refused(415)
    for accept, kind in {
        None: V1, "*/*": V1, "application/*": V1, "application/json": "application/json",
        "application/vnd.schemaregistry+json": "application/vnd.schemaregistry+json",
        "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2": V1,
        f"{V1}, application/vnd.schemaregistry+json; qs=0.9, application/json; qs=0.5": V1,
    }.items():
        answer = web.get("/subjects", headers={"Accept": accept})
        same((accept, answer.ok(), answer.headers["Content-Type"]), (accept, ["s"], kind))
    web.get("/subjects", headers={"Accept": "text/html"}).refused(406)


def bad_requests(web: Registry) -> None:
    for path in ("/nothing", "/subjects/s/nothing", "/schemas/ids"):
        web.get(path).refused(404)
    web.expect({"/schemas/ids/one": 404, "/schemas/ids/99999999999": 404})
    web.put("/subjects", {}).refused(405)
    web.get("/subjects/s").refused(405)
    for body in (b"{", b"[]", b"schema", b'{"schema": "\xff"}', b'{"schema": {}}', b'{"schema": "1", "id": "x"}',
                 b'{"schema": "\\"int\\"", "references": 1}'):
        web.post("/subjects/s/versions", body).refused(400)
    for path in ("/subjects/s/versions", "/subjects/s", "/compatibility/subjects/s/versions"):
        web.post(path, b"").refused(422)
    for path in ("/config", "/mode"):
        web.put(path, b"").refused(422)
    web.add("s", A)
    for path in ("/subjects?offset=x", "/subjects?offset=-1", "/subjects?limit=1e99", "/subjects/%ff/versions",
                 "/subjects/%/versions", "/schemas/guids/x", "/schemas/ids/-1", "/subjects/:./versions",
                 "/subjects/s/metadata?key=a", "/contexts/x/subjects", "//subjects"):
        answer = web.get(path)
        assert answer.status < 500 and answer.code, answer


def late_bodies(web: Registry) -> None:
    """A refusal may leave before the body has arrived. The connection then stays usable, or the answer says not."""
    for path, kind, status in (("/nothing", V1, 404), ("/subjects/s/versions", "text/plain", 415)):
        web.connection.request("POST", path, None, {"Content-Type": kind, "Content-Length": "2"})
        select.select([web.connection.sock], [], [], 0.2)
        web.connection.send(b"{}")
        answer = web.connection.getresponse()
        answer.read()
        same(answer.status, status)
        web.connection.request("GET", "/subjects")
        same(web.connection.getresponse().read(), b"[]")


def leniency(web: Registry) -> None:
    nothing = dict.fromkeys(("schemaType", "references", "metadata", "ruleSet", "id", "version"))
    extras: list[Body] = [nothing, {"references": []}, {"unknown": {"a": 1}}, {"id": -1, "version": 0}]
    for more in extras:
        same(web.add("s", A | more, "?unknown=1&normalize=False&format=unknown"), 1)
    web.delete("/subjects/s/").ok()
    web.expect({"/subjects?deleted=True": ["s"], "/subjects/?deleted=False": [], "/subjects?deleted=true&a": ["s"]})


def subject_names(web: Registry) -> None:
    names = ["a+b", "a b", "a%2Fb", "google/type/x.proto", "größe", "versions", "a?b#c", "a:b", "x" * 1024]
    for name in names:
        web.add(name, A)
        same(web.find(name, A).ok()["subject"], name)
    web.expect({"/subjects": sorted(names), "/subjects/a+b/versions/1": {"subject": "a+b"},
                "/subjects/google%2ftype%2Fx.proto/versions/": [1], "/subjects?subjectPrefix=a+": ["a b"]})
    for name in ("__GLOBAL", "__EMPTY", "a\0b", "a\nb", "a\x7f", "x" * 1025):
        web.offer(name, A).refused(42208)


def about_the_server(web: Registry) -> None:
    clusters = web.read("/v1/metadata/id")["scope"]["clusters"]
    same(clusters["kafka-cluster"], web.site.admin().list_topics().cluster_id)
    same(set(clusters), {"kafka-cluster", "schema-registry-cluster"})
    same(set(web.read("/v1/metadata/version")), {"version", "commitId"})
    same((web.read("/"), sorted(web.read("/schemas/types"))), ({}, ["AVRO", "JSON", "PROTOBUF"]))
    web.expect({"/associations/resources/-/orders?resourceType=topic&associationType=value": [], "/subjects": [],
                "/schemas": [], "/contexts": ["."], "/schemas/ids/1": 40403})
    assert "_schemas" not in web.site.admin().list_topics().topics, "a read has created the topic"


def entries(web: Registry) -> None:
    common = {"guid": guid(A["schema"]), "schemaType": "AVRO", "schema": A["schema"]}
    for _ in range(2):
        answer = web.offer("s", A).ok()
        same({name: answer.get(name) for name in (*common, "id", "version")}, common | {"id": 1, "version": 1})
    entry = web.read("/subjects/s/versions/1")
    assert abs(entry["ts"] / 1000 - time.time()) < 3600, entry
    whole = common | {"subject": "s", "version": 1, "id": 1, "ts": entry["ts"], "deleted": False}
    for found in (entry, web.read("/subjects/s/versions/latest"), web.read("/subjects/s/versions/-1"),
                  web.find("s", A).ok(), *web.read("/schemas")):
        same(found, whole)
    same(web.read("/schemas/ids/1?subject=&fetchMaxId=false"), {name: whole[name] for name in whole if name != "id"})
    web.expect({f"/schemas/guids/{common['guid']}": common | {"subject": None, "version": None, "id": None},
                f"/schemas/guids/{common['guid']}/ids": [{"context": ".", "id": 1}],
                f"/schemas/guids/{guid('other')}": 40403})
    for path in ("/schemas/ids/1/schema", "/subjects/s/versions/1/schema"):
        same(web.get(path).body.decode(), A["schema"])


def ids_and_versions(web: Registry) -> None:
    same([web.add(*pair) for pair in (("s", A), ("s", B), ("t", B), ("s", A), ("t", C))], [1, 2, 2, 1, 3])
    web.expect({
        "/subjects/s/versions": [1, 2], "/subjects/t/versions/1": {"id": 2}, "/schemas/ids/2/subjects": ["s", "t"],
        "/schemas/ids/2/versions": [{"subject": "s", "version": 2}, {"subject": "t", "version": 1}],
        "/schemas/ids/2?subject=t": {"subject": "t", "version": 1}, "/schemas/ids/1?fetchMaxId=true": {"maxId": 3},
        "/schemas/ids/1?subject=elsewhere": {"schema": A["schema"]},
        **{f"/subjects/s/versions/{wrong}": 42202 for wrong in ("0", "-2", "one", "2147483648", "1.0")},
        **{f"/subjects/u/versions{rest}": 40401 for rest in ("", "/1", "/latest", "/1/schema", "/1/referencedby")},
        **{f"/subjects/s/versions/3{rest}": 40402 for rest in ("", "/schema", "/referencedby")},
        **{f"/schemas/ids/7{rest}": 40403 for rest in ("", "/schema", "/subjects", "/versions")},
    })
    web.get("/subjects/x/versions").refused(40401, "Subject 'x' not found.")
    web.get("/subjects/s/versions/3").refused(40402, "Version 3 not found.")
    web.get("/schemas/ids/7").refused(40403, "Schema 7 not found")
    web.find("u", A).refused(40401)
    web.find("s", C).refused(40403, "Schema not found")
    web.offer("s", C | {"version": 4}).refused(42201)
    web.offer("s", C | {"id": 3}).refused(42205)
    figures = metrics(web.site.node())
    same((figures["ottla_registry_subjects"], figures["ottla_registry_versions"]), (2, 4))


def lists(web: Registry) -> None:
    for subject, body in (("b", A), ("b", B), ("b", C), ("ab", A), ("a", A)):
        web.add(subject, body)
    web.expect({
        "/subjects": ["a", "ab", "b"], "/subjects?subjectPrefix=a": ["a", "ab"], "/subjects?offset=1&limit=1": ["ab"],
        "/subjects?limit=0": ["a", "ab", "b"], "/subjects?offset=9": [],
        "/subjects/b/versions?offset=1&limit=-1": [2, 3],
        "/schemas/ids/1/subjects?limit=2": ["a", "ab"], "/contexts?offset=1": [],
        "/schemas/ids/1/versions?offset=2": [{"subject": "b", "version": 1}],
    })
    web.delete("/subjects/b/versions/3").ok()
    for query, expected in {"": "a1 ab1 b1 b2", "latestOnly=true": "a1 ab1 b2", "offset=1&limit=2": "ab1 b1",
                            "subjectPrefix=b&deleted=true": "b1 b2 b3", "limit=5000": "a1 ab1 b1 b2"}.items():
        same(" ".join(f"{one['subject']}{one['version']}" for one in web.read(f"/schemas?{query}")), expected)


def invalid_schemas(web: Registry) -> None:
    for body in ({}, {"schema": ""}, {"schema": "{"}, {"schema": '"nothing"'}, A | {"schemaType": "XML"},
                 avro("a-b"), avro({"name": "a", "type": "int", "default": "x"}), A | {"schemaType": "PROTOBUF"},
                 json_schema({"type": "record"}), json_schema({"pattern": "("}), json_schema({"$ref": "#/nowhere"}),
                 proto("message M { Unknown a = 1; }"), proto("message {"), avro("a:Other"),
                 A | using("x", "missing")):
        web.offer("s", body).refused(42201)
    web.expect({"/subjects?deleted=true": []})
    for number, body in enumerate((
        {"schema": '/* why */ {"type": "string", "logicalType": "unknown"}'}, json_schema(True),
        avro({"name": "a", "type": ["null", "int"], "default": 1}), json_schema({"unknown": 1}),
        proto("message M { int32 a = 1; int32 b = 1; }"), proto("enum E { A = 1; } message M { E e = 1 [(o) = 1]; }"),
        proto('import "unused.proto"; message M { google.protobuf.Timestamp at = 1; }'),
    ), 1):
        same(web.add(f"s{number}", body), number)


def spellings(web: Registry) -> None:
    text = 'syntax = "proto3";\npackage p;\n\nmessage M {\n  string a = 1;\n}\n'
    for kind, stored, written in (
        ("AVRO", compact(record({"name": "a", "type": "string", "doc": "größe"})),
         '{\n "fields": [{"doc": "größe", "type": {"type": "string"}, "name": "a"}],\n "name":"R", "type":"record"}'),
        ("JSON", '{"type":"number","title":"größe","maximum":1.10}',
         '{\n "type": "number",\n "title": "gr\\u00f6ße", "maximum": 1.10\n}\n'),
        ("PROTOBUF", text, '// größe\nsyntax="proto3"; package p;\nmessage M { /* a */ string a=1; }'),
    ):
        first = web.add(kind, {"schemaType": kind, "schema": written})
        same(web.read(f"/schemas/ids/{first}")["schema"], stored)
        for other in (stored, "\ufeff" + written, written.replace("\n", "\r\n")):
            body = {"schemaType": kind, "schema": other}
            same((web.find(kind, body).ok()["id"], web.add(kind, body), web.add(f"{kind}-2", body)), (first,) * 3)


def normalising(web: Registry) -> None:
    for kind, one, other in (
        ("AVRO", {"schema": '{"type":"string","b":1,"a":2}'}, {"schema": '{"type":"string","a":2,"b":1}'}),
        ("JSON", json_schema({"type": "string", "title": "t"}), json_schema({"title": "t", "type": "string"})),
        ("PROTOBUF", proto("message M { int32 b = 2; int32 a = 1; }"),
         proto("message M { int32 a = 1; int32 b = 2; }")),
    ):
        first = web.add(kind, one, "?normalize=true")
        same(web.add(f"{kind}-2", other, "?normalize=true"), first)
        same(web.find(kind, one, "?normalize=true").ok()["id"], first)
        web.put(f"/config/{kind}-3", {"normalize": True}).ok()
        same((web.add(f"{kind}-3", one), web.find(f"{kind}-3", one).ok()["id"]), (first, first))
        assert web.add(f"{kind}-4", one) != first, kind


def references(web: Registry) -> None:
    inner, middle = avro("a", name="Inner"), avro("i:Inner", name="Middle")
    web.add("inner", inner)
    web.add("inner", avro("a", "b", name="Inner"))
    same(web.add("middle", middle | using("Inner", "inner")), 3)
    same(web.add("middle-2", middle | using("Inner", "inner", -1)), 4)
    outer = avro("m:Middle") | using("Middle", "middle")
    same(web.add("outer", outer), 5)
    inlined = avro({"name": "m", "type": record({"name": "i", "type": record("a", name="Inner")}, name="Middle")})
    of_outer = guid(outer["schema"], "Middle", "middle", b"\0\0\0\1")
    web.expect({
        "/schemas/ids/4": using("Inner", "inner", 2), "/schemas/ids/5": outer | {"guid": of_outer},
        "/subjects/inner/versions/1/referencedby": [3], "/subjects/inner/versions/latest/referencedby": [4],
        "/subjects/outer/versions/1/referencedby": [], "/schemas/ids/5?format=resolved": inlined | {"guid": of_outer},
        "/subjects/outer/versions/1?format=resolved": inlined, f"/schemas/guids/{of_outer}?format=resolved": inlined,
    })
    same((web.find("outer", inlined).ok()["id"], web.add("outer", inlined)), (5, 5))
    web.offer("s", middle | using("Inner", "inner", 3)).refused(42201)
    for path in ("/subjects/inner", "/subjects/inner/versions/1"):
        web.delete(path).refused(42206)
    web.delete("/subjects/middle-2").ok()
    web.expect({"/subjects/inner/versions/2/referencedby": [],
                "/subjects/inner/versions/2/referencedby?deleted=true": [4]})
    web.delete("/subjects/inner/versions/2").ok()
    web.delete("/subjects/inner/versions/2?permanent=true").refused(42206)
    web.offer("s", avro("i:Inner") | using("Inner", "inner", 2)).refused(42201)
    assert '"name":"b"' in web.read("/schemas/ids/4?format=resolved")["schema"]
    web.delete("/subjects/middle-2?permanent=true").ok()
    web.delete("/subjects/inner/versions/2?permanent=true").ok()


def changes_behind_references(web: Registry) -> None:
    for name, inner, outer in (
        ("Inner", lambda kind: avro(f"a:{kind}", name="Inner"), avro("i:Inner")),
        ("inner.json", lambda kind: json_schema({"type": {"int": "integer"}.get(kind, kind)}),
         json_schema({"properties": {"i": {"$ref": "inner.json"}}})),
        ("a/inner.proto", lambda kind: proto(f"message Inner {{ {kind.replace('int', 'int32')} a = 1; }}"),
         proto('import "a/inner.proto"; message M { Inner i = 1; }')),
    ):
        web.level(name, "NONE")
        web.add(name, inner("int"))
        web.add(name, inner("string"))
        web.add(f"{name}-user", outer | using(name, name))
        web.offer(f"{name}-user", outer | using(name, name, 2)).refused(40901)
        web.offer(f"{name}-alone", outer).refused(42201)


def incomplete_references(web: Registry) -> None:
    web.add("t", A)
    for part in ("name", "subject", "version"):
        reference = {"name": "R", "subject": "t", "version": 1, part: None}
        web.offer("s", avro("a", name="S") | {"references": [reference]}).refused(42201)


def descriptors(web: Registry) -> None:
    web.add("a.proto", proto("package p; message A { int32 a = 1; }"))
    body = proto('package p; import "a.proto"; import "google/type/money.proto";\n'
                 "message M { A a = 1; google.type.Money price = 2; }") | using("a.proto", "a.proto")
    first = web.offer("s", body, "?normalize=true").ok()
    serialized = web.read("/schemas/ids/2?format=serialized")
    assert b"google/type/money.proto" in base64.b64decode(serialized["schema"], validate=True)
    same(serialized["guid"], first["guid"])
    for answer in (web.get("/subjects/s/versions/1?format=serialized"),
                   web.find("s", body, "?format=serialized&normalize=true"),
                   web.offer("s", body, "?format=serialized&normalize=true")):
        same(answer.ok()["schema"], serialized["schema"])
    for path in ("/schemas/ids/2/schema", "/subjects/s/versions/1/schema"):
        same(web.get(f"{path}?format=serialized").body.decode(), serialized["schema"])
    same(web.add("t", body | {"schema": serialized["schema"]}, "?normalize=true"), 2)
    text = 'syntax = "proto2"; message E { extensions 10 to 20; } extend E { optional int32 more = 10; }'
    extended = web.add("e", {"schemaType": "PROTOBUF", "schema": text})
    assert "more" in web.read(f"/schemas/ids/{extended}?format=unknown")["schema"]
    assert "more" not in web.read(f"/schemas/ids/{extended}?format=ignore_extensions")["schema"]


def deleting_versions(web: Registry) -> None:
    for body in (A, B, C):
        web.add("s", body)
    web.level("s", "FULL")
    web.delete("/subjects/s/versions/1?permanent=true").refused(40407)
    same(web.delete("/subjects/s/versions/latest").ok(), 3)
    for subject, version, code in (("s", 3, 40406), ("s", 4, 40402), ("s", 0, 42202), ("t", 1, 40401)):
        web.delete(f"/subjects/{subject}/versions/{version}").refused(code)
    web.expect({
        "/subjects/s/versions": [1, 2], "/subjects/s/versions?deleted=true": [1, 2, 3], "/subjects/s/versions/3": 40402,
        "/subjects/s/versions?deletedOnly=true": [3], "/subjects/s/versions?deletedAsNegative=true": [1, 2, -3],
        "/subjects/s/versions/3?deleted=true": {"deleted": True}, "/schemas/ids/3": C, "/schemas/ids/3/subjects": [],
        "/subjects/s/versions/latest?deleted=true": {"version": 2}, "/schemas/ids/3/subjects?deleted=true": ["s"],
        "/schemas/ids/3/versions": [], "/schemas/ids/3/versions?deleted=true": [{"subject": "s", "version": 3}],
    })
    web.find("s", C).refused(40403)
    same(web.find("s", C, "?deleted=true").ok()["version"], 3)
    same(web.add("s", C), 3)
    web.expect({"/subjects/s/versions?deleted=true": [1, 2, 4]})
    for version in (4, 1):
        web.purge(f"/subjects/s/versions/{version}")
    web.expect({"/schemas/ids/3": 40403, f"/schemas/guids/{guid(C['schema'])}": 40403,
                "/config/s": {"compatibilityLevel": "FULL"}})
    web.purge("/subjects/s/versions/2")
    web.expect({"/config/s": 40408, "/subjects?deleted=true": []})


def deleting_subjects(web: Registry) -> None:
    for subject, body in (("s", A), ("s", B), ("s", C), ("t", A)):
        web.add(subject, body)
    web.level("s", "FULL")
    web.mode("s", "READWRITE").ok()
    web.delete("/subjects/u").refused(40401)
    web.delete("/subjects/s?permanent=true").refused(40405)
    web.delete("/subjects/s/versions/2").ok()
    same(web.delete("/subjects/s").ok(), [1, 3])
    web.delete("/subjects/s").refused(40404)
    web.find("s", A).refused(40401)
    web.expect({"/subjects": ["t"], "/subjects?deleted=true": ["s", "t"], "/subjects?deletedOnly=true": ["s"],
                "/subjects/s/versions": 40401, "/subjects/s/versions/latest": 40401, "/schemas/ids/2": B,
                "/config/s": {"compatibilityLevel": "FULL"}, "/mode/s": {"mode": "READWRITE"}})
    same(web.add("u", B), 2)
    same(web.offer("s", avro("other:string")).ok()["version"], 4)
    same(web.delete("/subjects/s").ok(), [4])
    same(web.delete("/subjects/s?permanent=true").ok(), [1, 2, 3, 4])
    web.delete("/subjects/s?permanent=true").refused(40401)
    again = web.offer("s", C).ok()
    same((again["id"], again["version"]), (5, 1))
    for _ in range(2):
        web.expect({"/schemas/ids/1": A, "/schemas/ids/3": 40403, "/config/s": 40408, "/mode/s": 40409,
                    "/subjects/s/versions": [1]})
        restart(web)


def test_routes(work: Path, report: Report) -> None:
    check_each(work, report, media_types, bad_requests, leniency, subject_names, about_the_server, entries,
               ids_and_versions, lists, invalid_schemas, spellings, normalising, references, changes_behind_references,
               descriptors, incomplete_references, late_bodies, deleting_versions, deleting_subjects)
