"""Three nodes and twenty writers, while the leader of `_schemas` is killed again and again."""

import http.client
import sys
import threading
from pathlib import Path

import pytest
from common import TOPIC, Body, Registry, avro, same

from harness.broker import CHANCE
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Answer, Site

WRITERS, SUBJECTS = 20, 5
NODES = (1, 2, 3)


class Writers:
    """Each registers schemas on any node until it has an answer, and then reads them on every node at once."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.acknowledged: list[tuple[str, Body]] = []
        self.faults: list[str] = []
        self.reads = 0
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self._run, args=(number,), daemon=True) for number in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def await_more(self) -> None:
        """Waits until as many more schemas are acknowledged as all writers send in three turns."""
        wanted = len(self.acknowledged) + 3 * WRITERS
        until("more registrations", lambda: self.faults or len(self.acknowledged) >= wanted)
        assert not self.faults, self.faults[:3]

    def finish(self) -> None:
        """Lets every writer end its turn, so that no schema is left without an answer."""
        self.stopping.set()
        for thread in self.threads:
            thread.join(LIMIT_S)
        assert not self.faults and not any(thread.is_alive() for thread in self.threads), self.faults[:3]

    def _run(self, number: int) -> None:
        webs = [Registry(self.site, node) for node in NODES]
        try:
            for turn in range(sys.maxsize):
                if self.stopping.is_set():
                    return
                # Two writers have the same schemas, for the same subject or for two.
                subject, body = f"s{CHANCE.randrange(SUBJECTS)}", avro(f"w{number // 2}t{turn}")
                path = f"/subjects/{subject}/versions"
                entry = until("a registration", lambda: attempt(CHANCE.choice(webs), "POST", path, body)).ok()
                self.acknowledged.append((subject, entry))
                for web in webs:
                    read = CHANCE.choice((f"/schemas/ids/{entry['id']}", f"/schemas/guids/{entry['guid']}",
                                          f"{path}/{entry['version']}"))
                    if answer := attempt(web, "GET", read):
                        same(answer.ok()["schema"], body["schema"])
                        self.reads += 1
        except Exception as fault:  # told by whoever waits
            self.faults.append(repr(fault))


def attempt(web: Registry, method: str, path: str, body: Body | None = None) -> Answer | None:
    """The answer, unless the node is down or says what clients try again after."""
    try:
        answer = web.call(method, path, body)
    except (OSError, http.client.HTTPException):
        return None
    return None if answer.code in (503, 50002, 50004) else answer


def leader_of_three(site: Site) -> int | None:
    """The leader of the topic, if all nodes are in sync."""
    partition = site.admin().list_topics(TOPIC, LIMIT_S).topics[TOPIC].partitions.get(0)
    return partition.leader if partition and len(partition.isrs) == 3 and partition.leader > 0 else None


def audit(site: Site, acknowledged: list[tuple[str, Body]]) -> None:
    """Every node has exactly what was acknowledged, and ids and versions count from 1 without a gap."""
    expected = sorted({(subject, one["version"], one["id"], one["schema"]) for subject, one in acknowledged})
    schemas = {(schema_id, text) for _, _, schema_id, text in expected}
    same(sorted(schema_id for schema_id, _ in schemas), list(range(1, len({text for _, text in schemas}) + 1)))
    for subject in {subject for subject, _ in acknowledged}:
        versions = [(version, text) for own, version, _, text in expected if own == subject]
        same([version for version, _ in versions], list(range(1, len({text for _, text in versions}) + 1)))
    for node in NODES:
        web = Registry(site, node)
        entries = [one for offset in range(0, len(expected) + 1, 1000) for one in web.read(f"/schemas?offset={offset}")]
        same([(one["subject"], one["version"], one["id"], one["schema"]) for one in entries], expected)


def test_kills(work: Path, report: Report, is_full: bool) -> None:
    rounds = 20 if is_full else 3
    with Site(work, 3) as site:
        Registry(site).level("", "NONE")
        writers = Writers(site)
        for _ in range(rounds):
            writers.await_more()
            leader = site.node(until("all replicas in sync", lambda: leader_of_three(site)))
            leader.kill()
            writers.await_more()
            leader.start()
        writers.await_more()
        writers.finish()
        audit(site, writers.acknowledged)
        assert writers.reads > len(writers.acknowledged), "most reads got no answer"
        report.figure("registrations", len(writers.acknowledged), f"over {rounds} kills, {writers.reads} reads")


@pytest.mark.case_name("without-a-leader")
def test_without_a_leader(work: Path) -> None:
    """One node of three is left. It serves what it knows, and calls nothing else missing."""
    with Site(work, 3, {"ottla.registry.timeout.ms": "3000"}) as site:
        entry = until("a registration", lambda: attempt(Registry(site), "POST", "/subjects/s/versions", avro("a"))).ok()
        leader = until("all replicas in sync", lambda: leader_of_three(site))
        web = Registry(site, leader % 3 + 1)
        web.expect({"/schemas/ids/1": avro("a")})
        for node in set(NODES) - {leader % 3 + 1}:
            site.node(node).kill()
        web.expect({"/schemas/ids/1": avro("a"), f"/schemas/guids/{entry['guid']}": avro("a")})
        same(web.add("s", avro("a")), 1)
        for answer in (web.get("/schemas/ids/2"), web.get("/subjects/t/versions/latest"), web.offer("s", avro("b"))):
            assert answer.code in (50002, 50004), answer
        assert site.cluster
        site.cluster.start_missing()
        same(until("a registration", lambda: attempt(web, "POST", "/subjects/s/versions", avro("b"))).ok()["id"], 2)
