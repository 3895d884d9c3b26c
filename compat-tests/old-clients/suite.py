"""The suite `old-clients`: the request versions that Kafka 4 has dropped, beside Kafka 3.9 and under old libraries."""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases

if __name__ == "__main__":
    sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
