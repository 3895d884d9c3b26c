"""The runbooks of docs/operations.md as they are printed, and the faults that they guard against.

    suite.py [CASE ...]
"""

import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import books
import histories
from machines import Site

from harness.cases import Case, run_cases
from harness.report import Report


def on_a_site(case: Callable[[Site], int]) -> Case:
    """Gives a case its machines, and reports the records that it has counted."""
    def run(work: Path, report: Report) -> None:
        with closing(Site(work)) as site:
            report.figure(case.__name__, case(site), "records")

    return run


if __name__ == "__main__":
    sys.exit(run_cases({case.__name__: on_a_site(case) for case in books.CASES + histories.CASES}, {}))
