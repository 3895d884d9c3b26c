"""Old libraries with their defaults, before and after the command that their refusals name."""

import json
import os
import subprocess
import sys
from pathlib import Path

from harness.broker import Broker, Target
from harness.raw_client import RawClient
from harness.report import Report, log
from harness.waiting import until
from test_versions import SETTING

RECORDS = 10
FILLED = "filled"
STEP_LIMIT_S = 60
# A client whose Fetch is refused tries for ever.
HOPELESS_LIMIT_S = 5
# What fails without the setting, and with it: the step, and the request that is refused. docs/develop/old-clients.md
# says so.
NEVER = {"write": "Produce version 2", "read": "Fetch version 3"}
FAILING = {
    "sarama": ({"create": "DescribeConfigs version 0", "commit": "OffsetCommit version 1"}, {}),
    "sarama-for-0.10": ({"create": "CreateTopics version 0", **NEVER}, NEVER),
    "kafka-go": ({"create": "CreateTopics version 0"}, {}),
    "kafka-python": ({}, {}),
}


def ottla(broker: Broker, *words: str, given: str = "") -> str:
    """What a command of Ottla prints."""
    command = [broker.target.program, *words, "--bootstrap-server", broker.bootstrap]
    return subprocess.run(command, check=True, input=given, stdout=subprocess.PIPE, text=True).stdout


def failed_steps(broker: Broker, library: str, client_id: str, hopeless: bool) -> set[str]:
    """Runs all steps. What they did is looked up in the broker, because sarama keeps quiet about a lost commit."""
    program = [os.environ["OTTLA_GO_CLIENT"], library]
    if library == "kafka-python":
        program = [sys.executable, str(Path(__file__).with_name("old_python.py"))]

    def runs(step: str, topic: str, limit_s: int = STEP_LIMIT_S) -> bool:
        try:
            command = [*program, client_id, broker.bootstrap, step, topic]
            return subprocess.run(command, timeout=limit_s, check=False).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    client = RawClient(broker.bootstrap)
    client.create_topic(client_id)
    until("the topic", lambda: client.end_offset(client_id) == 0)
    made = f"made-{client_id}"
    done = {
        "create": runs("create", made) and until("the topic", lambda: client.end_offset(made) == 0),
        "write": runs("write", client_id) and until("the records", lambda: client.end_offset(client_id) == RECORDS),
        "read": runs("read", FILLED, HOPELESS_LIMIT_S if hopeless else STEP_LIMIT_S),
    }
    done["commit"] = not done["read"] or client.committed(client_id, FILLED)["committed_offset"] == RECORDS
    return {step for step, is_done in done.items() if not is_done}


def check_client(broker: Broker, library: str, client_id: str, failing: dict[str, str]) -> None:
    """Just these steps fail, and refusals and log name the client, the request and the setting if that helps."""
    failed = failed_steps(broker, library, client_id, "read" in failing)
    rows = json.loads(ottla(broker, "refusals", "--json", "--client-id", client_id))["refusals"]
    reasons = [row["reason"] for row in rows]
    lines = [line for line in broker.log.read_text().splitlines() if f'"{client_id}"' in line]
    assert failed == set(failing) and (failing or not reasons), (failed, reasons)
    for step, request in failing.items():
        helps = step not in FAILING[library][1]
        assert any(request in reason and (SETTING in reason) == helps for reason in reasons), (request, reasons)
        assert any(request in line and (SETTING in line) == helps for line in lines), (request, lines)


def check_libraries(work: Path, report: Report, libraries: list[str]) -> None:
    """Each library, without the setting and with it."""
    with Broker(Target.from_env(), work) as broker:
        client = RawClient(broker.bootstrap)
        ottla(broker, "produce", FILLED, given="v\n" * RECORDS)
        until("the coordinator", lambda: not client.committed("g", FILLED)["error_code"])
        for library in libraries:
            with report.check(f"{library}-off"):
                check_client(broker, library, f"{library}-off", FAILING[library][0])
        command, refusals = f"configs set --cluster {SETTING}=true", ottla(broker, "refusals")
        log(refusals)
        assert f"ottla {command}" in refusals
        ottla(broker, *command.split())
        until("the setting", lambda: {"api_key": 8, "min_version": 0, "max_version": 10}
              in client.call("ApiVersions", 0)["api_keys"])
        for library in libraries:
            with report.check(f"{library}-on"):
                check_client(broker, library, f"{library}-on", FAILING[library][1])


def test_sarama_commits(work: Path, report: Report) -> None:
    """sarama 1.38 with its defaults commits only with the setting."""
    check_libraries(work, report, ["sarama"])


def test_other_clients(work: Path, report: Report) -> None:
    """The other libraries, which wait for some seconds."""
    check_libraries(work, report, [library for library in FAILING if library != "sarama"])
