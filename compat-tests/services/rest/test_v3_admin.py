"""Administration through API v3 on one node: each route's whole answer, and what bad requests are told."""

import time
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import NewTopic

from harness import nginx
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site, segment
from v3_api import Api, member, same, text


def test_v3_admin(work: Path, report: Report) -> None:
    """Clusters, brokers, topics, partitions, settings and groups."""
    with Site(work, settings={"broker.rack": "r1", "group.initial.rebalance.delay.ms": "0"}) as site:
        for check in (clusters, topics, bad_topics, partitions, topic_configs, broker_configs, groups, lags, many):
            with report.check(f"v3_{check.__name__}"):
                check(site, Api(site.rest()))


def clusters(site: Site, api: Api) -> None:
    known = site.admin().list_topics(timeout=60)
    (number,) = known.brokers
    cluster = api.resource(
        "KafkaCluster", "", "", controller=api.link(f"/brokers/{number}"), acls=api.link("/acls"),
        brokers=api.link("/brokers"), broker_configs=api.link("/broker-configs"), topics=api.link("/topics"),
        consumer_groups=api.link("/consumer-groups"),
        partition_reassignments=api.link("/topics/-/partitions/-/reassignment"))
    same(api.id, known.cluster_id)
    same(api.get(""), cluster)
    metadata = {"self": f"{api.web.url}/v3/clusters", "next": None}
    same(api.web.get("/v3/clusters/").ok(), {"kind": "KafkaClusterList", "metadata": metadata, "data": [cluster]})
    path = f"/brokers/{number}"
    broker = api.resource(
        "KafkaBroker", path, f"/broker={number}", broker_id=number, host=known.brokers[number].host, rack="r1",
        port=known.brokers[number].port, configs=api.link(f"{path}/configs"),
        partition_replicas=api.link(f"{path}/partition-replicas"))
    same(api.listed("KafkaBroker", "/brokers"), [broker])
    same(api.get(path), broker)
    for path in ("/brokers/77", "/brokers/x", "/brokers/77/configs", "/brokers/77/partition-replicas", "/nothing"):
        api.call("GET", path).refused(404)
    api.web.get("/v3/clusters/other/topics").refused(404, "Cluster other cannot be found.")
    api.call("PUT", "/brokers").refused(405)
    api.call("GET", "/brokers", headers={"Accept": "text/html"}).refused(406)
    api.call("GET", "/acls").refused(40002, "Authorizer")


def topic(api: Api, name: str, count: int, operations: tuple[str, ...] = ()) -> dict[str, Any]:
    path = f"/topics/{name}"
    return api.resource(
        "KafkaTopic", path, f"/topic={name}", topic_name=name, is_internal=False, replication_factor=1,
        partitions_count=count, partitions=api.link(f"{path}/partitions"), configs=api.link(f"{path}/configs"),
        partition_reassignments=api.link(f"{path}/partitions/-/reassignment"), authorized_operations=list(operations))


def topics(site: Site, api: Api) -> None:
    same(api.call("POST", "/topics", {"topic_name": "b", "validate_only": True}).ok(), topic(api, "b", 1))
    api.call("GET", "/topics/b").refused(40403, "This server does not host this topic-partition.")
    settings = [{"name": "retention.ms", "value": 1000}]
    created = api.call("POST", "/topics", {"topic_name": "b", "partitions_count": "2", "configs": settings})
    same((created.ok(201), created.headers["Location"]), (topic(api, "b", 2), api.url("/topics/b")))
    same(api.get("/topics/b/configs/retention.ms")["value"], "1000")
    api.create("a", 9, replicas_assignments={str(n): [broker_id(api)] for n in (2, 0, 1)}, configs=None)
    same(api.listed("KafkaTopic", "/topics"), [topic(api, "a", 3), topic(api, "b", 2)])
    every = ("READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS")
    same(api.get("/topics/a?include_authorized_operations=true"), topic(api, "a", 3, every))
    same(api.get("/topics?includeAuthorizedOperations=true")["data"][1], topic(api, "b", 2, every))
    same(api.call("PATCH", "/topics/b", {"partitions_count": 4}).ok(), topic(api, "b", 4))
    api.call("PATCH", "/topics/b", {"partitions_count": 4}).refused(40002, "already has 4")
    same(api.call("POST", "/topics", {"topic_name": "b"}).refused(40002), "Topic 'b' already exists.")
    same(api.call("DELETE", "/topics/b").ok(204), None)
    api.call("DELETE", "/topics/b").refused(40403)
    api.call("PATCH", "/topics/b", {"partitions_count": 9}).refused(40403)


