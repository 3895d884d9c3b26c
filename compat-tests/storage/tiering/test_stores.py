"""What a store can do wrong, and the sources of credentials. Every address is a mock on loopback."""

import json
import ssl
import time
from pathlib import Path

from bed import EARLIEST, LATEST_TIERED, OUT_OF_RANGE, Bed, tiered
from chaos.shims import Shims
from harness import buckets, toolchain
from harness.buckets import NO_SUCH_KEY, Fault, FaultProxy, Request
from harness.stores import KEY, must
from harness.waiting import until

FETCH_ERRORS = "kafka_server_brokertopicmetrics_remotefetcherrors_total"


def test_a_thousand_and_one_objects(work: Path) -> None:
    """A listing has pages. What lies behind the first is found, and strangers' objects stay."""
    with tiered(work) as bed:
        bed.fill("t")
        assert bed.store.folder
        packs = (bed.store.folder / bed.packs_with("t")[0]).parent
        strangers = {packs / f"+{number}" for number in range(1001)}
        for file in strangers:
            file.write_bytes(b"x")
        bed.restart()
        until("a second page", lambda: any("continuation-token" in path for _, path in bed.proxy.done))
        bed.await_said("objects=1001")
        bed.check("t")
        bed.delete("t")
        bed.await_gone("t")
        assert all(file.exists() for file in strangers)
        assert "missing from the bucket" not in bed.nodes[0].log.read_text()


def spoilt_reads(work: Path, fault: Fault) -> None:
    """A consumer gets no record and no reason to skip, and all of them once the store is well again."""
    with tiered(work) as bed:
        bed.fill("t")
        bed.proxy.fault = lambda request: fault if request.is_for("GET") else None
        bed.restart()
        with bed.reading("t") as reader:
            until("failed reads", lambda: reader.poll() or bed.metric(FETCH_ERRORS) >= 3)
            answer, by_time = bed.fetch("t", 0), bed.ask_offset("t", bed.books["t", 0][5].timestamp, bed.nodes[0])
            assert not reader.read[0] and not answer["records"] and answer["error_code"] != OUT_OF_RANGE
            assert by_time.error and bed.offset("t", EARLIEST) == 0, by_time
            bed.proxy.heal()


def test_short_body(work: Path) -> None:
    """The connection breaks in the middle."""
    spoilt_reads(work, "short")


def test_wrong_body(work: Path) -> None:
    """Bits have flipped on their way down; and on their way up, where the store notices."""
    def flip(request: Request) -> Fault:
        if request.is_for("PUT"):
            request.body = request.body[:-1] + bytes([request.body[-1] ^ 1])
        return None

    spoilt_reads(work, "wrong")
    with tiered(work / "up") as bed:
        bed.proxy.fault = flip
        bed.create("t")
        bed.write("t")
        bed.await_said("XAmzContentSHA256Mismatch")
        assert bed.offset("t", LATEST_TIERED) == -1 and not bed.packs_with("t")


def test_live_pack_is_not_found(work: Path) -> None:
    """A 404 is no reason to believe that the records are gone."""
    spoilt_reads(work, NO_SUCH_KEY)


def test_folder_is_not_mounted(work: Path) -> None:
    """A node starts and takes records without it, and writes nothing in its place."""
    with tiered(work, "folder") as bed:
        bed.fill("t")
        assert bed.store.folder
        aside = bed.store.folder.rename(work / "aside")
        bed.restart()
        bed.write("t")
        bed.await_said("mount or create it")
        with bed.reading("t") as reader:
            until("failed reads", lambda: reader.poll() or bed.metric(FETCH_ERRORS) >= 1)
            assert not bed.store.folder.exists() and not reader.read[0]
            aside.rename(bed.store.folder)
        bed.await_tiered("t")


def test_clock_an_hour_off(work: Path) -> None:
    """The store refuses the signatures. The log says why, nothing is lost, and the work goes on afterwards."""
    with tiered(work, starts=False) as bed:
        shims = Shims(bed.cluster, work)
        bed.cluster.start()
        bed.fill("t")
        for seconds in (3600, -3600):
            shims.step(bed.nodes[0], seconds)
            bed.write("t", 500)
            until("an alarm", lambda: bed.has("tier_fails"))
            bed.await_said("synchronize this machine's clock")
            shims.heal()
            bed.await_tiered("t")
            until("the alarm ends", lambda: not bed.has("tier_fails"))
        bed.check("t")


