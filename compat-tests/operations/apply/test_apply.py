"""`ottla apply` and `ottla export-config` on one secured node."""

import json
import re
import time
from pathlib import Path

from applying import FILES, MONEY, ORDER, ottla, plan, read, run, state, write

from harness.web import Site

MANUAL = Path(__file__).parents[3] / "docs" / "operate" / "apply.md"
ALTER = {"principal": "User:reader", "operation": "alter", "resource_type": "cluster"}


def test_second_run(site: Site, work: Path) -> None:
    files = write(work / "files", FILES)
    before = state(site)
    planned = plan(site, files)
    assert {change["kind"] for change in planned["changes"]} == {
        "topic", "records", "group", "subject", "acl", "quota", "policy"}
    assert (planned["warnings"], planned["applied"], state(site)) == ([], False, before)
    assert f"Applied {len(planned['changes'])} changes." in run(site, "apply", files)
    assert plan(site, files, code=0)["changes"] == []
    assert run(site, "apply", files).endswith("No changes.\n")
    assert site.ottla("consume", "orders", "--until", "end", "--decode") == '{"total":{"cents":250}}\n'
    assert "o-1" in site.ottla("consume", "orders", "--until", "end", "--json", user="nobody"), "a member may read"

    exported = state(site)
    assert exported["orders.properties"] == (
        "partitions=3\nreplication.factor=1\nmin.cleanable.dirty.ratio=0.5\nretention.ms=604800000\n")
    assert json.loads(exported["quotas.json"]) == [
        {"entity": {"user": "billing", "client-id": None}, "key": "producer_byte_rate", "value": 2e6}]
    copy = write(work / "copy", exported)
    assert plan(site, copy, "--prune", code=0)["unmanaged"] == []
    with Site(work / "other", secured=True) as other:
        other.await_registry()
        run(other, "apply", copy)
        assert state(other) == exported


def test_changes(site: Site, work: Path) -> None:
    """A policy is relaxed and a delay target grows in the run that depends on both."""
    files = write(work / "files", FILES)
    run(site, "apply", files, "--skip", "records")
    assert site.ottla("consume", "orders", "--until", "end") == ""
    currency = {"name": "currency", "type": "string", "default": "EUR"}
    write(files, {"policies.json": FILES["policies.json"].replace("50", "60"),
                  "orders.properties": "partitions=60\nretention.ms=8d\n",
                  "later.properties": "partitions=60\nottla.delay.target=orders\n",
                  "retry.properties": "partitions=60\nottla.delay.target=orders\n",
                  "shop%2Fmoney.avsc": json.dumps({**MONEY, "fields": [*MONEY["fields"], currency]})})
    printed = run(site, "apply", files)
    assert "update topic orders (partitions: 3 -> 60; retention.ms: 604800000 -> 691200000)" in printed
    assert "update subject orders-value (new version)" in printed and "warning" not in printed
    assert '"currency":"EUR"' in site.ottla("consume", "orders", "--until", "end", "--decode")
    kept = [change for change in plan(site, files, code=0)["unmanaged"] if change["name"] == "orders"]
    assert [change["details"] for change in kept] == [["min.cleanable.dirty.ratio=0.5"]]


def test_invalid_file(site: Site, work: Path) -> None:
    """Each file is the only fault in a directory that would otherwise change every kind of resource."""
    before = state(site)
    for number, (name, text, code, line) in enumerate([
        ("z.properties", "partitions=2\nretension.ms=1", 1, 2),
        ("z.properties", "\n\nretention.ms=soon", 1, 3),
        ("z.properties", "\nreplication.factor=2", 1, 2),
        ("z.properties", "partitions=0", 2, 1),
        ("z.properties", "\npartitions=51", 1, 2),
        ("z.properties", "partitions=2\nottla.delay.target=orders", 1, 2),
        ("orders.properties", "partitions=3\nottla.delay.target=later", 1, 2),
        ("orders.jsonl", FILES["orders.jsonl"] + '{"value": {"total": "many"}}', 1, 2),
        ("z.jsonl", '{"value": "v"}\n{"value": "v", "partition": 1}', 1, 2),
        ("z.txt", "v\n" + "v" * 2_000_000, 1, 2),
        ("z.avsc", '{\n"type": "string",,}', 1, 2),
        ("groups/z.properties", "\nshare.record.lock.duration.ms=1h", 1, 2),
        ("acls.json", '[\n{"principal": "User:a", "operation": "read", "resource_type": "topic"}]', 2, 2),
        ("quotas.json", '[\n\n{"entity": {"ip": "::1"}, "key": "connection_creation_rate", "value": 0.5}]', 1, 3),
        ("policies.json", '[\n{"name": "p", "topics": ["("]}]', 2, 2),
        ("subjects.json", '[\n{"subject": "typo", "compatibility": "NONE"}]', 2, 2),
    ]):
        printed = run(site, "apply", write(work / f"files-{number}", {**FILES, name: text}), code=code)
        assert re.search(rf"/{name}: .*line {line}\b", printed), printed
    assert "internal topic" in run(site, "apply", write(work / "own", {"_schemas.properties": ""}), code=1)
    assert state(site) == before


