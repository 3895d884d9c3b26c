"""Who gets into the console: where it listens, its logins, and requests that another site makes a browser send."""

import contextlib
import socket
from pathlib import Path

from confluent_kafka import admin
from harness import nginx
from harness.broker import Broker, Target, free_ports
from harness.waiting import LIMIT_S, until
from harness.web import Site, Web, password
from playwright.sync_api import expect
from provider import Provider
from proxy import Proxy
from stage import Tab, site

FORM = "application/x-www-form-urlencoded"
DEFAULT_PORT = 9480


def test_foreign_sites() -> None:
    """A foreign Host or Origin is refused; a link from another site works."""
    console = site().web("console")
    # nginx rejects an empty Host itself.
    for host in ("evil.example", "127.0.0.1.evil.example:80", *([] if nginx.PROGRAM else [""])):
        for path in ("/topics", "/login", "/assets/console.css"):
            answer = console.get(path, headers={"Host": host})
            assert answer.status == 421 and b"ottla.http.allowed.hosts" in answer.body, answer
    for foreign in ({"Origin": "http://127.0.0.1:1"}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-site"}):
        answers = [console.get("/topics", headers=foreign), console.post("/login", b"", kind=FORM, headers=foreign)]
        assert [answer.status for answer in answers] == [403, 403], foreign
        assert not [name for answer in answers for name in answer.headers if name.lower().startswith("access-control")]
    url = site().url("console") + "/"
    with Tab(url=url) as tab, Proxy() as other:
        for host in ("127.0.0.1", "other.test"):
            page = (f'<link rel="icon" href="data:,"><main><a href="{url}topics">Look</a>'
                    f'<form method="post" action="{url}logout"><button>Go</button></form>')
            foreign_url = other.url.replace("127.0.0.1", host)
            tab.page.route(foreign_url, lambda route, _, page=page: route.fulfill(content_type="text/html", body=page))
            tab.page.goto(foreign_url)
            with tab.refused(403):
                tab.press("Go")
            tab.page.goto(foreign_url)
            tab.press("Look")
            expect(tab.page.get_by_role("heading", name="Topics", level=1)).to_be_visible()
        with tab.refused(421):
            tab.page.goto(url.replace("127.0.0.1", "other.test"))
        # Chromium asks for an icon of the refusal too.
        tab.errors = [error for error in tab.errors if "status of 421" not in error and "status of 403" not in error]


def test_sessions_end() -> None:
    """A session ends when its user's password changes, and when the user is deleted."""
    mechanism = admin.ScramMechanism.SCRAM_SHA_256
    info, console = admin.ScramCredentialInfo(mechanism, 4096), site().web("console", 3, None)

    def session(secret: str) -> str | None:
        answer = console.post("/login", f"username=leaver&password={secret}".encode(), kind=FORM)
        return answer.headers["Set-Cookie"].partition(";")[0] if answer.status == 303 else None

    def change(to: object) -> None:
        site().admin().alter_user_scram_credentials([to])["leaver"].result(LIMIT_S)

    change(admin.UserScramCredentialUpsertion("leaver", info, b"one"))
    ends = {"one": admin.UserScramCredentialUpsertion("leaver", info, b"two"),
            "two": admin.UserScramCredentialDeletion("leaver", mechanism)}
    for secret, end in ends.items():
        cookie = {"Cookie": "other=1; " + until("the login", lambda: session(secret))}
        assert b"User:leaver" in console.get("/topics", headers=cookie).body
        change(end)
        until("the end of the session", lambda: console.get("/topics", headers=cookie).status == 401)


def test_single_sign_on(work: Path) -> None:
    """OIDC behind a proxy that keeps its prefix and changes Host; the token is renewed; a foreign one is refused."""
    with Provider(work / "provider") as provider, Proxy(strips=False) as front:
        settings = {**provider.settings(), "ottla.console.url": front.url}
        with Site(work, settings=settings, secured=True) as nodes, Tab(None, front.url) as tab:
            front.console = nodes.listener("console")
            tab.page.goto(front.url.removesuffix("/"))
            tab.audit("login-sso")
            provider.claims = {"sub": "alice", "aud": "another program"}
            tab.press("Continue with single sign-on")
            with tab.refused(401):
                tab.press("Approve")
            tab.shows("rejected the identity provider's token")
            with tab.refused(400):
                tab.go("oidc?code=planted&state=planted")
            tab.shows("started in another browser")

            provider.claims, provider.life_s = {"sub": "alice"}, 25
            tab.go("topics?q=x")
            tab.press("Continue with single sign-on")
            tab.press("Approve")
            expect(tab.page).to_have_url(front.url + "topics?q=x")
            expect(tab.page.get_by_role("banner")).to_contain_text("User:alice")
            assert provider.renewals >= 1
            provider.life_s = -1
            tab.go("topics")
            expect(tab.page.get_by_role("heading", name="Log in")).to_be_visible()


def test_certificates(work: Path) -> None:
    """Over TLS a certificate is a login, and the cookie of a password is for https alone."""
    with Site(work, tls=True) as nodes:
        assert b"User:reader" in nodes.web("console", user="reader", login="certificate").get("/topics").body
        anyone = nodes.web("console", user=None)
        assert anyone.get("/topics").status == 401
        form = f"username=reader&password={password('reader')}".encode()
        assert "; Secure" in anyone.post("/login", form, kind=FORM).headers["Set-Cookie"]
        plain = Web(nodes.url("console").replace("https:", "http:"))
        assert plain.post("/login", form, kind=FORM).status == 400


def test_listening(work: Path) -> None:
    """The default port never stops a start. Without a login, no address is more open than a Kafka listener."""
    def start(name: str, settings: dict[str, str]) -> str:
        broker = Broker(Target.from_env(), work, settings, name)
        with contextlib.suppress(RuntimeError):
            broker.start()
        broker.kill()
        return broker.log.read_text()

    with socket.socket() as holder:
        # Another broker of this run may hold it already.
        with contextlib.suppress(OSError):
            holder.bind(("127.0.0.1", DEFAULT_PORT))
            holder.listen()
        log = start("default", {})
    assert "Server started" in log and ("without the console" in log or f"127.0.0.1:{DEFAULT_PORT} (" in log), log
    taken = site().listener("console")
    assert "Server started" not in (log := start("taken", {"ottla.console.listener": taken})) and "cannot bind" in log
    port = free_ports(1)[0]
    assert f"console: http://127.0.0.1:{port} " in start("own", {"ottla.console.listener": f"127.0.0.1:{port}"})
    assert "console" not in start("off", {"ottla.console.listener": ""}).replace(str(work), "")
    log = start("open", {"ottla.console.listener": f"0.0.0.0:{port}"})
    assert "Server started" not in log and "ottla.console.anonymous.enable" in log, log
