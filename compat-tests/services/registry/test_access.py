"""Who may do what: every route for every kind of user, every way to log in, and requests from web pages."""

import http.client
from pathlib import Path

from common import Body, Registry, avro, guid, same, using
from confluent_kafka.admin import ScramMechanism, UserScramCredentialDeletion

from harness.report import Report
from harness.stores import KEY, must
from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site, Web, basic, bearer

A: Body = avro("a") | {"metadata": {"properties": {"k": "v"}}}
B = avro("a", "b")
GUID = guid(A["schema"], b"\1", "kv")
DENIED, EMPTY = 40301, "an empty list"

# Each request, and what a user without rights, a reader and an administrator get. Without a login it is always 401.
TABLE: list[tuple[str, Body | None, object, object, object]] = [
    ("GET /", None, 200, 200, 200),
    ("GET /v1/metadata/id", None, 200, 200, 200),
    ("GET /v1/metadata/version", None, 200, 200, 200),
    ("GET /schemas/types", None, 200, 200, 200),
    ("GET /associations/resources/-/t", None, EMPTY, EMPTY, EMPTY),
    ("GET /contexts?contextPrefix=.x", None, EMPTY, 200, 200),
    ("GET /subjects", None, EMPTY, 200, 200),
    ("GET /contexts/.x/subjects", None, EMPTY, 200, 200),
    ("GET /schemas", None, EMPTY, 200, 200),
    ("GET /subjects/t-value/versions", None, DENIED, 200, 200),
    ("GET /subjects/missing/versions", None, DENIED, 40401, 40401),
    ("GET /subjects/t-value/versions/1", None, DENIED, 200, 200),
    ("GET /subjects/t-value/versions/9", None, DENIED, 40402, 40402),
    ("GET /subjects/t-value/versions/1/schema", None, DENIED, 200, 200),
    ("GET /subjects/t-value/versions/1/referencedby", None, DENIED, EMPTY, EMPTY),
    ("GET /subjects/t-value/metadata?key=k&value=v", None, DENIED, 200, 200),
    ("GET /schemas/ids/1", None, DENIED, 200, 200),
    ("GET /schemas/ids/1/schema", None, DENIED, 200, 200),
    ("GET /schemas/ids/1/subjects", None, DENIED, 200, 200),
    ("GET /schemas/ids/1/versions", None, DENIED, 200, 200),
    (f"GET /schemas/guids/{GUID}", None, DENIED, 200, 200),
    (f"GET /schemas/guids/{GUID}/ids", None, DENIED, 200, 200),
    ("POST /subjects/t-value", A, DENIED, 200, 200),
    ("POST /compatibility/subjects/t-value/versions", B, DENIED, 200, 200),
    ("POST /compatibility/subjects/t-value/versions/1", B, DENIED, 200, 200),
    ("POST /subjects/t-value/versions", A, DENIED, DENIED, 200),
    ("POST /subjects/t-value/versions", B, DENIED, DENIED, 200),
    *(row for route, body in (("config", {"compatibility": "FULL"}), ("mode", {"mode": "READWRITE"}))
      for scope in ("", "/t-value", "/:.x:", "/:.__GLOBAL:")
      for row in ((f"PUT /{route}{scope}", body, DENIED, DENIED, 200),
                  (f"GET /{route}{scope}", None, DENIED, 200, 200),
                  (f"DELETE /{route}{scope}", None, DENIED, DENIED, 200))),
    ("DELETE /subjects/t-value/versions/2", None, DENIED, DENIED, 200),
    ("DELETE /subjects/t-value/versions/2?permanent=true", None, DENIED, DENIED, 200),
    ("DELETE /subjects/:.x:s", None, DENIED, DENIED, 200),
    ("DELETE /subjects/:.x:s?permanent=true", None, DENIED, DENIED, 200),
    ("DELETE /contexts/:.x:", None, DENIED, DENIED, 204),
]


def every_route(site: Site) -> None:
    admin, wrong = Registry(site), []
    admin.add("t-value", A)
    admin.add(":.x:s", B)
    webs = [Registry(site, user=user) for user in (None, "nobody", "reader", "admin")]
    for request, body, *expected in TABLE:
        method, path = request.split()
        for user, web, wanted in zip(("no login", "nobody", "reader", "admin"), webs, (40101, *expected)):
            answer = web.call(method, path, body)
            if (EMPTY if answer.json == [] else answer.code) != wanted:
                wrong.append(f"{user}: expected {wanted}: {answer}")
    assert not wrong, "\n".join(wrong)


