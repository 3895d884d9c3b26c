"""Single sign-on in Chromium against a real Keycloak, with the console behind nginx and TLS."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import admin
from harness import nginx, toolchain
from harness.broker import free_ports
from harness.waiting import LIMIT_S, until
from harness.web import Site, Web
from playwright.sync_api import expect
from stage import Tab

VERSION = "26.5.6"
START_LIMIT_S = 600
TOKEN_LIFE_S = 5
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearer"


def distribution() -> Path:
    toolchain.need("java", "mvn")
    with toolchain.entry("keycloak", extra=VERSION) as (folder, fresh):
        if fresh:
            artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
            # `dependency:unpack` would truncate long file names.
            toolchain.run(["mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={folder}"], folder)
    return Path(folder) / f"keycloak-quarkus-dist-{VERSION}.tar.gz"


def realm(console: str) -> dict[str, object]:
    """The user alice, with the role finance, and the console as a confidential client."""
    audience = {"name": "audience", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
                "config": {"included.custom.audience": "kafka", "access.token.claim": "true"}}
    client = {"clientId": "ottla-console", "secret": "client-secret", "redirectUris": [f"{console}/oidc"],
              "attributes": {"post.logout.redirect.uris": "+", "pkce.code.challenge.method": "S256"},
              "protocolMappers": [audience]}
    alice = {"username": "alice", "enabled": True, "email": "alice@example.com", "firstName": "A", "lastName": "B",
             "credentials": [{"type": "password", "value": "alice-secret"}], "realmRoles": ["finance"]}
    return {"realm": "test", "enabled": True, "accessTokenLifespan": TOKEN_LIFE_S, "revokeRefreshToken": True,
            "roles": {"realm": [{"name": "finance"}]}, "clients": [client], "users": [alice]}


@contextmanager
def keycloak(work: Path, console: str) -> Iterator[str]:
    """Runs a copy of the distribution, which writes into its own folder. Yields the issuer."""
    toolchain.run(["tar", "-xzf", distribution()], work)
    home, (port,) = work / f"keycloak-{VERSION}", free_ports(1)
    (home / "data" / "import").mkdir(parents=True)
    (home / "data" / "import" / "test-realm.json").write_text(json.dumps(realm(console)))
    command = ["bash", str(home / "bin" / "kc.sh"), "start-dev", "--import-realm", "--http-host=127.0.0.1",
               f"--http-port={port}"]
    with open(work / "keycloak.log", "w") as log:
        # The second tier of the compiler only delays so short a run.
        env = {**os.environ, "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1"}
        process = subprocess.Popen(command, stdout=log, stderr=log, env=env, start_new_session=True)
    try:
        deadline = time.monotonic() + START_LIMIT_S
        while not is_up(f"http://localhost:{port}"):
            assert process.poll() is None and time.monotonic() < deadline, (work / "keycloak.log").read_text()[-3000:]
            time.sleep(0.5)
        yield f"http://localhost:{port}/realms/test"
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def is_up(url: str) -> bool:
    with suppress(OSError):
        return Web(url).get("/realms/test/.well-known/openid-configuration").status == 200
    return False


def settings(issuer: str) -> dict[str, str]:
    return {
        "listener.name.clients.oauthbearer.sasl.jaas.config": f"{MODULE}LoginModule required;",
        "listener.name.clients.oauthbearer.sasl.server.callback.handler.class": f"{MODULE}ValidatorCallbackHandler",
        "sasl.oauthbearer.jwks.endpoint.url": f"{issuer}/protocol/openid-connect/certs",
        "sasl.oauthbearer.expected.issuer": issuer,
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.sub.claim.name": "preferred_username",
        "sasl.oauthbearer.clock.skew.seconds": "1",
        "ottla.sasl.oauthbearer.groups.claim": "realm_access.roles",
        "ottla.console.oidc.client.id": "ottla-console",
        "ottla.console.oidc.client.secret": "client-secret",
    }


@pytest.mark.full
def test_with_keycloak(work: Path) -> None:
    """Login, rights by a role, a session that outlasts its tokens under parallel requests, and logout at both."""
    listener = f"127.0.0.1:{free_ports(1)[0]}"
    with (closing(nginx.Nginx([listener], program=str(nginx.install()))) as front,
          keycloak(work, url := front.urls[listener]) as issuer,
          Site(work, settings={**settings(issuer), "ottla.console.listener": listener}, secured=True) as nodes,
          Tab(None, f"{url}/", ignore_https_errors=True) as tab):
        for topic in ("ledger", "hidden"):
            nodes.ottla("topics", "--create", "--topic", topic)
        rule = admin.AclBinding("TOPIC", "ledger", "LITERAL", "Group:finance", "*", "DESCRIBE", "ALLOW")
        nodes.admin().create_acls([rule])[rule].result(LIMIT_S)
        tab.go("topics")
        tab.press("Continue with single sign-on")
        tab.page.locator("#username").fill("alice")
        tab.page.locator("#password").fill("alice-secret")
        tab.page.locator("#kc-login").click()
        expect(tab.page).to_have_url(f"{url}/topics")
        expect(tab.page.get_by_role("banner")).to_contain_text("User:alice")
        tab.shows("ledger")
        expect(tab.page.get_by_role("main")).not_to_contain_text("hidden")
        cookies = [it for it in tab.context.cookies(url) if it["domain"] == "127.0.0.1"]
        assert cookies and all(it["secure"] for it in cookies), cookies

        def has_outlasted_tokens() -> bool:
            fetches = "Promise.all([1, 2, 3, 4, 5].map(() => fetch('topics').then((response) => response.status)))"
            assert tab.page.evaluate(fetches) == [200] * 5
            return time.monotonic() > end

        end = time.monotonic() + 3 * TOKEN_LIFE_S
        until("three lifetimes of a token", has_outlasted_tokens)
        tab.page.get_by_role("button", name="Log out").click()
        tab.press("Continue with single sign-on")
        expect(tab.page.locator("#kc-login")).to_be_visible()
        # The pages of Keycloak are not under test.
        tab.errors = [error for error in tab.errors if "status of 404" not in error]
