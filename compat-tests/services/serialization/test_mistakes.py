"""Input that is probably a mistake gets a warning, and a command reaches the cluster that its profile names."""

import json
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from shop import PAYMENT, Shop, record

from harness.waiting import until
from harness.web import Site, password


def test_warnings(shop: Shop) -> None:
    assert "did not exist and was created" in shop.ottla("produce", "typo", given="a").err
    said = shop.ottla("produce", "typo", "--json", given='{"key":"k","value":{"a":1}}').err
    assert said == "Stored 1 record in typo.\n"
    assert "pretty-printed" in shop.ottla("produce", "typo", given=json.dumps([{"id": 1}], indent=2)).err
    said = shop.ottla("produce", "typo", "--json", given='{"value":1,"timestamp":1770318840}').err
    assert "looks like seconds" in said
    shop.register("typo-value", PAYMENT)
    assert "Use --encode" in shop.ottla("produce", "typo", given='{"amount":1}').err
    assert "no effect" in shop.ottla("schemas", "list", "--url", shop.site.url("registry"), "--config", "other").err


@pytest.mark.parametrize(("theirs", "ours"), [("consistent_random", "crc32"), ("fnv1a", "fnv1a")])
def test_tombstones_follow_the_partitioner(shop: Shop, theirs: str, ours: str) -> None:
    keys = [f"key-{number}" for number in range(100)]
    for topic in (ours, f"{ours}-missed"):
        shop.create(topic, 6)
        shop.write(topic, [{"key": key, "value": "v"} for key in keys], theirs)
    said = shop.ottla("produce", f"{ours}-missed", "--tombstones", given="\n".join(keys)).err
    assert f"add --partitioner {ours}" in said
    said = shop.ottla("produce", ours, "--tombstones", "--partitioner", ours, given="\n".join(keys)).err
    assert "warning" not in said
    assert len({(message.key(), message.partition()) for message in shop.site.consume(ours)}) == 100


def test_times_as_the_console_prints_them(shop: Shop) -> None:
    shop.create("times")
    shop.write("times", [{"value": str(hour), "timestamp": 1_577_836_800_000 + hour * 3_600_000} for hour in range(3)])
    for time in ("2020-01-01 01:00:00", "2020-01-01 01:00:00.000 UTC"):
        assert shop.ottla("consume", "times", "--from", time, "--until", "end").out == "1\n2\n"


def test_a_partition_without_a_commit_is_not_caught_up(shop: Shop) -> None:
    shop.create("stuck", 2)
    shop.write("stuck", [{"value": "v", "partition": 0}] * 5 + [{"value": "v", "partition": 1}] * 5000)
    consumer = Consumer({**shop.site.kafka(), "group.id": "stuck", "enable.auto.commit": False})
    consumer.subscribe(["stuck"])
    until("the assignment", lambda: consumer.poll(0.1) is None and consumer.assignment())
    consumer.commit(offsets=[TopicPartition("stuck", 0, 5)], asynchronous=False)
    said = shop.ottla("groups", "describe", "stuck").out
    assert "Lag is unknown for 1 partition without a committed offset" in said and "is caught up" not in said
    (report,) = shop.ottla("groups", "describe", "stuck", "--json").lines
    assert [partition["end"] for partition in report["partitions"]] == [5, 5000]
    consumer.commit(offsets=[TopicPartition("stuck", 1, 5000)], asynchronous=False)
    assert "is caught up" in shop.ottla("groups", "describe", "stuck").out
    consumer.close()


def test_a_librdkafka_profile_selects_brokers_and_registry(work: Path) -> None:
    with Site(work, tls=True) as site:
        shop, profile = Shop(site), work / "staging.properties"
        lines = [f"metadata.broker.list={site.bootstrap}", "security.protocol=sasl_ssl", "sasl.mechanisms=PLAIN",
                 "sasl.username=admin", f"sasl.password={password('admin')} ", f"ssl.ca.location={site.authority}",
                 f"basic.auth.user.info=admin:{password('admin')}", f"schema.registry.url={site.url('registry')}"]
        profile.write_text("\r\n".join(lines), encoding="utf-16")
        for kind in ("int", "string"):
            (work / f"{kind}.avsc").write_text(record("Order", {"name": "id", "type": kind}))
        shop.ottla("schemas", "register", "orders-value", "int.avsc", profile=profile)
        assert site.registry().get("/subjects").ok() == ["orders-value"]
        said = shop.ottla("schemas", "check", "orders-value", "string.avsc", profile=profile, code=1).out
        assert "TYPE_MISMATCH" in said
        shop.ottla("produce", "orders", "--encode", given='{"id":7}', profile=profile)
        profile.write_text("\n".join(lines[:-1]))
        assert shop.ottla("consume", "orders", "--until", "end", "--decode", profile=profile).lines == [{"id": 7}]
        profile.write_text("\n".join(lines[:-2]))
        assert shop.ottla("consume", "orders", "--until", "end", "--decode", profile=profile).lines == [{"id": 7}]
        profile.write_text("\n".join([*lines[:-1], "schema.registry.url=https://127.0.0.1:1"]))
        other = ["--url", site.url("registry"), "--ca-file", site.authority]
        assert "--user" in shop.ottla("schemas", "list", *other, profile=profile, code=3).err, "the password was sent"


