"""Draining and balancing, with real processes under the load of unmodified clients.

    suite.py [--full] [CASE ...]

Most cases also exist as `secured_CASE`, on a cluster with TLS, SCRAM, ACLs and separate controllers; --full runs all of
those. `ten_times_the_size` runs only if it is named.
"""

import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import continuous
import drains
import growth
import moves
from fleet import Fleet

from harness.cases import Case, run_cases
from harness.report import Report


def on_a_fleet(case: Callable[[Fleet], None], is_secured: bool) -> Case:
    """Gives a case its nodes."""
    def run(work: Path, report: Report) -> None:
        with closing(Fleet(work, report, is_secured)) as fleet:
            case(fleet)

    return run


def main() -> int:
    cases: list[Callable[[Fleet], None]] = [*growth.CASES, *drains.CASES, *moves.CASES, *continuous.CASES]
    with_own_quorum = (growth.one_into_three, drains.voters_removed, drains.static_voter_refused)
    usual = {case.__name__: on_a_fleet(case, False) for case in cases}
    secured = {f"secured_{case.__name__}": on_a_fleet(case, True) for case in cases if case not in with_own_quorum}
    usual |= {name: secured[name] for name in ("secured_three_five_three", "secured_with_kills")}
    usual["rights"] = on_a_fleet(drains.rights, True)
    if "ten_times_the_size" in sys.argv:
        usual["ten_times_the_size"] = on_a_fleet(growth.ten_times_the_size, False)
    return run_cases(usual, secured)


if __name__ == "__main__":
    sys.exit(main())
