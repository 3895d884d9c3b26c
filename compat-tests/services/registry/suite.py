"""The schema registry from outside: its API, its topic, its rights and limits, and real clients.

    compat-tests/run.py --cases "routes python" registry
    OTTLA_OLD_BIN=PATH compat-tests/run.py --cases "sizes flood switched-off" registry     the measurements
"""

import sys

import access
import clients
import commands
import failover
import limits
import measures
import policies
import routes
import stored
import validation

from harness.cases import Case, run_cases

CASES: dict[str, Case] = {
    "routes": routes.CASE,
    "policies": policies.CASE,
    "stored": stored.CASE,
    "validation": validation.CASE,
    "access": access.case,
    "commands": commands.case,
    "manual": commands.manual,
    **clients.CASES,
    "limits": limits.case,
    "kills": failover.kills,
    "without-a-leader": failover.without_a_leader,
}

if __name__ == "__main__":
    # Only on request: it needs a kcat that was built with libserdes, which Debian's is not.
    if "kcat" in sys.argv:
        CASES["kcat"] = clients.kcat
    sys.exit(run_cases(CASES, measures.CASES))
