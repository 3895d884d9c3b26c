"""Producer IDs, groups, offsets and ACLs have limits that follow from `ottla.memory.bytes`, with a reserve."""

import itertools
import os
import struct
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tenants import MIB, SMALL_NODE, within_limit

from harness.raw_client import RawClient
from harness.stores import run
from harness.teller import crc32c
from harness.waiting import until
from harness.web import Site, password

POLICY_VIOLATION = 44
PARTITIONS = 200


def login(site: Site, user: str = "admin") -> RawClient:
    return RawClient(site.bootstrap).authenticate(user, password(user))


def create_wide_topic(site: Site) -> None:
    """Topic `t`, which the user `nobody` may also use with any group and transactional ID."""
    site.create_topic("t", PARTITIONS)
    for resource in ("TOPIC", "GROUP", "TRANSACTIONAL_ID"):
        site.allow("nobody", "ALL", resource)


def first_rejected(request: Callable[[int], set[int]], most: int) -> int:
    """Repeats a request with rising numbers until it is rejected. All before must succeed."""
    for number in range(1, most):
        if (codes := request(number)) != {0}:
            assert POLICY_VIOLATION in codes and codes <= {0, POLICY_VIOLATION}, codes
            return number
    raise AssertionError(f"{most} requests were accepted")


def batch(producer_id: int, sequence: int) -> bytes:
    now_ms = int(time.time() * 1000)
    body = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, producer_id, 0, sequence, 1) + bytes([12, 0, 0, 0, 1, 1, 0])
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def produce(client: RawClient, producer_id: int, sequence: int = 0) -> list[Any]:
    records = batch(producer_id, sequence)
    data = [{"name": "t", "partition_data": [{"index": index, "records": records} for index in range(PARTITIONS)]}]
    answer = client.call("Produce", 8, transactional_id=None, acks=1, timeout_ms=30_000, topic_data=data)
    return list(answer["responses"][0]["partition_responses"])


def codes_of(results: list[Any]) -> set[int]:
    return {it["error_code"] for it in results}


def commit(client: RawClient, group: str, partitions: range, metadata: str = "") -> list[Any]:
    offsets = [{"partition_index": at, "committed_offset": 1, "committed_metadata": metadata} for at in partitions]
    answer = client.call("OffsetCommit", 5, group_id=group, generation_id_or_member_epoch=-1, member_id="",
                         topics=[{"name": "t", "partitions": offsets}])
    return list(answer["topics"][0]["partitions"])


def join(client: RawClient, group: str, version: int = 4, metadata: bytes = b"") -> int:
    answer = client.call("JoinGroup", version, group_id=group, session_timeout_ms=600_000, rebalance_timeout_ms=600_000,
                         member_id="", protocol_type="p", protocols=[{"name": "p", "metadata": metadata}])
    return int(answer["error_code"])


def begin(client: RawClient, name: str) -> int:
    client.call("FindCoordinator", 1, key=name, key_type=1)
    return int(client.call("InitProducerId", 1, transactional_id=name, transaction_timeout_ms=1000)["error_code"])


def restart(site: Site, **settings: str) -> None:
    assert site.node().stop() == 0
    site.node().settings.update({name.replace("_", "."): value for name, value in settings.items()})
    site.node().start()


def test_producer_ids_are_limited_until_they_expire(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE, secured=True) as site:
        create_wide_topic(site)
        with within_limit(site):
            client = login(site, "nobody")
            until("the partitions", lambda: codes_of(produce(client, 0)) == {0})
            until("the coordinator", lambda: begin(client, "known") == 0)
            last = first_rejected(lambda number: codes_of(produce(client, number)), 2000)
            assert last * PARTITIONS > 80_000
            assert "ottla.memory.bytes" in produce(client, last + 1)[0]["error_message"]
            assert codes_of(produce(client, 1, sequence=1)) == {0}
            assert (begin(client, "known"), begin(client, "new")) == (0, POLICY_VIOLATION)
            added = client.call("AddPartitionsToTxn", 0, v3_and_below_transactional_id="known",
                                v3_and_below_producer_id=last + 9, v3_and_below_producer_epoch=0,
                                v3_and_below_topics=[{"name": "t", "partitions": list(range(PARTITIONS))}])
            (of_topic,) = added["results_by_topic_v3_and_below"]
            assert {it["partition_error_code"] for it in of_topic["results_by_partition"]} == {POLICY_VIOLATION}
            assert codes_of(produce(login(site), last + 2)) == {0}
            assert "new client state rejected" in site.node().log.read_text()
        restart(site, ottla_memory_bytes=str(160 * MIB))
        client = login(site)
        until("the stored producers", lambda: codes_of(produce(client, 2, sequence=1)) == {0})
        assert codes_of(produce(client, last + 3)) == {POLICY_VIOLATION}
        restart(site, producer_id_expiration_ms="1000", producer_id_expiration_check_interval_ms="1000")
        client, ids = login(site), itertools.count(last + 4)
        until("the expiry", lambda: codes_of(produce(client, next(ids))) == {0})


