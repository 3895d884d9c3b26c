"""Security as people configure it: which clients are admitted, under which names, and what ends a start.

`--against kafka` checks every expectation here against a real Kafka. What only Ottla does is in `beyond.py`.
"""

import os
import ssl
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.broker import exit_on_sigterm
from harness.report import Report
from harness.stores import SECRET, run
from harness.waiting import until

from bare import Login, admitted_as, bearer, plain, tls
from configured import KAFKA, PLAIN, PROVIDERS, Configured
from pki import AUTHORITY, LOCAL, Identity, Pki, rsa
from web import Provider, proxy


@dataclass
class Case:
    """A client, and the name under which it is admitted; None if it is refused."""

    name: str
    port: int
    expected: str | None
    identity: Identity | None = None
    login: Login | None = None


def pem(store: str, path: Path) -> dict[str, object]:
    """The settings of a key store or trust store in PEM."""
    return {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": path}


def protected(store: str, kind: str, path: Path) -> dict[str, object]:
    """The settings of a store with a password."""
    return {f"ssl.{store}.type": kind, f"ssl.{store}.location": path, f"ssl.{store}.password": SECRET}


class Setups:
    """Adds listeners to one node, and gives the clients that try them."""

    def __init__(self, node: Configured, pki: Pki) -> None:
        self.node, self.pki = node, pki
        self.ca = pki.issue("ca", extensions=AUTHORITY, key=rsa(2048))
        self.own, self.alice = pki.issue("localhost", self.ca), pki.issue("alice", self.ca)
        self.stores = {**pem("keystore", self.own.whole), **pem("truststore", self.ca.certificate)}

    def asking(self, settings: dict[str, object]) -> int:
        """A listener that asks for certificates."""
        return self.node.listen("SSL", {"ssl.client.auth": "required", **settings})

    def issued(self) -> Iterator[Case]:
        """Certificates of a trusted authority."""
        port, issue, ca = self.asking(self.stores), self.pki.issue, self.ca
        below = issue("below", ca, AUTHORITY)
        for name, identity in {
            "version-1": issue("a", ca, None),
            "sha-1": issue("a", ca, options=("-sha1",)),
            "rsa-1024": issue("a", ca, key=rsa(1024)),
            "ed25519": issue("a", ca, key=("-algorithm", "ed25519")),
            "critical-policies": issue("a", ca, "certificatePolicies=critical,1.2.3.4"),
            "says-ca-true": issue("a", ca, AUTHORITY),
            "any-purpose": issue("a", ca, "extendedKeyUsage=anyExtendedKeyUsage"),
            "of-an-intermediate": issue("a", below, None),
        }.items():
            yield Case(name, port, "CN=a", identity)
        for name, refused in {
            "md5": issue("a", ca, options=("-md5",)),
            "rsa-768": issue("a", ca, key=rsa(768)),
            "expired": issue("a", ca, options=("-days", "-1")),
            "of-an-expired-intermediate": issue("a", issue("old", ca, AUTHORITY, options=("-days", "-1"))),
            "for-servers": issue("a", ca, "extendedKeyUsage=serverAuth"),
            "not-for-signing": issue("a", ca, "keyUsage=keyEncipherment"),
            "unknown-critical": issue("a", ca, "1.2.3.4=critical,ASN1:NULL"),
            "of-a-client": issue("admin", self.alice),
            "of-a-client-of-version-1": issue("admin", issue("a", ca, None)),
            "of-a-forged-authority": issue("admin", issue("ca", extensions=AUTHORITY, key=rsa(2048))),
            "forged-namesake": issue("ca", extensions=None, key=rsa(2048)),
            "no-certificate": None,
        }.items():
            yield Case(name, port, None, refused)
        namesake = issue("ca", ca, None, key=rsa(2048))
        yield Case("named-as-its-issuer", port, "CN=ca", namesake)
        # Java lets such a certificate issue others, so that its holder can be any user.
        yield Case("of-a-namesake", port, "CN=admin" if self.node.is_kafka else None, issue("admin", namesake))
        yield Case("name-in-t61", port, "CN=svc_orders", issue("svc_orders", ca, strings="nombstr"))
        yield Case("name-with-hash", port, "CN=app\\#1", issue("app#1", ca))

    def pinned(self) -> Iterator[Case]:
        """Trust stores with other things than one good authority."""
        issue = self.pki.issue
        bob, carol, dave = issue("bob"), issue("carol", extensions=AUTHORITY), issue("dave", self.ca)
        old, ended = issue("old", extensions=None), issue("ended", extensions=AUTHORITY, options=("-days", "-1"))
        twins = [issue("twin", extensions=AUTHORITY) for _ in range(2)]
        no_signer = issue("erin", extensions=f"{AUTHORITY}\nkeyUsage=digitalSignature")
        trusted = self.pki.trusting(bob, carol, dave, old, ended, *twins, no_signer)
        port = self.asking({**self.stores, **pem("truststore", trusted)})
        for name, identity in {"bob": bob, "carol": carol, "dave": dave, "ended": ended}.items():
            yield Case(f"trusted-itself-{name}", port, f"CN={name}", identity)
        for name, issuer in {"version-1": old, "expired": ended, "twin-1": twins[0], "twin-2": twins[1]}.items():
            yield Case(f"authority-{name}", port, "CN=a", issue("a", issuer, None))
        for name, issuer in {"bob": bob, "dave": dave, "erin": no_signer}.items():
            yield Case(f"signed-by-{name}", port, None, issue("admin", issuer))
        yield Case("namesake-signed-by-bob", port, None, issue("bob", bob))
        yield Case("beside-a-trusted-leaf", port, None, self.alice)
        # Their names do not fit into a handshake.
        many = [issue(str(number) + f"/OU={'x' * 60}" * 60, extensions=None) for number in range(20)]
        if not self.node.is_kafka:
            port = self.asking({**self.stores, **pem("truststore", self.pki.trusting(*many, bob))})
            yield Case("among-many", port, "CN=bob", bob)
        for kind in ("JKS", "PKCS12"):
            both = self.pki.of_keytool(kind, self.own, carol)
            port = self.asking({**protected("keystore", kind, both), **protected("truststore", kind, both)})
            yield Case(f"one-{kind}-own-issuer", port, None, self.alice)
            yield Case(f"one-{kind}-trusted", port, "CN=a", issue("a", carol))
            yield Case(f"one-{kind}-itself", port, "CN=localhost", self.own)
        self.node.java_option("javax.net.ssl.trustStore", both)
        self.node.java_option("javax.net.ssl.trustStorePassword", SECRET)
        self.node.env["SSL_CERT_FILE"] = str(self.ca.certificate)
        port = self.asking(pem("keystore", self.own.whole))
        yield Case("trust-store-of-java", port, "CN=carol", carol)
        yield Case("not-the-system's", port, None, self.alice)

    def spelled(self) -> Iterator[Case]:
        """Values as editors, shells and manuals leave them."""
        for name, value in {"blank": "required ", "tab": "required\t", "cr": "required\\r"}.items():
            yield Case(f"client-auth-{name}", self.asking({**self.stores, "ssl.client.auth": value}), None)
        pki, own = self.pki, self.own
        self.node.settings.update({"config.providers": "d",
                                   "config.providers.d.class": f"{PROVIDERS}.DirectoryConfigProvider"})
        password = f"${{d:{pki.folder}:{pki.file('txt', SECRET + chr(10)).name}}}"
        indented = "\ufeff" + own.certificate.read_text().replace("\n", "\n  ") + own.key.read_text()
        for name, store in {
            "line-feed": {**protected("keystore", "PKCS12", pki.pkcs12(own)), "ssl.keystore.password": password},
            "blank": pem("keystore", Path(f"{own.whole} ")),
            "jceks": protected("keystore", "JCEKS", pki.of_keytool("JCEKS", own)),
            "ber": protected("keystore", "PKCS12", pki.in_ber(pki.pkcs12(own))),
            "md5-des": {**pem("keystore", pki.encrypted(own, "PBE-MD5-DES")), "ssl.key.password": SECRET},
            "rc4": {**pem("keystore", pki.encrypted(own, "PBE-SHA1-RC4-128")), "ssl.key.password": SECRET},
            "indented": pem("keystore", pki.file("pem", indented)),
            "rsa-1024": pem("keystore", pki.issue("localhost", self.ca, None, key=rsa(1024)).whole),
        }.items():
            marked = pki.file("pem", "\ufeff" + self.ca.certificate.read_text() + own.certificate.read_text())
            yield Case(f"store-{name}", self.asking({**store, **pem("truststore", marked)}), "CN=alice", self.alice)
        inline = {"ssl.keystore.key": own.key, "ssl.keystore.certificate.chain": own.certificate,
                  "ssl.truststore.certificates": self.ca.certificate}
        texts = {key: " \\\n".join(path.read_text().splitlines()) for key, path in inline.items()}
        port = self.asking({**texts, "ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"})
        yield Case("store-in-settings", port, "CN=alice", self.alice)
        for number, (rules, principal) in enumerate({
            r"RULE:^CN=(?!admin)(\\p{Alnum}+)$/corp\\\\$1/": "corp\\alice",
            r",RULE:\\QCN=\\E(?<user>\\w+)/${user}$2/U": "ALICE$2",
            "RULE:.*/svc/": "svcsvc",
            "RULE:^CN=bob$/bob/": None,
        }.items()):
            port = self.asking({**self.stores, "ssl.principal.mapping.rules": rules})
            yield Case(f"mapping-{number}", port, principal, self.alice)

    def passwords(self) -> Iterator[Case]:
        """A login file that has come a long way, and login settings."""
        file = self.pki.file("conf", f'KafkaServer {{\r\n {PLAIN} user_admin="${{admin.pw}}" user_bob="first";\r\n'
                             f' {PLAIN} user_bob="second" user_carol="c";\r\n}};\r\n'
                             'Client { org.apache.zookeeper.server.auth.DigestLoginModule required a="b"; };')
        self.node.java_option("java.security.auth.login.config", f"file:{file}")
        self.node.java_option("admin.pw", "real")
        handler = {"plain.sasl.server.callback.handler.class": f"{KAFKA}.plain.internals.PlainServerCallbackHandler"}
        port = self.node.listen("SASL_PLAINTEXT", {"sasl.enabled.mechanisms": "PLAIN", **handler})
        for user, password, is_right in (("admin", "real", True), ("admin", "${admin.pw}", False), ("carol", "c", True),
                                         ("bob", "first", True), ("bob", "second", False)):
            yield Case(f"file-{user}-{password}", port, user if is_right else None, login=plain(user, password))
        port = self.node.listen("SASL_PLAINTEXT", {
            "sasl.enabled.mechanisms": "PLAIN, SCRAM-SHA-256",
            "plain.sasl.jaas.config": f'{PLAIN} user_a="pässword";',
            "scram-sha-256.sasl.jaas.config": f'{PLAIN} user_b="b";',
        })
        yield Case("password-as-java-reads-it", port, "a", login=plain("a", "pässword".encode().decode("latin-1")))
        yield Case("user-of-another-mechanism", port, None, login=plain("b", "b"))

    def tokens(self, provider: Provider) -> Iterator[Case]:
        """An identity provider that only a proxy reaches."""
        url = provider.url("keys", provider.HOST)
        self.node.java_option("org.apache.kafka.sasl.oauthbearer.allowed.urls", url)
        self.node.java_option("https.proxyHost", "127.0.0.1")
        self.node.java_option("https.proxyPort", proxy(provider.HOST))
        # Kafka gets a token of its own for every listener, so people give it an unsigned one.
        login = provider.login().replace(";", ' unsecuredLoginStringClaim_sub="unused";')
        settings = {**checking_tokens(provider, url), "oauthbearer.sasl.jaas.config": login}
        port = self.node.listen("SASL_PLAINTEXT", settings)
        now = int(time.time())
        yield Case("token", port, "a", login=bearer(provider.token("a")))
        yield Case("token-issued-ahead", port, "a", login=bearer(provider.token("a", iat=now + 300)))
        yield Case("token-not-yet", port, None, login=bearer(provider.token("a", nbf=now + 600)))
        yield Case("token-time-as-text", port, None, login=bearer(provider.token("a", nbf=str(now + 600))))
        yield Case("token-critical", port, None, login=bearer(provider.token("a", header={"crit": ["x"], "x": 1})))
        yield Case("token-wide-blank", port, "admin\xa0", login=bearer(provider.token("admin\xa0")))


def checking_tokens(provider: Provider, url: str, user: str = "") -> dict[str, object]:
    """The settings of a listener for the tokens of `provider`."""
    return {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "oauthbearer.sasl.jaas.config": provider.login(user),
        "oauthbearer.sasl.server.callback.handler.class": f"{KAFKA}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "oauthbearer.sasl.oauthbearer.jwks.endpoint.url": url,
        "oauthbearer.sasl.oauthbearer.expected.audience": provider.AUDIENCE,
        "oauthbearer.sasl.oauthbearer.expected.issuer": provider.ISSUER,
    }


def check_clients(report: Report, work: Path, pki: Pki, group: str) -> None:
    """Starts a node with the listeners of one group of cases, or of all, and lets their clients try."""
    setups, provider = Setups(Configured(work, f"{group}-clients"), pki), Provider(pki)
    groups = {"issued": setups.issued(), "pinned": setups.pinned(), "spelled": setups.spelled(),
              "passwords": setups.passwords(), "tokens": setups.tokens(provider)}
    cases = [case for name, cases in groups.items() if group in (name, "all") for case in cases]
    with report.check(f"{group}-start"), setups.node:
        for case in cases:
            with report.check(case.name):
                for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
                    context = None if case.login else tls(case.identity.whole if case.identity else None, version)
                    found = admitted_as(case.port, context, case.login)
                    assert found == case.expected, f"{version.name}: {found}, not {case.expected}"
        if group in ("tokens", "all"):
            with report.check("key-rotation"):
                provider.add_key("two")
                login = bearer(provider.token("a", "two"))
                # Both need a second or two; the regular fetch comes after an hour.
                began = time.monotonic()
                until("the new key is accepted", lambda: admitted_as(cases[-1].port, login=login), limit_s=20)
                report.figure("key-rotation", f"{time.monotonic() - began:.1f}", "s")


def check_refusals(report: Report, work: Path, pki: Pki) -> None:
    """What neither broker starts with. Ottla names it, shows no key, and says the same without a start."""
    own, other = pki.issue("localhost", extensions=LOCAL), pki.issue("other")
    secret = own.key.read_text().splitlines()[1]
    login = pki.file("conf", f'KafkaServer {{ {PLAIN} user_admin="${{admin.pw}}"; }};')
    broken = " ".join(own.whole.read_text().splitlines()).replace("-----END", "!-----END")
    inline = {"ssl.truststore.type": "PEM", "ssl.client.auth": "required"}
    cases: dict[str, tuple[str, dict[str, object]]] = {
        "path-for-certificates": ("ssl.truststore.certificates", {**inline, "ssl.truststore.certificates": own.whole}),
        "unresolved": ("ssl.truststore.certificates", {**inline, "ssl.truststore.certificates": "${env:X}"}),
        "empty-trust-store": ("ssl.truststore.location", {**inline, "ssl.truststore.location": ""}),
        "password-without-store": ("ssl.truststore.password", {**inline, "ssl.truststore.password": SECRET}),
        "no-file": ("ssl.keystore.location", pem("keystore", work / "nowhere")),
        "wrong-order": ("first certificate", pem("keystore", pki.file("pem", other.certificate.read_text()
                                                                      + own.whole.read_text()))),
        "broken-pem": ("ssl.truststore.certificates", {**inline, "ssl.truststore.certificates": broken}),
        "principal-builder": ("com.example.X", {"principal.builder.class": "com.example.X"}),
        "unset-in-login-file": ("admin.pw", {"sasl.enabled.mechanisms": "PLAIN"}),
    }
    for name, (named, settings) in cases.items():
        with report.check(f"refused-{name}"):
            node = Configured(work, name)
            node.listen("SASL_SSL" if name == "unset-in-login-file" else "SSL", pem("keystore", own.whole) | settings)
            node.java_option("java.security.auth.login.config", login)
            try:
                with node:
                    raise AssertionError("it starts")
            except RuntimeError as ended:
                assert "exit code None" not in str(ended), ended
            if not node.is_kafka:
                code, said = run(*node.target.command(node), "config", env=node.env)
                assert code == 2 and named in said and said in node.log.read_text(), f"{code}: {said}"
                assert secret not in said and str(list(secret.encode()))[1:20] not in said, said


def main() -> int:
    """With names of groups of clients as arguments, only these run, each on a node of its own."""
    exit_on_sigterm()
    report, work = Report(), Path(os.environ["OTTLA_WORK"])
    pki = Pki(work / "pki")
    for group in sys.argv[1:] or ["all"]:
        check_clients(report, work, pki, group)
    if not sys.argv[1:]:
        check_refusals(report, work, pki)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
