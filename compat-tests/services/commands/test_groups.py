"""`ottla groups`. With `run.py --against kafka`, `groups_of_all_types` and `groups_seek` use the Admin API alone."""

import json
import os
import pty
import subprocess
from pathlib import Path
from typing import Any

from harness.site_groups import add_worker, commit, committed, consumer, fill, sharer, streamer
from harness.waiting import LIMIT_S, until
from harness.web import Site

HAS_FACTS = os.environ["OTTLA_TARGET"] != "kafka"


def described(site: Site, group: str) -> Any:
    """What `describe --json` prints."""
    return json.loads(site.ottla("groups", "describe", group, "--json"))


def rows(output: str) -> list[str]:
    """The lines of a table, with one space between the cells."""
    return [" ".join(line.split()) for line in output.splitlines()]


def test_groups_of_all_types(work: Path) -> None:
    """Each type is listed and described, refuses changes while it has a member, and takes them afterwards."""
    with Site(work) as site:
        assert site.ottla("groups") == ""
        fill(site, "orders")
        fill(site, "jobs", 1)
        for group in ("old", "new", "esc\x1b[2J"):
            commit(site, group, "orders", [4, 10])
        add_worker(site, "connect")
        with (consumer(site, "old", "orders"), consumer(site, "new", "orders", "consumer"),
              sharer(site, "queue", "jobs"), streamer(site, "app", "orders")):
            table = rows(site.ottla("groups"))
            starts = ["GROUP TYPE STATE MEMBERS LAG", "app streams Stable 1 -", "connect classic (connect) Stable 1 -",
                      r"esc\u{1b}[2J classic Empty 0 6", "new consumer Stable 1 6", "old classic Stable 1 6",
                      "queue share Stable 1"]
            assert [row[:len(start)] for row, start in zip(table, starts, strict=True)] == starts, table
            assert ("TREND" in table[0]) == HAS_FACTS, table
            listed = json.loads(site.ottla("groups", "list", "--topic", "jobs", "--json"))["groups"]
            assert [group["group"] for group in listed] == ["queue"], listed
            for group, assignment in (("old", "orders:0,1"), ("new", "orders:0,1"), ("app", "orders:0,1"),
                                      ("queue", "jobs:0"), ("connect", "")):
                assert [member["assignment"] for member in described(site, group)["assignments"]] == [assignment], group
                for change in (("seek", group, "--to", "earliest"), ("delete", group)):
                    assert "has 1 member. Stop its consumers" in site.ottla("groups", *change, "--yes", code=1)
            text = site.ottla("groups", "describe", "old")
            assert "The group is 6 offsets" in text and any(row.startswith("orders 0 4 10 6 ") for row in rows(text))
            assert ("Recent rebalances" in text) == HAS_FACTS, text
            assert "Kafka Connect cluster has 1 worker" in site.ottla("groups", "describe", "connect")
            said = site.ottla("groups", "delete", "old", "--topic", "orders", "--yes", code=1)
            assert "a member is subscribed" in said
        for group, topic in (("old", "orders"), ("new", "orders"), ("app", "orders"), ("queue", "jobs")):
            until(f"{group} is empty", lambda: described(site, group)["members"] == 0)  # noqa: B023
            kind = described(site, group)["group_type"]
            site.ottla("groups", "seek", group, "--to", "3", "--topic", topic, "--yes")
            after = described(site, group)
            assert (after["group_type"], {one["committed"] for one in after["partitions"]}) == (kind, {3}), after
            site.ottla("groups", "delete", group, "--topic", topic, "--yes")
            assert described(site, group)["partitions"] == []
            site.ottla("groups", "delete", group, "--yes")
            assert f"group {group} does not exist" in site.ottla("groups", "describe", group, code=1)


