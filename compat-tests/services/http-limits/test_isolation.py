"""One principal cannot take a whole pool, outlast its login, direct an operator's permissions, or hide from the log."""

import http.client
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Producer, admin
from tenants import (
    FORM,
    JSON_RECORDS,
    MIB,
    SMALL_NODE,
    V2,
    RecordStream,
    create,
    end_offset,
    raw_request,
    records_path,
    response_on,
    write,
)

from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site, Web, basic, bearer, password

LIVE = "GET /topics/t/records/live HTTP/1.1"
UPDATES: dict[str, object] = {"Accept": "application/x-ndjson"}


def allow(site: Site, user: str, operations: str, topic: str, pattern: str = "LITERAL") -> None:
    site.allow(user, operations, "TOPIC", topic, pattern)
    site.allow(user, "DESCRIBE_CONFIGS", "TOPIC", f"after-{topic}")
    until("the ACLs", lambda: site.registry(user=user).get(f"/config/after-{topic}").status != 403)


def test_a_principal_leaves_a_part_of_each_pool(tmp_path: Path) -> None:
    settings = {**SMALL_NODE, "ottla.rest.consumer.instances.max": "10", "ottla.registry.versions.max": "20"}
    with Site(tmp_path, settings=settings, secured=True) as site:
        create(site, "t")
        allow(site, "nobody", "WRITE", "t", "PREFIXED")
        made = [site.rest(user="reader").post("/consumers/g", {}, kind=V2).status for _ in range(9)]
        assert made == [200] * 8 + [429]
        site.rest().post("/consumers/g", {}, kind=V2).ok()

        views = [response_on(raw_request(site.web("console", user="reader"), LIVE, UPDATES)) for _ in range(33)]
        assert [view.status for view in views] == [200] * 32 + [429]
        assert response_on(raw_request(site.web("console"), LIVE, UPDATES)).status == 200

        tenant, schema = site.registry(user="nobody"), {"schema": '"int"'}
        assert [tenant.post(f"/subjects/t{at}/versions", schema).status for at in range(17)] == [200] * 16 + [422]
        site.registry().post("/subjects/other/versions", schema).ok()

        announced: dict[str, object] = {"Content-Type": JSON_RECORDS, "Content-Length": 8 * MIB}
        stalled = [raw_request(site.rest(user="nobody"), "POST /topics/t HTTP/1.1", announced, b"{") for _ in range(4)]
        for user in ("admin", "nobody"):
            site.rest(user=user).post("/topics/t", {"records": [{"value": "x" * 500_000}]}, kind=JSON_RECORDS).ok()
        assert len(stalled) == 4


