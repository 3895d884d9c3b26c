"""A paused delivery, and the requests that must not end a delivery or take its group."""

import json
from contextlib import closing

import pytest
from confluent_kafka import KafkaError, KafkaException, ShareConsumer
from delayed import TARGET, WEEK_MS, Reader, await_waiting, create, error_of, now_ms, overview, pair, produce, record

from harness import admin_requests
from harness.raw_client import RawClient
from harness.waiting import until
from harness.web import Site

GROUP, PAUSED = "__ottla_delay.later", "ottla.delay.paused"
EXPIRING = {"retention.ms": "1", "segment.ms": "1"}


def start_of(site: Site, topic: str) -> int:
    return int(json.loads(site.ottla("topics", "describe", topic, "--json"))["partitions"][0]["start"])


def await_retention(site: Site) -> None:
    create(site, "plain", EXPIRING)
    assert produce(site, [record("expires")], "plain") == []
    until("retention has run", lambda: start_of(site, "plain") == 1)


def replace_settings(site: Site, settings: dict[str, str]) -> None:
    """AlterConfigs, which removes the settings that it does not name."""
    configs = [{"name": name, "value": value} for name, value in settings.items()]
    resources = [{"resource_type": 2, "resource_name": "later", "configs": configs}]
    (result,) = RawClient(site.bootstrap).call("AlterConfigs", 0, resources=resources, validate_only=False)["responses"]
    assert not result["error_code"], result


def test_a_pause_keeps_records_and_progress(site: Site) -> None:
    """A policy forbids unlimited retention, and the broker restarts during the pause."""
    pair(site, EXPIRING)
    site.ottla("policies", "create", "retention", "--topics", ".*", "--range", "retention.ms=..30d")
    assert produce(site, [record("waits", now_ms() + WEEK_MS), record("before", 0)]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["before"]
        assert "not a delay topic" in site.ottla("topics", "pause-delivery", "orders", code=1)
        assert json.loads(site.ottla("topics", "pause-delivery", "later", "--json"))["paused"]
        assert overview(site)["paused"] and "is paused" in site.ottla("topics", "describe", "later")
        assert produce(site, [record("during", 0)]) == []
        assert error_of(site.admin().delete_consumer_groups([GROUP])).code() == KafkaError.GROUP_AUTHORIZATION_FAILED
        site.node().kill()
        site.node().start()
        await_retention(site)
        assert await_waiting(site, 2)["problems"] == [] and start_of(site, "later") == 0
        assert reader.values(1) == ["before"]
        site.ottla("topics", "resume-delivery", "later")
        assert reader.values(2) == ["before", "during"]


def test_a_pause_ends_with_the_delivery(site: Site) -> None:
    pair(site, {})
    site.ottla("topics", "pause-delivery", "later")
    site.ottla("configs", "delete", "--topic", "later", TARGET)
    assert PAUSED not in admin_requests.own_settings(site.bootstrap, "later")


def test_a_lower_delay_does_not_release_records_of_a_pause(site: Site) -> None:
    pair(site, {"ottla.delay.ms": str(WEEK_MS)})
    site.ottla("topics", "pause-delivery", "later")
    assert produce(site, [record("next week")]) == []
    until("the due time", lambda: overview(site).get("next_due_ms"))
    site.ottla("configs", "set", "--topic", "later", "ottla.delay.ms=0")
    site.ottla("topics", "resume-delivery", "later")
    assert produce(site, [record("now")]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["now"]


def test_alter_configs_keeps_an_omitted_target(site: Site) -> None:
    delay = {TARGET: "orders", "ottla.delay.ms": str(WEEK_MS)}
    pair(site, delay)
    assert produce(site, [record("next week")]) == []
    replace_settings(site, EXPIRING)
    await_retention(site)
    assert start_of(site, "later") == 0 and admin_requests.own_settings(site.bootstrap, "later") == delay | EXPIRING
    site.ottla("topics", "pause-delivery", "later")
    replace_settings(site, {TARGET: "orders"})
    assert admin_requests.own_settings(site.bootstrap, "later") == {TARGET: "orders", PAUSED: "true"}
    replace_settings(site, {TARGET: ""})
    until("the delivery has ended", lambda: overview(site) == {})


def test_a_share_group_cannot_take_the_name_of_the_progress_group(site: Site) -> None:
    create(site, "orders")
    create(site, "later")
    assert produce(site, [record("direct")], "orders") == []
    site.ottla("configs", "set", "--group", GROUP, "share.auto.offset.reset=earliest")
    with closing(ShareConsumer({**site.kafka(), "group.id": GROUP, "log_level": 0})) as consumer:
        consumer.subscribe(["orders"])
        with pytest.raises(KafkaException, match="GROUP_AUTHORIZATION_FAILED"):
            until("a record", lambda: consumer.poll(0.1))
    site.ottla("configs", "set", "--topic", "later", f"{TARGET}=orders")
    assert produce(site, [record("due", 0)]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(2) == ["direct", "due"]
