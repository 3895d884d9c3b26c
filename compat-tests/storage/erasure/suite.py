"""docs/operate/erasure.md: erased records leave every file, all others stay, and keys change while the brokers
serve."""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "cases_*.py")))
