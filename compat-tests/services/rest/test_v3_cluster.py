"""API v3 on three nodes: every node tells the same, a stream outlives a leader, and a reassignment is shown."""

import json
from pathlib import Path

from chaos.asks import reassign
from harness.report import Report
from harness.waiting import until
from harness.web import Site
from v3_api import Api, Stream, same, stored, text

NODES = (1, 2, 3)


def test_v3_cluster(work: Path, report: Report) -> None:
    """The third node is killed on the way."""
    with Site(work, nodes=3) as site:
        apis = [Api(site.rest(node)) for node in NODES]
        until("three brokers", lambda: all(len(api.get("/brokers")["data"]) == 3 for api in apis))
        for check in (own_changes, everywhere, lost_leader, reassignments):
            with report.check(f"v3_{check.__name__}"):
                check(site, apis)


def own_changes(site: Site, apis: list[Api]) -> None:
    """A node that is not the controller knows of the changes to topics that it has answered."""
    for node, api in zip(NODES, apis):
        path = f"/topics/own-{node}"
        api.create(f"own-{node}", replication_factor=3)
        same(api.get(path)["replication_factor"], 3)
        same(api.call("PATCH", path, {"partitions_count": 2}).ok()["partitions_count"], 2)
        same(len(api.get(f"{path}/partitions")["data"]), 2)
        api.call("DELETE", path).ok(204)
        api.call("GET", path).refused(40403)


def everywhere(site: Site, apis: list[Api]) -> None:
    apis[0].create("t", replicas_assignments={"0": [1, 2, 3], "1": [2, 3, 1], "2": [3, 1, 2]})
    answers = apis[0].produce("t", *[text("x", partition_id=number % 3) for number in range(9)])
    same([(one["partition_id"], one["offset"]) for one in answers], [(n % 3, n // 3) for n in range(9)])
    groups = [f"g{number}" for number in range(8)]
    for group in groups:
        site.commit_offsets(group, "t", {0: 0, 1: 1, 2: 2})
    for api in apis:
        listed = api.get("/consumer-groups")["data"]
        same([group["consumer_group_id"] for group in listed], groups)
        assert len({group["coordinator"]["related"] for group in listed}) > 1
        same([api.get(f"/consumer-groups/{group}/lag-summary")["total_lag"] for group in groups], [6] * len(groups))
        ids = [one for one in api.get("/brokers/-/configs")["data"] if one["name"] == "node.id"]
        same([(one["broker_id"], one["value"]) for one in ids], [(node, str(node)) for node in NODES])
        replicas = api.get("/topics/t/partitions/1/replicas")["data"]
        same([(one["broker_id"], one["is_leader"]) for one in replicas], [(2, True), (3, False), (1, False)])
    path = "/brokers/2/configs/compression.type"
    apis[0].call("PUT", path, {"value": "gzip"}).ok(204)
    until("the setting of another broker", lambda: apis[2].get(path)["value"] == "gzip")


def lost_leader(site: Site, apis: list[Api]) -> None:
    """Each record is stored once, in order, though its leader is killed while the stream is open."""
    apis[0].create("kept", replicas_assignments={"0": [3, 1, 2]})
    apis[0].create("alone", replicas_assignments={"0": [3]})
    values = [str(number) for number in range(400)]
    with Stream(apis[0], "kept") as stream:
        for offset, value in enumerate(values):
            stream.send(json.dumps(text(value)).encode())
            if offset == 200:
                same(stream.answer()["offset"], 0)
                site.node(3).kill()
        same([stream.answer()["error_code"] for _ in values[1:]], [200] * (len(values) - 1))
    same([record.value().decode() for record in stored(site, "kept", len(values))], values)
    same(apis[0].get("/topics/kept/partitions/0/offset")["latest_offset"], len(values))
    until("a partition without a leader", lambda: apis[0].get("/topics/alone/partitions/0")["leader"] is None)
    same([one["is_in_sync"] for one in apis[0].get("/topics/kept/partitions/0/replicas")["data"]], [False, True, True])


def reassignments(site: Site, apis: list[Api]) -> None:
    """A move to the dead node does not end."""
    api = apis[1]
    api.create("moved", replicas_assignments={"0": [1], "1": [2]})
    reassign(site.node(1), "moved", {1: [3]})
    path = "/topics/moved/partitions/1"

    def expected(name: str) -> object:
        return api.resource("KafkaReassignment", f"{path}/{name}", f"/topic=moved/partition=1/{name}",
                            topic_name="moved", partition_id=1, adding_replicas=[3], removing_replicas=[2],
                            replicas=api.link(f"{path}/replicas"))

    same(api.get(f"{path}/reassignment"), expected("reassignment"))
    api.call("GET", "/topics/moved/partitions/0/reassignment").refused(404)
    for topic, found in (("-", 1), ("moved", 1), ("t", 0)):
        of_all = f"/topics/{topic}/partitions/-/reassignment"
        same(api.listed("KafkaReassignment", of_all, f"{of_all}s"), [expected("reassignments")] * found)