def rights_by_topic(site: Site) -> None:
    admin, web = Registry(site), Registry(site, user="nobody")
    secret = admin.add("secret-value", avro("hidden", name="Secret"))
    admin.add(":.x:mine-value", avro("hidden"))
    admin.put("/config/mine-key", {"alias": "secret-value"}).ok()
    site.allow("nobody", "WRITE ALTER_CONFIGS", "TOPIC", "mine")
    site.allow("nobody", "READ WRITE", "TOPIC", "shop.", "PREFIXED")
    until("the ACLs", lambda: web.offer("shop.Order", A).status == 200)
    own = web.add("mine-value", B)
    web.level("mine-value", "NONE")
    admin.add("secret-key", B)
    admin.add("secret-user", avro("r:R", name="User") | using("R", "mine-value"))
    web.expect({"/subjects": ["mine-value", "shop.Order"], f"/schemas/ids/{secret}?subject=mine-value": DENIED,
                f"/schemas/ids/{own}/subjects": ["mine-value"], "/subjects/mine-key/versions/1": DENIED,
                f"/schemas/ids/{own}/versions": [{"subject": "mine-value", "version": 1}],
                "/subjects/:.x:mine-value/versions/1": DENIED, "/contexts/.x/subjects/mine-value/versions/1": DENIED})
    assert "secret" not in web.get(f"/schemas/ids/{own}?subject=secret-key").body.decode()
    assert "secret" not in web.get("/schemas?aliases=true&subjectPrefix=:*:").body.decode()
    borrowing = avro("s:Secret") | using("Secret", "secret-value")
    for answer in (web.offer("mine-value", borrowing), web.offer("mine-value", avro("a") | using("x", "missing")),
                   web.post("/compatibility/subjects/mine-value/versions?verbose=true", borrowing),
                   web.offer("mine-other", B), web.offer("mine-key", B), web.delete("/subjects/mine-value"),
                   web.put("/config", {"compatibility": "NONE"})):
        answer.refused(DENIED)
    # A subject without a context is also looked for in the contexts.
    admin.add(":.x:shop.Hidden", avro("hidden"))
    for answer in (web.get("/subjects/shop.Hidden/versions/1"), web.find("shop.Hidden", avro("hidden"))):
        assert answer.status in (403, 404), answer


def logins(site: Site) -> None:
    Registry(site).add("logins", A)
    ways = [("reader", "basic"), (SCRAM_USER, "basic"), ("reader", "bearer")]
    for user, login in ways + [("reader", "certificate")] * site.has_tls:
        web = Registry(site, user=user, login=login)
        web.get("/subjects/logins/versions", headers={"target-sr-cluster": "a", "Confluent-Identity-Pool-Id": "b"}).ok()
        web.offer("logins", B).refused(DENIED)
    # A connection keeps no login from its earlier requests.
    web = Registry(site)
    for wrong in (None, basic("admin", "wrong"), basic("admin", ""), basic("unknown"), basic(SCRAM_USER, "wrong"),
                  bearer("admin", life_s=-3600), "Bearer x", "Basic !", "Basic", "Negotiate YQ=="):
        web.read("/subjects")
        answer = web.get("/subjects", headers={"Authorization": wrong})
        answer.refused(40101)
        assert "Basic" in answer.headers["WWW-Authenticate"], answer.headers
    web = Registry(site, user=SCRAM_USER)
    web.read("/subjects")
    deletion = UserScramCredentialDeletion(SCRAM_USER, ScramMechanism.SCRAM_SHA_256)
    site.admin().alter_user_scram_credentials([deletion])[SCRAM_USER].result(LIMIT_S)
    web.get("/subjects").refused(40101)


def strangers(site: Site) -> None:
    forged, url = site.work / "forged.pem", site.url("registry")
    must("openssl", "req", "-x509", *KEY, "-keyout", forged, "-out", forged, "-subj", "/CN=admin")
    for web in (Web(url, None, site.authority, forged), Web(url.replace("https", "http"), basic("admin"))):
        try:
            answer = web.get("/subjects")
        except (OSError, http.client.HTTPException):
            continue
        assert 400 <= answer.status < 500, answer
    Registry(site, user=None).get("/subjects").refused(40101)
    Registry(site, login="certificate").add("certified", A)


def web_pages(site: Site) -> None:
    web, own = Registry(site), site.url("registry")
    for headers, code in (({"Origin": "https://page.example"}, 403), ({"Origin": "null"}, 403),
                          ({"Origin": "http://127.0.0.1:1"}, 403), ({"Sec-Fetch-Site": "cross-site"}, 403),
                          ({"Host": "page.example"}, 421),
                          ({"Host": "page.example", "Origin": "http://page.example"}, 421)):
        for answer in (web.post("/subjects/page/versions", A, headers=headers), web.get("/subjects", headers=headers),
                       web.call("OPTIONS", "/config", headers=headers)):
            assert answer.status == code and "Access-Control-Allow-Origin" not in answer.headers, (headers, str(answer))
    for headers in ({"Origin": own, "Sec-Fetch-Site": "same-origin"}, {"Sec-Fetch-Site": "none"},
                    *({"Host": host} for host in ("localhost:1", "schema-registry:8081", "[::1]:1", "10.0.0.1",
                                                  "registry.kafka.svc", "Allowed.Example:8081"))):
        same(web.get("/subjects", headers=headers).ok(), [])
    # A form of a web page needs no permission to be sent.
    web.post("/subjects/page/versions", A, kind="text/plain").refused(415)


def anonymous(site: Site) -> None:
    web = Registry(site)
    web.offer("t-value", A).refused(DENIED)
    web.post("/subjects/t-value/versions", A, headers={"Authorization": basic("admin")}).refused(DENIED)
    web.get("/config").refused(DENIED)


def test_access(work: Path, report: Report) -> None:
    """Each check has a broker of its own."""
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                  "super.users": "User:admin"}
    for name, check, site in (
        ("every_route", every_route, Site(work / "routes", secured=True)),
        ("rights_by_topic", rights_by_topic, Site(work / "rights", secured=True)),
        ("logins", logins, Site(work / "logins", secured=True)),
        ("logins_over_tls", logins, Site(work / "tls", tls=True)),
        ("strangers", strangers, Site(work / "strangers", tls=True)),
        ("web_pages", web_pages, Site(work / "pages", 1, {"ottla.http.allowed.hosts": "allowed.example"})),
        ("anonymous", anonymous, Site(work / "anonymous", 1, authorizer)),
    ):
        with report.check(f"access/{name}"), site:
            check(site)
