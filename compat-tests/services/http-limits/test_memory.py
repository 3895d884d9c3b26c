"""HTTP requests and stored schemas stay within `ottla.memory.bytes`, and the documented sizes fit a large node."""

import base64
import json
from pathlib import Path

from confluent_kafka import Producer
from tenants import (
    JSON_RECORDS,
    MIB,
    SMALL_NODE,
    V2,
    create,
    end_offset,
    raw_request,
    records_path,
    response_on,
    statuses,
    within_limit,
    write,
)

from harness.waiting import until
from harness.web import Site

DOWNLOAD = "/topics/t/records/download"


def dense_body(size: int) -> bytes:
    """Records that are lists of small objects, which take the most memory when they are parsed."""
    record = b'{"value":[' + b",".join([b'{"a":1}'] * 1000) + b"]}"
    return b'{"records":[' + b",".join([record] * (size // len(record))) + b"]}"


def wide_schema(name: str, fields: int) -> str:
    listed = [{"name": f"field_{number}", "type": "string", "default": ""} for number in range(fields)]
    return json.dumps({"type": "record", "name": name, "fields": listed})


def test_produce_requests(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site, within_limit(site):
        create(site, "t")
        # A body of 4 MiB is found too dense only after it is read, and the wait for memory to read it has a time limit.
        for size, possible in ((31 * MIB, {413}), (4 * MIB, {413, 429}), (200_000, {200, 429})):
            body = dense_body(size)
            found = statuses(50, lambda: site.rest().post("/topics/t", body, kind=JSON_RECORDS))  # noqa: B023
            assert set(found) <= possible and min(possible) in found, found
        assert end_offset(site, "t") == found[200] * body.count(b"value")
        path, stream = records_path(site, "t"), b'{"value":{"type":"JSON","data":[{"a":1},{"a":1}]}}' * 5000
        before = end_offset(site, "t")
        assert statuses(50, lambda: site.rest().post(path, stream)) == {200: 50}
        assert end_offset(site, "t") == before + 50 * 5000


def test_the_largest_documented_sizes_fit_a_large_node(tmp_path: Path) -> None:
    with Site(tmp_path, settings={"ottla.memory.bytes": str(8 << 30)}) as site:
        create(site, "t")
        record = {"value": base64.b64encode(bytes(490)).decode()}
        binary = json.dumps({"records": [record] * 99_000}).encode()
        assert 62 * MIB < len(binary) <= 64 * MIB
        for body, kind in ((binary, "application/vnd.kafka.binary.v2+json"), (dense_body(15 * MIB), JSON_RECORDS)):
            assert not any(it["error"] for it in site.rest().post("/topics/t", body, kind=kind).ok()["offsets"])
        create(site, "large")
        write(site, "large", [bytes(30 * MIB)], compression_type="zstd")
        assert len(site.web("console").get("/topics/large/records/0/0/value").body) == 30 * MIB


def test_a_body_without_permission_is_not_read(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        create(site, "t")
        targets = (("rest", "/topics/t", JSON_RECORDS),
                   ("rest", records_path(site, "t") + ":batch", "application/json"),
                   ("rest", "/consumers/g", V2), ("registry", "/subjects/t-value/versions", "application/json"),
                   ("console", "/topics/t/records/new", "application/x-www-form-urlencoded"))
        for service, path, kind in targets:
            headers: dict[str, object] = {"Content-Type": kind, "Content-Length": 2 * MIB}
            with raw_request(site.web(service, user="nobody"), f"POST {path} HTTP/1.1", headers) as connection:
                assert response_on(connection).status == 403, path


def test_downloads_and_reads_of_large_records(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site, within_limit(site):
        create(site, "t")
        write(site, "t", [bytes(2 * MIB)] * 2, compression_type="zstd")
        found = statuses(12, lambda: site.web("console").get(DOWNLOAD))
        assert set(found) <= {200, 429} and found[200], found
        create(site, "large")
        write(site, "large", [bytes(30 * MIB)], compression_type="zstd")
        for path in ("download", "0/0", "0/0/value"):
            found = statuses(6, lambda: site.web("console").get(f"/topics/large/records/{path}"))  # noqa: B023
            assert found == {413: 6}
        site.rest().get(f"{instance(site, 'large')}/records").refused(40801, "ottla.memory.bytes")


def instance(site: Site, topic: str, form: str = "binary") -> str:
    """The path of a new consumer instance that reads a topic from its start."""
    rest, own = site.rest(), f"/consumers/g/instances/{topic}"
    rest.post("/consumers/g", {"name": topic, "format": form, "auto.offset.reset": "earliest"}, kind=V2).ok()
    rest.post(f"{own}/assignments", {"partitions": [{"topic": topic, "partition": 0}]}, kind=V2).ok(204)
    return own


def test_a_single_large_record_is_read_under_a_reservation(tmp_path: Path) -> None:
    with Site(tmp_path, settings={"ottla.memory.bytes": str(1024 * MIB)}) as site:
        create(site, "t")
        write(site, "t", [bytes(30 * MIB)], compression_type="zstd")
        own = instance(site, "t")
        (record,) = until("the record", lambda: site.rest().get(f"{own}/records").ok())
        assert base64.b64decode(record["value"]) == bytes(30 * MIB)


def test_small_inputs_that_stand_for_large_responses(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site, within_limit(site):
        rest = site.rest()
        create(site, "t")
        schema = {"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["S" * 250]}}
        site.registry().post("/subjects/t-value/versions", {"schema": json.dumps(schema)}).ok()
        count = b"\x80\x80\x7a"  # 999,424 items of one byte, and the end of the array
        write(site, "t", [b"\0\0\0\0\1" + count + bytes(999_425)])
        own, avro = instance(site, "t", "avro"), {"Accept": "application/vnd.kafka.avro.v2+json"}
        until("the record", lambda: rest.get(f"{own}/records", headers=avro).status != 200)
        rest.get(f"{own}/records", headers=avro).refused(40801, "ottla.memory.bytes")
        assert site.web("console").get("/topics/t/records").status == 200

        partition = {"topic": "t", "partition": 0}
        rest.post(f"{own}/offsets", {"offsets": [{**partition, "offset": 0, "metadata": "m" * 4000}]}, kind=V2).ok()
        assert len(rest.get(f"{own}/offsets", {"partitions": [partition] * 2}, kind=V2).ok()["offsets"]) == 2
        rest.get(f"{own}/offsets", {"partitions": [partition] * 30_000}, kind=V2).refused(413, "ottla.memory.bytes")

        for service in ("console", "registry", "rest"):
            assert site.web(service).get("/?" + "a&" * 30_000).status == 414

        def subscribe(number: int) -> int:
            rest.post("/consumers/p", {"name": f"i{number}"}, kind=V2).ok()
            return rest.post(f"/consumers/p/instances/i{number}/subscription", {"topic_pattern": ".{1,999}"},
                             kind=V2).status

        assert [subscribe(number) for number in range(3)] == [204, 204, 429]


def test_lists_of_schemas_are_streamed(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site, within_limit(site):
        registry = site.registry()
        for number in range(50):
            registry.post(f"/subjects/s{number}/versions", {"schema": wide_schema(f"R{number}", 4000)}).ok()
        readers = [raw_request(registry, "GET /schemas HTTP/1.1", {}) for _ in range(50)]
        responses = [response_on(reader) for reader in readers]
        assert len(json.load(responses[0])) == 50
        assert [len(response.read()) > 10 * MIB for response in responses[1:]] == [True] * 49


def test_schema_metadata_is_counted_and_loads_within_the_limit(tmp_path: Path) -> None:
    """A large node has stored more than a small one accepts."""
    tags = {f"R.field{number}": ["PII"] for number in range(40_000)}
    with Site(tmp_path, settings={"ottla.registry.compatibility.level": "NONE"}) as site:
        producer = Producer({**site.kafka(), "message.max.bytes": 2 * MIB})
        site.registry().post("/subjects/s/versions", {"schema": '"int"', "metadata": {"tags": tags}}).ok()
        for version in range(2, 41):
            key = {"keytype": "SCHEMA", "subject": "s", "version": version, "magic": 1}
            value = {"subject": "s", "version": version, "id": version, "schema": wide_schema(f"R{version}", 1),
                     "metadata": {"tags": tags}, "deleted": False}
            producer.produce("_schemas", json.dumps(value, separators=(",", ":")), json.dumps(key))
        assert not producer.flush(60)
        assert site.node().stop() == 0
        site.node().settings.update(SMALL_NODE)
        site.node().start()
        with within_limit(site):
            site.await_registry()
            assert site.registry().get("/subjects/s/versions/40").ok()["metadata"]["tags"] == tags
            site.registry().post("/subjects/s/versions", {"schema": '"long"'}).refused(42205, "ottla.memory.bytes")
