"""Requests that the Python client lacks or cannot send, as bytes on a socket of their own, to the client listener of one
node: who leads the metadata quorum and votes there, what the node itself knows of topics, moves, elections, features,
quotas.
"""

from dataclasses import dataclass

from harness.raw_client import RawClient

PREFERRED, UNCLEAN = 0, 1
LIMIT_S = 2


class Refused(Exception):
    """The node answered with an error code."""


@dataclass
class Part:
    """A partition as a node describes it."""

    id: int
    leader: int
    replicas: list
    isrs: list


def metadata(node):
    """(the ids of the brokers, {topic: its partitions}), as this very node knows them."""
    response = _ask(node, "Metadata", 1, topics=None)
    topics = {topic["name"]: [Part(it["partition_index"], it["leader_id"], it["replica_nodes"], it["isr_nodes"])
                              for it in sorted(topic["partitions"], key=lambda it: it["partition_index"])]
              for topic in response["topics"]}
    return {broker["node_id"] for broker in response["brokers"]}, topics


def quorum(node):
    """(leader, epoch) of the metadata quorum, as this node or the controller that it asks says."""
    return _describe(node)[:2]


def voters(node):
    """The ids of those that vote there."""
    return _describe(node)[2]


def _describe(node):
    wanted = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    (topic,) = _accepted(_ask(node, "DescribeQuorum", 0, topics=wanted))["topics"]
    (found,) = map(_accepted, topic["partitions"])
    return found["leader_id"], found["leader_epoch"], {voter["replica_id"] for voter in found["current_voters"]}


def add_voter(node, added, directory):
    """Has a controller vote that follows the quorum."""
    listener = {"name": "CONTROLLER", "host": added.controller_host, "port": added.controller_port}
    _accepted(_ask(node, "AddRaftVoter", 0, cluster_id=None, timeout_ms=LIMIT_S * 1000, voter_id=added.number,
                   voter_directory_id=directory, listeners=[listener]))


def remove_voter(node, removed, directory):
    """Has a voter vote no more."""
    _accepted(_ask(node, "RemoveRaftVoter", 0, cluster_id=None, voter_id=removed.number, voter_directory_id=directory))


def reassign(node, topic, wanted):
    """Begins reassignments of a topic's partitions: {partition: replicas, or None to call it off}."""
    with RawClient(node.bootstrap, LIMIT_S) as client:
        response = _accepted(client.reassign(topic, wanted, LIMIT_S * 1000))
    for result in response["responses"]:
        for partition in result["partitions"]:
            _accepted(partition)


def reassigning(node):
    """How many partitions are being reassigned."""
    response = _accepted(_ask(node, "ListPartitionReassignments", 0, timeout_ms=LIMIT_S * 1000, topics=None))
    return sum(len(topic["partitions"]) for topic in response["topics"])


def elect(node, kind, topic, partitions):
    """Asks for elections. What comes of each partition is not looked at: one that is not needed is refused."""
    wanted = [{"topic": topic, "partitions": list(partitions)}]
    _accepted(_ask(node, "ElectLeaders", 2, election_type=kind, topic_partitions=wanted, timeout_ms=LIMIT_S * 1000))


def raise_feature(node, feature, level):
    """Raises the level of a feature of the cluster."""
    updates = [{"feature": feature, "max_version_level": level, "upgrade_type": 1}]
    response = _ask(node, "UpdateFeatures", 1, timeout_ms=LIMIT_S * 1000, feature_updates=updates, validate_only=False)
    for result in (response, *response["results"]):
        _accepted(result)


def set_quota(node, client, key, value):
    """Sets a quota of a client id."""
    entry = {"entity": [{"entity_type": "client-id", "entity_name": client}],
             "ops": [{"key": key, "value": value, "remove": False}]}
    _accepted(_ask(node, "AlterClientQuotas", 0, entries=[entry], validate_only=False)["entries"][0])


def quotas(node):
    """All quotas: [(entity, values)], sorted."""
    entries = _accepted(_ask(node, "DescribeClientQuotas", 0, components=[], strict=False))["entries"] or []
    return sorted(([(it["entity_type"], it["entity_name"]) for it in entry["entity"]],
                   sorted((it["key"], it["value"]) for it in entry["values"])) for entry in entries)


def _accepted(result):
    if result["error_code"]:
        raise Refused(f"error code {result['error_code']}")
    return result


def _ask(node, api, version, **fields):
    with RawClient(node.bootstrap, LIMIT_S) as client:
        return client.call(api, version, **fields)
