"""Schemas and records that are made to exhaust a registry, against a broker with a cap on its memory.

Every answer comes in time and is no 5xx. Addresses and paths in these schemas are a socket and a file of the test.
"""

import http.client
import os
import select
import socket
import time
from pathlib import Path

from common import Body, Registry, avro, compact, json_schema, produce, proto, record, restart, same, using
from test_stored import version, write
from test_validation import framed

from harness.gauges import metrics, peak_memory_bytes
from harness.report import Report
from harness.web import Answer, Site

ANSWER_LIMIT_S = 30
RESIDENT_BYTES_MAX = 512 << 20
# The kernel's cap also counts what is reserved and never used, such as the stacks of threads.
MAPPED_BYTES_MAX = 3 << 30


def survived(answer: Answer) -> Answer:
    """The answer, which may accept or refuse."""
    assert answer.status < 500 and len(answer.body) < 20 << 20, answer
    return answer


def evolve(web: Registry, subject: str, old: Body, new: Body) -> None:
    """Has two schemas parsed, normalised, compared and printed, as far as they are accepted."""
    web.level(subject, "FULL")
    for body in (old, new):
        survived(web.post(f"/compatibility/subjects/{subject}/versions?verbose=true&normalize=true", body))
        survived(web.offer(subject, body))
    for form in ("resolved", "serialized"):
        survived(web.get(f"/subjects/{subject}/versions/latest?format={form}"))


def nothing_is_fetched(web: Registry) -> None:
    files = {web.site.work / "outside.json": '{"type": "string"}',
             web.site.work / "outside.proto": 'syntax = "proto3"; message Outside {}'}
    for path, text in files.items():
        path.write_text(text)
        os.utime(path, (0, 1))
    of_json, of_proto = files
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}"
        for place in (f"{address}/outside.json", of_json.as_uri(), str(of_json), of_json.name):
            for draft in ("http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"):
                web.offer("s", json_schema({"$schema": draft, "properties": {"a": {"$ref": place}}})).refused(42201)
            survived(web.offer("drafts", json_schema({"$schema": place})))
        web.offer("s", json_schema({"$id": f"{address}/own.json", "items": {"$ref": "outside.json"}})).refused(42201)
        for place in (f"{address}/outside.proto", str(of_proto), of_proto.name, "./outside.proto"):
            web.offer("s", proto(f'import "{place}"; message M {{ Outside a = 1; }}')).refused(42201)
            unused = proto(f'import "{place}"; message M {{}}')
            evolve(web, "unused", unused, unused)
        same(select.select([listener], [], [], 0)[0], [])
    same([path.stat().st_atime for path in files], [0, 0])


def sizes(web: Registry) -> None:
    web.post("/subjects/s/versions", b"", headers={"Content-Length": str(1 << 40)}).refused(413)
    web.close()
    try:
        web.connection.request("POST", "/subjects/s/versions", (b" " * 65536 for _ in range(1 << 14)),
                               {"Content-Type": "application/json"})
    except (BrokenPipeError, ConnectionResetError):
        pass  # the answer came first
    same(web.connection.getresponse().status, 413)
    web.close()
    web.offer("s", avro({"name": "a", "type": "int", "doc": "x" * (2 << 20)})).refused(42209)
    survived(web.put("/config/s", {"defaultMetadata": {"properties": {"a": "x" * (2 << 20)}}}))
    for body in ({"schema": f"[{'0,' * 4_000_000}0]"}, json_schema({"enum": [[]] * 2_000_000}),
                 proto("message M{}" * 700_000)):
        web.offer("s", body).refused(42209)
    try:
        assert web.get("/subjects/" + "x" * (1 << 20)).status in (414, 431)
    except (OSError, http.client.HTTPException):
        pass  # it may close the connection over what it has not read
    same(web.add("s", avro("a")), 1)


def nesting(web: Registry) -> None:
    deep = 40_000
    for body in ({"schema": "[" * deep + "]" * deep},
                 {"schema": '{"type":"array","items":' * deep + '"int"' + "}" * deep},
                 {"schemaType": "JSON", "schema": '{"not":' * deep + "{}" + "}" * deep},
                 proto("message M {" * deep + "}" * deep),
                 proto("option (o) = " + "{a:" * deep + "1" + "}" * deep + "; message M {}")):
        message = web.offer("s", body).refused(42201)
        assert "levels" in message or "deep" in message, message
    survived(web.post("/subjects/s/versions", b'{"unknown":' + b"[" * deep + b"]" * deep + b"}"))
    survived(web.offer("s", json_schema({"pattern": "(" * deep + ")" * deep})))