def test_rejected_records(site: Site, work: Path) -> None:
    """The settings come from the broker, a file, an existing topic, or a delay target."""
    site.ottla("topics", "create", "state", "--config", "cleanup.policy=compact")
    before = state(site)
    future_ms = int((time.time() + 40 * 86_400) * 1000)
    delay = "ottla.delay.target=state"
    cases: list[tuple[str, str, dict[str, object], str]] = [
        ("t", "", {"timestamp": future_ms}, "message.timestamp.after.max.ms=3600000"),
        ("state", "", {"timestamp": future_ms}, "message.timestamp.after.max.ms=3600000"),
        ("t", "message.timestamp.before.max.ms=1d", {"timestamp": 1500000000000}, "too far in the past"),
        ("t", "max.message.bytes=200", {"headers": {"h": "v" * 200}}, "max.message.bytes=200"),
        ("state", "", {"key": None}, "has no key"),
        ("t", delay, {"key": None}, "the target of this delay topic is compacted"),
        ("t", delay, {"headers": {"ottla.deliver.at": "soon"}}, "Invalid header ottla.deliver.at"),
        ("t", delay, {"headers": {"ottla.deliver.at": str(future_ms)}}, "ottla.delay.max.ms"),
    ]
    for number, (topic, settings, record, said) in enumerate(cases):
        lines = "\n".join(json.dumps({"key": "k", "value": "v", **it}) for it in ({}, record))
        files = write(work / f"files-{number}", {f"{topic}.properties": settings, f"{topic}.jsonl": lines})
        for flags in (["--dry-run"], []):
            printed = run(site, "apply", files, *flags, code=1)
            assert re.search(rf"/{topic}.jsonl: line 2: .*{said}.*\nNothing was changed", printed), printed
    assert state(site) == before
    emptied = write(work / "pruned", {"state.txt": "no key"})
    assert "create records state" in run(site, "apply", emptied, "--dry-run", "--prune=settings", code=3)
    future = json.dumps({"value": "v", "timestamp": future_ms})
    run(site, "apply", write(work / "valid", {
        "a.properties": "message.timestamp.type=LogAppendTime", "a.jsonl": future,
        "b.properties": "message.timestamp.after.max.ms=50d", "b.jsonl": future, "c.properties": delay,
        "c.jsonl": json.dumps({"key": "k", "value": "v", "headers": {"ottla.deliver.at": "1500000000000"}})}))


def test_partial_load(site: Site, work: Path) -> None:
    """This user cannot read the broker's size limit, so only the broker finds the second record too large."""
    site.allow("nobody", "CREATE DESCRIBE DESCRIBE_CONFIGS WRITE", "TOPIC")
    files = write(work / "files", {"t.txt": "v\n" + "v" * 2_000_000})
    printed = run(site, "apply", files, code=1, user="nobody")
    assert "not checked against the broker's defaults" in printed
    assert "Delete the topic" in printed and "run the command again" not in printed
    assert "has received only 1. To load the file, delete the topic first" in run(site, "apply", files)


def test_topic_older_than_its_policy(site: Site, work: Path) -> None:
    run(site, "apply", write(work / "files", {"orders.properties": "partitions=3"}))
    site.ottla("policies", "create", "late", "--topics", "orders", "--partitions", "..2")
    exported = state(site)
    copy = write(work / "copy", exported)
    with Site(work / "other", secured=True) as other:
        other.await_registry()
        assert "Correct the file, or run `ottla apply` with `--skip policies`" in run(other, "apply", copy, code=1)
        run(other, "apply", copy, "--skip", "policies")
        run(other, "apply", copy)
        assert state(other) == exported


def test_paused_delivery(site: Site, work: Path) -> None:
    files = write(work / "files", {"later.properties": "ottla.delay.target=orders", "orders.properties": ""})
    run(site, "apply", files)
    site.ottla("topics", "pause-delivery", "later")
    assert "topic later is paused" in plan(site, files, "--prune=settings", code=0)["warnings"][0]
    assert "the pause was not exported" in run(site, "export-config", work / "copy")
    site.ottla("topics", "resume-delivery", "later")
    assert plan(site, files, "--prune=settings", code=0)["warnings"] == []


