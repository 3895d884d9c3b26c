"""`consume --where` and `--latest`, `get`, keys with schemas, and docs/develop/querying.md as it is printed."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.serialization import MessageField, SerializationContext
from shop import Shop, record

from harness.waiting import LIMIT_S

PAGE = Path(__file__).resolve().parents[3] / "docs" / "develop" / "querying.md"


def test_where_counts_matches_and_commits_past_the_others(shop: Shop) -> None:
    shop.write("numbers", [{"key": f"k{n}", "value": json.dumps({"n": n}), "headers": {"odd": str(n % 2)}}
                           for n in range(100)])
    odd = ["--where", "n >= 10", "--where", "header.odd = 1"]
    in_group = ["consume", "numbers", "--group", "odd", "--from-beginning", *odd, "-n", 2]
    assert shop.ottla(*in_group).lines == [{"n": 11}, {"n": 13}]
    assert shop.ottla(*in_group).lines == [{"n": 15}, {"n": 17}]
    assert shop.ottla("consume", "numbers", "--until", "end", "--where", "key ~ ^k9.$", "-n", 1).lines == [{"n": 90}]


def test_latest_and_get_ignore_aborted_and_deleted_records(shop: Shop) -> None:
    shop.create("table", 12)
    shop.write("table", [{"key": f"k{n % 50}", "value": str(n)} for n in range(5000)] + [{"key": "k0", "value": None}])
    producer = Producer({**shop.site.kafka(), "transactional.id": "aborts"})
    producer.init_transactions(LIMIT_S)
    producer.begin_transaction()
    producer.produce("table", key="k1", value="aborted")
    producer.flush(LIMIT_S)
    producer.abort_transaction(LIMIT_S)
    latest = shop.ottla("consume", "table", "--latest", "--keys", "--separator", "=").out.split()
    assert sorted(latest) == sorted(f"k{n}={4950 + n}" for n in range(1, 50))
    assert shop.ottla("consume", "table", "--latest", "--where", "value < 4952").out == "4951\n"
    found = shop.ottla("get", "table", "k1")
    assert found.out == "4951\n" and "searched only" in found.err
    assert "deleted" in shop.ottla("get", "table", "k0", code=3).err
    assert "searched 12 partitions" in shop.ottla("get", "table", "k50", code=3).err
    for partition in range(12):
        shop.write("table", [{"key": f"custom-{partition}", "value": "found", "partition": partition}]
                   + [{"key": "filler", "value": "", "partition": partition}] * 1500)
    assert {shop.ottla("get", "table", f"custom-{partition}").out for partition in range(12)} == {"found\n"}


def test_keys_with_schemas(shop: Shop) -> None:
    """`keys`, `get` and `erase` know a key under every version of its subject."""
    shop.create("orders", 4)
    name, of_key = {"name": "id", "type": "string"}, SerializationContext("orders", MessageField.KEY)
    versions = [record("Key", dict(name)), record("Key", dict(name), {"name": "shop", "type": "int", "default": 1})]
    shop.write("orders", [{"key": shop.avro(schema)({"id": key}, of_key), "value": f"{key} v{version}",
                           "timestamp": 1_700_000_000_000 + version}
                          for version, schema in enumerate(versions) for key in ("o-7", "o-8") for _ in range(20)])
    assert '{"id":"o-7","shop":1}' in shop.ottla("keys", "orders").out
    assert shop.ottla("get", "orders", '{"id": "o-7"}').out == "o-7 v1\n"
    erased = shop.ottla("erase", "--topic", "orders", "--key", '{"id":"o-7"}', "--timeout", "2m")
    assert "warning" not in erased.err
    (job,) = shop.ottla("erase", "--list", "--json").lines[0]
    assert "warning" not in shop.ottla("erase", "--order", job["order"]["id"]).err
    assert set(shop.ottla("consume", "orders", "--until", "end").out.splitlines()) == {"o-8 v0", "o-8 v1"}
    shop.register("names-key", '"string"')
    shop.ottla("produce", "names", "--encode", "-K", ":", given="order-7:a\n8:b\n")
    assert [message.key()[5:] for message in shop.site.consume("names")] == [b"\x0eorder-7", b"\x028"]
    shop.ottla("erase", "--topic", "names", "--key", "order-7")
    assert shop.ottla("consume", "names", "--until", "end", "--decode", "--keys").out == '"8"\tb\n'


def test_the_manual(shop: Shop, tmp_path: Path) -> None:
    """Each `bash` block prints the `text` block that follows it."""
    (tmp_path / "ottla").symlink_to(os.environ["OTTLA_BIN"])
    profile = tmp_path / "shop.properties"
    profile.write_text(f"bootstrap.servers={shop.site.bootstrap}\nschema.registry.url={shop.site.url('registry')}\n")
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
    env = {**os.environ, "PATH": path, "OTTLA_PROFILE": str(profile)}
    blocks = re.findall(r"(?s)```bash\n(.*?)```(?:\s*```text\n(.*?)```)?", PAGE.read_text())
    assert sum(bool(expected) for _, expected in blocks) >= 5
    for script, expected in blocks:
        ended = subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=tmp_path, env=env, text=True,
                               capture_output=True, timeout=LIMIT_S, check=False)
        assert ended.returncode == 0, f"{script}\n{ended.stderr}"
        assert not expected or ended.stdout == expected, script


def test_partial_results_are_announced(shop: Shop) -> None:
    shop.create("partial")
    for doc in ("first", "second"):
        shop.register("partial-key", record("Key", {"name": "id", "type": "long", "doc": doc}))
        shop.ottla("produce", "partial", "--json", "--encode", given='{"key":{"id":1},"value":"v"}')
    assert "several schemas" in shop.ottla("consume", "partial", "--latest").err
    assert "open transaction" not in shop.ottla("get", "partial", '{"id":1}').err
    producer = Producer({**shop.site.kafka(), "transactional.id": "partial"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("partial", "uncommitted")
    producer.flush()
    for words in (("get", "partial", '{"id":1}'), ("consume", "partial", "--latest")):
        assert "open transaction hides the newest records of 1 partition" in shop.ottla(*words).err
    producer.abort_transaction()


def test_keys_whose_schema_belongs_to_another_subject(shop: Shop) -> None:
    """A copied topic keeps the schema IDs of its original."""
    key = shop.avro(record("Key", {"name": "id", "type": "string"}))
    of_key = SerializationContext("original", MessageField.KEY)
    shop.write("copy", [{"key": key({"id": name}, of_key), "value": name} for name in ("alice", "bob")])
    assert shop.ottla("get", "copy", '{"id":"alice"}').out == "alice\n"
    shop.register("copy-key", record("Key", {"name": "id", "type": "string", "doc": "Another schema ID."}))
    receipt = shop.ottla("erase", "copy", "--key", '{"id":"alice"}', "--json").lines[0]
    assert shop.ottla("consume", "copy", "--until", "end").out == "bob\n"
    assert "keys without one" in shop.ottla("produce", "copy", "--key", "bob", given="plain").err

    other = shop.site.work / f"erasure-copy-{receipt['order']['id']}.json"
    other.write_text(json.dumps({**receipt, "cluster_id": "other"}))
    assert f"-{receipt['cluster_id']}.json" in shop.ottla("erase", "--order", receipt["order"]["id"]).err
    assert json.loads(other.read_text())["cluster_id"] == "other"

    shop.write("foreign", [{"key": b"\0\0\1\0\0\x0aalice", "value": "v"}])
    for words in (("get", "foreign", "alice"), ("erase", "foreign", "--key", "alice")):
        assert "schema 65536, which cannot be loaded" in shop.ottla(*words, code=1).err
