"""Mirrors under faults, between real processes and with librdkafka as the client. Each `*_cases.py` has its `CASES`.

    suite.py [CASE ...]

The source is a second Ottla, except in `kafka_cases.py`.
"""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
