"""Compatibility levels, config, modes, contexts, metadata and rule sets, as Confluent's registry 8.3 has them."""

from pathlib import Path

from common import Body, Registry, avro, check_each, guid, json_schema, proto, restart, same, using
from harness.report import Report

A, B, C = avro("a"), avro("a", "b"), avro("a", "b", "c")
BREAKING = avro("a:string")


def rule(name: str, **more: object) -> Body:
    """A rule for writers."""
    return {"name": name, "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true", "disabled": False,
            **more}


def properties(**values: str) -> Body:
    """The part of a body with these properties."""
    return {"metadata": {"properties": values}}


def levels(web: Registry) -> None:
    # Each subject has the versions {old: int} and {b: int = 0}. An offer is named after what it is compatible with.
    offers = {
        "neither": avro("b:string"),
        "backward": avro({"name": "b", "type": "long", "default": 0}),
        "forward": avro("b", "old:int", "new:int"),
        "latest": avro("b", {"name": "old", "type": "string", "default": ""}),
        "all": avro("b", "old"),
    }
    for level, accepted in {
        "NONE": "neither backward forward latest all", "BACKWARD": "backward latest all",
        "FORWARD": "forward latest all",
        "FULL": "latest all", "BACKWARD_TRANSITIVE": "backward all", "FORWARD_TRANSITIVE": "forward all",
        "FULL_TRANSITIVE": "all",
    }.items():
        for name, body in offers.items():
            subject, is_accepted = f"{level}-{name}", name in accepted.split()
            web.level(subject, "NONE")
            web.add(subject, avro("old:int"))
            web.add(subject, avro("b"))
            web.level(subject, level.lower())
            verdict = web.post(f"/compatibility/subjects/{subject}/versions", body).ok()
            same((subject, verdict), (subject, {"is_compatible": is_accepted}))
            same((subject, web.offer(subject, body).code), (subject, 200 if is_accepted else 40901))


