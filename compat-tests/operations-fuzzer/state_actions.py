"""Actions on users, ACLs, the policy and the registry. With a tier, each waits until a restore point has its change."""

import time
from random import Random

from confluent_kafka import Producer

import tier_actions
from deployment import Deployment
from failures import LIMIT_S, Violation, eventually
from state_books import GUARDED, SERIALS, SUPER_USER, TYPED
from tier_books import TIERED

USERS = ("alice", "bob", SUPER_USER)
MONTH_MS = 30 * 86_400_000


def grant(cluster: Deployment, chance: Random) -> str:
    """Adds an ACL, and creates users or changes their passwords."""
    side = cluster.live
    users = chance.sample(USERS, 2)
    for user in users:
        side.set_password(user)
    principal = f"User:reader-{next(SERIALS)}"
    side.must("acls", "add", "--principal", principal, "--operation", "read", "--topic", "*")
    side.estate.books.grants.add(principal)
    _make_restorable(cluster)
    return f"{principal}, and passwords of {users}"


def revoke(cluster: Deployment, chance: Random) -> str | None:
    """Deletes an ACL and a user."""
    side = cluster.live
    books = side.estate.books
    if not books.passwords or not books.grants:
        return None
    user = chance.choice(sorted(books.passwords))
    principal = chance.choice(sorted(books.grants))
    side.delete_user(user)
    side.delete_grant(principal)
    _make_restorable(cluster)
    return f"{principal} and {user}"


def guard(cluster: Deployment, _: Random) -> str:
    """Creates a topic that one user must not read."""
    topic = f"{GUARDED}{next(SERIALS)}"
    cluster.ottla("acls", "add", "--principal", "User:bob", "--deny", "--operation", "all", "--topic", topic)
    settings = TIERED if cluster.tier else {}
    cluster.ottla("topics", "create", topic, *(f"--config={name}={value}" for name, value in settings.items()))
    _produce(cluster, topic, [b"secret"])
    _make_restorable(cluster, topic)
    return topic


def protect(cluster: Deployment, _: Random) -> str | None:
    if cluster.live.estate.books.is_protected:
        return None
    cluster.live.protect()
    _make_restorable(cluster)
    return "against deletion"


def register(cluster: Deployment, chance: Random) -> str:
    count = chance.choice([1, 20])
    _write_typed(cluster, count)
    return f"{count} schemas, each with a record"


def take_job_id(cluster: Deployment, _: Random) -> str:
    """Erases a key that no record has."""
    return f"job {cluster.side.erase(TYPED, b'nobody')}"


def _write_typed(cluster: Deployment, count: int) -> None:
    """The records are older than Kafka's default retention, and younger than the default of these nodes."""
    values = [cluster.side.estate.register() for _ in range(count)]
    _produce(cluster, TYPED, values)
    cluster.side.estate.books.typed.update(values)
    if cluster.tier:
        _await_upload(cluster, TYPED, "_schemas")


def _make_restorable(cluster: Deployment, *topics: str) -> None:
    """A restore point that has a later record also has the change."""
    if cluster.tier:
        _write_typed(cluster, 1)
        _await_upload(cluster, *topics)


def _await_upload(cluster: Deployment, *topics: str) -> None:
    def ends() -> dict[str, int]:
        leaders = {topic: cluster.reader.placement(topic, 0).leader for topic in topics}
        return {topic: cluster.reader.read(leader, topic, 0).high_watermark for topic, leader in leaders.items()}

    tier_actions.await_ends(cluster, eventually("unserved", ends))


def _produce(cluster: Deployment, topic: str, values: list[bytes]) -> None:
    failures: list[object] = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1,
                         "delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error),
                         "log_level": 0})
    for value in values:
        producer.produce(topic, value, b"key", 0, timestamp=int(time.time() * 1000) - MONTH_MS)
    if producer.flush(LIMIT_S) or failures:
        raise Violation("unserved", f"{topic} takes no records: {failures[:1]}")
