"""The fields that commands print with `--json`, observed by running json-scenario.txt against real brokers."""

import json
import os
import re
import secrets
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from binary_surface import environment
from harness.connect_mock import MockWorker
from harness.raw_client import RawClient

SCENARIO = Path(__file__).with_name("json-scenario.txt")
WAIT_S = 30
# Objects whose keys are data, not field names.
MAPS = ("api_versions", "items", "operations", "settings", "topics")
# Fields whose presence depends on timing, on replica placement or on the machine.
TRANSIENT = [
    r"\.(conditions|notices|not_compared|under_way)\[",
    r"\.slowest\.",
    r" status \.problems\[",
    r" status-degraded (?!\.problems(\[\]\.\w+)?$)",
    r" groups-describe \.findings\[",
    r" drain-plan \.planned\[",
    r" migrate-check \.findings\[\]\.items\.",
]


def printed(binary: str, promised: set[str]) -> set[str]:
    """A query is repeated until it prints its `promised` fields."""
    found: set[str] = set()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as brokers:
        work = Path(folder)
        (work / "root.key").write_text(secrets.token_hex(32))
        (work / "ottla").symlink_to(binary)
        worker = brokers.enter_context(MockWorker())
        worker.add("sink", {"topics": "orders"}, "org.example.SinkException")
        (work / "server.properties").write_text(
            f"ottla.connect.urls={worker.url}\n"
            f"ottla.encryption.root.key=file:{work}/root.key\nottla.tier.url=file://{work}/tier\n"
            "ottla.tier.restore.point.interval.ms=200\nottla.tier.delete.delay.ms=0\n"
            "mirror.metadata.refresh.interval.ms=200\nallow.everyone.if.no.acl.found=true\n"
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
        )
        (work / "tier").mkdir()
        main = _start(brokers, work, "--nodes=2", "--config=server.properties")
        source = _start(brokers, work, "copied", "pending")
        _open_transaction(source["bootstrap_servers"], "pending")
        (work / "profile").write_text(f"bootstrap.servers={main['bootstrap_servers']}\n")
        variables = environment() | {
            "PATH": f"{work}:{os.environ['PATH']}",
            "OTTLA_PROFILE": f"{work}/profile",
            "OTTLA_FAULTS_URL": main["faults_url"],
            "REGISTRY": main["registry_url"],
            "DATA": main["data_dir"],
            "SOURCE": source["bootstrap_servers"],
        }
        found |= {f"json dev {field}" for field in fields(main)}
        for line in SCENARIO.read_text().splitlines():
            if line and not line.startswith("#"):
                found |= _step(line, work, variables, promised)
    return {line for line in found if not re.search("|".join(TRANSIENT), line)}


def fields(value: Any, path: str = "") -> Iterator[str]:
    """The path of every field, in the notation of jq."""
    if isinstance(value, list):
        for element in value:
            yield from fields(element, f"{path or '.'}[]")
    elif isinstance(value, dict):
        for key, element in value.items():
            is_data = path.rpartition(".")[2] in MAPS or not re.fullmatch(r"[A-Za-z_]\w*", key)
            inner = f"{path}.{'*' if is_data else key}"
            yield inner
            yield from fields(element, inner)


def _step(line: str, work: Path, variables: dict[str, str], promised: set[str]) -> set[str]:
    label, command = line.split(maxsplit=1)
    prefix = f"json {label.rstrip('?')} "
    expected = {it for it in promised if it.startswith(prefix)}
    deadline = time.monotonic() + WAIT_S
    found: set[str] = set()
    while True:
        result = subprocess.run(
            command, shell=True, cwd=work, env=variables, input="", capture_output=True, text=True, timeout=120
        )
        if label == "-" and result.returncode == 0:
            return found
        if label != "-":
            found |= {prefix + field for value in _values(result.stdout) for field in fields(value)}
        if (found and expected <= found) or not label.endswith("?") or time.monotonic() > deadline:
            break
        time.sleep(0.2)
    if not found:
        raise SystemExit(f"`{command}` failed or printed no JSON field:\n{result.stdout}{result.stderr}")
    return found


def _values(text: str) -> Iterator[Any]:
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        yield value
        text = text[end:]


def _start(brokers: ExitStack, work: Path, *arguments: str) -> dict[str, Any]:
    command = [str(work / "ottla"), "dev", "--free-ports", "--json", "--exit-with-parent", *arguments]
    variables = environment() | {"OTTLA_LOG": "error"}
    process = brokers.enter_context(subprocess.Popen(command, cwd=work, env=variables, stdout=subprocess.PIPE))
    brokers.callback(process.terminate)
    if not process.stdout or not (line := process.stdout.readline()):
        raise SystemExit("`ottla dev` did not start")
    return json.loads(line)


def _open_transaction(address: str, topic: str) -> None:
    """No command leaves a transaction open, so this sends the requests itself."""
    client = RawClient(address)
    client.call("FindCoordinator", 1, key="open", key_type=1)
    deadline = time.monotonic() + WAIT_S
    transaction = {"transactional_id": "open", "transaction_timeout_ms": 600_000}
    while (it := client.call("InitProducerId", 0, **transaction))["error_code"]:
        assert time.monotonic() < deadline, it
        time.sleep(0.05)
    request = {**it, **transaction, "topics": [{"name": topic, "partitions": [0]}]}
    client.call("AddPartitionsToTxn", 0, **{f"v3_and_below_{name}": value for name, value in request.items()})
    partitions = [{"index": 0, "records": _transactional_batch(it["producer_id"], it["producer_epoch"])}]
    topics = [{"name": topic, "partition_data": partitions}]
    client.call("Produce", 3, **transaction, acks=-1, timeout_ms=30_000, topic_data=topics)


def _transactional_batch(producer_id: int, epoch: int) -> bytes:
    """A record batch with one record that has no key and no value."""
    now_ms = int(time.time() * 1000)
    body = struct.pack(">hiqqqhii", 0x10, 0, now_ms, now_ms, producer_id, epoch, 0, 1) + bytes([12, 0, 0, 0, 1, 1, 0])
    crc32c = 0xFFFFFFFF
    for byte in body:
        crc32c ^= byte
        for _ in range(8):
            crc32c = crc32c >> 1 ^ 0x82F63B78 * (crc32c & 1)
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c ^ 0xFFFFFFFF) + body