def bad_topics(site: Site, api: Api) -> None:
    name = {"topic_name": "c"}
    for body, code, word in [
        (b"", 42206, "empty"),
        (b"null", 42206, "empty"),
        (b'{"topic_name": ', 400, "line 1"),
        (b'{"topic_name": "\xff"}', 400, "UTF-8"),
        (b"[" * 100_000, 400, ""),
        (b" " * (5 << 20), 413, "larger"),
        ([], 400, "object"),
        ({}, 400, "topic_name"),
        ({"topic_name": "a b"}, 42206, "topic_name"),
        ({**name, "partitions": 1}, 422, "Unrecognized field: partitions"),
        ({**name, "partitions_count": "A"}, 400, "partitions_count"),
        ({**name, "partitions_count": 0}, 40002, "partitions"),
        ({**name, "partitions_count": 2**31 - 1}, 40002, ""),
        ({**name, "replication_factor": 70_000}, 400, "replication_factor"),
        ({**name, "replication_factor": 2}, 40002, "replication factor"),
        ({**name, "replicas_assignments": {"1": [1]}}, 400, "replicas_assignments"),
        ({**name, "replicas_assignments": {"0": [77]}}, 40002, "77"),
        ({**name, "configs": [{"value": "1"}]}, 400, "configs[0].name"),
        ({**name, "configs": [{"name": "retention.ms"}]}, 40002, "retention.ms"),
        ({**name, "configs": [{"name": "retention.ms", "value": "x"}]}, 40002, "retention.ms"),
        ({**name, "configs": [{"name": "retention.ms", "value": "1" * 40_000}]}, 400, "configs[0].value"),
        ({**name, "validate_only": 7}, 400, "validate_only"),
    ]:
        api.call("POST", "/topics", body).refused(code, word)
    api.call("POST", "/topics", name, kind="text/plain").refused(415)
    api.call("GET", "/topics/c").refused(40403)
    for path in ("/topics/a%20b", "/topics/a%20b/configs", "/topics/" + "x" * 40_000):
        # nginx itself rejects a request line of more than 8 KB.
        assert api.call("GET", path).status in ((414,) if nginx.PROGRAM and len(path) > 8192 else (400, 404)), path[:40]


def broker_id(api: Api) -> int:
    return api.get("/brokers")["data"][0]["broker_id"]


