"""Lists of the whole cluster are paged or streamed, and stay within the memory limit."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import admin
from tenants import MIB, SMALL_NODE, create, statuses, within_limit, write

from harness.raw_client import RawClient
from harness.waiting import LIMIT_S, until
from harness.web import Site


def create_groups(site: Site, count: int) -> None:
    """Group number n has a lag of n % 7."""
    create(site, "t")
    write(site, "t", [b"v"] * 7)

    def commit_all(numbers: range) -> None:
        clients = [RawClient(node.bootstrap) for node in site.nodes]
        clients[0].call("FindCoordinator", 0, key="g")

        def is_committed(number: int) -> bool:
            offsets = [{"partition_index": 0, "committed_offset": 7 - number % 7, "committed_metadata": ""}]
            answers = (client.call("OffsetCommit", 5, group_id=f"group-{number:06}", generation_id_or_member_epoch=-1,
                                   member_id="", topics=[{"name": "t", "partitions": offsets}]) for client in clients)
            return any(answer["topics"][0]["partitions"][0]["error_code"] == 0 for answer in answers)

        for number in numbers:
            until("the commit", lambda it=number: is_committed(it))  # type: ignore[misc]

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(commit_all, (range(first, count, 16) for first in range(16))))


def shown(site: Site, query: str, path: str = "/groups") -> tuple[list[int], str]:
    """The numbers of the groups on a page, and what its footer says."""
    answer = site.web("console").get(f"{path}?{query}")
    assert answer.status == 200, answer
    page = answer.body.decode()
    footer = re.search(r"[\d,]+–[\d,]+ of [\d,]+", page)
    return [int(number) for number in re.findall(r"\?id=group-(\d+)", page)], footer[0] if footer else ""


def test_pages_of_groups_span_the_coordinators(tmp_path: Path) -> None:
    with Site(tmp_path, 3, {"offsets.topic.num.partitions": "6"}) as site:
        create_groups(site, 320)
        by_lag = sorted(range(320), key=lambda number: -(number % 7))
        until("the lags", lambda: shown(site, "sort=-lag&page=2") == (by_lag[50:100], "51–100 of 320"))
        assert shown(site, "page=99") == (list(range(300, 320)), "301–320 of 320")
        assert shown(site, "q=GROUP-0001&sort=-group") == (list(range(199, 149, -1)), "1–50 of 100")
        assert shown(site, "q=nothing") == ([], "")
        assert shown(site, "consumer-groups.page=3", "/topics/t/delete")[0] == list(range(100, 150))


def test_a_hundred_thousand_groups(tmp_path: Path) -> None:
    with Site(tmp_path, settings={"ottla.sync.before.ack": "false", "ottla.memory.bytes": str(4096 * MIB)}) as site:
        create_groups(site, 100_000)
        assert shown(site, "") == (list(range(50)), "1–50 of 100,000")
        assert shown(site, "page=2000") == (list(range(99_950, 100_000)), "99,951–100,000 of 100,000")
        assert shown(site, "sort=-lag")[0] == list(range(6, 350, 7))
        assert shown(site, "q=group-099999")[0] == [99_999]
        assert site.ottla("groups", "list").count("group-") == 100_000
        cluster = site.rest().get("/v3/clusters").ok()["data"][0]["cluster_id"]
        assert len(site.rest().get(f"/v3/clusters/{cluster}/consumer-groups").ok()["data"]) == 100_000


def test_fifty_clients_list_a_large_cluster_on_a_small_node(tmp_path: Path) -> None:
    with Site(tmp_path, settings={**SMALL_NODE, "ottla.sync.before.ack": "false"}) as site:
        create_groups(site, 8000)
        for first in (0, 1000):
            topics = [admin.NewTopic(f"topic-{first + number}", 5) for number in range(1000)]
            for created in site.admin().create_topics(topics).values():
                created.result(LIMIT_S)
        v3 = f"/v3/clusters/{site.rest().get('/v3/clusters').ok()['data'][0]['cluster_id']}"
        for service, path in (("console", "/groups"), ("console", "/topics"), ("console", "/"), ("rest", "/topics"),
                              ("rest", f"{v3}/topics"), ("rest", f"{v3}/consumer-groups"),
                              ("rest", f"{v3}/brokers/1/partition-replicas")):
            with within_limit(site, path):
                found = statuses(50, lambda: site.web(service).get(path))  # noqa: B023
            assert set(found) <= {200, 429} and found[200], (path, found)
        assert len(site.rest().get(f"{v3}/brokers/1/partition-replicas").ok()["data"]) > 10_000
