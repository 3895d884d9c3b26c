"""`ottla migrate check` and `compare`, with real Kafka clusters as sources. Each file `*_cases.py` has its `CASES`.

    suite.py [CASE ...]
"""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