def test_groups_and_offsets_are_limited_until_they_are_deleted(tmp_path: Path) -> None:
    with Site(tmp_path, settings={**SMALL_NODE, "offsets.topic.num.partitions": "1"}, secured=True) as site:
        create_wide_topic(site)
        client, some = login(site, "nobody"), range(PARTITIONS - 2)
        client.call("FindCoordinator", 0, key="g0")
        until("the coordinator", lambda: codes_of(commit(client, "g0", some)) == {0})
        with within_limit(site):
            last = first_rejected(lambda number: codes_of(commit(client, f"g{number}", some)), 2000)
            assert last * len(some) > 60_000
            first_rejected(lambda number: codes_of(commit(client, f"small{number}", range(1))), 100)
            first_rejected(lambda number: codes_of(commit(client, f"g{number}", range(PARTITIONS))), 100)
            mixed = [it["error_code"] for it in commit(client, "g0", range(PARTITIONS - 4, PARTITIONS + 1))]
            assert mixed == [0, 0, POLICY_VIOLATION, POLICY_VIOLATION, 3]
            member_id_required = 79
            assert (join(client, "g0"), join(client, "n" * 1000)) == (member_id_required, POLICY_VIOLATION)
            assert codes_of(commit(login(site), "another", some)) == {0}
        restart(site, ottla_memory_bytes=str(160 * MIB))
        client = login(site)
        until("the stored offsets", lambda: codes_of(commit(client, "g1", some)) == {0})
        assert codes_of(commit(client, "new", some)) == {POLICY_VIOLATION}
        status = run(os.environ["OTTLA_BIN"], "status", "--command-config", site.client_properties())
        assert status[0] and "groups or offsets are rejected" in status[1]
        deleted = client.call("DeleteGroups", 1, groups_names=[f"g{number}" for number in range(1, last)])
        assert codes_of(deleted["results"]) == {0}
        assert codes_of(commit(client, "new", some)) == {0}


def test_acls_are_limited(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE, secured=True) as site, within_limit(site):
        client = login(site)

        def create(number: int) -> list[Any]:
            rule = {"resource_type": 2, "resource_pattern_type": 3, "principal": "User:u", "host": "*", "operation": 3,
                    "permission_type": 3}
            acls = [{**rule, "resource_name": f"topic-{number}-{index}"} for index in range(1000)]
            return list(client.call("CreateAcls", 1, creations=acls)["results"])

        last = first_rejected(lambda number: codes_of(create(number)), 200)
        assert last > 25
        assert "ottla.memory.bytes" in create(last)[0]["error_message"]
        assert codes_of(create(1)) == {0}


def test_existing_offsets_cannot_fill_the_node_with_metadata(tmp_path: Path) -> None:
    too_large, every = 12, range(PARTITIONS)
    with Site(tmp_path, settings={**SMALL_NODE, "offsets.topic.num.partitions": "1"}, secured=True) as site:
        create_wide_topic(site)
        client = login(site, "nobody")
        client.call("FindCoordinator", 0, key="g0")
        until("the coordinator", lambda: codes_of(commit(client, "g0", every)) == {0})
        with within_limit(site):
            assert all(codes_of(commit(client, f"g{number}", every)) == {0} for number in range(300))
            grown = [codes_of(commit(client, f"g{number}", every, "m" * 4096)) for number in range(300)]
            assert grown[0] == {0} and grown[-1] == {too_large}
            assert codes_of(commit(client, "g0", every, "n" * 4096) + commit(client, "g299", every, "n" * 256)) == {0}


def test_members_are_limited_at_their_real_size(tmp_path: Path) -> None:
    settings = {**SMALL_NODE, "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0"}
    with Site(tmp_path, settings=settings, secured=True) as site, within_limit(site):
        create_wide_topic(site)
        client = login(site, "nobody")
        client.call("FindCoordinator", 0, key="g0")
        until("the coordinator", lambda: join(client, "g0", 3) == 0)
        assert first_rejected(lambda number: {join(client, f"g{number}", 3, bytes(500_000))}, 100) > 40
        assert join(login(site), "another", 3) == 0
        assert codes_of(commit(client, "offsets", range(1))) == {0}


def test_settings_of_groups_are_limited(tmp_path: Path) -> None:
    with Site(tmp_path, settings=SMALL_NODE, secured=True) as site, within_limit(site):
        client, group = login(site), 32

        def alter(number: int, value: str = "50000") -> set[int]:
            configs = [{"name": "consumer.session.timeout.ms", "config_operation": 0, "value": value}]
            resources = [{"resource_type": group, "resource_name": f"{number}-{index}".ljust(20_000, "g"),
                          "configs": configs} for index in range(50)]
            answer = client.call("IncrementalAlterConfigs", 0, resources=resources, validate_only=False)
            return codes_of(answer["responses"])

        assert first_rejected(alter, 100) > 5
        assert alter(1, "55000") == {0}
