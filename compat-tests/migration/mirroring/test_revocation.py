"""Revoked access is followed or reported, and neither a drill nor a failback brings it back."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from test_inventory import migrate
from mirror import Mirror, site, stage
from test_standby import register, reverse

from harness.broker import free_ports
from harness.waiting import until
from harness.web import SCRAM_USER, Site, Web, basic

KINDS = ("users", "acls")


@contextmanager
def standby_of(work: Path, *users: str, settings: dict[str, str] | None = None) -> Iterator[tuple[Site, Site, Mirror]]:
    """Two secured clusters with registries. The standby has copied `orders`, and these users with one ACL each."""
    primary, standby = (site(work / name, 1, settings, secured=True) for name in ("primary", "standby"))
    for cluster in (primary, standby):
        cluster.node().settings["ottla.registry.listener"] = f"{cluster.node().host}:{free_ports(1)[0]}"
    with stage(work, primary, standby) as (source, _target, mirror):
        source.create("orders")
        source.write("orders")
        for user in users:
            primary.ottla("users", "create", user, given=b"first-password\n")
            primary.allow(user, "READ", "GROUP")
        mirror.start()
        until("the users and ACLs", lambda: all(user in standby.ottla(kind) for user in users for kind in KINDS))
        mirror.await_level("orders")
        yield primary, standby, mirror


def access(cluster: Site) -> str:
    """All users and ACLs, as text."""
    return "".join(cluster.ottla(kind) for kind in KINDS)


def revoke(cluster: Site, user: str) -> None:
    cluster.ottla("acls", "remove", "--yes", "--principal", f"User:{user}", "--operation", "read", "--group", "*")
    cluster.ottla("users", "delete", user, "--yes")


def accepts(cluster: Site, user: str, password: str) -> bool:
    return Web(cluster.url("registry"), basic(user, password)).get("/subjects").status != 401


def restart(cluster: Site, registry_listener: str) -> None:
    assert cluster.node().stop() == 0
    cluster.node().settings["ottla.registry.listener"] = registry_listener
    cluster.node().start()


def compare(source: Site, target: Site, code: int = 1) -> str:
    return migrate("compare", source.client_properties(), target.client_properties(), code=code)


def test_deleted_super_user(work: Path) -> None:
    """The standby follows. A failback deletes no super user, because the brokers may authenticate as one."""
    with standby_of(work, "boss", "broker", settings={"super.users": "User:admin;User:boss;User:broker"}) as (
            primary, standby, mirror):
        revoke(primary, "boss")
        until("the deletion", lambda: "boss" not in access(standby))
        mirror.stop("--force")
        revoke(standby, "broker")
        back = reverse(mirror, primary)
        back.order("--failback")
        back.begin_stop()
        back.await_obstacle("may have deleted broker")
        primary.ottla("users", "delete", "broker", "--yes")
        back.stop()
        assert "boss" not in access(primary) and "broker" not in access(primary)


def test_drill_that_leaves_a_topic_stopped(work: Path) -> None:
    """The registry's topic cannot be deleted, so the standby's ACLs and users remain its own."""
    with standby_of(work, "leaver", "mover") as (primary, standby, mirror):
        register(primary, "common")
        mirror.await_level("_schemas")
        mirror.stop()
        mirror.target.delete("orders")
        assert "cannot start mirroring _schemas" in mirror.order("--start", code=1)
        mirror.order("--start", "--exclude", "_schemas")
        revoke(primary, "leaver")
        primary.ottla("users", "set", "mover", given=b"second-password\n")
        mirror.await_notice("User:leaver", area="acls")
        mirror.await_notice("may have deleted leaver")
        mirror.await_notice("changed the password of mover")
        mirror.await_unhealthy()
        mirror.begin_stop()
        mirror.await_obstacle("User:leaver")
        revoke(standby, "leaver")
        mirror.await_obstacle("mover")
        standby.ottla("users", "set", "mover", given=b"second-password\n")
        mirror.stop()


def test_drill_with_a_new_mirror(work: Path) -> None:
    """One user leaves while there is no mirror, and one later. A forced cutover and an exclusion restore neither."""
    with standby_of(work, "early", "late", "stayer") as (primary, standby, mirror):
        mirror.stop()
        mirror.order("--delete")
        mirror.target.delete("orders")
        revoke(primary, "early")
        mirror.start()
        mirror.await_level("orders")
        revoke(primary, "late")
        said = compare(primary, standby)
        assert all(f"principal=User:{user}" in said and f"of user {user} exists only" in said
                   for user in ("early", "late")), said
        mirror.await_notice("may have deleted early, late")
        mirror.await_notice(f"changed the password of {SCRAM_USER}")
        standby.ottla("users", "set", SCRAM_USER, given=b"second-password\n")
        mirror.define("--alter", "users.exclude=early")
        mirror.await_notice("may have deleted late")
        said = mirror.stop("--force")
        assert "User:early" in said and "may have deleted late" in said, said
        back = reverse(mirror, primary)
        back.order("--failback")
        back.begin_stop()
        back.await_obstacle("before the failover")
        back.await_notice("user early is not copied")
        assert "early" not in access(primary) and "late" not in access(primary)
        for user in ("early", "late"):
            revoke(standby, user)
        back.stop()
        assert "stayer" in access(primary)
        compare(standby, primary, code=0)


def test_password_changed_before_the_failure(work: Path) -> None:
    """The primary keeps its new password. One that was changed at the standby is copied back."""
    with standby_of(work, "leaked", "rotated") as (primary, standby, mirror):
        standby.node().kill()
        primary.ottla("users", "set", "leaked", given=b"second-password\n")
        primary.node().kill()
        standby.node().start()
        mirror.stop("--force")
        standby.ottla("users", "set", "rotated", given=b"second-password\n")
        primary.node().start()
        back = reverse(mirror, primary)
        back.order("--failback")
        until("the rotated password", lambda: accepts(primary, "rotated", "second-password"))
        assert not accepts(primary, "leaked", "first-password")
        back.begin_stop()
        back.await_obstacle("password for leaked is not copied back")
        primary.ottla("users", "delete", "leaked", "--yes")
        standby.ottla("users", "set", "rotated", given=b"third-password\n")
        until("another round", lambda: accepts(primary, "rotated", "third-password"))
        assert not accepts(primary, "leaked", "first-password")
        standby.ottla("users", "set", "leaked", given=b"third-password\n")
        back.stop()
        assert accepts(primary, "leaked", "third-password")
        mirror.order("--failback")
        primary.ottla("users", "set", "leaked", given=b"fourth-password\n")
        mirror.stop()
        assert accepts(standby, "leaked", "fourth-password")


def test_failback_after_the_mirror_was_deleted(work: Path) -> None:
    """Nothing says which cluster has changed, so every difference is named, and none is copied."""
    with standby_of(work, "early", "late") as (primary, standby, mirror):
        mirror.stop("--force")
        mirror.order("--delete")
        revoke(primary, "early")
        revoke(standby, "late")
        back = Mirror(mirror.target, primary, standby.client_properties().read_text() + "users.exclude=scram-.*")
        back.define()
        back.order("--failback")
        back.await_notice("may have deleted late")
        back.await_notice("User:late")
        back.await_notice("User:early")
        assert "early" not in access(primary)
        revoke(standby, "early")
        revoke(primary, "late")
        back.stop()


def test_start_without_a_failback(work: Path) -> None:
    """The primary's topics are deleted, and copied from the standby."""
    with standby_of(work, "early", "late") as (primary, standby, mirror):
        mirror.stop("--force")
        revoke(primary, "early")
        revoke(standby, "late")
        mirror.source.delete("orders")
        back = reverse(mirror, primary)
        back.order("--start")
        back.await_level("orders")
        back.await_notice("User:early")
        back.await_notice("User:late")
        back.await_notice("may have deleted late")
        assert "early" not in access(primary)
        revoke(standby, "early")
        revoke(primary, "late")
        back.stop()


