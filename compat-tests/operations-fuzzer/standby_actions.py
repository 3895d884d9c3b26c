"""Actions that take a mirrored cluster back: a failover drill, and the restore of either cluster."""

from random import Random

import backup_actions
from deployment import Deployment
from mirror_actions import KEYS, PATTERN, Pair, await_copy, copy_again, pair_of


def drill(cluster: Deployment, chance: Random) -> str:
    """The standby cuts over while the clients stay, and then copies everything again. The operator may skip a topic."""
    pair = _settled(cluster, chance)
    pair.stop("--stop", kill=chance)
    pair.require_equal(pair.books)
    pair.other.unprotect()
    forgotten = [chance.choice(sorted(pair.books))] if chance.random() < 0.5 else []
    pair.other.must("topics", "delete", *sorted(pair.books.keys() - forgotten), "--yes")
    if is_recreated := not forgotten and chance.random() < 0.5:
        pair.other.order("--delete")
        pair.other.has_mirror = False
        pair.define()
    start = ("--start", "--topics", PATTERN)
    if not forgotten or pair.other.attempt("cluster-mirrors", "--mirror", "other", *start)[0] != 0:
        for topic in forgotten:
            pair.other.must("topics", "delete", topic, "--yes")
        pair.other.order(*start)
    pair.write(pair.books, chance)
    _await_copies(pair, "command")
    return f"forgotten topics {forgotten}" + ("; with a new mirror" if is_recreated else "")


def restore_mirrored(cluster: Deployment, chance: Random) -> str:
    """The first cluster returns to a backup. As the source, it repeats its erasures. As the standby, it catches up."""
    pair = _settled(cluster, chance)
    is_source = pair.live is cluster.side
    topic = chance.choice(sorted(pair.books))
    last, *keys = (b"key-%d" % number for number in chance.sample(range(KEYS), chance.randint(1, 3)))
    backup_actions.backup(cluster, chance)
    for key in keys:
        _erase(pair, topic, key)
    if not is_source:
        pair.write(pair.books, chance)
    effect = backup_actions.restore(cluster, chance)
    cluster.backup = None
    if is_source and keys:
        pair.live.erase(topic, *keys)
    pair.write(pair.books, chance)
    _erase(pair, topic, last)
    return f"the {'source' if is_source else 'standby'}, after {len(keys)} erasures; {effect}"


def _settled(cluster: Deployment, chance: Random) -> Pair:
    """The pair, once all topics are being copied and have no lag."""
    pair = pair_of(cluster, chance)
    if pair.stopped:
        copy_again(pair, chance)
    pair.other.order("--resume")
    pair.paused = set()
    _await_copies(pair, "stop-lost-data")
    return pair


def _erase(pair: Pair, topic: str, key: bytes) -> None:
    pair.live.erase(topic, key)
    pair.books[topic] = {at: record for at, record in pair.books[topic].items() if record[0] != key}
    _await_copies(pair, "erased-record")


def _await_copies(pair: Pair, kind: str) -> None:
    for topic, book in pair.books.items():
        await_copy(pair.other, topic, book, kind)
