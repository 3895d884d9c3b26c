"""ACLs and quotas; a source that throttles, ends a login, changes certificates or denies a topic; a full disk."""

import os
import struct
import subprocess
import time
from pathlib import Path

from confluent_kafka.admin import AclBindingFilter
from mirror import site, stage
from proxy import FETCH, Proxy, Request
from side import Commit, Side, send
from traffic import MirrorClients

from harness.load import NOISE
from harness.report import Unavailable
from harness.stores import KEY, must
from harness.volume import await_state
from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site, password

SESSION_S = 1
# For a target without an authorizer.
NO_ACLS = "acls.exclude=*\n"


def test_acls_and_quotas_follow(work: Path) -> None:
    """With a login that can only read. The target keeps its own, and gets neither the fence nor the mirror's quota."""
    theirs, ours = site(work / "source", secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, target, mirror):
        source.create("orders")
        for user in ("alice", "bob", "both"):
            theirs.allow(user, "WRITE", "TOPIC", "orders")
        for user in ("own", "both"):
            ours.allow(user, "WRITE", "TOPIC", "orders")
        for whose in ("--user alice", "--user both", "--client-id ottla-mirror-old"):
            theirs.ottla("configs", "set", *whose.split(), "consumer_byte_rate=7777777")
        ours.ottla("configs", "set", "--user", "both", "consumer_byte_rate=5555555")
        mirror.lines = theirs.client_properties("reader").read_text()
        mirror.start()
        theirs.ottla("acls", "add", "--principal", "User:*", "--deny", "--operation", "write", "--topic", "orders")
        mirror.await_notice("Deny Write ACL for User:* is not copied", area="acls")
        mirror.await_notice("keeps its existing quotas", area="quotas")
        assert _writers(target) == {"alice", "bob", "both", "own"}
        quotas = ours.ottla("configs", "--quotas", "--json")
        assert "alice" in quotas and quotas.count("7777777") == quotas.count("5555555") == 1, quotas
        for user in ("bob", "both"):
            theirs.ottla("acls", "remove", "--yes", "--principal", f"User:{user}", "--operation", "write",
                         "--topic", "orders")
        theirs.ottla("configs", "delete", "--user", "alice", "consumer_byte_rate")
        mirror.begin_stop()
        mirror.await_obstacle("principal=User:both")
        mirror.define("--alter", "acls.exclude=TOPIC;orders;*;*;User:both")
        mirror.stop()
        assert _writers(target) == {"alice", "both", "own"}
        assert "alice" not in ours.ottla("configs", "--quotas", "--json")


def _writers(side: Side) -> set[str]:
    acls = side.admin().describe_acls(AclBindingFilter("TOPIC", "orders", "LITERAL", None, None, "WRITE", "ANY"))
    return {acl.principal.removeprefix("User:") for acl in acls.result(LIMIT_S)}


def test_source_throttles(work: Path) -> None:
    """The mirror sends no fetch before the time that the source has named."""
    proxy, not_before, early = Proxy(), [0.0], []

    def on_request(request: Request) -> bytes:
        if request.is_mirror and request.key == FETCH and time.monotonic() < not_before[-1]:
            early.append(request)
        return request.frame

    def on_answer(request: Request, answer: bytes) -> bytes:
        if request.is_mirror and request.key == FETCH and (throttle_ms := struct.unpack_from(">i", answer, 5)[0]):
            not_before.append(time.monotonic() + throttle_ms / 1000)
        return answer

    proxy.on_request, proxy.on_answer = on_request, on_answer
    theirs = site(work / "source", 1, {"quota.window.num": "2"})
    with stage(work, theirs, proxy=proxy) as (source, _target, mirror):
        source.create("orders")
        send(source.producer({"batch.num.messages": 1}), "orders", [NOISE[:10_000]] * 300)
        quota = ("--client-id", "ottla-mirror-old")
        theirs.ottla("configs", "set", *quota, "consumer_byte_rate=50000")
        mirror.start("fetch.max.bytes=30000")
        until("three throttled answers", lambda: len(not_before) > 3)
        theirs.ottla("configs", "delete", *quota, "consumer_byte_rate")
        mirror.await_same("orders")
        assert not early


