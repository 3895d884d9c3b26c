"""The settings, the series and the conditions of a tier in a folder."""

import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import ConfigResource, ResourceType
from harness import load, tiered
from harness.broker import Broker, Target
from harness.stores import run
from harness.tiered import PARTITIONS, RECORD_BYTES, RECORDS, TIERED
from harness.waiting import LIMIT_S, until
from nodes import await_condition, await_page, expect, metric, page

REMOTE = "kafka_server_brokertopicmetrics_remote"
BYTES = PARTITIONS * RECORDS * RECORD_BYTES
OFF = {"remote.storage.enable": "false"}


def refusal(change: Callable[[], object]) -> str:
    """The message of INVALID_CONFIG; empty if the change is accepted."""
    try:
        change()
    except KafkaException as failure:
        expect("the error is INVALID_CONFIG", failure.args[0].code() == KafkaError.INVALID_CONFIG, failure)
        return str(failure.args[0].str())
    return ""


def refused(words: str, change: Callable[..., object], *arguments: object) -> None:
    """Fails unless the change is refused with these words."""
    said = refusal(partial(change, *arguments))
    expect(f"{arguments} is refused with {words!r}", words in said, said or "accepted")


def replace(bootstrap: str, topic: str, settings: dict[str, str]) -> None:
    """The older AlterConfigs."""
    client, resource = load.admin(bootstrap), ConfigResource(ResourceType.TOPIC, topic, set_config=settings)
    client.alter_configs([resource])[resource].result(LIMIT_S)


def await_ready(node: Broker) -> None:
    """Waits until no condition holds."""
    until("no condition holds", lambda: page(node, "/health/ready"), lambda seen: seen == (200, "ready\n"))


def test_tier_settings(work: Path) -> None:
    """What Kafka refuses is refused by all three APIs, also by way of the cluster's defaults."""
    with Broker(Target.from_env(), work, tiered.tier_settings(work)) as node:
        at = node.bootstrap
        create, alter = partial(load.create_topic, at), partial(load.alter_topic, at)
        defaults = partial(run, node.target.program, "kafka-configs", "--bootstrap-server", at, "--alter",
                           "--entity-type", "brokers", "--entity-default", "--add-config")
        described = load.broker_setting(at, 1, "remote.log.storage.system.enable")
        expect("the tier is described as on", described == "true", described)
        create("orders", 1, TIERED)
        for settings, words in (
            ({"cleanup.policy": "compact"}, "only supports topics with cleanup.policy=delete"),
            ({"retention.ms": "5", "local.retention.ms": "6"}, "must not be more than retention.ms property value: 5"),
            ({"remote.log.copy.disable": "true", "local.retention.bytes": "6"}, "must be set to the identical value"),
        ):
            refused(words, create, "wrong", 1, TIERED | settings)
            refused(words, alter, "orders", settings)
            refused(words, replace, at, "orders", TIERED | settings)
        refused("invalid to disable remote storage without deleting", alter, "orders", OFF)
        refused("invalid to disable remote storage without deleting", replace, at, "orders", {})

        follows = "Tiered topic orders inherits log.cleanup.policy"
        code, said = defaults("log.cleanup.policy=compact")
        expect("a default that would compact it", code and follows in said, said)
        refused(follows, load.alter_broker, at, 1, {"log.cleanup.policy": "compact"})
        alter("orders", {"cleanup.policy": "delete"})
        code, said = defaults("log.cleanup.policy=compact,log.retention.ms=60000")
        expect("a default that it does not follow", not code, said)
        refused("only supports topics with cleanup.policy=delete", create, "wrong", 1, TIERED)
        refused("retention.ms property value: 60000", alter, "orders", {"local.retention.ms": "60001"})
        alter("orders", OFF | {"remote.log.delete.on.disable": "true"})


def test_leaving_the_tier(work: Path) -> None:
    """Neither a start without the tier, nor an export, nor a setting drops records that are only there."""
    settings = tiered.tier_settings(work)
    with Broker(Target.from_env(), work, settings) as node:
        tiered.uploaded_topic(node.bootstrap, "orders")
        node.stop()
        without = {key: value for key, value in node.settings.items() if key != "ottla.tier.url"}
        with_tier, node.settings = node.settings, without
        code, said = run(*node.target.command(node))
        expect("a start without the tier", code == 1 and "ottla.tier.url is not set" in said and "orders" in said, said)
        export = [node.target.program, "export", node.data, "--data-dir", work / "kafka", "--override",
                  "controller.quorum.voters=1@127.0.0.1:9093"]
        code, said = run(*export)
        expect("an export", code != 0 and "orders: some of their records exist only in tiered" in said, said)

        node.settings = with_tier
        node.start()
        back = {"ottla.tier.fetch.back": "true"}
        refused("still has records in tiered storage", load.alter_topic, node.bootstrap, "orders", back | OFF)
        load.alter_topic(node.bootstrap, "orders", back)
        turn_off = partial(load.alter_topic, node.bootstrap, "orders", OFF)
        until("tiering is off", partial(refusal, turn_off), lambda said: not said)
        node.stop()
        code, said = run(*export)
        expect("an export of what is back", not code, said)
        node.settings = without
        node.start()
        records = len(list(load.scan(node.bootstrap, "orders", [(0, RECORDS)] * PARTITIONS)))
        expect("every record is back", records == PARTITIONS * RECORDS, records)


