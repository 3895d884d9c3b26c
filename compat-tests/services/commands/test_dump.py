"""`ottla dump` on the nodes of a cluster."""

import re
from pathlib import Path

from harness import cli, load
from harness.broker import Broker
from harness.cluster import Cluster


def ottla(*words: str | Path) -> cli.Result:
    return cli.run(*words, code=None)


def dumped_logs(node: Broker, topic: str) -> list[str]:
    ended = ottla("dump", node.data, "--topic", topic)
    assert ended.returncode == 0, ended.stderr
    return re.findall(r"^Dumping (\S+)", ended.stdout, re.MULTILINE)


def test_dump_without_metadata(work: Path) -> None:
    """A node that is only a broker stores no topic names. An empty dump would suggest that it has no replica."""
    with Cluster(work, 1, brokers=1) as cluster:
        for topic in ("orders", "other"):
            load.create_topic(cluster.bootstrap, topic, 1, replicas=2)
            cli.run("produce", topic, "--bootstrap-server", cluster.bootstrap, given="record\n")
        described = ottla("topics", "--describe", "--topic", "orders", "--bootstrap-server", cluster.bootstrap).stdout
        (topic_id,) = re.findall(r"TopicId: (\S+)", described)
    controller, broker = cluster.nodes
    assert dumped_logs(controller, "orders") == dumped_logs(controller, topic_id) == ["orders-0"]
    assert dumped_logs(broker, topic_id) == [f"{topic_id}-0"]
    # The second name is also a valid topic ID.
    for name in ("orders", "orders-store-changelog"):
        by_name = ottla("dump", broker.data, "--topic", name)
        assert by_name.returncode == 2 and "Specify the topic ID" in by_name.stderr, by_name
