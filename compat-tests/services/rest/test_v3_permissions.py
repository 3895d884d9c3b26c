"""API v3 on a secured node: ACLs, and every route without a login, without rights, as a reader and as administrator."""

import re
from pathlib import Path
from typing import Any

from harness.report import Report
from harness.web import Answer, Site
from v3_api import Api, member, same, text

SOURCE = Path(__file__).resolve().parents[3] / "src/rest/v3/mod.rs"
ACL = {"resource_type": "TOPIC", "resource_name": "a b*", "pattern_type": "PREFIXED", "principal": "User:x",
       "host": "*", "operation": "READ", "permission": "ALLOW"}
QUERY = ("?resource_type=TOPIC&resource_name=a+b*&pattern_type=PREFIXED&principal=User%3Ax&host=*&operation=READ"
         "&permission=ALLOW")
VALUE = {"value": "gzip"}
CHANGES = {"data": [{"name": "compression.type", "value": "lz4"}]}
DENIED = 40301
# A list with nothing in it.
EMPTY = 0
GROUP = "/consumer-groups/{group}"
PARTITION = "/topics/{topic}/partitions/{partition}"

# Method, path, body, and the codes for a user without ACLs, for a reader and for an administrator.
# For records it is the code of the one record.
ROUTES: list[tuple[str, str, Any, int, int, int]] = [
    ("GET", "", None, 200, 200, 200),
    ("GET", "/acls", None, DENIED, 200, 200),
    ("POST", "/acls", ACL, DENIED, DENIED, 201),
    ("POST", "/acls:batch", {"data": [ACL]}, DENIED, DENIED, 204),
    ("DELETE", "/acls" + QUERY, None, DENIED, DENIED, 200),
    ("PUT", "/broker-configs/{name}", VALUE, DENIED, DENIED, 204),
    ("POST", "/broker-configs:alter", CHANGES, DENIED, DENIED, 204),
    ("GET", "/broker-configs", None, DENIED, 200, 200),
    ("GET", "/broker-configs/{name}", None, DENIED, 200, 200),
    ("DELETE", "/broker-configs/{name}", None, DENIED, DENIED, 204),
    ("GET", "/brokers", None, 200, 200, 200),
    ("GET", "/brokers/-/configs", None, DENIED, 200, 200),
    ("GET", "/brokers/{broker}", None, 200, 200, 200),
    ("GET", "/brokers/{broker}/configs", None, DENIED, 200, 200),
    ("POST", "/brokers/{broker}/configs:alter", CHANGES, DENIED, DENIED, 204),
    ("GET", "/brokers/{broker}/configs/{name}", None, DENIED, 200, 200),
    ("PUT", "/brokers/{broker}/configs/{name}", VALUE, DENIED, DENIED, 204),
    ("DELETE", "/brokers/{broker}/configs/{name}", None, DENIED, DENIED, 204),
    ("GET", "/brokers/{broker}/partition-replicas", None, EMPTY, 200, 200),
    ("GET", "/consumer-groups", None, EMPTY, 200, 200),
    ("GET", GROUP, None, 404, 200, 200),
    ("GET", GROUP + "/consumers", None, 404, 200, 200),
    ("GET", GROUP + "/consumers/{consumer}", None, 404, 200, 200),
    ("GET", GROUP + "/consumers/{consumer}/assignments", None, 404, 200, 200),
    ("GET", GROUP + "/consumers/{consumer}/assignments/{topic}/partitions/{partition}", None, 404, 200, 200),
    ("GET", GROUP + "/lag-summary", None, 404, 200, 200),
    ("GET", GROUP + "/lags", None, 404, 200, 200),
    ("GET", GROUP + "/lags/{topic}/partitions/{partition}", None, 404, 200, 200),
    ("GET", "/topics", None, EMPTY, 200, 200),
    ("POST", "/topics", {"topic_name": "new"}, DENIED, DENIED, 201),
    ("GET", "/topics/-/configs", None, EMPTY, 200, 200),
    ("GET", "/topics/-/partitions/-/reassignment", None, DENIED, EMPTY, EMPTY),
    ("GET", "/topics/{topic}", None, DENIED, 200, 200),
    ("GET", "/topics/{topic}/configs", None, DENIED, 200, 200),
    ("POST", "/topics/{topic}/configs:alter", CHANGES, DENIED, DENIED, 204),
    ("GET", "/topics/{topic}/configs/{name}", None, DENIED, 200, 200),
    ("PUT", "/topics/{topic}/configs/{name}", VALUE, DENIED, DENIED, 204),
    ("DELETE", "/topics/{topic}/configs/{name}", None, DENIED, DENIED, 204),
    ("GET", "/topics/{topic}/partitions", None, DENIED, 200, 200),
    ("GET", "/topics/{topic}/partitions/-/reassignment", None, DENIED, EMPTY, EMPTY),
    ("GET", PARTITION, None, DENIED, 200, 200),
    ("GET", PARTITION + "/offset", None, DENIED, 200, 200),
    ("GET", PARTITION + "/reassignment", None, DENIED, 404, 404),
    ("GET", PARTITION + "/replicas", None, DENIED, 200, 200),
    ("GET", PARTITION + "/replicas/{broker}", None, DENIED, 200, 200),
    ("POST", "/topics/{topic}/records", text("x"), DENIED, DENIED, 200),
    ("POST", "/topics/{topic}/records", {"key": {"type": "AVRO", "schema": '"int"', "data": 1}}, DENIED, DENIED, 200),
    ("POST", "/topics/{topic}/records:batch", {"entries": [text("x", id="a")]}, DENIED, DENIED, 207),
    ("PATCH", "/topics/{topic}", {"partitions_count": 2}, DENIED, DENIED, 200),
    ("DELETE", "/topics/{topic}", None, DENIED, DENIED, 204),
]