def partitions(site: Site, api: Api) -> None:
    api.create("p", 2)
    api.produce("p", *[text("x", partition_id=1)] * 3)
    broker, path, crn = broker_id(api), "/topics/p/partitions/1", "/topic=p/partition=1"
    named = {"topic_name": "p", "partition_id": 1}
    partition = api.resource("KafkaPartition", path, crn, **named, leader=api.link(f"{path}/replicas/{broker}"),
                             replicas=api.link(f"{path}/replicas"), reassignment=api.link(f"{path}/reassignment"))
    same(api.listed("KafkaPartition", "/topics/p/partitions")[1:], [partition])
    same(api.get(path), partition)
    replica = api.resource("KafkaReplica", f"{path}/replicas/{broker}", f"{crn}/replica={broker}", **named,
                           broker_id=broker, is_leader=True, is_in_sync=True, broker=api.link(f"/brokers/{broker}"))
    same(api.listed("KafkaReplica", f"{path}/replicas"), [replica])
    same(api.get(f"{path}/replicas/{broker}"), replica)
    same(api.listed("KafkaReplica", f"/brokers/{broker}/partition-replicas")[-1], replica)
    offsets = api.resource("KafkaPartitionWithOffsets", f"{path}/offset", f"{crn}/offset_type=earliest_and_latest",
                           **named, earliest_offset=0, latest_offset=3)
    same(api.get(f"{path}/offset"), offsets)
    api.call("GET", f"{path}/offset?offset_type=latest").refused(400, "offset_type")
    api.call("GET", "/topics/p/partitions/2/offset").refused(40402)
    api.call("GET", "/topics/none/partitions").refused(40403)
    for missing in ("2", "-1", "x", "2/replicas", "1/replicas/77", "1/reassignment"):
        api.call("GET", f"/topics/p/partitions/{missing}").refused(404)


def topic_configs(site: Site, api: Api) -> None:
    api.create("s")
    path = "/topics/s/configs/cleanup.policy"
    default = {"name": "log.cleanup.policy", "value": "delete", "source": "DEFAULT_CONFIG"}
    config = api.resource("KafkaTopicConfig", path, "/topic=s/config=cleanup.policy", topic_name="s", is_default=True,
                          name="cleanup.policy", value="delete", is_read_only=False, is_sensitive=False,
                          source="DEFAULT_CONFIG", synonyms=[default])
    same(api.get(path), config)
    listed = api.listed("KafkaTopicConfig", "/topics/s/configs")
    assert config in listed and listed == sorted(listed, key=lambda one: one["name"])
    same([one for one in api.listed("KafkaTopicConfig", "/topics/-/configs") if one["topic_name"] == "s"], listed)
    api.call("PUT", path, {"value": "compact"}).ok(204)
    own = {"name": "cleanup.policy", "value": "compact", "source": "DYNAMIC_TOPIC_CONFIG"}
    same(api.get(path), {**config, **own, "is_default": False, "synonyms": [own, default]})
    changes = [{"name": "cleanup.policy", "operation": "DELETE"}, {"name": "retention.ms", "value": "5"}]
    for validate_only, expected in ((True, "compact"), (False, "delete")):
        api.call("POST", "/topics/s/configs:alter", {"data": changes, "validate_only": validate_only}).ok(204)
        same(api.get(path)["value"], expected)
    same(api.get("/topics/s/configs/retention.ms")["value"], "5")
    api.call("DELETE", "/topics/s/configs/retention.ms").ok(204)
    assert api.get("/topics/s/configs/retention.ms")["is_default"]
    api.call("PUT", path, {"value": "keep"}).refused(40002, "cleanup.policy")
    api.call("PUT", path, {}).refused(40002, "cleanup.policy")
    api.call("POST", "/topics/s/configs:alter", {"data": [{"name": "a", "operation": "ADD"}]}).refused(400, "operation")
    api.call("POST", "/topics/s/configs:alter", {"data": changes * 2}).refused(40002)
    for method, body in (("GET", None), ("PUT", {"value": "1"}), ("DELETE", None)):
        api.call(method, "/topics/s/configs/no.such", body).refused(404)
        api.call(method, "/topics/none/configs/retention.ms", body).refused(40403)


