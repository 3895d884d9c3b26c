"""Every alert has a test of its own in promtool: silent while its series are healthy, firing after the fault.

Further scenarios cover hours or days, and the cases that only resemble a fault.
"""

import json
import re
from pathlib import Path

from harness.stores import must, run
from nodes import expect
from server import RULES, program

# A sample a minute: an hour of health, then an hour of the fault.
ON = "0x60 1x60"
GROWS = "0x60 1+1x60"
# A series that exists only during the fault.
APPEARS = "_x61 1x60"
BACKUP = "ottla_backup_last_success_timestamp_seconds"
OUT_OF_SYNC = ('ottla_replicas_out_of_sync{broker="3"}', APPEARS)


def condition(name: str) -> tuple[str, str]:
    """The series of a condition of health, when it begins."""
    return f'ottla_health_condition{{condition="{name}"}}', ON


def buckets(bound: str, values: str) -> tuple[str, str]:
    """One bucket of the times of syncs."""
    return f'ottla_disk_sync_duration_seconds_bucket{{le="{bound}"}}', values


def disk(free: str) -> list[tuple[str, str]]:
    """A disk of 1,000 bytes."""
    sizes = {"free": free, "total": "1000x1700", "reserve": "50x1700"}
    return [(f'ottla_log_directory_{kind}_bytes{{directory="/data"}}', values) for kind, values in sizes.items()]


def group(offset: str, lag: str, *, age: str = "", stalled: str = "", members: str = "1x600",
          name: str = "g") -> list[tuple[str, str]]:
    """A group that reads partition 1 of the topic `t`."""
    of_topic = f'consumergroup="{name}",topic="t"'
    series = {
        f'kafka_consumergroup_current_offset{{{of_topic},partition="1"}}': offset,
        f"kafka_consumergroup_current_offset_sum{{{of_topic}}}": offset,
        f'kafka_consumergroup_lag{{{of_topic},partition="1"}}': lag,
        f"ottla_consumergroup_lag_seconds{{{of_topic}}}": age,
        f'ottla_consumergroup_stalled_partition{{{of_topic},partition="1"}}': stalled,
        f'kafka_consumergroup_members{{consumergroup="{name}"}}': members,
    }
    return [(labelled, values) for labelled, values in series.items() if values]


def share(name: str, values: str) -> tuple[str, str]:
    """A series of the share group `g`."""
    return f'ottla_share_{name}{{group="g",topic="t",partition="1"}}', values


