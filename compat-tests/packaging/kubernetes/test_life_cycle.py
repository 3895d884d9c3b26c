"""The life of a release that is installed without values. Each step is a check, and begins where the last has ended."""

import json
from pathlib import Path

from confluent_kafka.admin import NewTopic

from harness import load
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Web
from pod import Pod
from release import NAME, Release, succeeded
from traffic import TOPIC, ProducerAndGroup

VOTERS = [0, 1, 2]
SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
BACKLOG_BYTES = 20_000_000


def test_life_cycle(work: Path, report: Report) -> None:
    with Release(work) as release:
        release.install()
        with ProducerAndGroup(release.bootstrap, report) as traffic:
            for step in (installed, eviction, rolling_update, scale_up, scale_down_refused, scale_down, scale_up_again,
                         emptied_volume, installed_again):
                failed = report.failed
                with report.check(f"life_cycle.{step.__name__}"):
                    step(release, traffic)
                    traffic.check()
                assert report.failed == failed, f"the steps after {step.__name__} were not run"


def installed(release: Release, traffic: ProducerAndGroup) -> None:
    """Three voters on three machines; console and registry answer at their Services."""
    registry(release).post(f"/subjects/{TOPIC}-value/versions", {"schema": SCHEMA}).ok()
    traffic.await_even(range(3))
    release.await_well(VOTERS)
    assert len({pod.node_address for pod in release.nodes()}) == 3, "two brokers share a machine"
    assert_services_answer(release)
    succeeded(release.helm("test", NAME))


def eviction(release: Release, traffic: ProducerAndGroup) -> None:
    """While an evicted broker has no machine, the others serve, and the budget protects them."""
    with release.at_most_down(1), release.cordoned():
        evicted = release.pod(1)
        assert release.evict(evicted.name), "the first eviction was refused"
        assert not release.evict(f"{NAME}-0"), "a second eviction was allowed while the first pod was ending"
        until("the pod has ended", evicted.ended.is_set)
        traffic.check()
        assert not release.evict(f"{NAME}-0"), "a second eviction was allowed"
    release.await_rollout()
    traffic.await_even(range(3))


def rolling_update(release: Release, traffic: ProducerAndGroup) -> None:
    """The first broker of the update is far behind, and a quota holds it there. The update must wait for it."""
    old = [release.pod(number) for number in range(3)]
    load.create_topic(release.bootstrap, "backlog", 1, {"follower.replication.throttled.replicas": "*"}, replicas=3)
    load.alter_broker(release.bootstrap, 2, {"follower.replication.throttled.rate": "1000"})
    with release.at_most_down(1):
        with release.cordoned():
            release.kubectl("delete", "pod", old[2].name)
            load.fill(release.bootstrap, "backlog", 1, BACKLOG_BYTES, 10_000)
        until("the broker is back", lambda: release.pod(2) is not old[2] and may_lead(release.pod(2)))
        release.upgrade(waits=False, config={"num.partitions": 4})
        until("the update has begun", lambda: revision_of(release.pod(2)) != revision_of(old[2]))
        behind = release.pod(2)
        until("the broker that is behind may lead", lambda: may_lead(behind))
        probes = behind.failed_probes
        until("it is probed twice more", lambda: behind.is_ready or behind.failed_probes >= probes + 2)
        assert not behind.is_ready and not old[1].deleted.is_set(), "the update does not wait for a broker to catch up"
        load.alter_broker(release.bootstrap, 2, {"follower.replication.throttled.rate": str(2**40)})
        release.await_rollout()
    assert [load.broker_setting(release.bootstrap, number, "num.partitions") for number in range(3)] == ["4"] * 3
    traffic.admin.delete_topics(["backlog"])["backlog"].result(LIMIT_S)
    # Without the return of leaders, this would take five minutes.
    traffic.await_even(range(3))


def scale_up(release: Release, traffic: ProducerAndGroup) -> None:
    """The new brokers are filled, and no old one is restarted."""
    with release.at_most_down(0):
        release.upgrade(replicas=5)
        traffic.await_even(range(5))
    release.await_well(VOTERS)


def scale_down_refused(release: Release, traffic: ProducerAndGroup) -> None:
    """Three brokers cannot hold five replicas of a partition."""
    traffic.admin.create_topics([NewTopic("wide", 1, 5)])["wide"].result(LIMIT_S)
    until("the topic is known", lambda: ("wide", 0) in traffic.replicas())
    said = release.refused_upgrade(replicas=3)
    assert "cannot be drained" in said and "wide" in said, said
    _, drains = release.ottla("drain")
    assert "No broker is draining" in drains, drains
    traffic.admin.delete_topics(["wide"])["wide"].result(LIMIT_S)
    traffic.await_even(range(5))


def scale_down(release: Release, traffic: ProducerAndGroup) -> None:
    """The hook drains the brokers before their pods go. Their volumes stay."""
    leaving = [release.pod(3), release.pod(4)]
    with release.at_most_down(2):
        release.upgrade(replicas=3)
        assert {broker for replicas in traffic.replicas().values() for broker in replicas} == {0, 1, 2}
        until("their pods have ended", lambda: all(pod.ended.is_set() for pod in leaving))
        traffic.await_even(range(3))
    release.await_well(VOTERS)


def scale_up_again(release: Release, traffic: ProducerAndGroup) -> None:
    """The brokers that were removed return on their old volumes."""
    before = [data_of(release.pod(number)) for number in (3, 4)]
    scale_up(release, traffic)
    assert [data_of(release.pod(number)) for number in (3, 4)] == before


def emptied_volume(release: Release, traffic: ProducerAndGroup) -> None:
    """The first voter gets a new volume. It founds no second cluster, takes its own place, and leads again."""
    old = release.pod(0)
    with release.at_most_down(1):
        release.kubectl("delete", "--wait=false", f"persistentvolumeclaim/data-{old.name}", f"pod/{old.name}")
        until("a new pod is ready", lambda: release.pod(0) is not old and release.pod(0).is_ready)
    assert data_of(release.pod(0)) != data_of(old)
    traffic.await_even(range(5))
    release.await_well(VOTERS)


def installed_again(release: Release, traffic: ProducerAndGroup) -> None:
    """The volumes outlive the release. The same clients go on, with pods and Services at new addresses."""
    release.uninstall()
    release.install(**release.values)
    traffic.await_even(range(5))
    release.await_well(VOTERS)
    assert_services_answer(release)


def assert_services_answer(release: Release) -> None:
    topics = Web(f"http://{release.host('-console')}:9480").get("/topics")
    assert topics.status == 200 and TOPIC in topics.body.decode(), topics
    stored = registry(release).get(f"/subjects/{TOPIC}-value/versions/1").ok()
    assert json.loads(stored["schema"]) == json.loads(SCHEMA), stored


def registry(release: Release) -> Web:
    return Web(f"http://{release.host('-registry')}:8081")


def may_lead(pod: Pod) -> bool:
    """Whether `/health/ready` says yes, which is not enough for a rolling update."""
    return bool(pod.runs) and pod.runs[-1].execute("curl", "--silent", "--fail", "localhost:9404/health/ready")[0] == 0


def revision_of(pod: Pod) -> str:
    return pod.resource["metadata"]["labels"]["controller-revision-hash"]


def data_of(pod: Pod) -> Path:
    return pod.sandbox.volumes["data"]
