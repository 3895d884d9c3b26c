"""The console in a real browser, against three real nodes. Each file `*_cases.py` has its `CASES`, and perhaps `FULL`.

    suite.py [--full] [CASE ...]

With OTTLA_SCREENSHOTS set to a folder, every page that is audited is saved there: light, dark and narrow.
"""

import sys
from pathlib import Path

from harness.cases import listed_cases, run_cases
from stage import OPEN

if __name__ == "__main__":
    with OPEN:
        sys.exit(run_cases(*listed_cases(Path(__file__).parent, "*_cases.py")))
