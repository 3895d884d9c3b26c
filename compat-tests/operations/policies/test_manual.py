"""The examples of docs/operate/topic-policies.md, as printed."""

import json
import os
import re
import subprocess
from argparse import Namespace
from contextlib import closing
from pathlib import Path

import pytest
from governed import enforce

import suites
from harness.control import ControlServer
from harness.waiting import LIMIT_S
from harness.web import Site

PAGE = (Path(__file__).resolve().parents[3] / "docs" / "operate" / "topic-policies.md").read_text()


def block(language: str) -> str:
    """The first code block of the page in this language."""
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)[0]


def apply_example(site: Site) -> None:
    script = f'ottla() {{ "$OTTLA_BIN" "$@"; }}\n{block("bash")}'
    env = {**os.environ, "OTTLA_PROFILE": str(site.client_properties())}
    subprocess.run(["bash", "-ec", script], env=env, stdout=subprocess.DEVNULL, timeout=LIMIT_S, check=True)


def test_examples(site: Site) -> None:
    apply_example(site)
    (message,) = re.findall(r"(?m)^(ottla: cannot create topic .*) \(…\)$", PAGE)
    assert message in site.ottla("topics", "create", "clicks", "--partitions", "500", code=1)
    enforce(site, *json.loads(block("json")))
    assert json.loads(site.ottla("policies", "--json")) == json.loads(block("json"))


@pytest.mark.parametrize("label", [pytest.param(label, marks=pytest.mark.case_name(label))
                                   for label in ("streams", "streams-groups", "connect")])
def test_application(site: Site, work: Path, label: str) -> None:
    """The programs of the suites `streams` and `connect` pass, and no request of theirs violates a policy."""
    prepare = suites.connect if label == "connect" else suites.streams
    (program,) = [it for it in prepare(Namespace(full=False)) if it.label == label]
    apply_example(site)
    with closing(ControlServer(site.node())) as control:
        env = {**os.environ, **program.env, "OTTLA_WORK": str(work), "OTTLA_BOOTSTRAP": site.bootstrap,
               "OTTLA_CONTROL": control.address}
        done = subprocess.run(program.command, cwd=work, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=program.limit_s, check=False)
    assert done.returncode == 0, done.stdout[-4000:]
    assert "POLICY_VIOLATION" not in site.ottla("refusals")
    assert json.loads(site.ottla("policies", "check", "--json"))["checked"] > 0
