"""The features that need `ottla.version` level 1.

Each function uses one feature and checks its effect, or raises `Rejected`. `name` is unique, for topics and the like.
"""

from collections.abc import Callable
from pathlib import Path

from harness import admin_requests, tiered
from harness.admin_requests import Rejected
from harness.broker import Broker, Target
from harness.operated import ENCRYPTED, RECORDS, OperatedCluster, produce, rejected
from harness.waiting import until


def node_settings(work: Path) -> dict[str, str]:
    """A root key, and a tier in a folder."""
    return {**tiered.root_key(work), **tiered.tier_settings(work), "ottla.tier.delete.delay.ms": "500"}


def any_node(numbers: list[int]) -> str:
    """A regular expression for a message that names one of these nodes."""
    return rf"node ({'|'.join(map(str, numbers))})\b"


def use_all(cluster: OperatedCluster, step: str) -> None:
    for feature in FEATURES:
        feature(cluster, f"{step}-{feature.__name__}")
    cluster.check_nodes()


def check_all_rejected(cluster: OperatedCluster, step: str, old_nodes: list[int]) -> None:
    """Every feature must be rejected with a message that names one of the old nodes."""
    failures = []
    for feature in FEATURES:
        name = f"{step}-{feature.__name__}"
        try:
            with rejected(r"ottla\.version", any_node(old_nodes), what=name):
                feature(cluster, name)
        except AssertionError as failure:
            failures.append(str(failure))
        cluster.check_nodes()
    assert not failures, "\n".join(failures)


def erasure(cluster: OperatedCluster, name: str) -> None:
    cluster.create(name)
    erased = cluster.write(name)[:1]
    assert cluster.files_with(erased), "the search of the disks does not find plaintext"
    cluster.ottla(f"erase --topic {name} --key k0 --yes")
    del cluster.expected[name][0]
    cluster.secrets += erased


def encryption(cluster: OperatedCluster, name: str) -> None:
    cluster.create(name, ENCRYPTED)
    cluster.secrets += cluster.write(name)
    cluster.ottla(f"encryption rotate --topic {name} --yes")


def encryption_of_existing_topic(cluster: OperatedCluster, name: str) -> None:
    values = _switch_on(cluster, name, ENCRYPTED)
    until(f"{name} is encrypted on every disk", lambda: not cluster.files_with(values[:1]))
    cluster.secrets += values


def key_retirement(cluster: OperatedCluster, _: str) -> None:
    cluster.ottla("encryption retire --deleted --yes")


def tiering(cluster: OperatedCluster, name: str) -> None:
    cluster.create(name, {**tiered.TIERED, "local.retention.ms": "1"})
    cluster.write(name)
    until(f"{name} is only in the tier", lambda: tiered.local_starts(cluster.entry.bootstrap, name) == [RECORDS])


def ack_from_memory(cluster: OperatedCluster, name: str) -> None:
    _switch_on(cluster, name, {"ottla.ack.from.memory": "true"})
    cluster.write(name)


def schema_validation(cluster: OperatedCluster, name: str) -> None:
    cluster.create(name, {"confluent.value.schema.validation": "true"})
    with rejected("INVALID_RECORD", what="a value without a schema"):
        cluster.write(name)


def roles(cluster: OperatedCluster, name: str) -> None:
    cluster.ottla(f"roles create {name} --preset reader --prefix sales-")
    cluster.ottla(f"roles assign {name} bob")
    until(f"bob has the role {name}", lambda: name in cluster.ottla("users describe bob"))


def mirroring(cluster: OperatedCluster, name: str) -> None:
    with Broker(Target.from_env(), cluster.work.with_name(f"{cluster.work.name}-{name}")) as source:
        settings = source.work / "source.properties"
        # Once a cluster has had a mirror, its own ACLs could be revoked copies, and would block the next cutover.
        settings.write_text(f"bootstrap.servers={source.bootstrap}\nacls.exclude=*\n")
        cluster.ottla(f"cluster-mirrors --create --mirror {name} --mirror-config", settings)
        admin_requests.create_topic(source.bootstrap, name, 1, {}, 1)
        cluster.expected[name] = produce(source.bootstrap, name)
        cluster.ottla(f"cluster-mirrors --start --mirror {name} --topics {name}")
        until(f"{name} is mirrored", lambda: name in admin_requests.partitions(cluster.entry.bootstrap))
        cluster.ottla(f"cluster-mirrors --stop --mirror {name}")


def drain(cluster: OperatedCluster, name: str) -> None:
    broker = cluster.entry.number
    cluster.create(name, replicas=[broker])
    try:
        cluster.ottla(f"drain {broker}")
    except Rejected as error:
        # Topics with a replica on every broker cannot move. The drain still moves the others.
        # The command is that of the entry node, and earlier builds say "stuck".
        if not any(words in str(error) for words in ("move every replica", "stuck")) or "ottla.version" in str(error):
            raise
    until(f"{name} has left broker {broker}", lambda: broker not in cluster.brokers_of(name))
    cluster.ottla(f"drain {broker} --cancel")


def balancing(cluster: OperatedCluster, name: str) -> None:
    cluster.create(name, replicas=[cluster.entry.number], partitions=2)
    cluster.ottla("balance --wait")
    until(f"{name} is on two brokers", lambda: len(cluster.brokers_of(name)) == 2)


def _switch_on(cluster: OperatedCluster, name: str, settings: dict[str, str]) -> list[bytes]:
    """Changes the settings of a topic that has records. Returns their values."""
    cluster.create(name)
    values = cluster.write(name)
    address = cluster.entry.bootstrap
    admin_requests.alter_topic(address, name, settings)
    until(f"{name} has {settings}", lambda: settings.items() <= admin_requests.own_settings(address, name).items())
    return values


FEATURES: list[Callable[[OperatedCluster, str], None]] = [
    erasure, encryption, encryption_of_existing_topic, key_retirement, tiering, ack_from_memory, schema_validation,
    roles, mirroring, drain, balancing,
]
