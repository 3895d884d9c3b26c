"""Tiered storage with real S3 servers and real clients: docs/operate/tiering.md. The cases are in the files
`*_cases.py`."""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).resolve().parent, "*_cases.py")))
