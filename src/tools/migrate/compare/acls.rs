//! Checks that both clusters have the same ACLs. Cutover fences are ignored, because a mirror does not copy them.

use std::collections::BTreeSet;

use super::plan::ComparisonPlan;
use super::report::ComparedSide::{Source, Target};
use super::report::{ComparisonReport, Discrepancy, DiscrepancyKind};
use ottla_base::error::ErrorCode;
use ottla_client::migration::may_be_fence;
use ottla_client::{ClientError, KafkaClient};
use ottla_security::acl::{Acl, AclFilter};

pub(super) async fn compare_acls([source, target]: [&KafkaClient; 2], plan: &ComparisonPlan) -> ComparisonReport {
    let mut report = ComparisonReport::default();
    let mut unread = |side, why: ClientError| {
        report.record_read_failure("ACLs", side, format_args!("{}; use --no-acls to skip ACLs", String::from(why)));
    };
    let Ok(Some(theirs)) = acls_of(source).await.map_err(|why| unread(Source, why)) else { return report };
    let Ok(ours) = acls_of(target).await.map_err(|why| unread(Target, why)) else { return report };
    let missing = theirs.iter().filter(|acl| ours.as_ref().is_none_or(|ours| !ours.contains(acl)));
    let missing = missing.map(|acl| (acl, "is missing on the target"));
    let extra = ours.iter().flat_map(|ours| ours.difference(&theirs)).map(|acl| (acl, "exists only on the target"));
    for (acl, how) in missing.chain(extra).filter(|(acl, _)| plan.scope.acls.has(acl) && !may_be_fence(acl)) {
        report.record_difference(plan.listed_max, || Discrepancy {
            kind: DiscrepancyKind::Acl,
            group: None,
            topic: acl.pattern.name.clone(),
            partition: None,
            offset: None,
            detail: format!("{acl} {how}; use --no-acls to skip ACLs"),
        });
    }
    report
}

/// `None` for a cluster without an authorizer.
async fn acls_of(client: &KafkaClient) -> Result<Option<BTreeSet<Acl>>, ClientError> {
    match client.describe_acls(&AclFilter::ALL).await {
        Err(why) if [ErrorCode::SecurityDisabled, ErrorCode::UnsupportedVersion].contains(&why.code()) => Ok(None),
        described => described.map(|acls| Some(BTreeSet::from_iter(acls))),
    }
}
