"""The REST proxy from outside, beside confluent-kafka. Each file `v*.py` has its `CASES`, and perhaps `FULL`.

    suite.py [--full] [CASE ...]
"""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "v[23]*.py")))
