"""Releases with other values than the default ones, each under load."""

import json
import signal
from pathlib import Path

from confluent_kafka.admin import AdminClient

from harness.report import Report
from harness.waiting import LIMIT_S, until
from network import ADDRESSES, ZONES
from release import CHART, NAME, WAIT, Release, succeeded
from traffic import ProducerAndGroup


def test_one_node(work: Path, report: Report) -> None:
    """It outlasts a kill, which its pod survives, and an update, in which the cluster is down."""
    with Release(work) as release:
        release.install(replicas=1, controllers={"count": 1})
        with ProducerAndGroup(release.bootstrap, report) as traffic:
            traffic.await_even([0], factor=1)
            pod = release.pod(0)
            release.killed.append(pod.runs[0])
            pod.runs[0].signal(signal.SIGKILL)
            until("the container is restarted", lambda: len(pod.runs) == 2 and pod.is_ready)
            traffic.check()
            release.upgrade(podAnnotations={"restart": "1"})
            assert release.pod(0) is not pod
            release.await_well([0])


def test_grown(work: Path, report: Report) -> None:
    """One node becomes three voters with the commands of the chart's page, then five, and three again."""
    with Release(work) as release:
        release.install(replicas=1, controllers={"count": 1})
        with ProducerAndGroup(release.bootstrap, report) as traffic:
            traffic.await_even([0], factor=1)
            release.upgrade(replicas=3, controllers={"count": 3})
            for command in ("balance --replication-factor 3 --wait", "configs set --cluster min.insync.replicas=2"):
                code, said = release.ottla(*command.split())
                assert code == 0, said
            for count in (3, 5, 3):
                release.upgrade(replicas=count, controllers={"count": count})
                traffic.await_even(range(count))
                release.await_well(list(range(count)))
                traffic.check()


def test_separate_controllers(work: Path, report: Report) -> None:
    """Both StatefulSets are updated at once. Then a broker and two controllers come and go."""
    with Release(work) as release:
        release.install(controllers={"separate": True})
        with ProducerAndGroup(release.bootstrap, report) as traffic:
            traffic.await_even(range(3))
            old = release.nodes()
            with release.at_most_down(2):
                release.upgrade(podAnnotations={"restart": "1"})
            assert all(pod.ended.is_set() for pod in old) and len(old) == 6
            assert "controllers.separate cannot be changed" in release.refused_upgrade(controllers={"separate": False})
            for replicas, voters in ((4, 5), (3, 3)):
                release.upgrade(replicas=replicas, controllers={"separate": True, "count": voters})
                traffic.await_even(range(replicas))
                release.await_well(list(range(1000, 1000 + voters)))


def test_rolled_back(work: Path, report: Report) -> None:
    """A rollback to fewer brokers drains the others. An upgrade drains one that `kubectl scale` has added."""
    with Release(work) as release:
        release.install()
        with ProducerAndGroup(release.bootstrap, report) as traffic:
            release.upgrade(replicas=4)
            traffic.await_even(range(4))
            succeeded(release.helm("rollback", NAME, "1", *WAIT))
            traffic.await_even(range(3))
            until("the pod has ended", release.pod(3).ended.is_set)
            release.kubectl("scale", f"statefulset/{NAME}", "--replicas=4")
            traffic.await_even(range(4))
            # Helm 4 does not take a field from kubectl unless it is told to.
            succeeded(release.helm("upgrade", NAME, CHART, "--reset-values", "--force-conflicts", *WAIT))
            traffic.await_even(range(3))
            release.await_well([0, 1, 2])


def test_cluster_down(work: Path) -> None:
    """A mistake keeps every pod from starting. A scale-down is refused, and an upgrade that corrects it is not."""
    with Release(work) as release:
        release.values = {"replicas": 4, "nodeSelector": {"disk": "none"}}
        succeeded(release.helm("install", NAME, CHART, values=release.values))
        assert "cannot be drained" in release.refused_upgrade(replicas=3, nodeSelector={})
        release.upgrade(waits=False, nodeSelector={})
        # The update replaces the last pod and waits for it, and that one waits for the voters.
        release.kubectl("delete", "pods", *(f"{NAME}-{voter}" for voter in range(3)))
        release.await_rollout()
        release.await_well([0, 1, 2])


def test_larger_volumes(work: Path, report: Report) -> None:
    """The commands of the chart's page replace the StatefulSet, and restart no pod."""
    with Release(work) as release:
        release.install()
        with ProducerAndGroup(release.bootstrap, report), release.at_most_down(0):
            patch = json.dumps({"spec": {"resources": {"requests": {"storage": "50Gi"}}}})
            release.kubectl("patch", "pvc", *(f"data-{pod.name}" for pod in release.nodes()), "--patch", patch)
            release.kubectl("delete", "statefulset", NAME, "--cascade=orphan")
            release.upgrade(persistence={"size": "50Gi"})
            release.await_rollout()


def test_load_balancers_and_zones(work: Path, report: Report) -> None:
    """Clients come through a load balancer for each broker. Every partition has a replica in each zone."""
    with Release(work) as release:
        release.install(replicas=4, zones={"enabled": True}, external={"enabled": True, "host": "k-{id}.example.com"})
        for number in range(4):
            address = release.kubectl("get", f"service/{NAME}-{number}-external",
                                      "--output=jsonpath={.status.loadBalancer.ingress[0].ip}")
            release.services.outside_names[f"k-{number}.example.com"] = address
        with ProducerAndGroup("k-0.example.com:9095", report) as traffic:
            traffic.check()
            zones = {number: ZONES[release.pod(number).resource["spec"]["nodeName"]] for number in range(4)}
            wanted = {number: (f"k-{number}.example.com", 9095, zone) for number, zone in zones.items()}
            assert brokers(traffic.admin) == wanted
            assert len({zones[voter] for voter in range(3)}) == 3, f"two voters share a zone: {zones}"
            for partition, replicas in traffic.replicas().items():
                assert len({zones[broker] for broker in replicas}) == 3, f"{partition} is on {replicas} of {zones}"
            with release.at_most_down(1):
                release.upgrade(podAnnotations={"restart": "1"})


def test_node_ports(work: Path, report: Report) -> None:
    """Clients come through a port of each broker's machine, and follow a broker to another machine."""
    with Release(work) as release:
        release.install(external={"enabled": True, "type": "NodePort", "host": "{nodeIP}"})
        with ProducerAndGroup(f"{ADDRESSES['node-0']}:30090", report) as traffic:
            traffic.check()
            old = release.pod(1)
            machine = old.resource["spec"]["nodeName"]
            release.kubectl("drain", machine, f"--pod-selector=statefulset.kubernetes.io/pod-name={old.name}")
            release.await_rollout()
            release.kubectl("uncordon", machine)
            traffic.await_even(range(3))
            assert release.pod(1).node_address != old.node_address
            wanted = {number: (release.pod(number).node_address, 30090 + number, None) for number in range(3)}
            assert brokers(traffic.admin) == wanted


def brokers(admin: AdminClient) -> dict[int, tuple[str, int, str | None]]:
    """The host, the port and the rack that clients are told of each broker."""
    return {node.id: (node.host, node.port, node.rack) for node in admin.describe_cluster().result(LIMIT_S).nodes}
