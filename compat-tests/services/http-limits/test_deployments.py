"""Nothing is ignored or truncated silently, and the services work behind a proxy and with an unreliable provider."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from html import unescape
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from confluent_kafka import Producer
from tenants import FORM, MIB, SMALL_NODE, V2, create, raw_request, response_on, write

from services.console.provider import Provider
from harness.waiting import LIMIT_S, until
from harness.web import Site, Web

DOWNLOAD = "/topics/t/records/download"


def person(*fields: dict[str, object]) -> str:
    return json.dumps({"type": "record", "name": "Person", "fields": fields})


def test_fields_are_honoured_or_rejected(tmp_path: Path) -> None:
    ssn: dict[str, object] = {"name": "ssn", "type": "string"}
    age: dict[str, object] = {"name": "age", "type": "int", "default": 0}
    with Site(tmp_path) as site:
        registry, versions = site.registry(), "/subjects/p/versions"
        registry.post(versions, {"schema": person({**ssn, "confluent:tags": ["PII"]})}).ok()
        for _ in range(2):
            made = registry.post(versions, {"schema": person(ssn, age), "propagateSchemaTags": True}).ok()
            assert made["version"] == 2 and json.loads(made["schema"])["fields"][0]["confluent:tags"] == ["PII"]
        edit = [{"schemaEntity": {"entityPath": "Person.age", "entityType": "sr_field"}, "tags": ["PII"]}]
        for field in ("schemaTagsToAdd", "schemaTagsToRemove"):
            registry.post(versions, {"schema": person(ssn), field: edit}).refused(42201, field)
        registry.put("/config/p", {"aliasForDeks": "other"}).refused(422, "aliasForDeks")
        registry.get("/subjects/p/versions/1?findTags=PII").refused(422, "findTags")
        reference = {"name": "Person", "subject": "p", "version": "1"}
        registry.post("/subjects/q/versions", {"schema": '["null","Person"]', "references": [reference]}).ok()
        for bytes_min in (-2, 10_000_001):
            answer = site.rest().post("/consumers/g", {"fetch.min.bytes": bytes_min}, kind=V2)
            assert answer.ok(422)["error_code"] == 40001


@pytest.mark.parametrize(("default", "own", "seen"), [
    ("read_uncommitted", None, ["aborted", "kept"]), ("read_committed", None, ["kept"]),
    ("read_uncommitted", "read_committed", ["kept"])])
def test_isolation_level(tmp_path: Path, default: str, own: str | None, seen: list[str]) -> None:
    with Site(tmp_path, settings={"ottla.rest.consumer.isolation.level": default}) as site:
        create(site, "t")
        producer = Producer({**site.kafka(), "transactional.id": "x"})
        producer.init_transactions(LIMIT_S)
        for value, end in (("aborted", producer.abort_transaction), ("kept", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("t", json.dumps(value))
            producer.flush(LIMIT_S)
            end(LIMIT_S)
        rest, path, found = site.rest(), "/consumers/g/instances/i", []
        body = {"name": "i", "format": "json", "auto.offset.reset": "earliest", "isolation.level": own}
        rest.post("/consumers/g", body, kind=V2).ok()
        rest.post(f"{path}/assignments", {"partitions": [{"topic": "t", "partition": 0}]}, kind=V2).ok(204)
        assert rest.call("HEAD", f"{path}/records").status == 405
        while "kept" not in found:
            found += [it["value"] for it in until("records", lambda: rest.get(f"{path}/records?timeout=100").ok())]
        assert found == seen


def test_a_quota_slows_a_download(tmp_path: Path) -> None:
    with Site(tmp_path, settings={"quota.window.num": "2"}, secured=True) as site:
        create(site, "t")
        write(site, "t", [b"x" * 900_000] * 10)
        site.ottla("kafka-configs", "--alter", "--user", "reader", "--add-config", f"consumer_byte_rate={MIB}")
        began = time.monotonic()
        download = site.web("console", user="reader").get(DOWNLOAD)
        assert (download.status, download.body.count(b"\n")) == (200, 10)
        assert time.monotonic() - began > 3, "the quota had no effect"


def test_a_download_over_http_1_0_announces_its_length(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE) as site:
        create(site, "t")
        write(site, "t", [b"x" * 500_000] * 10)
        console = site.web("console")
        whole, response = console.get(DOWNLOAD).body, response_on(raw_request(console, f"GET {DOWNLOAD} HTTP/1.0", {}))
        assert (response.length, response.read()) == (len(whole), whole)
        write(site, "t", [bytes(30 * MIB)], compression_type="zstd")
        assert response_on(raw_request(console, f"GET {DOWNLOAD} HTTP/1.0", {})).status == 413


def test_requests_through_a_proxy(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        for service, path in (("registry", "/subjects"), ("rest", "/topics"), ("rest", "/v3/clusters")):
            head = site.web(service).call("HEAD", path, headers={"Host": "schema-registry.kafka:8081"})
            assert (head.status, head.body) == (200, b"")
        for header in ({"X-Forwarded-Proto": "https"}, {"Forwarded": 'for=10.0.0.1;proto="https"'}):
            assert site.rest().post("/consumers/g", {}, kind=V2, headers=header).ok()["base_uri"].startswith("https://")
            login = site.web("console", user=None).post("/login", b"username=admin&password=admin-secret", kind=FORM,
                                                        headers=header)
            assert "; Secure" in login.headers["Set-Cookie"]
    settings = {"ottla.rest.url": "https://node-1.example.com/kafka", "max.connections.per.ip": "3"}
    with Site(tmp_path / "named", settings=settings) as site:
        webs = [site.rest() for _ in range(4)]
        for web in webs[:3]:
            made = web.post("/consumers/g", {}, kind=V2).ok()
            assert made["base_uri"].startswith("https://node-1.example.com/kafka/consumers/g/")
        with pytest.raises(ConnectionError):
            webs[3].get("/topics")


@pytest.mark.parametrize("is_opaque", [False, True])
def test_single_sign_on_outlasts_failures_of_the_provider(tmp_path: Path, is_opaque: bool) -> None:
    with (Provider(tmp_path / "provider") as provider,
          Site(tmp_path, settings=provider.settings(), secured=True) as site):
        provider.is_opaque, provider.life_s = is_opaque, 2
        console = site.web("console", user=None)
        left = console.get("/oidc-login")
        approval = Web(provider.url).get(left.headers["Location"].removeprefix(provider.url)).body.decode()
        back = console.get(re.findall(r'href="http://[^/]+(/oidc\?[^"]+)"', approval)[0],
                           headers={"Cookie": left.headers["Set-Cookie"].partition(";")[0]})
        cookie, expiry = {"Cookie": back.headers["Set-Cookie"].partition(";")[0]}, time.time() + 2

        def status(_: object = None) -> int:
            return site.web("console", user=None).get("/topics", headers=cookie).status

        provider.failures = 1000
        until("the expiry", lambda: time.time() > expiry)
        assert status() == 401
        provider.failures, provider.life_s = 1, 600
        with ThreadPoolExecutor(8) as pool:
            assert list(pool.map(status, range(8))) == [200] * 8
        assert provider.renewals == 1
        page = console.post("/logout", b"", kind=FORM, headers=cookie).body.decode()
        logout = urlsplit(unescape(re.findall(r'content="0;url=([^"]+)"', page)[0]))
        assert logout.path == "/logout" and parse_qs(logout.query).keys() >= {"id_token_hint", "client_id"}
        assert status() == 401
