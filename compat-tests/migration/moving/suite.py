"""docs/migrate/moving-from-kafka.md as printed, and the mirror at two sizes. Each file `*_cases.py` has its `CASES`.

    suite.py [--full] [CASE ...]
"""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
