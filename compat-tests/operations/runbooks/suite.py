"""The runbooks of docs/operate/operations.md as they are printed, and the faults that they guard against.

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

# The prefix of the runbooks that are followed a second time, with a tier and encryption.
TIERED = "tiered_"


def on_a_site(case: Callable[[Site], int], name: str) -> Case:
    """Gives a case its machines, and reports the records that it has counted."""
    def run(work: Path, report: Report) -> None:
        with closing(Site(work)) as site:
            if name.startswith(TIERED):
                site.use_tier()
            report.figure(name, case(site), "records")

    return run


if __name__ == "__main__":
    cases = {case.__name__: case for case in books.CASES + histories.CASES}
    cases.update({TIERED + case.__name__: case for case in books.CASES})
    sys.exit(run_cases({name: on_a_site(case, name) for name, case in cases.items()}, {}))
