//! Checks that two Ottla clusters have the same SCRAM credentials. Kafka does not expose credentials, and a mirror does
//! not copy them from Kafka.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::ComparisonPlan;
use super::report::{ComparedSide, ComparisonReport, Discrepancy, DiscrepancyKind};
use ottla_admin::standby::CredentialsRequest;
use ottla_base::error::ErrorCode;
use ottla_client::{Destination, KafkaClient};

pub(super) async fn compare_users(clients: [&KafkaClient; 2], plan: &ComparisonPlan) -> ComparisonReport {
    let mut report = ComparisonReport::default();
    let mut by_user = BTreeMap::<String, [Vec<_>; 2]>::new();
    for side in ComparedSide::BOTH {
        match clients[side as usize].ask(Destination::Any, &CredentialsRequest {}).await {
            Ok(credentials) => {
                for credential in credentials.into_iter().filter(|it| plan.scope.users.has(&it.user)) {
                    by_user.entry(credential.user.clone()).or_default()[side as usize].push(credential);
                }
                continue;
            }
            Err(why) if why.lacks_facts() || why.code() == ErrorCode::SecurityDisabled => {}
            Err(why) if why.code() == ErrorCode::ClusterAuthorizationFailed => {
                report.leave_out("SCRAM users", format_args!("this requires the ClusterAction permission on {side}"));
            }
            Err(why) => report.record_read_failure("SCRAM users", side, String::from(why)),
        }
        return report;
    }
    for (user, [theirs, ours]) in by_user.into_iter().filter(|(_, [theirs, ours])| theirs != ours) {
        let [of_source, of_target] = [theirs, ours].map(|all| BTreeSet::from_iter(all.iter().map(|it| it.mechanism)));
        if of_source == of_target {
            report.leave_out(format_args!("the password of user {user}"), "it was set separately on each cluster");
            continue;
        }
        let how =
            if of_target.is_subset(&of_source) { "is missing on the target" } else { "exists only on the target" };
        report.record_difference(plan.listed_max, || Discrepancy {
            kind: DiscrepancyKind::User,
            group: None,
            topic: user.clone(),
            partition: None,
            offset: None,
            detail: format!("a SCRAM credential of user {user} {how}; use --no-acls to skip ACLs and users"),
        });
    }
    report
}