def verdicts(web: Registry) -> None:
    for subject, old, new, finding in (
        ("avro", A, avro("a", "b:int"), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        ("json", json_schema({"type": "string"}), json_schema({"type": "number"}), "TYPE_CHANGED"),
        ("proto", proto("message M { int32 a = 1; }"), proto("message M { string a = 1; }"),
         "FIELD_SCALAR_KIND_CHANGED"),
    ):
        web.add(subject, old)
        web.offer(subject, new).refused(40901, f'incompatible with an earlier schema for subject "{subject}"', finding)
        for version in ("", "/1", "/latest"):
            path = f"/compatibility/subjects/{subject}/versions{version}"
            same(web.post(path, new).ok(), {"is_compatible": False})
            same(web.post(f"{path}?verbose=true&normalize=true", old).ok()["is_compatible"], True)
            first, of_version, of_schema, of_level = web.post(f"{path}?verbose=true", new).ok()["messages"]
            assert "errorType" in first and finding in first and of_schema.startswith("{oldSchema: '"), first
            same((of_version, of_level),
                 ("{oldSchemaVersion: 1}", "{validateFields: 'false', compatibility: 'BACKWARD'}"))
    path = "/compatibility/subjects"
    for version in ("", "/latest"):
        same(web.post(f"{path}/unknown/versions{version}", A).ok(), {"is_compatible": True})
        web.post(f"{path}/avro/versions{version}", {"schema": "{"}).refused(42201)
        verdict = web.post(f"{path}/avro/versions{version}?verbose=true", {"schema": "{"}).ok()
        assert verdict["is_compatible"] is False and len(verdict["messages"]) == 1, verdict
    for rest, code in {"unknown/versions/1": 40402, "avro/versions/2": 40402, "avro/versions/x": 42202}.items():
        web.post(f"{path}/{rest}", A).refused(code)
    web.offer("avro", json_schema({})).refused(40901)
    web.level("avro", "NONE")
    web.add("avro", json_schema({}))
    web.level("avro", "BACKWARD_TRANSITIVE")
    same(web.post(f"{path}/avro/versions/1", B).ok(), {"is_compatible": True})
    web.delete("/subjects/avro/versions/2").ok()
    web.add("avro", B)


def config(web: Registry) -> None:
    same(web.read("/config"), {"compatibilityLevel": "BACKWARD"})
    same(web.put("/config", {"compatibility": "FULL"}).ok(), {"compatibility": "FULL"})
    web.expect({"/config/s": 40408, "/config/s?defaultToGlobal=true": {"compatibilityLevel": "FULL"}})
    for path in ("/config", "/config/s"):
        web.put(path, {"compatibility": "SIDEWAYS"}).refused(42203)
    web.put("/config/__GLOBAL", {"compatibility": "NONE"}).refused(42208)
    web.delete("/config/s").refused(40401)
    web.put("/config/s", {"normalize": True, "unknown": 1}).ok()
    web.expect({"/config/s?defaultToGlobal=true": {"compatibilityLevel": "FULL", "normalize": True}})
    web.level("s", "forward")
    restart(web)
    same(web.delete("/config/s").ok(), {"compatibilityLevel": "FORWARD", "normalize": True})
    same(web.delete("/config").ok(), {"compatibilityLevel": "FULL"})
    web.expect({"/config": {"compatibilityLevel": "BACKWARD"}, "/config/s": 40408, "/subjects": []})


def config_fields(web: Registry) -> None:
    web.add("s", A)
    web.put("/config/other", {"alias": "s"}).ok()
    same((web.add("other", B), web.find("other", A).ok()["subject"]), (2, "s"))
    web.expect({"/subjects/other/versions": [1, 2], "/subjects": ["s"], "/config/other": {"alias": "s"}})
    same(web.read("/schemas?aliases=true")[0]["aliases"], ["other"])
    web.put("/config/grouped", {"compatibilityGroup": "major"}).ok()
    web.add("grouped", A | properties(major="1"))
    web.offer("grouped", BREAKING).refused(40901)
    web.add("grouped", BREAKING | properties(major="2"))
    web.add("grouped", B | properties(major="1"))
    wider = json_schema({"type": "object", "properties": {"a": {"type": "string"}}})
    web.add("json", json_schema({"type": "object"}))
    web.offer("json", wider).refused(40901, "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL")
    web.put("/config/json", {"compatibilityPolicy": "LENIENT"}).ok()
    web.add("json", wider)
    web.put("/config/unchecked", {"validateNewSchemas": False, "validateRules": False}).ok()
    web.add("unchecked", avro({"name": "a", "type": "int", "default": "x"}))
    web.put("/config/reserved", {"validateFields": True}).ok()
    web.add("reserved", A | properties(**{"confluent:reserved": "b"}))
    web.offer("reserved", B).refused(40901, "reserved")


def read_only(web: Registry) -> None:
    web.add("s", A)
    web.expect({"/mode": {"mode": "READWRITE"}, "/mode/s": 40409,
                "/mode/s?defaultToGlobal=true": {"mode": "READWRITE"}})
    web.mode("s", "SIDEWAYS").refused(42204)
    web.delete("/mode/s").refused(40401)
    for scope, mode in (("s", "READONLY"), ("", "READONLY"), ("", "READONLY_OVERRIDE")):
        same(web.mode(scope, mode).ok(), {"mode": mode})
        same(web.add("s", A), 1)
        for answer in (web.offer("s", B), web.delete("/subjects/s"), web.delete("/subjects/s/versions/1"),
                       web.put("/config/s", {"compatibility": "NONE"})):
            answer.refused(42205)
        same(web.offer(f"other-{scope}{mode}", A).code, 200 if scope else 42205)
        same(web.delete(f"/mode/{scope}").ok(), {"mode": mode})
    web.mode("", "readonly").ok()
    web.mode("s", "READWRITE").ok()
    web.add("s", B)
    restart(web, {"ottla.registry.mode.mutability": "false"})
    web.expect({"/mode": {"mode": "READONLY"}})
    web.mode("", "READWRITE").refused(42205)
    web.delete("/mode/s").refused(42205)


def importing(web: Registry) -> None:
    web.add("s", A)
    web.mode("", "IMPORT").refused(42205)
    web.delete("/subjects/s").ok()
    web.mode("", "IMPORT").ok()
    web.expect({"/subjects?deleted=true": [], "/schemas/ids/1": 40403})
    web.offer("s", B).refused(42205)
    for body in (B | {"id": 100, "version": 7}, BREAKING | {"id": 50, "version": 3}, C | {"id": 60}) * 2:
        same(web.add("s", body), body["id"])
    web.offer("t", A | {"id": 100}).refused(42205)
    same(web.add("t", B | {"id": 100, "version": 1}), 100)
    same(web.add("twice", B | {"id": 70, "version": 1}), 70)
    web.add("lax", avro({"name": "a", "type": "int", "default": "x"}) | {"id": 80})
    web.expect({"/subjects/s/versions": [3, 7, 8], "/schemas/ids/100": B | {"metadata": None}, "/schemas/ids/70": B})
    web.mode("", "READWRITE").ok()
    same(web.add("u", avro("u")), 101)
    web.delete("/subjects/t").ok()
    web.mode("", "IMPORT", "?force=true").ok()
    web.expect({"/subjects?deletedOnly=true": ["t"]})
    web.add("last", avro("last") | {"id": 2**31 - 1, "version": 2**31 - 1})
    web.mode("", "READWRITE").ok()
    for answer in (web.offer("u", avro("u", "v")), web.offer("last", avro("u"))):
        same(answer.status, 422)


def contexts(web: Registry) -> None:
    same([web.add(*pair) for pair in (("s", A), (":.:s", B), (":.x:s", B), (":.x:only", C))], [1, 2, 1, 2])
    same(web.post("/contexts/.y/subjects/s/versions", A).ok()["id"], 1)
    web.expect({
        "/contexts": [".", ".x", ".y"], "/contexts?contextPrefix=.x": [".x"], "/subjects/s/versions": [1, 2],
        "/subjects": [":.x:only", ":.x:s", ":.y:s", "s"], "/subjects?subjectPrefix=:.x:": [":.x:only", ":.x:s"],
        "/subjects?subjectPrefix=:.:": ["s"], "/contexts/.x/subjects": [":.x:only", ":.x:s"],
        "/schemas/ids/1": A, "/schemas/ids/1?subject=:.x:": B, "/contexts/.x/schemas/ids/1": B,
        "/schemas/ids/2?subject=only": C, "/schemas/ids/2?subject=s": B, "/schemas/ids/2?subject=:.y:": 40403,
        "/schemas/ids/2/subjects?subject=:.x:": [":.x:only"],
        "/contexts/.x/subjects/s/versions/1": {"subject": ":.x:s"},
        "/schemas/ids/2/versions?subject=:.x:": [{"subject": ":.x:only", "version": 1}],
        f"/schemas/guids/{guid(B['schema'])}/ids": [{"context": ".", "id": 2}, {"context": ".x", "id": 1}],
    })
    web.add(":.x:user", avro("r:R", name="User") | using("R", "s"))
    web.expect({"/subjects/:.x:s/versions/1/referencedby": [3], "/subjects/s/versions/1/referencedby": [],
                "/subjects/:.x:user/versions/1": using("R", "s"),
                "/subjects/:.x:user/versions/1?referenceFormat=qualified": using("R", ":.x:s"),
                "/schemas/ids/3?subject=:.x:&referenceFormat=qualified": using("R", ":.x:s")})
    web.delete("/contexts/:.y:").refused(42211)
    web.purge("/subjects/:.y:s")
    web.delete("/contexts/:.y:").ok(204)
    restart(web)
    web.expect({"/contexts": [".", ".x"]})
    same(web.add(":.y:s", C), 2)


def inheritance(web: Registry) -> None:
    for route, field, told, values in (("config", "compatibility", "compatibilityLevel", "FULL NONE FORWARD BACKWARD"),
                                       ("mode", "mode", "mode", "READONLY IMPORT READONLY_OVERRIDE READWRITE")):
        of_default, of_all, of_context, of_server = values.split()
        for scope, value, expected in (("", of_default, (of_default, of_server)),
                                       (":.__GLOBAL:", of_all, (of_default, of_all)),
                                       (":.x:", of_context, (of_default, of_context))):
            web.put(f"/{route}/{scope}", {field: value}).ok()
            web.expect({f"/{route}/{subject}?defaultToGlobal=true": {told: one}
                        for subject, one in zip(("s", ":.x:s"), expected)})
    web.mode(":.x:s", "READONLY").ok()
    web.delete("/mode/:.x:?recursive=true").ok()
    web.expect({"/mode/:.x:": 40409, "/mode/:.x:s": 40409, "/contexts/.x/config": {"compatibilityLevel": "FORWARD"}})


def metadata(web: Registry) -> None:
    whole = {"tags": {"R.a": ["B", "A"]}, "properties": {"team": "x", "major": "1"}, "sensitive": ["team"]}
    same((web.add("plain", A), web.add("s", A | {"metadata": whole})), (1, 2))
    stored = whole | {"tags": {"R.a": ["A", "B"]}}
    web.expect({"/schemas/ids/2": {"metadata": stored, "guid": guid(A["schema"], b"\1", "R.aABmajor1teamxteam")}})
    web.add("s", B)
    web.add("s", properties(major="2"))
    web.expect({"/subjects/s/versions/2": {"metadata": stored}, "/subjects/s/versions/3": B | properties(major="2"),
                "/subjects/s/metadata?key=major&value=1&key=team&value=x": {"version": 2},
                "/subjects/s/metadata?key=major&value=3": 40403, "/subjects/t/metadata?key=major&value=1": 40401})
    same(web.add("s", B), 4)
    web.delete("/subjects/s/versions/3").ok()
    web.expect({"/subjects/s/metadata?key=major&value=2": 40403,
                "/subjects/s/metadata?key=major&value=2&deleted=true": {"version": 3}})
    web.put("/config/t", {"defaultMetadata": {"properties": {"a": "default", "b": "default"}},
                          "overrideMetadata": {"properties": {"c": "override"}}}).ok()
    web.add("t", A | properties(b="own", c="own"))
    web.expect({"/subjects/t/versions/1": properties(a="default", b="own", c="override")})
    numbered = web.add("u", A | {"version": 1})
    web.expect({f"/schemas/ids/{numbered}": properties(**{"confluent:version": "1"})})
    same((web.find("u", A).ok()["id"], web.add("u", A)), (numbered, numbered))


def rule_sets(web: Registry) -> None:
    rules = {"ruleSet": {"domainRules": [rule("one", tags=["PII"], params={"k": "v"}, onFailure="DLQ")]}}
    same((web.add("plain", A), web.add("s", A | rules), web.add("s", B)), (1, 2, 3))
    restart(web)
    web.expect({"/schemas/ids/2": rules | {"guid": guid(A["schema"], b"\1", "oneCONDITIONWRITECELPIIkvtrueDLQ")},
                "/schemas/ids/3": rules, "/schemas?ruleType=ENCRYPT": []})
    same([entry["id"] for entry in web.read("/schemas?ruleType=CEL")], [2, 3])
    web.put("/config/t", {"defaultRuleSet": {"domainRules": [rule("a"), rule("b")]},
                          "overrideRuleSet": {"domainRules": [rule("c", expr="false")]}}).ok()
    merged = web.offer("t", A | {"ruleSet": {"domainRules": [rule("b", expr="own"), rule("c")]}}).ok()["ruleSet"]
    same({one["name"]: one["expr"] for one in merged["domainRules"]}, {"a": "true", "b": "own", "c": "false"})
    for wrong in ({"domainRules": [rule("a"), rule("a")]}, {"domainRules": [rule("no blanks")]},
                  {"migrationRules": [rule("a")]}, {"encodingRules": [rule("a", type=None)]}):
        web.offer("u", A | {"ruleSet": wrong}).refused(42210)
        web.put("/config/u", {"defaultRuleSet": wrong}).refused(42210)


def test_policies(work: Path, report: Report) -> None:
    check_each(work, report, levels, verdicts, config, config_fields, read_only, importing, contexts, inheritance,
               metadata, rule_sets)
