"""An operator who follows docs/migrate/moving-from-kafka.md: its commands run as printed, in a folder with its
files."""

import os
import re
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path

from harness.report import log
from harness.waiting import LIMIT_S

PAGE = Path(__file__).resolve().parents[3] / "docs" / "migrate" / "moving-from-kafka.md"


def printed(heading: str, language: str = "sh") -> str:
    """The only block of that language between a heading and the next."""
    (section,) = re.findall(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", PAGE.read_text(), re.M | re.S)
    (block,) = re.findall(rf"^```{language}\n(.*?)^```", section, re.M | re.S)
    return block


def password(user: str) -> str:
    """The same on both clusters."""
    return f"{user}-secret"


class Operator:
    """A shell in `folder`, with `ottla` on its path."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "bin").mkdir()
        (folder / "bin" / "ottla").symlink_to(os.environ["OTTLA_BIN"])
        self.env = {**os.environ, "PATH": f"{folder / 'bin'}:{os.environ['PATH']}"}
        self.env.pop("OTTLA_PROFILE", None)

    def write_login(self, name: str, bootstrap: str, user: str | None) -> Path:
        """Writes the page's client properties as `name`.properties; without a user, only their first line."""
        text = printed("Mirror and cut over", "properties").replace("kafka-1:9093", bootstrap)
        if user:
            text = text.replace('"mirror"', f'"{user}"').replace('"secret"', f'"{password(user)}"')
            (self.folder / f"{user}.password").write_text(password(user) + "\n")
        file = self.folder / f"{name}.properties"
        file.write_text(text if user else text.splitlines(keepends=True)[0])
        return file

    def follow(self, heading: str, paths: Mapping[str, Path] | None = None) -> str:
        """Runs the commands below a heading, which must all succeed. `paths` replace words of the page."""
        commands = re.sub(r"\S+", lambda word: str((paths or {}).get(word[0], word[0])), printed(heading))
        began = time.monotonic()
        said = self.must(commands)
        log(f"{heading}: {time.monotonic() - began:.1f} s")
        return said

    def must(self, commands: str) -> str:
        """Runs commands that have to succeed. Returns what they printed."""
        code, said = self.attempt(commands)
        assert code == 0, f"exit code {code} of {commands}{said}"
        return said

    def attempt(self, commands: str) -> tuple[int, str]:
        """Runs commands up to the first that fails. Returns the exit code, and what they printed."""
        done = subprocess.run(["bash", "-ec", commands], cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, check=False)
        print(f"$ {commands.strip()}\n{done.stdout}", flush=True)
        return done.returncode, done.stdout
