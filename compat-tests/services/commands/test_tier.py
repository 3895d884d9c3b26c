"""What `ottla status` shows of the tier and of encryption."""

import json
from pathlib import Path

from harness import load, tiered
from harness.tiered import PARTITIONS, RECORD_BYTES, RECORDS
from harness.waiting import until
from harness.web import Site


def row(said: str, first: str) -> list[str]:
    """The words of the last line that begins with this one."""
    return [words for words in map(str.split, said.splitlines()) if words[:1] == [first]][-1]


def status(site: Site, *words: str) -> str:
    """What `ottla status` prints once the cluster is well. Right after an upload, a voter may be one entry behind."""
    return until("the cluster is well", lambda: site.run("status", *words, code=None, timeout=60),
                 lambda ended: ended.returncode == 0 and ended.stdout).stdout


def test_status_of_the_tier(work: Path) -> None:
    """Three leaders add up to one row, and a topic that is neither tiered nor encrypted has none."""
    with Site(work, 3, tiered.tier_settings(work) | tiered.root_key(work)) as site:
        load.create_topic(site.bootstrap, "plain", 1)
        load.create_topic(site.bootstrap, "secret", 1, {"ottla.encrypt": "true"})
        tiered.uploaded_topic(site.bootstrap, "orders", replicas=3)
        until("a restore point", lambda: "the restore point is" in status(site))
        said = status(site)
        assert f"Tiered storage at {(work / 'bucket').resolve().as_uri()}" in said and "\nplain " not in said, said
        assert row(said, "orders")[:5] == ["orders", "no", "tiered", "0", "B"], said
        assert row(said, "secret")[:3] == ["secret", "yes", "off"], said
        in_tier = json.loads(status(site, "--json"))["tier"]["topics"]["orders"]["tier_bytes"]
        assert 1 <= in_tier / (PARTITIONS * RECORDS * RECORD_BYTES) < 1.2, in_tier

        load.alter_topic(site.bootstrap, "orders", {"remote.log.copy.disable": "true", "local.retention.ms": "-2"})
        until("uploads stop", lambda: row(status(site), "orders")[2:3] == ["read-only"])
        tiered.fill(site.bootstrap, "orders")
        said = status(site, "--topic", "orders")
        assert row(said, "2")[:4] == ["2", "0", str(RECORDS), str(RECORDS)], said
        facts = tiered.status(site.bootstrap, "--topic", "orders")["partitions"]["2"]
        assert facts["local_bytes"] >= RECORDS * RECORD_BYTES and facts["lag_ms"] == 0, facts
        assert "No leader of plain uses tiered storage" in status(site, "--topic", "plain")
        assert "topic missing does not exist" in site.ottla("status", "--topic", "missing", code=1)


def test_rights_to_see_the_tier(work: Path) -> None:
    """The bucket needs Describe on the cluster, and a topic Describe on itself."""
    with Site(work, 1, tiered.tier_settings(work), secured=True) as site:
        for topic in ("orders", "salaries"):
            site.ottla("topics", "create", topic, "--config", "remote.storage.enable=true")
        site.allow("nobody", "DESCRIBE", "TOPIC", "orders")
        seen = until("the topic", lambda: json.loads(site.ottla("status", "--json", user="nobody")).get("tier"))
        assert seen["bucket"] is None and list(seen["topics"]) == ["orders"], seen
        site.ottla("status", "--topic", "salaries", user="nobody", code=1)
