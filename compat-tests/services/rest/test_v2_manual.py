"""The commands of docs/develop/rest-proxy.md as they are printed, in one shell."""

import json
import re
import subprocess
from pathlib import Path

from harness.waiting import LIMIT_S
from harness.web import Site

PAGE = Path(__file__).resolve().parents[3] / "docs" / "develop" / "rest-proxy.md"
# Commands, and what they print if the page shows that.
BLOCK = re.compile(r"```sh\n(.*?)```\n(?:\n```json\n(.*?)```)?", re.DOTALL)
END = "end-of-block"


def values(text: str) -> list[object]:
    """The JSON values that follow each other in a text."""
    found = []
    while text := text.lstrip():
        value, end = json.JSONDecoder().raw_decode(text)
        found.append(value)
        text = text[end:]
    return found


def shows(shown: object, printed: object) -> bool:
    """True if they are equal, but for fields that the page leaves out."""
    if isinstance(shown, dict) and isinstance(printed, dict):
        return all(name in printed and shows(value, printed[name]) for name, value in shown.items())
    if isinstance(shown, list) and isinstance(printed, list):
        return len(shown) == len(printed) and all(map(shows, shown, printed))
    return shown == printed


def test_manual(work: Path) -> None:
    """Each command succeeds, and prints what the page shows."""
    blocks = BLOCK.findall(PAGE.read_text())
    assert blocks, "the page has no commands"
    with Site(work) as site:
        def here(text: str) -> str:
            return text.replace("http://localhost:8082", site.url("rest"))

        script = "".join(f"{here(commands)}echo {END}\n" for commands, _ in blocks)
        done = subprocess.run(["bash", "-eu", "-c", f'export no_proxy="*"\n{script}'], cwd=work, text=True,
                              capture_output=True, timeout=LIMIT_S, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        for (commands, shown), printed in zip(blocks, done.stdout.split(END)):
            assert shows(values(here(shown)), values(printed)) if shown else "error_code\":4" not in printed, (
                f"{commands} printed {printed}")
