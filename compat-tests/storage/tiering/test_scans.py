"""Proofs and long scans of a bucket that is slow, behind a gateway, or slow to let objects go."""

import time
from pathlib import Path

from bed import TIERED, Bed, tiered
from commands import erase, offline, online, restore_points, root_key
from test_history import await_restore_point

from harness.buckets import SLOW_DOWN, Fault, Request
from harness.waiting import until

GATEWAY: Fault = (404, "404 page not found")


def with_receipt(bed: Bed) -> tuple[str, ...]:
    """Erases a key of a tiered topic. Returns the command that verifies this."""
    bed.create("t", TIERED)
    bed.write("t", 10, keys=["a", "b"] * 5)
    bed.await_uploaded("t")
    assert bed.store.folder
    erased = {name: (bed.store.folder / name).read_bytes() for name in bed.packs_with("t")}
    (bed.work / "receipt.json").write_text(online(bed, "erase", "--topic", "t", "--key", "a", "--json", "--yes"))
    bed.cluster.kill()
    (bed.work / "erased").mkdir()
    for name, data in erased.items():
        (bed.work / "erased" / Path(name).name).write_bytes(data)
    return "verify", "--receipt", "receipt.json"


def test_proof_does_not_take_a_gateways_404_for_a_deletion(work: Path) -> None:
    with tiered(work) as bed:
        verify = with_receipt(bed)
        assert bed.store.folder
        packs = (bed.store.folder / bed.packs_with("t")[0]).parent
        names = {file.rename(packs / file.name).name for file in list((work / "erased").iterdir())}

        def once(request: Request) -> Fault:
            name = request.path.rsplit("/", 1)[-1]
            if name not in names:
                return None
            names.remove(name)
            return GATEWAY

        bed.proxy.fault = once
        offline(bed.nodes[0], *verify, code=1, says="still readable")
        assert not names


def test_proof_outlasts_throttling(work: Path) -> None:
    with tiered(work) as bed:
        verify = with_receipt(bed)
        began: list[float] = []

        def throttle(request: Request) -> Fault:
            began.extend([time.monotonic()] if request.is_for("GET") and not began else [])
            return SLOW_DOWN if began and time.monotonic() < began[0] + 3 else None

        bed.proxy.fault = throttle
        offline(bed.nodes[0], *verify, says="proved: nothing")
        assert bed.proxy.counts["spoilt"] > 4


def test_proof_needs_the_stores_word_on_versions(work: Path) -> None:
    with tiered(work) as bed:
        verify = with_receipt(bed)
        denied = (403, "<Error><Code>AccessDenied</Code></Error>")
        bed.proxy.fault = lambda request: denied if "?version" in request.path else None
        offline(bed.nodes[0], *verify, code=2, says="s3:GetBucketVersioning")
        offline(bed.nodes[0], *verify, "--ignore-object-versions", says="proved: nothing")


def test_rebuild_repeats_only_the_request_without_a_response(work: Path) -> None:
    with tiered(work) as bed:
        bed.create("t")
        for _ in range(5):
            bed.write("t", 10)
            bed.await_uploaded("t")
        unanswered: list[str] = []

        def ignore_one(request: Request) -> Fault:
            if not request.is_for("GET") or unanswered:
                return None
            unanswered.append(request.path)
            until("the broker asks again", lambda: ("GET", request.path) in bed.proxy.done)
            return "away"

        bed.proxy.fault = ignore_one
        online(bed, "tier", "rebuild", "--yes")
        assert unanswered and "no response within" not in bed.nodes[0].log.read_text()


def test_retention_policy_only_postpones_deletions(work: Path) -> None:
    """The bucket deletes no object that is younger than four seconds, which is eight restore points."""
    with tiered(work, settings={"ottla.tier.restore.point.retention.ms": "6000"}, starts=False) as bed:
        written: dict[str, float] = {}

        def policy(request: Request) -> Fault:
            if request.method == "PUT":
                written[request.path] = time.monotonic()
            is_young = time.monotonic() < written.get(request.path, 0) + 4
            return (403, "<Code>RetentionPolicyNotMet</Code>") if request.method == "DELETE" and is_young else None

        bed.proxy.fault = policy
        began = time.monotonic()
        bed.cluster.start()
        for topic in ("t", "erased"):
            bed.create(topic)
            bed.write(topic, 10, keys=["a"] * 10)
            await_restore_point(bed, topic)
        bed.delete("t")
        erase(bed, "erased", "a", "--timeout", "60")
        assert not bed.packs_with("erased")
        bed.await_gone("t")
        assert sum("/restore/" in path for path in written) <= 3 + 2 * (time.monotonic() - began)


def test_late_puts_bring_nothing_back(work: Path) -> None:
    """A PUT that was sent before an erasure arrives after it, and its sender no longer runs."""
    with tiered(work, "folder", settings={**root_key(work), "ottla.tier.restore.point.retention.ms": "3600000"}) as bed:
        folder = bed.store.folder
        assert folder
        bed.create("t")
        bed.write("t", 10, keys=["a", "b"] * 5)
        await_restore_point(bed)
        # The first restore point stays for the whole retention.
        before = {name: (folder / name).read_bytes() for name in (*bed.store.objects("keys"), min(restore_points(bed)))}
        online(bed, "encryption", "retire", "--topic", "t", "--yes")
        late = {name: data for name, data in before.items() if not (folder / name).exists()}
        assert {name.split("/")[1] for name in late} == {"keys", "restore"}
        for name, data in late.items():
            (folder / name).write_bytes(data)
        until("they are deleted again", lambda: not late.keys() & bed.store.objects().keys(), limit_s=30)
        bed.check("t")
