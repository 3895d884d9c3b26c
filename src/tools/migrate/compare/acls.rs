//! Whether the target has the ACLs of the source. It may have more, and lacks the source's fences on purpose.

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
        report.could_not_read("ACLs", side, format_args!("{}; use --no-acls to skip ACLs", String::from(why)));
    };
    let mut wanted = acls_of(source).await.map_err(|why| unread(Source, why)).unwrap_or_default();
    wanted.retain(|acl| plan.scope.acls.has(acl) && !may_be_fence(acl));
    if wanted.is_empty() {
        return report;
    }
    let Ok(has) = acls_of(target).await.map_err(|why| unread(Target, why)) else { return report };
    for acl in wanted.difference(&has) {
        report.differs(plan.named_max, || Discrepancy {
            kind: DiscrepancyKind::Acl,
            group: None,
            topic: acl.pattern.name.clone(),
            partition: None,
            offset: None,
            detail: format!("{acl} is missing on the target; use --no-acls to skip ACLs"),
        });
    }
    report
}

/// A cluster without an authorizer has none.
async fn acls_of(client: &KafkaClient) -> Result<BTreeSet<Acl>, ClientError> {
    match client.describe_acls(&AclFilter::ALL).await {
        Err(why) if [ErrorCode::SecurityDisabled, ErrorCode::UnsupportedVersion].contains(&why.code()) => {
            Ok(BTreeSet::new())
        }
        described => described.map(BTreeSet::from_iter),
    }
}