def test_lost_bucket(work: Path) -> None:
    """The way that the refused start names leads to a healthy broker, with the records that were still local."""
    with Broker(Target.from_env(), work, tiered.tier_settings(work)) as node:
        tiered.uploaded_topic(node.bootstrap, "orders")
        load.alter_topic(node.bootstrap, "orders", {"remote.log.copy.disable": "true", "local.retention.ms": "-2"})
        tiered.fill(node.bootstrap, "orders")
        node.stop()
        node.settings |= {"ottla.tier.url": "", "ottla.unclean.start.enable": "true"}
        node.start()
        await_page(node, "/health/ready", 200, "ottla.tier.url is not set on this broker")
        load.alter_topic(node.bootstrap, "orders", OFF | {"remote.log.delete.on.disable": "true"})
        await_ready(node)
        until("the log starts at its local start", partial(load.watermarks, node.bootstrap, "orders", PARTITIONS),
              lambda seen: seen == [(RECORDS, 2 * RECORDS)] * PARTITIONS)


def test_tier_series(work: Path) -> None:
    """The series agree with the folder. While it is away, the pages, `status` and `doctor` say so."""
    quick = {"broker.session.timeout.ms": "1000", "broker.heartbeat.interval.ms": "200"}
    with Broker(Target.from_env(), work, tiered.tier_settings(work) | quick) as node:
        def of_orders(name: str) -> float:
            return metric(node, f'{REMOTE}{name}{{topic="orders"}}') or 0

        tiered.uploaded_topic(node.bootstrap, "orders")
        packs = [path.stat().st_size for path in (work / "bucket").glob("*/packs/*")]
        # Each object also has a small table of its contents.
        objects, stored = metric(node, "ottla_tier_objects"), metric(node, "ottla_tier_stored_bytes") or 0
        expect("the objects of the folder", objects == len(packs) and 0.99 < stored / sum(packs) <= 1, (stored, packs))
        list(load.scan(node.bootstrap, "orders", [(0, RECORDS)] * PARTITIONS))
        for name in ("logsizebytes", "copybytes_total", "fetchbytes_total"):
            expect(name, BYTES <= of_orders(name) < 1.2 * BYTES, of_orders(name))
        expect("the sum of all topics", metric(node, f"{REMOTE}logsizebytes") == of_orders("logsizebytes"), "")
        expect("nothing lags", metric(node, f"{REMOTE}copylagbytes") == 0, page(node, "/metrics"))
        expect("uploads", (metric(node, 'ottla_tier_requests_total{kind="put"}') or 0) >= len(packs), "")
        until("a restore point", lambda: metric(node, "ottla_tier_restore_point_age_seconds") is not None)
        await_ready(node)

        (work / "bucket").rename(work / "away")
        (work / "bucket").write_text("no folder")
        tiered.fill(node.bootstrap, "orders")
        for name, words in (("tier_fails", "tiered storage requests are failing"),
                            ("tier_uploads_lag", "tiered storage uploads are lagging"),
                            ("tier_restore_point_old", "the tiered storage restore point is out of date")):
            await_condition(node, name, 200, words)
        expect("the lag in bytes", BYTES <= of_orders("copylagbytes") < 1.2 * BYTES, of_orders("copylagbytes"))
        expect("the lag in time", (metric(node, 'ottla_tier_upload_lag_seconds{topic="orders"}') or 0) >= 1, "")
        expect("errors", of_orders("copyerrors_total") and metric(node, "ottla_tier_failed_requests_total"), "")
        code, said = run(node.target.program, "status", "--bootstrap-server", node.bootstrap)
        expect("status", code == 3 and "Node 1 reports: tiered storage requests are failing" in said, said)
        said = run(node.target.program, "doctor", node.bootstrap)[1]
        expect("doctor", "condition    tiered storage uploads are lagging" in said, said)

        (work / "bucket").unlink()
        (work / "away").rename(work / "bucket")
        await_ready(node)
        until("the lag is gone", lambda: of_orders("copylagbytes") == 0 and of_orders("logsizebytes") >= 2 * BYTES)


def test_second_owner(work: Path) -> None:
    """A copy of a cluster that runs beside it gets the condition, or gives it to the first."""
    settings = tiered.tier_settings(work)
    with Broker(Target.from_env(), work, settings) as first:
        tiered.uploaded_topic(first.bootstrap, "orders")
        first.stop()
        second = Broker(Target.from_env(), work, settings, "copy")
        shutil.copytree(first.data, second.data, ignore=shutil.ignore_patterns("*.sock"))
        first.start()
        with second:
            series = 'ottla_health_condition{condition="tier_other_owner"}'
            (loser,) = until("one of them gives way", lambda: [it for it in (first, second) if metric(it, series)])
            await_condition(loser, "tier_other_owner", 200, "ottla.tier.take.over=")