def test_streams_end_with_their_login(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        create(site, "t")
        allow(site, SCRAM_USER, "WRITE", "t")
        path, expiry = records_path(site, "t"), int(time.time()) + 4
        by_token = RecordStream(Web(site.url("rest"), bearer("admin", life_s=3)), path)
        by_password = RecordStream(site.rest(user=SCRAM_USER), path)
        assert (by_token.send(), by_password.send()) == (200, 200)
        console = site.web("console", user=None)
        login = console.post("/login", f"username=reader&password={password('reader')}".encode(), kind=FORM)
        cookie = {"Cookie": login.headers["Set-Cookie"].partition(";")[0]}
        views = [response_on(raw_request(console, LIVE, {**UPDATES, **cookie})),
                 response_on(raw_request(site.web("console", user=SCRAM_USER), LIVE, UPDATES))]
        assert all(view.readline() for view in views)

        assert console.post("/logout", b"", kind=FORM, headers=cookie).status == 303
        deletion = admin.UserScramCredentialDeletion(SCRAM_USER, admin.ScramMechanism.SCRAM_SHA_256)
        site.admin().alter_user_scram_credentials([deletion])[SCRAM_USER].result(LIMIT_S)
        until("the deletion", lambda: site.rest(user=SCRAM_USER).get("/topics").status == 401)
        write(site, "t", [b"written-afterwards"])
        for view in views:
            with pytest.raises(http.client.IncompleteRead) as broken:
                view.read()
            assert b"written-afterwards" not in broken.value.partial
        until("the expiry", lambda: time.time() > expiry)
        assert (by_token.send(), by_password.send(), end_offset(site, "t")) == (40101, 40101, 3)


def test_forged_dead_letters_are_not_redriven(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        for topic in ("t", "t-dlq", "t-retry", "salaries"):
            create(site, topic)
        site.registry().post("/subjects/s/versions", {"schema": '"int"'}).ok()
        allow(site, "nobody", "READ WRITE", "t", "PREFIXED")
        write(site, "salaries", [b"secret"])
        for origin in ("t", "_schemas", "salaries", "\x1b[2Jevil"):
            write(site, "t-dlq", [b"letter"], [("__connect.errors.topic", origin)])
        schemas, redrive = end_offset(site, "_schemas"), ("redrive", "--topic", "t-dlq")
        site.ottla(*redrive, code=1)
        site.ottla(*redrive, "--from", "_schemas", code=1)
        assert [end_offset(site, topic) for topic in ("t", "_schemas", "salaries")] == [1, schemas, 1]
        report = site.ottla(*redrive, "--dry-run", "--from", "salaries")
        assert "\\u{1b}[2Jevil" in report and "\x1b" not in report

        place = [("__dlq.errors.topic", "salaries"), ("__dlq.errors.partition", "0"), ("__dlq.errors.offset", "0")]
        write(site, "t-dlq", [None], place)
        site.ottla(*redrive, "--to", "t-retry", "--memory", "other", code=1)
        assert end_offset(site, "t-retry") == 4
        site.ottla(*redrive, "--to", "t-retry", "--memory", "other", "--from", "salaries")
        assert end_offset(site, "t-retry") == 5


def test_a_consumer_cannot_write_through_its_dead_letters(tmp_path: Path) -> None:
    """Two consumers share a dead-letter topic. Only copies of real records go back, without forged headers."""
    with Site(tmp_path, secured=True) as site:
        for topic in ("payments", "dlq"):
            create(site, topic)
        allow(site, "nobody", "READ", "payments")
        allow(site, "nobody", "WRITE", "dlq")
        write(site, "payments", [b"real"])
        place = [("__connect.errors.topic", "payments"), ("__connect.errors.partition", "0"),
                 ("__connect.errors.offset", "0"), ("approved-by", "forged")]
        write(site, "dlq", [b"forged", b"real"], place)
        write(site, "dlq", [b"forged"], place[:1])
        site.ottla("redrive", "--topic", "dlq", code=1)
        site.allow("another", "WRITE", "TOPIC", "dlq")
        site.ottla("redrive", "--topic", "dlq", "--memory", "again", code=1)
        stored = site.ottla("consume", "payments", "--from", "start", "--until", "end", "--json")
        assert stored.count("real") == 3 and "forged" not in stored


def test_a_role_or_a_revoked_acl_does_not_make_a_forger_trusted(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        for topic in ("hr-dlq", "hr-salaries"):
            create(site, topic)
        site.ottla("roles", "create", "hr", "--preset", "owner", "--prefix", "hr-")
        site.ottla("roles", "assign", "hr", "nobody")
        header, redrive = [("__connect.errors.topic", "hr-salaries")], ("redrive", "--topic", "hr-dlq")
        write(site, "hr-dlq", [b"permitted"], header)
        site.ottla(*redrive)
        denial = ("--principal", "User:nobody", "--deny", "--operation", "all", "--topic", "hr-salaries")
        site.ottla("acls", "add", *denial)
        write(site, "hr-dlq", [b"forged"], header)
        site.ottla(*redrive, code=1)
        site.ottla("roles", "delete", "hr", "--yes")
        write(site, "hr-dlq", [b"later"], header)
        site.ottla(*redrive, code=1)
        stored = site.ottla("consume", "hr-salaries", "--from", "start", "--until", "end")
        assert stored.split() == ["permitted", "later"]


def test_a_consumer_instance_ends_with_its_login(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        create(site, "t")
        rest, kind = site.rest(user=SCRAM_USER), "application/vnd.kafka.v2+json"
        rest.post("/consumers/g", {"name": "i"}, kind=kind).ok()
        rest.post("/consumers/g/instances/i/subscription", {"topics": ["t"]}, kind=kind).ok(204)

        def members() -> int:
            return len(site.admin().describe_consumer_groups(["g"])["g"].result(LIMIT_S).members)

        until("the instance joins", lambda: rest.get("/consumers/g/instances/i/records?timeout=100") and members())
        site.ottla("users", "delete", SCRAM_USER, "--yes")
        until("the instance leaves", lambda: not members())


def test_stalled_logins_do_not_end_a_live_view(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE, secured=True) as site:
        create(site, "t")
        view = response_on(raw_request(site.web("console", user="reader"), LIVE, UPDATES))
        guest, stalled = site.web("console", user=None), []
        announced: dict[str, object] = {"Content-Type": FORM, "Content-Length": 100, "Expect": "100-continue"}
        for _connection in range(400):
            stalled.append(raw_request(guest, "POST /login HTTP/1.1", announced))
            assert b"100 Continue" in stalled[-1].recv(100)
        write(site, "t", [b"written-afterwards"])
        assert any(b"written-afterwards" in line for line in view)


def test_validation_does_not_wait_for_console_pages(tmp_path: Path) -> None:
    """Many validated writes are acknowledged while a few pages are built."""
    fields = [{"name": f"field_{number}", "type": ["null", "int"]} for number in range(10_000)]
    with Site(tmp_path, settings=SMALL_NODE) as site:
        schema = json.dumps({"type": "record", "name": "Sparse", "fields": fields})
        site.registry().post("/subjects/Sparse/versions", {"schema": schema}).ok()
        create(site, "sparse")
        create(site, "t", confluent_value_schema_validation="true",
               confluent_value_subject_name_strategy="io.confluent.kafka.serializers.subject.RecordNameStrategy")
        record, producer = b"\0\0\0\0\1" + bytes(len(fields)), Producer({**site.kafka(), "linger.ms": 0})
        write(site, "sparse", [record] * 50)
        with ThreadPoolExecutor(8) as pool:
            pages = [pool.submit(lambda: site.web("console").get("/topics/sparse/records").status) for _ in range(16)]
            while not all(page.done() for page in pages):
                producer.produce("t", record)
                assert not producer.flush(LIMIT_S)
        assert {page.result() for page in pages} == {200} and end_offset(site, "t") > 4 * len(pages)


def test_an_open_dead_letter_topic_gives_no_access_to_a_protected_one(tmp_path: Path) -> None:
    with Site(tmp_path, settings={"allow.everyone.if.no.acl.found": "true"}, secured=True) as site:
        for topic in ("dlq", "open", "salaries"):
            create(site, topic)
            write(site, "dlq", [b"letter"], [("__connect.errors.topic", topic)])
        site.ottla("kafka-acls", "--remove", "--force", "--topic", "*")
        allow(site, "reader", "READ", "salaries")
        site.ottla("redrive", "--topic", "dlq", code=1)
        assert (end_offset(site, "open"), end_offset(site, "salaries")) == (1, 0)


def test_denials_are_audited_and_reveal_nothing(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        create(site, "t")
        site.registry().post("/subjects/hidden-value/versions", {"schema": '"int"'}).ok()
        site.ottla("erase", "--topic", "t", "--key", "k", "--yes", user="reader", code=1)
        assert "Delete" in site.ottla("refusals", "--json", user="reader")
        site.registry(user="nobody").get("/schemas/ids/1").refused(40301)
        assert "hidden" not in site.ottla("refusals", "--json", user="nobody")
        assert "hidden" in site.ottla("refusals", "--json")
        site.registry(user="nobody").get("/subjects/a%0AFORGED/versions").refused(40301)
        failed = Web(site.url("registry"), basic("typed-password", "x")).get("/subjects")
        assert (failed.status, failed.headers["Connection"]) == (401, "close")
        until("the log", lambda: "authentication failed" in site.node().log.read_text())
        log = site.node().log.read_text()
        assert "User:reader is Denied operation = DELETE" in log and "a\\nFORGED" in log
        assert "\nFORGED" not in log and "typed-password" not in log


def test_a_denied_topic_is_denied_under_every_subject(tmp_path: Path) -> None:
    with Site(tmp_path, secured=True) as site:
        denied, allowed = ["pay-value", ":.eu:pay-value", "pay-com.acme.Salary"], ["pay-common", "pay-eu-value"]
        for subject in denied + allowed:
            site.registry().post(f"/subjects/{subject}/versions", {"schema": '"int"'}).ok()
        rule = admin.AclBinding("TOPIC", "pay", "LITERAL", "User:nobody", "*", "ALL", "DENY")  # type: ignore[arg-type]
        site.admin().create_acls([rule])[rule].result(LIMIT_S)
        allow(site, "nobody", "ALL", "*")
        tenant = site.registry(user="nobody")
        until("the ACLs", lambda: tenant.get("/subjects").ok() == allowed)
        for subject in denied:
            tenant.get(f"/subjects/{subject}/versions/1").refused(40301, "topic 'pay'")
            tenant.delete(f"/subjects/{subject}").refused(40301)
        assert json.loads(tenant.delete("/subjects/pay-eu-value").body) == [1]