def broker_configs(site: Site, api: Api) -> None:
    broker, name = broker_id(api), "compression.type"
    api.call("GET", f"/broker-configs/{name}").refused(404)
    rows: list[tuple[str, str, str, str, dict[str, Any]]] = [
        ("/broker-configs", "KafkaClusterConfig", "/broker-config", "DYNAMIC_DEFAULT_BROKER_CONFIG",
         {"config_type": "BROKER"}),
        (f"/brokers/{broker}/configs", "KafkaBrokerConfig", f"/broker={broker}/config", "DYNAMIC_BROKER_CONFIG",
         {"broker_id": broker}),
    ]
    for path, kind, crn, source, own in rows:
        api.call("PUT", f"{path}/{name}", {"value": "gzip"}).ok(204)
        found, value = api.get(f"{path}/{name}"), {"name": name, "value": "gzip", "source": source}
        same(found, api.resource(kind, f"{path}/{name}", f"{crn}={name}", **value, **own, is_default=False,
                                 is_read_only=False, is_sensitive=False, synonyms=[value, *found["synonyms"][1:]]))
        assert found in api.listed(kind, path)
        api.call("POST", f"{path}:alter", {"data": [{"name": name, "value": "lz4"}]}).ok(204)
        same(api.get(f"{path}/{name}")["value"], "lz4")
        api.call("DELETE", f"{path}/{name}").ok(204)
        assert (name, source) not in [(one["name"], one["source"]) for one in api.listed(kind, path)]
    same(api.listed("KafkaBrokerConfig", "/brokers/-/configs"), api.get(f"/brokers/{broker}/configs")["data"])
    secret = api.get(f"/brokers/{broker}/configs/ssl.key.password")
    same((secret["is_sensitive"], secret["value"]), (True, None))
    api.call("PUT", f"/brokers/{broker}/configs/node.id", {"value": "5"}).refused(40002, "node.id")


def groups(site: Site, api: Api) -> None:
    api.create("g", 2)
    for name, protocol, assignor in (("a/b c", "classic", "range"), ("modern", "consumer", "uniform")):
        path, crn = f"/consumer-groups/{segment(name)}", f"/consumer-group={name}"
        with member(site, name, "g", group_protocol=protocol, client_id="app", group_instance_id="one"):
            group = api.resource(
                "KafkaConsumerGroup", path, crn, consumer_group_id=name, is_simple=False, partition_assignor=assignor,
                state="STABLE", type=protocol.upper(), is_mixed_consumer_group=False,
                coordinator=api.link(f"/brokers/{broker_id(api)}"), consumers=api.link(f"{path}/consumers"),
                lag_summary=api.link(f"{path}/lag-summary"))
            until("a stable group", lambda: api.get(path)["state"] == "STABLE")
            same(api.get(path), group)
            assert group in api.listed("KafkaConsumerGroup", "/consumer-groups")
            consumers(api, name, path, crn)
            api.call("GET", f"{path}/lags").refused(404, "offsets")
    for path in ("", "/consumers", "/lags", "/lag-summary"):
        api.call("GET", f"/consumer-groups/none{path}").refused(404, "none")
    assert api.get("/topics/__consumer_offsets")["is_internal"]
    assert not any(one["is_internal"] for one in api.get("/topics")["data"])


def consumers(api: Api, group: str, of_group: str, crn: str) -> None:
    (found,) = api.listed("KafkaConsumer", f"{of_group}/consumers")
    named = {"consumer_group_id": group, "consumer_id": found["consumer_id"]}
    path, crn = f"{of_group}/consumers/{segment(found['consumer_id'])}", f"{crn}/consumer={found['consumer_id']}"
    same(found, api.resource("KafkaConsumer", path, crn, **named, instance_id="one", client_id="app",
                             assignments=api.link(f"{path}/assignments")))
    same(api.get(path), found)
    assignments = [
        api.resource("KafkaConsumerAssignment", f"{path}/assignments/g/partitions/{n}",
                     f"{crn}/assignment=g/partition={n}", **named, topic_name="g", partition_id=n,
                     partition=api.link(f"/topics/g/partitions/{n}"), lag=api.link(f"{of_group}/lags/g/partitions/{n}"))
        for n in (0, 1)]
    same(api.listed("KafkaConsumerAssignment", f"{path}/assignments"), assignments)
    same(api.get(f"{path}/assignments/g/partitions/1"), assignments[1])
    api.call("GET", f"{path}/assignments/g/partitions/2").refused(404)
    api.call("GET", f"{of_group}/consumers/none").refused(404, "none")