FAULTS: dict[str, list[tuple[str, str]]] = {
    "OttlaNodeDown": [("up", "1x60 0x60")],
    "OttlaNoController": [("kafka_controller_kafkacontroller_activecontrollercount", "1x60 0x60")],
    "OttlaPartitionsOffline": [("kafka_controller_kafkacontroller_offlinepartitionscount", ON),
                               ('ottla_partition_without_leader{topic="t",why="broker 3 is fenced"}', APPEARS)],
    "OttlaBelowMinIsr": [("kafka_server_replicamanager_underminisrpartitioncount", ON), OUT_OF_SYNC],
    "OttlaDirectoryFailed": [("kafka_log_logmanager_offlinelogdirectorycount", ON)],
    "OttlaDiskFull": [("ottla_full_log_directory_count", ON)],
    "OttlaCorruptRecords": [("ottla_corrupt_reads_total", GROWS)],
    "OttlaDamagedFiles": [("ottla_damaged_files_total", GROWS)],
    "OttlaDiskFillsUpFast": disk("400x105 380-20x15"),
    "OttlaBackupOld": [(BACKUP, f"{3660 - 26 * 3600}x121")],
    "OttlaSlowDisk": [buckets("1", "0+100x60 6050+50x60"), buckets("2.5", "0+100x121"), buckets("+Inf", "0+100x121")],
    "OttlaUnderReplicated": [("kafka_server_replicamanager_underreplicatedpartitions", ON), OUT_OF_SYNC],
    "OttlaBrokerFenced": [("kafka_controller_kafkacontroller_fencedbrokercount", ON),
                          ('ottla_broker_fenced{broker="3"}', APPEARS)],
    "OttlaUncleanElection": [("kafka_controller_controllerstats_uncleanleaderelections_total", GROWS)],
    "OttlaConsumerLag": [('kafka_consumergroup_lag{consumergroup="g",topic="t",partition="0"}', "500x60 200000x60")],
    "OttlaShareRecordsDiscarded": [('ottla_share_discarded_records_total{group="g",topic="t"}', GROWS)],
    "OttlaConsumerTimeLag": group("0+100x60 6010+10x60", "5x60 95+90x60", age="1x60 55+54x60"),
    "OttlaConsumerStalled": group("0+100x60 6000x60", "5x60 105+100x60", stalled=APPEARS),
    "OttlaShareLocksExpiring": [share("expired_locks_total", "0x60 10+10x60"),
                                share("delivered_records_total", "0+100x121")],
    "OttlaShareRedeliveries": [share("redelivered_records_total", "0+5x60 350+50x60"),
                               share("delivered_records_total", "0+100x121")],
    "OttlaDeadLettersFailing": [share("failed_dead_letters_total", GROWS)],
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
    "OttlaVoterSilent": [condition("voter_silent"), ('ottla_voter_silent{voter="3"}', APPEARS)],
    "OttlaVoterLags": [condition("voter_lags"), ('ottla_voter_lagging{voter="3"}', APPEARS)],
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

NODE = {"instance": "host-1:9404"}
GROUP = {"consumergroup": "g", "topic": "t"}
SHARE_GROUP = {"group": "g", "topic": "t"}
# The labels that name the cause of an alert, if they are not those of `NODE`.
CAUSES: dict[str, dict[str, str]] = {
    "OttlaNoController": {"job": "ottla"},
    "OttlaPartitionsOffline": {"why": "broker 3 is fenced"},
    "OttlaConsumerStalled": {**GROUP, "partition": "1"},
    "OttlaDelayedRecordsLate": {"topic": "t"},
    **dict.fromkeys(["OttlaDiskFillsUp", "OttlaDiskFillsUpFast"], {**NODE, "directory": "/data"}),
    **dict.fromkeys(["OttlaBelowMinIsr", "OttlaUnderReplicated", "OttlaBrokerFenced"], {"broker": "3"}),
    **dict.fromkeys(["OttlaVoterSilent", "OttlaVoterLags"], {"voter": "3"}),
    **dict.fromkeys(["OttlaConsumerLag", "OttlaConsumerTimeLag"], GROUP),
    **dict.fromkeys(["OttlaShareLocksExpiring", "OttlaShareRedeliveries", "OttlaShareRecordsDiscarded",
                     "OttlaDeadLettersFailing"], SHARE_GROUP),
}

BEHIND = ["OttlaConsumerStalled", "OttlaConsumerTimeLag"]
# No alert has fired up to this minute.
NEVER = None
# The series of each scenario, and the alerts that are firing at some minutes.
SCENARIOS: dict[str, tuple[list[tuple[str, str]], dict[int, list[str] | None]]] = {
    "consumers exit and never return": (
        group("0+100x60 6000x540", "5x60 105+100x540", age="1x60 60+60x540", stalled="_x61 1x540",
              members="1x60 0x540"), {60: [], 75: BEHIND, 400: BEHIND, 430: [], 600: []}),
    "a consumer with assigned partitions hangs": (
        group("0+100x60 6000x60", "5x60 105+100x60", age="1x60 60+60x60", stalled=APPEARS, members="0x121"),
        {75: BEHIND}),
    "every fourth scrape of a stalled group fails": (
        group("7 7 7 stale " * 8, "9 9 9 stale " * 8, age="900 900 900 stale " * 8, stalled="1 1 1 stale " * 8),
        {28: BEHIND}),
    "a group was abandoned long ago": (
        group("7x120", "9x120", age="90000+60x120", stalled="1x120", members="0x120"), {115: NEVER}),
    "records have old timestamps": (group("0+100x120", "5x120", age="90000x120"), {115: NEVER}),
    "a consumer commits every four minutes": (
        group(" ".join(f"{400 * step}x3" for step in range(30)), "5+100x3 " * 30, age="3+60x3 " * 30,
              stalled="stale 1 1 1 " * 30), {115: NEVER}),
    "a record of a delay topic is not due": (
        group("0 1x120", "1x120", age="0+60x120", stalled="1x120", members="0x120", name="__ottla_delay.t"),
        {115: NEVER}),
    "a long job holds the start offset": (
        [*group("7x120", "9x120", age="0+60x120", stalled="1x120"), share("locked_records", "1x120"),
         share("waiting_records", "0x120"), share("delivered_records_total", "0+50x120")], {115: NEVER}),
    "a job waits for its retry": (
        [*group("7x120", "3x120", age="0+60x120", stalled="1x120"), share("locked_records", "0x120"),
         share("waiting_records", "3x120"), share("delivered_records_total", "9x120")], {115: NEVER}),
    "a queue has a backlog": (
        [*group("0+50x120", "9000x120", age="900x120"), share("locked_records", "10x120"),
         share("waiting_records", "0x120"), share("delivered_records_total", "0+50x120")],
        {20: ["OttlaConsumerTimeLag"]}),
    "old timestamps, beside an idle partition that ends with a marker": (
        [*group("0+100x120", "5x120", age="90000x120"),
         ('kafka_consumergroup_current_offset{consumergroup="g",topic="t",partition="2"}', "7x120"),
         ('kafka_consumergroup_lag{consumergroup="g",topic="t",partition="2"}', "1x120")], {115: NEVER}),
    "dead letters fail in the second run of a worker": (
        [share("failed_dead_letters_total", "0x5 stale _x25 50x60")], {35: ["OttlaDeadLettersFailing"], 50: []}),
    "a reassignment takes a sixth of a disk": (disk("550x60 520-30x4 400x60"), {115: NEVER}),
    "a restored cluster is not backed up": (
        [*disk("900x1700"), (BACKUP, "0x9 stale")], {1700: ["OttlaBackupMissing"]}),
    "dead letters fail before the first scrape": (
        [share("failed_dead_letters_total", "_x30 50x60")], {31: ["OttlaDeadLettersFailing"], 45: []}),
    "records are discarded before the first scrape": (
        [share("discarded_records_total", "_x30 50x60")], {31: ["OttlaShareRecordsDiscarded"], 45: []}),
    "one consumer of a busy queue crashes": (
        [share("delivered_records_total", "0+10000x120"), share("expired_locks_total", "0x60 500x60"),
         share("redelivered_records_total", "0x60 500x60")], {115: NEVER}),
    "retention deletes every three hours": (disk("300-0.2x179 " * 4), {700: NEVER}),
    "a disk will be full in a few hours": (disk("400x420 398-1.5x140"), {420: NEVER, 555: ["OttlaDiskFillsUp"]}),
    "retention deletes every five minutes": (disk("300-2x4 " * 90), {440: NEVER}),
    "a mostly empty disk grows": (disk("990-1x440"), {440: NEVER}),
    "a backup is made every day": ([(BACKUP, "0x1439 86400x300")], {1700: NEVER}),
    "no node is backed up": (disk("900x1700"), {1700: NEVER}),
    "one node is not backed up": (
        [*disk("900x1700"), (f'{BACKUP}{{instance="host-2:9404"}}', "0x1439 86400x300")],
        {1500: NEVER, 1600: ["OttlaBackupMissing"]}),
    "brokers of an earlier version name no node": (
        [condition("voter_silent"), ("kafka_controller_kafkacontroller_fencedbrokercount", ON)],
        {120: ["OttlaBrokerFenced", "OttlaVoterSilent"]}),
}
FIRING = 'ALERTS{alertstate="firing"}'


def scraped(series: str) -> str:
    """The series with the labels that Prometheus adds."""
    name, _, labels = series.partition("{")
    instance = "" if "instance=" in labels else f'instance="{NODE["instance"]}",'
    return f'{name}{{job="ottla",{instance}{labels or "}"}'


def check(query: str, minute: int, results: list[dict[str, str]]) -> dict[str, object]:
    """At this minute, the query must return one series with the value 1 for each of these sets of labels."""
    labels = [",".join(f'{name}="{value}"' for name, value in result.items()) for result in results]
    samples = [{"labels": f"{{{one}}}", "value": 1} for one in labels]
    return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}


