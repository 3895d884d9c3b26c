"""Health pages, metrics, alerts and the log, with real processes and a real Prometheus.

Arguments are names of cases; without any, all run. With `--full` a node falls behind by 500 MB, not by 30.
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import admin_log
import alerts
import health
import refusals
import scraping
import tier
from harness.broker import exit_on_sigterm
from harness.report import Report

CASES: list[Callable[[Path], None]] = [
    health.single_node, health.catching_up, health.lost_quorum, health.replaced_disk, health.separate_roles,
    health.lagging_voter, health.rolling_restart,
    refusals.wrong_trust, refusals.not_super_user, refusals.node_by_acl, refusals.scram_on_one_node,
    scraping.prometheus, alerts.alert_rules, admin_log.admin_clients, admin_log.admin_tools,
    tier.tier_settings, tier.leaving_the_tier, tier.lost_bucket, tier.tier_series, tier.second_owner,
]


def main() -> int:
    exit_on_sigterm()
    chosen = {name for name in sys.argv[1:] if name != "--full"}
    if unknown := chosen - {case.__name__ for case in CASES}:
        raise SystemExit(f"no such case: {' '.join(sorted(unknown))}")
    report = Report()
    for case in CASES:
        if not chosen or case.__name__ in chosen:
            with report.check(case.__name__):
                case(Path(os.environ["OTTLA_WORK"]) / case.__name__)
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