def test_errors_in_a_profile_name_their_line(work: Path) -> None:
    with Site(work, secured=True) as site:
        shop, profile = Shop(site), work / "staging.properties"
        clean = (f"# staging\nbootstrap.servers={site.bootstrap}\nsecurity.protocol=SASL_PLAINTEXT\n"
                 f"sasl.mechanisms=PLAIN\nsasl.username=admin\nsasl.password={password('admin')}\n")
        for old, new, said in (("SASL_PLAINTEXT", '"SASL_PLAINTEXT"', "(line 3)"), ("=PLAIN", "=PLAIN.", "(line 4)"),
                               ("servers=", "servers=x,", "(line 2)"), ("-secret", "-Secret", "are on line 6"),
                               ("sasl.username", "#", "line 6: sasl.password has no effect"),
                               ("security.protocol", "#", "line 5: sasl.username has no effect")):
            profile.write_text(clean.replace(old, new))
            assert said in shop.ottla("topics", profile=profile, code=1).err
        profile.write_text("")
        said = shop.ottla("schemas", "list", "--url", site.url("registry"), profile=profile, code=3).err
        assert "does not select a cluster" in said


def test_a_timestamp_may_have_a_blank_before_the_time(shop: Shop) -> None:
    shop.create("blank")
    shop.ottla("produce", "blank", "--json", given='{"value":"v","timestamp":"2020-01-01 01:00:00+01:00"}')
    assert [message.timestamp()[1] for message in shop.site.consume("blank")] == [1_577_836_800_000]


def test_a_scram_password_is_not_sent_in_clear_text(work: Path) -> None:
    """Without the key schemas, `erase` would report success and erase nothing."""
    with Site(work, secured=True) as site:
        shop, profile = Shop(site), work / "scram.properties"
        shop.register("people-key", '"string"')
        shop.ottla("produce", "people", "--encode", "-K", ":", given="alice:a\n")
        shop.ottla("users", "create", "admin", "--password", "scram-secret")
        profile.write_text(f"bootstrap.servers={site.bootstrap}\nsecurity.protocol=SASL_PLAINTEXT\n"
                           "sasl.mechanism=SCRAM-SHA-256\nsasl.username=admin\nsasl.password=scram-secret\n")
        said = shop.ottla("erase", "people", "--key", "alice", profile=profile, code=1).err
        assert "set basic.auth.user.info" in said and "Nothing was changed" in said, said
        assert shop.ottla("erase", "--list", "--json").lines == [[]]


def test_a_misspelled_field_is_reported(shop: Shop) -> None:
    shop.write("fields", [{"value": '{"n":1}'}, {"value": '{"n":2,"amount":5}'}])
    read = ("consume", "fields", "--until", "end", "--where")
    assert "no record has the field amuont in its value (checked 2 records)" in shop.ottla(*read, "amuont > 1").err
    assert "no record has the header trace" in shop.ottla(*read, "header.trace != 1").err
    assert shop.ottla(*read, "amount > 9").err == ""
    said = shop.ottla("consume", "fields", "--until", "end", "--csv", "--columns", "amount,totl").err
    assert "no printed record has the field totl in its value (checked 2 records)" in said and "amount" not in said


def test_numeric_keys_are_not_taken_for_schema_ids(shop: Shop) -> None:
    shop.create("longs")
    shop.write("longs", [{"key": (number << 24).to_bytes(8), "value": "v"} for number in range(1, 100)])
    read = shop.ottla("consume", "longs", "--until", "end", "--decode", "--json")
    assert len(read.lines) == 99 and read.err == ""