def test_conflicts(site: Site, work: Path) -> None:
    run(site, "apply", write(work / "files", FILES))
    before = state(site)
    for name, text, said in [
        ("dlq.orders.properties", "replication.factor=2", "line 1: topic dlq.orders has replication factor 1, not 2"),
        ("orders.properties", "partitions=2", "line 1: topic orders has 3 partitions, which cannot be reduced"),
        ("orders-value.avsc", json.dumps({**ORDER, "fields": [{"name": "id", "type": "int"}]}), "is incompatible"),
    ]:
        files = write(work / name, {**FILES, name: text, "new.properties": ""})
        assert [said in conflict for conflict in plan(site, files)["conflicts"]] == [True]
        assert "nothing was changed" in run(site, "apply", files, code=1)
    stricter = {"subjects.json": '[{"subject": "shop/money", "compatibility": "FULL"}]',
                "shop%2Fmoney.avsc": json.dumps({**MONEY, "fields": []})}
    assert "is incompatible" in run(site, "apply", write(work / "stricter", stricter), code=1)
    assert state(site) == before
    run(site, "apply", write(work / "later", {"shop%2Fmoney.avsc": stricter["shop%2Fmoney.avsc"]}))
    assert "has a later version" in plan(site, work / "files")["conflicts"][0]


def test_files_as_windows_saves_them(site: Site, work: Path) -> None:
    expected = plan(site, write(work / "plain", FILES))
    for encoding in ("utf-8-sig", "utf-16"):
        for name, text in FILES.items():
            spread = json.dumps(json.loads(text), indent=2) if name.endswith(".json") else text
            (write(work / encoding, {name: ""}) / name).write_text(spread, encoding, newline="\r\n")
        assert plan(site, work / encoding) == expected


def test_deleting_records(site: Site, work: Path) -> None:
    files = write(work / "files", {"t.properties": "retention.ms=-1"})
    run(site, "apply", files)
    site.ottla("produce", "t", "--key", "k", given=b"v")
    before = state(site)
    for text, flags in [("retention.ms=30d", []), ("retention.bytes=1", []), ("cleanup.policy=compact", []),
                        ("", ["--prune=settings"])]:
        write(files, {"t.properties": text})
        assert [change["deletes_records"] for change in plan(site, files, *flags)["changes"]] == [True], text
        assert "--delete-records=t" in run(site, "apply", files, *flags, "--yes", "--delete-records", "u", code=1)
    assert "--yes" in run(site, "apply", files, "--prune=settings", "--delete-records", "t", code=1)
    assert state(site) == before
    run(site, "apply", files, "--prune=settings", "--delete-records", "t", "--yes")
    assert "retention.ms" not in state(site)["t.properties"]
    run(site, "apply", write(files, {"c.properties": "cleanup.policy=compact\nmin.compaction.lag.ms=30d"}))
    write(files, {"c.properties": "cleanup.policy=compact\nmin.compaction.lag.ms=0"})
    assert "--delete-records=c" in run(site, "apply", files, code=1)


def test_settings_that_are_never_pruned(work: Path) -> None:
    """The controller sets ottla.encrypt, and loading the records sets retention.ms."""
    (work / "root.key").write_text(ottla("encryption", "new-root-key").stdout)
    (work / "root.key").chmod(0o600)
    settings = {"ottla.encrypt": "true", "ottla.encryption.root.key": f"file:{work}/root.key",
                "ottla.registry.topic": "schemas"}
    with Site(work, settings=settings) as site:
        site.await_registry()
        files = write(work / "files", {"t.jsonl": '{"timestamp": 1500000000000, "value": "v"}', "s.avsc": '"int"'})
        run(site, "apply", files)
        exported = state(site)
        assert exported["t.properties"].endswith("ottla.encrypt=true\nretention.ms=-1\n")
        assert "schemas.properties" not in exported
        plan(site, files, "--prune", "--skip", "records", code=0)


def test_prune(site: Site, work: Path) -> None:
    original = state(site)
    run(site, "apply", write(work / "all", FILES))
    site.ottla("topics", "create", "_private", "app-changelog")
    before = state(site)
    (work / "empty").mkdir()
    assert "has no seed files" in run(site, "apply", work / "empty", "--prune", "--yes", code=2)
    wrong = write(work / "wrong", {"todo.txt": "buy milk", "groups/.gitkeep": ""})
    assert "the topic has up to 1 record" in run(site, "apply", wrong, "--prune", "--yes", code=1)
    assert {change["kind"] for change in plan(site, wrong, "--prune")["changes"]} == {"topic", "records"}
    assert state(site) == before

    files = write(work / "few", {**original, "orders.properties": "", "groups/g.properties": "", "policies.json": "[]"})
    assert run(site, "apply", files).endswith("No changes.\n") and state(site) == before
    flags = ("--prune=topics,groups,acls,quotas,policies", "--exclude", ".*-changelog")
    run(site, "apply", files, *flags, "--delete-records=later,dlq.orders", "--yes")
    after = state(site, "--skip", "schemas", "--exclude", "app-.*")
    assert after == {**original, "orders.properties": before["orders.properties"]}
    assert {"_private", "_schemas", "app-changelog"} <= set(site.admin().list_topics(timeout=30).topics)
    plan(site, files, *flags, code=0)


