"""A real Prometheus evaluates the shipped rules for two clusters: one has six incidents, and the other is healthy."""

import time
from contextlib import ExitStack
from pathlib import Path

from harness.broker import Broker, Target
from harness.cluster import Cluster
from harness.report import Report
from harness.volume import Volume
from harness.waiting import until
from loads import DAY_MS, STUCK_PARTITION, HealthyLoad, Incidents, age_backup, back_up
from nodes import await_healthy, metric
from server import Prometheus, program

VOLUME_BYTES, FREE_BYTES = 512 << 20, 240 << 20
HEALTHY_S = 600
HEALTHY_SETTINGS = {
    "log.retention.check.interval.ms": "2000", "ottla.seal.delay.ms": "2000",
    # Leaders must stay where they are, also on a busy machine.
    "broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "30000",
    "transaction.state.log.num.partitions": "3", "share.coordinator.state.topic.num.partitions": "3",
}
# Each shows that a part of the healthy load ran, and came close to a rule.
EVIDENCE = [
    "max(ottla_log_directory_free_bytes{JOB} / ottla_log_directory_total_bytes{JOB}) < 0.5",
    'increase(kafka_topic_partition_oldest_offset{JOB,topic="events"}[1m]) > 0',
    'max_over_time(ottla_consumergroup_lag_seconds{JOB,topic="history"}[1m]) > 3600',
    'kafka_consumergroup_lag{JOB,topic="payments"} == 1',
    "ottla_delay_waiting_records{JOB} == 1",
    "increase(ottla_share_redelivered_records_total{JOB}[1m]) > 0",
    "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total{JOB} > 0",
    "count(ottla_backup_last_success_timestamp_seconds{JOB}) == 3",
]
# The stuck partition falls behind in time, too. So does the queue whose only worker hangs and loses its locks.
CONSEQUENCES = {("OttlaConsumerTimeLag", "shipping"), ("OttlaConsumerTimeLag", "encoders"),
                ("OttlaConsumerStalled", "encoders")}


def test_incidents(work: Path, is_full: bool, report: Report) -> None:
    """With --full, the alerts must fire, and the healthy load runs for ten minutes. Otherwise, pending is enough."""
    program("prometheus")
    node = Broker(Target.from_env(), work)
    cluster = Cluster(work, settings=HEALTHY_SETTINGS)
    with ExitStack() as stack:
        volumes = [stack.enter_context(on_own_volume(one, work)) for one in [node, *cluster.nodes]]
        stack.enter_context(node)
        stack.enter_context(cluster)
        await_healthy(cluster.nodes)
        for one in [node, *cluster.nodes]:
            assert back_up(one, work / f"{one.log.stem}-backup")[0] == 0
        age_backup(node, 2 * DAY_MS)
        assert back_up(node, work / "broker-backup")[0] == 1, "the destination is not empty"
        healthy = stack.enter_context(HealthyLoad(cluster.bootstrap))
        warm_up(healthy, cluster)
        for volume in volumes:
            volume.leave(FREE_BYTES)
        incidents = stack.enter_context(Incidents(node, volumes[0]))
        server = stack.enter_context(Prometheus(work, {"ottla-incidents": [node], "ottla-healthy": cluster.nodes}, 2))
        server.await_scrapes()
        missing = expected_summaries(node)
        began = time.monotonic()
        while missing or (is_full and time.monotonic() - began < HEALTHY_S):
            for _ in range(10):
                incidents.step()
                healthy.step()
            elapsed_s = time.monotonic() - began
            alerts = server.get("alerts")["alerts"]
            for alert in alerts:
                name = alert["labels"]["alertname"]
                is_due = alert["state"] == "firing" or not is_full
                if is_due and name in missing and alert["annotations"]["summary"].startswith(missing[name]):
                    report.figure(f"{name}_{alert['state']}_after", round(elapsed_s), "s")
                    del missing[name]
            assert not missing or elapsed_s < (HEALTHY_S if is_full else 180), (missing, alerts)
        check_history(server, set(expected_summaries(node)))
        server.check_panels("ottla-healthy", lambda section: section.startswith("Queues"))


def on_own_volume(node: Broker, work: Path) -> Volume:
    """Other programs must not change the free space of a node's disk."""
    volume = Volume("tmpfs", work / node.log.stem, VOLUME_BYTES)
    node.data = volume.path / "data"
    return volume


def warm_up(healthy: HealthyLoad, cluster: Cluster) -> None:
    """Runs the load until its disk usage has stopped growing."""
    def first_offset() -> float | None:
        for _ in range(10):
            healthy.step()
        return metric(cluster.node(1), 'kafka_log_log_logstartoffset{topic="events",partition="0"}')

    until("retention deletes records", first_offset)


def expected_summaries(node: Broker) -> dict[str, str]:
    """How the summary of each incident's alert begins."""
    instance = f"127.0.0.1:{node.second_port}"
    return {
        "OttlaConsumerTimeLag": "Group accounting is 1",
        "OttlaConsumerStalled": f"Group shipping is stalled in partition {STUCK_PARTITION} of topic orders",
        "OttlaDiskFillsUpFast": f"{node.data} on node {instance} will be full within an hour",
        "OttlaBackupOld": f"The last backup of node {instance} is 2d",
        "OttlaShareLocksExpiring": "Record locks of share group encoders are expiring in topic videos",
        "OttlaDeadLettersFailing": "Share group mailers cannot write records of topic mails to its dead-letter topic",
    }


def check_history(server: Prometheus, expected: set[str]) -> None:
    """Nothing else has fired at any time, and the stalled alert has never named a partition that was moving."""
    def labels(selector: str) -> list[dict[str, str]]:
        return [series["metric"] for series in server.get("query", query=f"max_over_time({selector}[1h])")["result"]]

    assert labels('ALERTS{job="ottla-healthy",alertstate="firing"}') == []
    # A short run ends before most rules could fire. The trend of a disk means little after so few minutes.
    assert server.values('ALERTS{job="ottla-healthy",alertname!="OttlaDiskFillsUpFast"}') == []
    for query in EVIDENCE:
        assert server.values(query.replace("JOB", 'job="ottla-healthy"')), query
    fired = labels('ALERTS{job="ottla-incidents",alertstate="firing"}')
    others = [one for one in fired if (one["alertname"], one.get("consumergroup")) not in CONSEQUENCES]
    names = [one["alertname"] for one in others]
    assert set(names) <= expected and len(names) == len(set(names)), fired
    assert [one["partition"] for one in labels('ALERTS{alertname="OttlaConsumerStalled",alertstate="pending",'
                                               'consumergroup="shipping"}')] == [str(STUCK_PARTITION)]
    rules = server.get("rules")["groups"][0]["rules"]
    assert [rule for rule in rules if rule["health"] != "ok"] == []
