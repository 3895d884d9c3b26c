"""Kills a broker right after a chosen sync."""

import shutil
import subprocess
from pathlib import Path

from harness.report import Unavailable


def killed_after_sync(work: Path, number: int, once_there: Path = Path("/")) -> dict[str, str]:
    """The variables for such a broker. Its syncs count from 1, from the moment at which `once_there` exists."""
    library = work / "last_sync.so"
    if not shutil.which("cc"):
        raise Unavailable("cc is not installed")
    if not library.exists():
        subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c")], check=True)
    return {"LD_PRELOAD": str(library), "LAST_SYNC": str(number), "ONCE_THERE": str(once_there)}