def test_start_without_a_failback_by_a_used_mirror(work: Path) -> None:
    """The primary's mirror exists from an earlier switchover."""
    with standby_of(work, "early", "leaked") as (primary, standby, mirror):
        mirror.stop()
        back = reverse(mirror, primary)
        back.order("--failback")
        back.stop()
        mirror.order("--failback")
        mirror.stop("--force")
        revoke(primary, "early")
        primary.ottla("users", "set", "leaked", given=b"second-password\n")
        mirror.source.delete("orders")
        back.order("--start")
        back.await_notice("User:early")
        back.await_notice("password for leaked is not copied back")
        assert "early" not in access(primary) and not accepts(primary, "leaked", "first-password")


def test_drills_after_a_failback(work: Path) -> None:
    """A denial that a drill has deleted returns, and no two drills give out the same schema ID."""
    with standby_of(work) as (primary, standby, mirror):
        denial = ("--principal", "User:intruder", "--deny", "--operation", "read", "--topic", "*")
        primary.ottla("acls", "add", *denial)
        mirror.stop()
        back = reverse(mirror, primary)
        back.order("--failback")
        back.stop()
        mirror.order("--failback")
        register(primary, "common")
        ids = set()
        for drill in range(2):
            mirror.await_level("_schemas")
            mirror.stop("--force")
            ids.add(register(standby, f"drill{drill}"))
            standby.ottla("acls", "remove", "--yes", *denial)
            listener = standby.node().settings["ottla.registry.listener"]
            restart(standby, "")
            standby.ottla("topics", "delete", "orders", "_schemas", "--yes")
            restart(standby, listener)
            mirror.order("--start")
            until("the denial", lambda: "intruder" in standby.ottla("acls"))
        assert len(ids) == 2


def test_failback_after_the_mirror_was_recreated(work: Path) -> None:
    """The new mirror knows nothing of the user that the standby has deleted in between."""
    with standby_of(work, "late") as (primary, standby, mirror):
        mirror.stop()
        mirror.order("--delete")
        revoke(standby, "late")
        mirror.define()
        back = reverse(mirror, primary)
        back.order("--failback")
        back.await_notice("may have deleted late")
        back.await_notice("User:late")


def test_deletion_protection(work: Path) -> None:
    """A topic that only the source protects is incomplete, until it is protected here or the check is turned off."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, _target, mirror):
        for topic in ("protected", "excluded", "forced"):
            source.create(topic)
        theirs.ottla("policies", "create", "keep", "--topics", ".*", "--deletion-protection")
        mirror.start()
        mirror.await_notice("deletion protection", topic="protected")
        mirror.await_unhealthy()
        assert "topic forced: the source's policy keep" in mirror.stop("--force", "--topics", "forced")
        mirror.begin_stop("--topics", "protected")
        mirror.await_obstacle("deletion protection")
        mirror.site.ottla("policies", "create", "own", "--topics", "protected", "--deletion-protection")
        mirror.stop("--topics", "protected")
        mirror.define("--alter", "topic.properties.exclude=ottla.topic.policies")
        mirror.stop()