def test_login_expires(work: Path) -> None:
    """The copy outlasts several sessions. With a new password it waits, until --alter brings that."""
    theirs = site(work / "source", 1, {"connections.max.reauth.ms": str(SESSION_S * 1000)}, secured=True)
    with stage(work, theirs) as (source, _target, mirror):
        mirror.lines += NO_ACLS
        source.create("orders")
        scram = ("sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram."
                 f'ScramLoginModule required username="{SCRAM_USER}" password="%s";')
        mirror.start(scram % password(SCRAM_USER))
        expired = time.monotonic() + 3 * SESSION_S
        while time.monotonic() < expired:
            source.write("orders")
            mirror.await_level("orders")
        theirs.ottla("users", "set", SCRAM_USER, given=b"a-new-password\n")
        mirror.await_error("orders", "uthentication")
        source.write("orders")
        mirror.define("--alter", scram % "a-wrong-password", code=1)
        mirror.define("--alter", scram % "a-new-password")
        mirror.stop()
        mirror.await_same("orders")


def test_certificates_change(work: Path) -> None:
    """A new one of the same authority needs nothing. One of another is refused, until --alter brings the trust."""
    theirs = site(work / "source", tls=True)
    with stage(work, theirs) as (source, target, mirror):
        mirror.lines += NO_ACLS
        # Without a `RawClient`, which has no TLS.
        theirs.ottla("topics", "create", "orders")
        mirror.start()
        _renew(theirs)
        source.write("orders")
        until("the record", lambda: target.ends("orders") == [1])
        must("openssl", "req", "-x509", *KEY, "-keyout", theirs.work / "ca.key", "-out", theirs.authority, "-subj",
             "/CN=another")
        _renew(theirs)
        source.write("orders")
        mirror.await_error("orders", "certificate")
        assert target.ends("orders") == [1]
        mirror.define("--alter")
        mirror.stop()
        assert target.read("orders") == source.read("orders")


def _renew(secured: Site) -> None:
    secured.node().stop()
    secured.identity("localhost").unlink()
    secured.identity("localhost")
    secured.node().start()


def test_one_topic_is_denied(work: Path) -> None:
    """First its records, and then its name, which must not pass for a deletion. The other topic goes on."""
    theirs = site(work / "source", secured=True)
    with stage(work, theirs) as (source, target, mirror):
        for topic in ("denied", "open"):
            source.create(topic)
            source.write(topic)
        source.commit("billing", "denied", Commit(1))
        mirror.lines = theirs.client_properties("reader").read_text() + NO_ACLS
        mirror.start()
        for operation in ("read", "all"):
            mirror.await_level("denied")
            acl = ("--principal", "User:reader", "--deny", "--operation", operation, "--topic", "denied")
            theirs.ottla("acls", "add", *acl)
            mirror.await_error("denied", "TOPIC_AUTHORIZATION_FAILED")
            # This ends a fetch that was let in before the denial.
            source.write("open")
            mirror.await_level("open")
            source.write("denied")
            mirror.begin_stop()
            mirror.await_obstacle("partition 0")
            assert target.ends("denied")[0] == source.ends("denied")[0] - 1
            mirror.order("--resume")
            theirs.ottla("acls", "remove", "--yes", *acl)
        mirror.stop()
        mirror.await_same("denied", "open")
        assert target.position("billing", "denied") == 1


def test_disk_is_full(work: Path) -> None:
    """The copy waits and says why, and goes on when there is room. The disk is a tmpfs that only the target sees."""
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        raise Unavailable("a small disk takes root and a mount namespace")
    ours, disk = site(work / "target", 1, {"ottla.disk.reserve.bytes": str(950 << 20)}), work / "disk"
    node = ours.node()
    disk.mkdir()
    node.data = disk / "data"
    node.prefix = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs -o size=2g tmpfs "$0"; exec "$@"', str(disk)]

    def resize(size: str) -> None:
        must("nsenter", "--target", node.pid, "--mount", "mount", "-o", f"remount,size={size}", disk)

    with stage(work, target=ours) as (_source, _target, mirror), MirrorClients(mirror) as traffic:
        resize("900m")
        await_state(node, full=True)
        mirror.await_error("orders", "disk")
        traffic.producers[0].await_progress()
        resize("2g")
        traffic.await_progress()
        traffic.stop()
        mirror.stop()
        traffic.count()