def test_lockout(site: Site, work: Path) -> None:
    others = json.loads(state(site)["acls.json"])
    files = write(work / "files", {"acls.json": json.dumps([*others, ALTER])})
    assert "Alter permission" in run(site, "apply", files, code=1, user="reader")
    run(site, "apply", files)
    for acls in (others, [*others, ALTER, {**ALTER, "principal": "User:*", "permission": "deny"}]):
        write(files, {"acls.json": json.dumps(acls)})
        assert "could lock you out" in run(site, "apply", files, "--prune", "--yes", code=1, user="reader")
        assert plan(site, files, "--prune")["conflicts"] == [], "a super user cannot be locked out"
    site.allow("broker", "CLUSTER_ACTION", "CLUSTER")
    assert "User:broker would lose ClusterAction" in plan(site, files, "--prune")["conflicts"][0]
    run(site, "apply", files, "--allow-lockout", user="reader")
    assert '"DENY"' in state(site)["acls.json"]


def test_missing_permissions(site: Site, work: Path) -> None:
    files = write(work / "files", {"t.properties": "", "quotas.json": FILES["quotas.json"]})
    assert "not validated" in plan(site, files, user="reader")["warnings"][0]
    assert "Nothing was changed" in run(site, "apply", files, code=1, user="reader")
    assert "cannot describe topic t" in run(site, "apply", files, "--dry-run", code=1, user="nobody")
    run(site, "apply", files)
    site.ottla("topics", "create", "secret")
    site.ottla("acls", "add", "--principal", "User:reader", "--deny", "--operation", "all", "--topic", "secret")
    for words in (["apply", str(files), "--dry-run", "--prune"], ["export-config", str(work / "partial")]):
        assert "incomplete" in run(site, *words, code=1, user="reader")
    assert not (work / "partial").exists()
    assert "exists" in run(site, "export-config", files, code=1) and len(read(files)) == 2


def test_attempt_after_a_failure(site: Site, work: Path) -> None:
    """No validation tells that this user may not write, so the first run fails after it has created the topics."""
    site.allow("nobody", "CREATE DESCRIBE DESCRIBE_CONFIGS", "TOPIC")
    site.allow("nobody", "WRITE", "TOPIC", "a")
    files = write(work / "files", {"a.txt": "1\n2\n", "b.txt": "3\n"})
    assert "run the command again" in run(site, "apply", files, code=1, user="nobody")
    assert [(change["kind"], change["name"]) for change in plan(site, files)["changes"]] == [("records", "b")]
    run(site, "apply", files)
    assert [site.ottla("consume", topic, "--until", "end") for topic in "ab"] == ["1\n2\n", "3\n"]
    assert "has received only 2" in plan(site, write(files, {"a.txt": "1\n2\n3\n"}), code=0)["warnings"][0]


def test_warnings(site: Site, work: Path) -> None:
    files = write(work / "files", {
        "later.properties": "ottla.delay.target=mial", "schemas/t.avsc": "", "old.properties": "retention.ms=1d",
        "old.jsonl": '{"timestamp": 1500000000000, "value": "v"}',
        "groups/g.properties": "errors.deadletterqueue.topic.name=dlq.typo"})
    warnings = "\n".join(plan(site, files)["warnings"])
    assert [it for it in ("mial", "dlq.typo", "schemas: ignored", "old.jsonl: line 1") if it not in warnings] == []


def test_another_registry(site: Site, work: Path) -> None:
    with Site(work / "other") as other:
        other.await_registry()
        url = ("--registry-url", other.url("registry"))
        run(site, "apply", write(work / "files", {"s.avsc": '"int"'}), *url)
        assert "s.avsc" not in state(site) and state(site, *url)["s.avsc"] == '"int"\n'


def test_manual(site: Site, work: Path) -> None:
    """The JSON files in the manual's table."""
    examples = dict(re.findall(r"(?m)^\| `(\w+\.json)` .*?`(\[\{.*?\}\])`", MANUAL.read_text()))
    assert len(examples) == 4
    files = write(work / "files", {**examples, "orders-value.avsc": json.dumps(ORDER), "money.avsc": json.dumps(MONEY)})
    run(site, "apply", files)
    plan(site, files, code=0)