class Issuer:
    """Hands out session tokens as the services of AWS do, and refuses all but the newest in front of the store."""

    def __init__(self, bed: Bed) -> None:
        self.serial, self.asked = 0, set[str]()
        bed.proxy.fault = self.guard

    @property
    def token(self) -> str:
        """The one that is valid."""
        return f"session-{self.serial}"

    def guard(self, request: Request) -> Fault:
        """For the proxy in front of the store."""
        is_valid = request.headers.get("x-amz-security-token") == self.token
        return None if is_valid else (400, "<Error><Code>ExpiredToken</Code></Error>")

    def issue(self, request: Request) -> Fault:
        """For a proxy that passes nothing on. Its credentials expire in a second."""
        path, shown = request.path.split("?")[0], request.path + request.headers.get("authorization", "")
        self.asked.add(path)
        keys = {"AccessKeyId": buckets.KEY, "SecretAccessKey": buckets.SECRET,
                "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))}
        if path.endswith(("/api/token", "/security-credentials/")):
            return 200, "role"
        if path.endswith("/role") or (path == "/pod" and "proof" in shown):
            return 200, json.dumps({**keys, "Token": self.token})
        inner = "".join(f"<{name}>{value}</{name}>" for name, value in {**keys, "SessionToken": self.token}.items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "Response"):
            inner = f"<{name}>{inner}</{name}>"
        return (200, inner) if "WebIdentityToken=proof" in shown else (403, "")


def test_credentials_that_expire(work: Path) -> None:
    """Every source but fixed keys gives new ones without a restart, and only the named one is asked."""
    keys, proof = work / "keys", work / "proof"
    proof.write_text("proof")
    with tiered(work, "moto", starts=False) as bed, FaultProxy(bed.store) as service:
        issuer, (node,) = Issuer(bed), bed.nodes
        service.fault = issuer.issue
        node.settings.update({"ottla.tier.credentials.file": str(keys),
                              "ottla.tier.credentials.endpoint": service.address})
        node.env = {"AWS_WEB_IDENTITY_TOKEN_FILE": str(proof), "AWS_ROLE_ARN": "role",
                    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(proof),
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{service.address}/pod"}
        metadata = {"/latest/api/token", *(f"/latest/meta-data/iam/security-credentials/{end}" for end in ("", "role"))}
        for source, paths in [("file", set()), ("web-identity", {"/"}), ("container", {"/pod"}),
                              ("instance", metadata)]:
            node.settings["ottla.tier.credentials"] = source
            issuer.asked.clear()
            with node:
                bed.create(source)
                for _round in range(2):
                    issuer.serial += 1
                    bed.write(source, 1000)
                    if source == "file":
                        until("an alarm", lambda: bed.has("tier_fails"))
                        keys.write_text(f"[default]\naws_access_key_id = {buckets.KEY}\n"
                                        f"aws_secret_access_key = {buckets.SECRET}\naws_session_token = {issuer.token}")
                    bed.await_tiered(source)
                bed.check(source)
            assert issuer.asked == paths, f"{source} has asked {issuer.asked}"
        assert "session-" not in node.log.read_text() and "=proof" not in node.log.read_text()


def test_tls_and_wrong_settings(work: Path) -> None:
    """A store that is not trusted, a wrong secret and a missing bucket: the node runs, and its log says what to do."""
    toolchain.need("openssl")
    key, certificate = work / "store.key", work / "store.pem"
    must("openssl", "req", "-x509", *KEY, "-keyout", key, "-out", certificate, "-subj", "/CN=store", "-addext",
         "subjectAltName=IP:127.0.0.1")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with tiered(work, starts=False) as bed, FaultProxy(bed.store, tls) as secured:
        (node,) = bed.nodes
        right = {**bed.store.settings(secured), "ottla.tier.ca.file": str(certificate), "ottla.tier.credentials":
                 "environment"}
        node.env = {"AWS_ACCESS_KEY_ID": buckets.KEY, "AWS_SECRET_ACCESS_KEY": buckets.SECRET, "AWS_SESSION_TOKEN": ""}
        for wrong, words in [({"ottla.tier.ca.file": ""}, "check ottla.tier.ca.file"),
                             ({"ottla.tier.credentials": "keys", "ottla.tier.secret.access.key": "wrong"},
                              "check ottla.tier.credentials"),
                             ({"ottla.tier.url": "s3://other"}, "create the bucket")]:
            node.settings.update({**right, **wrong})
            with node:
                bed.await_said(words)
        assert not bed.store.objects()
        node.settings.update(right)
        node.start()
        bed.fill("t")
        bed.check("t")
