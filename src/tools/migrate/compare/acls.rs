//! Whether the target has the ACLs of the source. It may have more, and lacks the source's fences on purpose.

use std::collections::BTreeSet;

use super::plan::ComparisonPlan;
use super::report::{ComparisonReport, Discrepancy, DiscrepancyKind};
use ottla_base::error::ErrorCode;
use ottla_client::KafkaClient;
use ottla_client::migration::may_be_fence;
use ottla_security::acl::AclFilter;

pub(super) async fn compare_acls([source, target]: [&KafkaClient; 2], plan: &ComparisonPlan) -> ComparisonReport {
    let wanted = match source.describe_acls(&AclFilter::ALL).await {
        Err(why) if [ErrorCode::SecurityDisabled, ErrorCode::UnsupportedVersion].contains(&why.code()) => {
            Ok(Vec::new())
        }
        described => described,
    };
    let mut report = ComparisonReport::default();
    let (wanted, has) = match (wanted, target.describe_acls(&AclFilter::ALL).await) {
        (Ok(wanted), Ok(has)) => (wanted, BTreeSet::from_iter(has)),
        (Ok(wanted), Err(_)) if wanted.is_empty() => return report,
        (Err(why), _) | (_, Err(why)) => {
            report.leave_out("ACLs", String::from(why));
            return report;
        }
    };
    for acl in wanted.iter().filter(|acl| !has.contains(acl) && !may_be_fence(acl)) {
        report.differs(plan.named_max, || Discrepancy {
            kind: DiscrepancyKind::Acl,
            group: None,
            topic: acl.pattern.name.clone(),
            partition: None,
            offset: None,
            detail: format!("the target lacks {acl}; --no-acls leaves ACLs out"),
        });
    }
    report
}
