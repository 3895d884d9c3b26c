"""docs/operate/encryption.md with librdkafka and raw requests. The cases are in the files `*_cases.py`."""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
