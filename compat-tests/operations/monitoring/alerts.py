"""Every alert has a test of its own in promtool: silent while its series are healthy, firing after the fault."""

import json
import re
from pathlib import Path

from harness.stores import must
from nodes import expect
from server import RULES, program

# A sample a minute: an hour of health, then an hour of the fault.
ON = "0x60 1x60"
GROWS = "0x60 1+1x60"


def condition(name: str) -> tuple[str, str]:
    """The series of a condition of health, when it begins."""
    return f'ottla_health_condition{{condition="{name}"}}', ON


def buckets(bound: str, values: str) -> tuple[str, str]:
    """One bucket of the times of syncs."""
    return f'ottla_disk_sync_duration_seconds_bucket{{le="{bound}"}}', values


FAULTS: dict[str, list[tuple[str, str]]] = {
    "OttlaNodeDown": [("up", "1x60 0x60")],
    "OttlaNoController": [("kafka_controller_kafkacontroller_activecontrollercount", "1x60 0x60")],
    "OttlaPartitionsOffline": [("kafka_controller_kafkacontroller_offlinepartitionscount", ON)],
    "OttlaBelowMinIsr": [("kafka_server_replicamanager_underminisrpartitioncount", ON)],
    "OttlaDirectoryFailed": [("kafka_log_logmanager_offlinelogdirectorycount", ON)],
    "OttlaDiskFull": [("ottla_full_log_directory_count", ON)],
    "OttlaCorruptRecords": [("ottla_corrupt_reads_total", GROWS)],
    "OttlaDamagedFiles": [("ottla_damaged_files_total", GROWS)],
    "OttlaDiskFillsUp": [('node_filesystem_avail_bytes{mountpoint="/var/lib/ottla"}', "1000x60 990-10x60")],
    "OttlaSlowDisk": [buckets("1", "0+100x60 6050+50x60"), buckets("2.5", "0+100x121"), buckets("+Inf", "0+100x121")],
    "OttlaUnderReplicated": [("kafka_server_replicamanager_underreplicatedpartitions", ON)],
    "OttlaBrokerFenced": [("kafka_controller_kafkacontroller_fencedbrokercount", ON)],
    "OttlaUncleanElection": [("kafka_controller_controllerstats_uncleanleaderelections_total", GROWS)],
    "OttlaConsumerLag": [('kafka_consumergroup_lag{consumergroup="g",topic="t",partition="0"}', "500x60 200000x60")],
    "OttlaShareRecordsDiscarded": [('ottla_share_discarded_records_total{group="g",topic="t"}', GROWS)],
    "OttlaDelayedRecordsLate": [('ottla_delay_lateness_seconds{topic="t"}', "0x60 90x60")],
    "OttlaDelayBlocked": [condition("delay_blocked")],
    "OttlaTaskStalled": [condition("task_stalled")],
    "OttlaTransactionHanging": [condition("transaction_hanging")],
    "OttlaCompactionFailed": [("kafka_log_logcleanermanager_uncleanable_partitions_count", ON)],
    "OttlaUnclaimedLogs": [("ottla_unclaimed_partitions", ON)],
    "OttlaFailedLogins": [("kafka_server_socket_server_metrics_failed_authentication_total", "0+1x60 200+200x60")],
    "OttlaCertificateExpires": [("ottla_certificate_expiry_timestamp_seconds", f"{14 * 86400 + 3660}x121")],
    "OttlaFileDescriptors": [("process_open_fds", "60000x60 400000x60"), ("process_max_fds", "524288x121")],
    "OttlaQuorumLost": [condition("no_controller")],
    "OttlaControllerRefuses": [condition("controller_refuses")],
    "OttlaControllerOnlyObserves": [condition("only_observer")],
    "OttlaVoterSilent": [condition("voter_silent")],
    "OttlaVoterLags": [condition("voter_lags")],
    "OttlaNodeCatchesUp": [condition("catching_up")],
    "OttlaDiskStalled": [condition("disk_stalled")],
    "OttlaRecordsUnreadable": [condition("records_unreadable")],
    "OttlaIndexDamaged": [condition("index_damaged")],
    "OttlaReplicaDamaged": [condition("replica_damaged")],
    "OttlaDiskOnProbation": [condition("disk_probation")],
    "OttlaTaskPanicked": [condition("task_panicked")],
    "OttlaLogBlocked": [condition("log_blocked")],
    "OttlaNoScramUser": [condition("no_scram_user")],
    "OttlaFormattedUsersMissing": [condition("add_scram_unused")],
    "OttlaMirrorLateRecords": [condition("mirror_late_records")],
    "OttlaMirrorFailed": [condition("mirror_failed")],
    "OttlaMirrorSourceSilent": [condition("mirror_source_silent")],
    "OttlaMirrorIncomplete": [condition("mirror_incomplete")],
    "OttlaStateLimited": [condition("state_limited")],
    "OttlaTierOtherOwner": [condition("tier_other_owner")],
    "OttlaTierFails": [condition("tier_fails")],
    "OttlaTierUploadsLag": [condition("tier_uploads_lag")],
    "OttlaTierRestorePointOld": [condition("tier_restore_point_old")],
    "OttlaOrderOpen": [condition("order_open")],
}


def scraped(series: str) -> str:
    """The series with the labels that Prometheus adds."""
    name, _, labels = series.partition("{")
    return f'{name}{{job="ottla",instance="host-1:9404",{labels or "}"}'


def test_alert_rules(work: Path) -> None:
    """The fault of an alert fires that alert and no other."""
    shipped = re.findall(r"- alert: (\w+)", RULES.read_text())
    expect("a test for each alert", sorted(shipped) == sorted(FAULTS), set(shipped) ^ set(FAULTS))
    tests = [{
        "name": name, "interval": "1m",
        "input_series": [{"series": scraped(series), "values": values} for series, values in inputs],
        "promql_expr_test": [
            {"expr": "count_over_time(ALERTS[1h])", "eval_time": "60m", "exp_samples": []},
            {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "120m",
             "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1}]},
        ],
    } for name, inputs in FAULTS.items()]
    (work / "tests.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    must(program("promtool"), "check", "rules", RULES)
    must(program("promtool"), "test", "rules", work / "tests.yml")