def test_groups_seek(work: Path) -> None:
    """Every target and scope; nothing changes without a yes, or after the group has moved."""
    with Site(work) as site:
        fill(site, "orders")
        commit(site, "g", "orders", [4, 8])
        commit(site, "other", "orders", [7])
        shown = site.ottla("groups", "seek", "g", "--shift-by", "3", "--dry-run")
        assert rows(shown)[1:3] == ["orders 0 4 7 +3 3", "orders 1 8 10 +2 0 limited to the log end offset"], shown
        for words, why in (
                ("g --to earliest", "Add --yes"), ("g --to soon --yes", "--to soon: expected"),
                ("g --to 1 --topic missing --yes", "Topic missing does not exist"),
                ("g --to 1 --topic orders:1,2 --yes", "Partition not found: orders-2"),
                ("typo --to 1 --yes", "does not exist or has no committed offsets"),
                ("g --to-group typo --yes", "Group typo has no committed offsets"),
                ("other --shift-by 1 --topic orders --yes", "no committed offset to shift in orders-1")):
            assert why in site.ottla("groups", "seek", *words.split(), code=1), words
        assert "--to" in site.ottla("groups", "seek", "g", code=2)
        assert "Add --yes" in site.ottla("groups", "delete", "g", code=1)
        assert "nothing was changed" in answered(site, "n", None)
        assert committed(site, "g", "orders") == [4, 8]
        assert "changed since the preview" in answered(site, "y", [5, 8])
        assert committed(site, "g", "orders") == [5, 8]
        for words, expected in (
                ("--to earliest", [0, 0]), ("--to latest --topic orders:1", [0, 10]), ("--shift-by -2", [0, 8]),
                ("--to 2026-01-01T00:00:03Z", [3, 3]), ("--to-group other", [7, 3]), ("--to -1s", [10, 10]),
                ("--to 6", [6, 6])):
            done = json.loads(site.ottla("groups", "seek", "g", *words.split(), "--yes", "--json"))
            assert done["applied"] and committed(site, "g", "orders") == expected, (words, done)
        assert "will be created" in site.ottla("groups", "seek", "copy", "--to-group", "g", "--yes")
        assert committed(site, "copy", "orders") == [6, 6]


def answered(site: Site, answer: str, meanwhile: list[int] | None) -> str:
    """Answers the question of a seek on a terminal, perhaps after a commit. Returns the error that must follow."""
    keyboard, terminal = pty.openpty()
    command = [os.environ["OTTLA_BIN"], "groups", "seek", "g", "--to", "0", "--bootstrap-server", site.bootstrap]
    with subprocess.Popen(command, stdin=terminal, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        assert process.stderr and process.stderr.read(5) == b"Reset"
        if meanwhile:
            commit(site, "g", "orders", meanwhile)
        os.write(keyboard, f"{answer}\n".encode())
        said = process.stderr.read().decode()
        assert process.wait(LIMIT_S) == 1 and site.bootstrap in said, said
    os.close(keyboard)
    os.close(terminal)
    return said


def test_groups_rights(work: Path) -> None:
    """A refusal is never a success, and a reset that was made in part says so."""
    with Site(work, secured=True) as site:
        for topic in ("open", "closed"):
            fill(site, topic, 1)
            commit(site, "g", topic, [5])
        assert site.ottla("groups", user="nobody") == ""
        assert "GROUP_AUTHORIZATION_FAILED" in site.ottla("groups", "describe", "g", user="nobody", code=1)
        assert "GROUP_AUTHORIZATION_FAILED" in site.ottla("groups", "delete", "g", "--yes", user="reader", code=1)
        site.allow("nobody", "READ", "GROUP", "g")
        site.allow("nobody", "READ", "TOPIC", "open")
        site.allow("nobody", "DESCRIBE", "TOPIC", "closed")
        said = site.ottla("groups", "seek", "g", "--to", "earliest", "--yes", user="nobody", code=1)
        assert "rejected the change for closed-0" in said and "offsets of 1 other partition" in said, said
        assert [committed(site, "g", topic, 1) for topic in ("open", "closed")] == [[0], [5]]
