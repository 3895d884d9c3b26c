"""The files that a broker starts with: the paths that a test names, and the settings of its groups."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote

from ._error import OttlaError
from ._process import PROGRAM


def resolve(path: str | os.PathLike[str], test_file: str | os.PathLike[str] | None) -> str:
    """The path as it is if it exists, or else from the directory of the test file if it exists there."""
    beside = Path(test_file or "").parent / path
    return os.fspath(beside if not os.path.exists(path) and beside.exists() else path)


def setting_text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def apply_groups(groups: Mapping[str, Mapping[str, object]], bootstrap_servers: str, data_dir: str) -> None:
    """Writes the settings as a seed into the broker's temporary directory, and applies that."""
    directory = Path(data_dir, "fixture", "groups")
    directory.mkdir(parents=True)
    for group, settings in groups.items():
        text = "".join(f"{key}={setting_text(value)}\n" for key, value in settings.items())
        stem = quote(group, safe="").replace(".", "%2E")
        (directory / f"{stem}.properties").write_text(text.replace("\\", "\\\\"), "utf-8")
    command = [PROGRAM, "apply", os.fspath(directory.parent), "--bootstrap-server", bootstrap_servers]
    # The user's profile may have credentials for another cluster.
    env = {name: value for name, value in os.environ.items() if name != "OTTLA_PROFILE"}
    done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise OttlaError(f"cannot apply the group settings: {done.stderr.strip()}")
