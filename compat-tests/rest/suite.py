"""The REST proxy from outside, beside confluent-kafka. Each file `v*.py` has its `CASES`, and perhaps `FULL`.

    suite.py [--full] [CASE ...]
"""

import importlib
import sys
from pathlib import Path

from harness.cases import Case, run_cases


def listed(name: str) -> dict[str, Case]:
    """The cases in the lists of this name."""
    modules = [importlib.import_module(file.stem) for file in sorted(Path(__file__).parent.glob("v[23]*.py"))]
    return {case.__name__: case for module in modules for case in getattr(module, name, [])}


if __name__ == "__main__":
    sys.exit(run_cases(listed("CASES"), listed("FULL")))