def lags(site: Site, api: Api) -> None:
    api.create("l", 4)
    api.produce("l", *[text("x", partition_id=n) for n in (0, 0, 1, 1, 1, 1, 3)])
    site.commit_offsets("late", "l", {0: 1, 1: 1, 2: 9})
    path, crn = "/consumer-groups/late", "/consumer-group=late"
    same([api.get(path)[field] for field in ("is_simple", "state", "type")], [True, "EMPTY", "CLASSIC"])

    def check(consumer: str, client: str) -> None:
        expected = [
            api.resource("KafkaConsumerLag", f"{path}/lags/l/partitions/{n}", f"{crn}/lag=l/partition={n}", lag=lag,
                         consumer_group_id="late", topic_name="l", partition_id=n, consumer_id=consumer,
                         instance_id=None, client_id=client, current_offset=committed, log_end_offset=end)
            for n, committed, end, lag in ((1, 1, 4, 3), (0, 1, 2, 1), (2, 9, 0, 0))]
        same(api.listed("KafkaConsumerLag", f"{path}/lags"), expected)
        same(api.get(f"{path}/lags/l/partitions/0"), expected[1])
        same(api.get(f"{path}/lag-summary"), api.resource(
            "KafkaConsumerGroupLagSummary", f"{path}/lag-summary", f"{crn}/lag-summary", consumer_group_id="late",
            max_lag=3, total_lag=4, max_lag_consumer_id=consumer, max_lag_client_id=client, max_lag_instance_id=None,
            max_lag_consumer=api.link(f"{path}/consumers/{consumer}".rstrip("/")), max_lag_topic_name="l",
            max_lag_partition_id=1, max_lag_partition=api.link("/topics/l/partitions/1")))

    check("", "")
    with member(site, "late", "l", client_id="app"):
        check(api.get(f"{path}/consumers")["data"][0]["consumer_id"], "app")
    api.call("GET", f"{path}/lags/l/partitions/3").refused(404)


def many(site: Site, api: Api) -> None:
    """More topics than one piece of the answer with all settings has."""
    names = [f"many-{number:03}" for number in range(230)]
    for name in names:
        api.create(name)
    found = [one["topic_name"] for one in api.get("/topics/-/configs")["data"] if one["name"] == "retention.ms"]
    same([name for name in found if name.startswith("many-")], names)


@pytest.mark.full
def test_v3_large(work: Path, report: Report) -> None:
    """Ten times as many topics or partitions take about ten times as long, not a hundred times."""
    took: dict[str, list[float]] = {}
    for count in (1000, 10_000):
        with Site(work / str(count)) as site:
            api = Api(site.rest())
            for first in range(0, count, 1000):
                wanted = [NewTopic(f"t{number}", 1) for number in range(first, first + 1000)]
                for created in site.admin().create_topics(wanted).values():
                    created.result(LIMIT_S)
            # The controller refuses to make 10,000 partitions in one step.
            api.create("wide", count // 2)
            api.call("PATCH", "/topics/wide", {"partitions_count": count}).ok()
            site.commit_offsets("g", "wide", dict.fromkeys(range(count), 0))
            for name, path in [("topics", "/topics"), ("configs", "/topics/-/configs"),
                               ("partitions", "/topics/wide/partitions"), ("lags", "/consumer-groups/g/lags"),
                               ("replicas", f"/brokers/{broker_id(api)}/partition-replicas")]:
                began = time.monotonic()
                answer = api.call("GET", path)
                took.setdefault(name, []).append(time.monotonic() - began)
                assert answer.body.endswith(b"]}") and answer.body.count(b'"cluster_id"') >= count, answer
    for name, (few, more) in took.items():
        report.figure(f"v3_{name}_of_10000", round(more, 2), "s")
        assert more < 30 * few + 1, (name, few, more)