def chains(web: Registry) -> None:
    """Deep without nesting; with two uses of each link, also exponential for whoever expands them."""
    for length, names in ((8000, "a"), (60, "ab")):
        def of_avro(first: str) -> Body:
            links = [record(*(f"{name}:T{at - 1}" if at else f"a:{first}" for name in names[:at or 1]), name=f"T{at}")
                     for at in range(length)]
            return {"schema": compact(links)}

        def of_json(first: str) -> Body:
            links: Body = {f"t{at}": {"properties": {name: {"$ref": f"#/definitions/t{at - 1}"} for name in names}}
                           for at in range(1, length)}
            links["t0"] = {"type": first}
            return json_schema({"$ref": f"#/definitions/t{length - 1}", "definitions": links})

        def of_proto(first: str) -> Body:
            fields = ("".join(f"T{at - 1} {name} = {ord(name)};" for name in names) for at in range(1, length))
            return proto("".join(f"message T{at} {{{own}}}" for at, own in enumerate((f"{first} a = 1;", *fields))))
        evolve(web, f"avro-{length}", of_avro("int"), of_avro("string"))
        evolve(web, f"json-{length}", of_json("integer"), of_json("string"))
        evolve(web, f"proto-{length}", of_proto("int32"), of_proto("string"))
    evolve(web, "circle", json_schema({"$ref": "#"}), json_schema({"allOf": [{"$ref": "#"}]}))


def closures(web: Registry) -> None:
    def link(at: int) -> Body:
        return avro(f"a:T{at - 1}", name=f"T{at}") | using(f"T{at - 1}", f"t{at - 1}") if at else avro("a", name="T0")
    heavy = [avro({"name": "a", "type": "int", "doc": "x" * 900_000}, name=f"H{at}") for at in range(20)]
    write(web.site, [version(f"t{at}", 1, at + 1, link(at)) for at in range(1100)]
          + [version(f"h{at}", 1, 2000 + at, body) for at, body in enumerate(heavy)])
    web.add("near", link(100))
    survived(web.offer("far", link(999)))
    survived(web.get("/schemas/ids/1000?format=resolved"))
    assert "1000" in web.offer("too-far", link(1100)).refused(42201).replace(",", "")
    all_heavy = {"references": [{"name": f"H{at}", "subject": f"h{at}", "version": 1} for at in range(20)]}
    web.offer("too-heavy", avro("a") | all_heavy).refused(42201)
    many = {"references": [{"name": f"n{at}", "subject": "h0", "version": 1} for at in range(50_000)]}
    same(web.offer("too-many", avro("a") | many).status, 422)
    same([len(web.read(f"/schemas?subjectPrefix=t&{query}")) for query in ("", "limit=1001")], [1000, 1000])
    for at, body in enumerate((lambda other: avro(f"a:C{other}", name=f"C{1 - other}"),
                               lambda other: json_schema({"items": {"$ref": f"C{other}"}}),
                               lambda other: proto(f'import "C{other}"; message M{other} {{}}'))):
        circle = [body(1 - own) | using(f"C{1 - own}", f"c{at}-{1 - own}") for own in (0, 1)]
        write(web.site, [version(f"c{at}-{own}", 1, 3000 + 2 * at + own, circle[own]) for own in (0, 1)])
        evolve(web, f"c{at}-0", circle[0], circle[1])


def comparisons(web: Registry) -> None:
    def choices(first: str) -> Body:
        links = {f"t{at + 1}": {"oneOf": [{"items": {"$ref": f"#/definitions/t{at}"}, "title": one} for one in "abcde"]}
                 for at in range(29)}
        return json_schema({"$ref": "#/definitions/t29", "definitions": {"t0": {"type": first}, **links}})
    evolve(web, "choices", choices("integer"), choices("string"))
    evolve(web, "wide", *(json_schema({"anyOf": [{"const": at + up} for at in range(30_000)]}) for up in (0, 1)))
    evolve(web, "enum", *(json_schema({"enum": list(range(start, start + 100_000))}) for start in (0, 1)))
    evolve(web, "union", *({"schema": compact([record(name=f"{side}{at}") for at in range(15_000)])} for side in "AB"))
    web.add("findings", avro("a"))
    findings = web.post("/compatibility/subjects/findings/versions?verbose=true",
                        avro(*(f"f{at}:int" for at in range(20_000))))
    assert not findings.ok()["is_compatible"] and len(findings.body) < 100_000, len(findings.body)
    restart(web, {"ottla.registry.work.steps.max": "1000"})
    answer = web.offer("findings", avro(*(f"f{at}" for at in range(20_000))))
    assert 400 <= answer.status < 500 and "ottla.registry.work.steps.max" in answer.json["message"], answer


