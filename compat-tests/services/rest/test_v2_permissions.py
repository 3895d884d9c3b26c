"""Version 2: every route without a login, without rights, as a reader and as an administrator."""

import re
from pathlib import Path

from v2_common import PLAIN, Instance, at, kind, named, same, send, store

from harness.waiting import until
from harness.web import Site

ROUTES = Path(__file__).resolve().parents[3] / "src" / "rest" / "v2" / "routes.rs"
OWN = "/consumers/{group}/instances/{instance}"
RECORDS = {"records": [{"value": "dg=="}]}
USERS = (None, "nobody", "reader", "admin")
# The status for each of USERS, in an order in which each user's instance can serve them. Nobody has no instance.
TABLE: list[tuple[str, str, object, tuple[int, ...]]] = [
    ("GET", "/", None, (401, 200, 200, 200)),
    ("POST", "/", None, (401, 200, 200, 200)),
    ("GET", "/brokers", None, (401, 200, 200, 200)),
    ("GET", "/topics", None, (401, 200, 200, 200)),
    ("GET", "/topics/{topic}", None, (401, 403, 200, 200)),
    ("POST", "/topics/{topic}", RECORDS, (401, 403, 403, 200)),
    ("GET", "/topics/{topic}/partitions", None, (401, 403, 200, 200)),
    ("GET", "/topics/{topic}/partitions/{partition}", None, (401, 403, 200, 200)),
    ("POST", "/topics/{topic}/partitions/{partition}", RECORDS, (401, 403, 403, 200)),
    ("GET", "/topics/{topic}/partitions/{partition}/offsets", None, (401, 403, 200, 200)),
    ("POST", "/consumers/{group}", {"name": "i"}, (401, 403, 200, 200)),
    ("POST", f"{OWN}/subscription", {"topics": ["t"]}, (401, 404, 204, 204)),
    ("GET", f"{OWN}/subscription", None, (401, 404, 200, 200)),
    ("DELETE", f"{OWN}/subscription", None, (401, 404, 204, 204)),
    ("POST", f"{OWN}/assignments", named("t", 0), (401, 404, 204, 204)),
    ("GET", f"{OWN}/assignments", None, (401, 404, 200, 200)),
    ("POST", f"{OWN}/positions", at("t", 0), (401, 404, 204, 204)),
    ("POST", f"{OWN}/positions/end", named("t", 0), (401, 404, 204, 204)),
    ("POST", f"{OWN}/positions/beginning", named("t", 0), (401, 404, 204, 204)),
    ("GET", f"{OWN}/records", None, (401, 404, 200, 200)),
    ("POST", f"{OWN}/offsets", at("t", 0), (401, 404, 200, 200)),
    ("GET", f"{OWN}/offsets", named("t", 0), (401, 404, 200, 200)),
    ("DELETE", OWN, None, (401, 404, 204, 204)),
]


def test_rights(work: Path) -> None:
    """The table, which has every route of the program; then what it cannot show."""
    served = re.findall(r'^ +([A-Z]+) +"([^"]+)"', ROUTES.read_text(), re.MULTILINE)
    same(sorted((method, path) for method, path, _, _ in TABLE), sorted(served))
    with Site(work, secured=True) as site:
        webs = [site.rest(user=user) for user in USERS]
        nobody, reader, admin = webs[1:]
        store(admin, "t", [1])
        for method, route, body, expected in TABLE:
            path = route.format(topic="t", partition=0, group="g", instance="i")
            form = kind("binary") if body is RECORDS else PLAIN
            answers = [web.call(method, path, body, kind=form) for web in webs]
            assert tuple(answer.status for answer in answers) == expected, [str(answer) for answer in answers]
        same((len(site.consume("t")), nobody.get("/topics").ok()), (3, []))
        same(send(reader, "t", [{"value": 1}]).ok(403)["offsets"][0]["error_code"], 40301)
        send(reader, "t", [{"value": 1}], "avro", value_schema='"int"').refused(40301)
        send(reader, "new", [{"value": 1}]).ok(403)
        admin.get("/topics/new").refused(40403)

        theirs = Instance(reader, "g")
        admin.get(f"{theirs.path}/subscription").refused(40403)
        admin.delete(theirs.path).refused(40403)
        site.allow("nobody", "READ", "GROUP", "own")
        until("the ACL", lambda: nobody.post("/consumers/own").status == 200)
        Instance(nobody, "own").subscribe("t").refusal().refused(40301, "Not authorized to access topics")
        manual = Instance(nobody, "own").assign("t", 0)
        manual.call("POST", "/positions", at("t", 0)).ok(204)
        manual.refusal().refused(40301)
        site.allow("nobody", "DESCRIBE", "TOPIC", "t")
        until("the ACL", lambda: nobody.get("/topics").ok() == ["t"])
        Instance(nobody, "own").subscribe("t").refusal().refused(40301)