def test_v3_rights(work: Path, report: Report) -> None:
    """The table has every route of the program."""
    served = set(re.findall(r'^    "([A-Z]+)" "/\{cluster\}(.*?)"', SOURCE.read_text(), re.MULTILINE))
    same({(method, path.partition("?")[0]) for method, path, *_ in ROUTES}, served)
    with Site(work, secured=True, settings={"group.initial.rebalance.delay.ms": "0"}) as site:
        for check in (acls, routes, only_create):
            with report.check(f"v3_{check.__name__}"):
                check(site, Api(site.rest()))


def acls(site: Site, api: Api) -> None:
    created = api.call("POST", "/acls", ACL)
    same((created.ok(201), created.headers["Location"]), (None, api.url("/acls" + QUERY)))
    acl = {"kind": "KafkaAcl", "metadata": {"self": api.url("/acls" + QUERY)}, "cluster_id": api.id, **ACL}
    same(api.listed("KafkaAcl", "/acls" + QUERY), [acl])
    more = [{**ACL, "resource_type": "GROUP"}, {**ACL, "resource_name": "b", "pattern_type": "LITERAL"}]
    api.call("POST", "/acls:batch", {"data": more}).ok(204)
    search = "/acls?resource_type=ANY&resource_name=&pattern_type=ANY&principal=User%3Ax&host=&operation=ANY"
    found = api.listed("KafkaAcl", "/acls?principal=User:x", search + "&permission=ANY")
    same([{field: one[field] for field in ACL} for one in found], [ACL, more[1], more[0]])
    same(api.get("/acls?principal=User:x&resource_type=topic&resource_name=a+b*c&pattern_type=MATCH")["data"], [acl])
    api.call("DELETE", search).refused(400, "permission cannot be unspecified")
    same(api.call("DELETE", search + "&permission=ALLOW").ok(), {"data": found})
    same(api.get("/acls?principal=User:x")["data"], [])
    api.call("GET", "/acls?operation=UNKNOWN").refused(400, "operation")
    for field in ("resource_type", "pattern_type", "operation", "permission"):
        api.call("POST", "/acls", {**ACL, field: "ANY"}).refused(400, f"{field} cannot be ANY")
    api.call("POST", "/acls:batch", {"data": [ACL, {**ACL, "host": None}]}).refused(400, "data[1].host")
    api.call("POST", "/acls", {**ACL, "resource_type": "CLUSTER"}).refused(40002, "kafka-cluster")
    for field in ("principal", "host", "resource_name"):
        api.call("POST", "/acls", {**ACL, field: ""}).refused(40002)


def outcome(answer: Answer) -> int:
    body = answer.json or {}
    if body.get("data") == []:
        return EMPTY
    return (body.get("failures") or [body])[0].get("error_code", answer.status)


def routes(site: Site, admin: Api) -> None:
    admin.create("t")
    site.commit_offsets("g", "t", {0: 0})
    apis = [Api(site.rest(user=user), admin.id) for user in (None, "nobody", "reader", "admin")]
    same([outcome(api.web.get("/v3/clusters")) for api in apis], [40101, 200, 200, 200])
    with member(site, "g", "t"):
        names = {"name": "compression.type", "group": "g", "topic": "t", "partition": 0,
                 "broker": admin.get("/brokers")["data"][0]["broker_id"],
                 "consumer": admin.get("/consumer-groups/g/consumers")["data"][0]["consumer_id"]}
        wrong = []
        for method, path, body, *expected in ROUTES:
            found = [outcome(api.call(method, path.format(**names), body)) for api in apis]
            if found != [40101, *expected]:
                wrong.append(f"{method} {path}: {found}")
    same(wrong, [])


def only_create(site: Site, admin: Api) -> None:
    """One who may not see a topic's settings is told the size that was asked for, and 0 for a default."""
    site.allow("nobody", "CREATE", "TOPIC", "blind")
    created = Api(site.rest(user="nobody")).call("POST", "/topics", {"topic_name": "blind", "partitions_count": 2})
    same([created.ok(201)[field] for field in ("partitions_count", "replication_factor")], [2, 0])