def patterns_and_numbers(web: Registry) -> None:
    patterns = ("^(a+)+$", r"^(a*)*\1b$", "^(?=(a|a)+$)b", "((a{1000}){1000}){1000}", r"(\p{L}{900}){900}")
    for at, pattern in enumerate(patterns):
        covered = {"patternProperties": {pattern: {"type": "string"}}, "additionalProperties": False}
        added = {"properties": {"a" * length + "!": {"type": "string"} for length in range(50, 250)}}
        evolve(web, f"pattern-{at}", json_schema(covered), json_schema(covered | added))
    web.add("look-around", json_schema({"pattern": r"^(?!admin)(\w)\1"}))
    for at, number in enumerate(("1e999999999", "1e-999999999", "0", "9" * 500_000)):
        texts = (f'{{"type":"number","multipleOf":{one},"maximum":{one}}}' for one in (number, "3"))
        evolve(web, f"number-{at}", *({"schemaType": "JSON", "schema": text} for text in texts))
        survived(web.offer(f"fixed-{at}", {"schema": f'{{"type":"fixed","name":"F","size":{number}}}'}))
        survived(web.offer(f"field-{at}", proto(f"message M {{ int32 a = {number}; }}")))


def data(web: Registry) -> None:
    """Records that the REST proxy has to decode."""
    rest, kind = web.site.rest(), "application/vnd.kafka.v2+json"
    rest.connection.timeout = ANSWER_LIMIT_S
    huge = b"\xfe" + b"\xff" * 7 + b"\x7f"
    for topic, form, body, payload in (
        ("nulls", "avro", {"schema": '{"type":"array","items":"null"}'}, huge + b"\0"),
        ("recursion", "avro", avro({"name": "next", "type": ["null", "R"]}), b"\2" * 500_000 + b"\0"),
        ("indexes", "protobuf", proto("message M {}"), huge),
    ):
        same(produce(web.site, topic, [{"value": framed(web.add(f"{topic}-value", body), payload)}]), [None])
        rest.post("/consumers/g", {"name": topic, "format": form, "auto.offset.reset": "earliest"}, kind=kind).ok()
        instance, accept = f"/consumers/g/instances/{topic}", {"Accept": f"application/vnd.kafka.{form}.v2+json"}
        rest.post(f"{instance}/assignments", {"partitions": [{"topic": topic, "partition": 0}]}, kind=kind).ok(204)
        answers = (rest.get(f"{instance}/records", headers=accept) for _ in range(ANSWER_LIMIT_S))
        next(answer for answer in answers if answer.json != []).refused(40801)


def many_schemas(web: Registry) -> None:
    restart(web, {"ottla.registry.versions.max": "3", "ottla.registry.bytes.max": "2000"})
    large = web.offer("s", avro({"name": "a", "type": "int", "doc": "x" * 2000}))
    for name in "abc":
        web.add("s", avro(name))
    for answer, setting in ((large, "bytes"), (web.offer("s", avro("d")), "versions"),
                            (web.offer("t", avro("a")), "versions")):
        assert answer.status == 422 and f"ottla.registry.{setting}.max" in answer.json["message"], answer
    same(metrics(web.site.node())["ottla_registry_schema_bytes"], 3 * len("s" + avro("a")["schema"]))
    same(web.add("s", avro("a")), 1)
    web.purge("/subjects/s/versions/1")
    same(web.add("s", avro("d")), 4)


def test_limits(work: Path, report: Report) -> None:
    """Each check has a broker of its own."""
    for check in (nothing_is_fetched, sizes, nesting, chains, closures, comparisons, patterns_and_numbers, data,
                  many_schemas):
        site = Site(work / check.__name__)
        site.node().prefix = ["prlimit", f"--data={MAPPED_BYTES_MAX}"]
        with report.check(f"limits/{check.__name__}"), site:
            web, began = Registry(site), time.monotonic()
            web.connection.timeout = ANSWER_LIMIT_S
            check(web)
            peak = peak_memory_bytes(site.node())
            report.figure(check.__name__, peak >> 20, f"MiB at most, {time.monotonic() - began:.1f} s in all")
            assert peak < RESIDENT_BYTES_MAX, f"{peak} bytes were resident"