def run_promtool(work: Path, name: str, inputs: list[tuple[str, str]], checks: list[dict[str, object]],
                 evaluation_interval: str = "1m") -> None:
    """Evaluates the shipped rules on series that have one sample a minute."""
    series = [{"series": scraped(series), "values": values.strip()} for series, values in inputs]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    file = {"rule_files": [str(RULES)], "evaluation_interval": evaluation_interval, "tests": [test]}
    (work / "tests.yml").write_text(json.dumps(file))
    code, output = run(program("promtool"), "test", "rules", work / "tests.yml")
    expect(name, code == 0, output)


def test_alert_rules(work: Path) -> None:
    """The fault of an alert fires that alert and no other. Its labels and its summary name the cause."""
    must(program("promtool"), "check", "rules", RULES)
    summaries = dict(re.findall(r"- alert: (\w+).*?summary: ([^\n]*)", RULES.read_text(), re.DOTALL))
    # These two alerts take hours, and have scenarios.
    tested = {*FAULTS, "OttlaDiskFillsUp", "OttlaBackupMissing"}
    expect("a test for each alert", set(summaries) == tested, set(summaries) ^ tested)
    for name, summary in summaries.items():
        named = set(re.findall(r"\$labels\.(\w+)", summary))
        expect(f"the summary of {name} names the cause", named >= set(CAUSES.get(name, NODE)), summary)
    for name, inputs in FAULTS.items():
        labels = {"alertname": name, **CAUSES.get(name, NODE)}
        fired = check(f"count by ({', '.join(labels)}) ({FIRING})", 120, [labels])
        run_promtool(work, name, inputs, [check("count_over_time(ALERTS[1h])", 60, []), fired])


def test_alert_scenarios(work: Path) -> None:
    """Alerts end when they should, survive failed scrapes, and ignore what only resembles a fault."""
    for name, (inputs, firing) in SCENARIOS.items():
        checks = [check(f"count_over_time({FIRING}[2d])", minute, []) if alerts is NEVER
                  else check(f"count by (alertname) ({FIRING})", minute, [{"alertname": alert} for alert in alerts])
                  for minute, alerts in firing.items()]
        # Evaluating all rules for every minute of a day takes too long.
        run_promtool(work, name, inputs, checks, "1m" if max(firing) <= 120 else "5m")
