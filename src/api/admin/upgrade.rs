//! The version of this broker, and the feature levels and capabilities of all nodes.

use std::time::Duration;

use crate::context::Context;
use ottla_admin::nodes::NodeStatusRequest;
use ottla_admin::upgrade::{NodeVersion, UpgradeReport, UpgradeRequest, UpgradeStatus};
use ottla_base::error::ApiError;
use ottla_base::ids::BrokerId;
use ottla_base::version;
use ottla_metadata::gate::capabilities::Capability;
use ottla_metadata::local_gate::node_levels;
use ottla_metadata::{Broker, ClusterImage};
use ottla_metrics::Condition;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The health checks report a missing controller for a moment after an election, so they are read several times.
const CONTROLLER_CHECKS: u32 = 5;
const CONTROLLER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn report(ctx: &Context, _: UpgradeRequest) -> Result<UpgradeReport, ApiError> {
    ctx.require(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)?;
    let voters = voters_seen_by_observer(ctx).await;
    let image = ctx.services.metadata.image();
    let levels = node_levels(&ctx.services.metadata, &voters);
    let latest_level = levels.nodes.values().flatten().copied().max().unwrap_or(0);
    let finalized = levels.finalized >= latest_level;
    // After a restore, the bucket may already have the format that an earlier finalization enabled.
    let is_bucket_unknown = image.tier.owner.other.is_some() && levels.finalized < version::LEVEL_TIER_INDEXES;
    let lacks_controller = !finalized && lacks_controller(ctx).await;
    let nodes = levels.nodes.iter().map(|(id, level)| NodeVersion {
        id: id.0,
        level: *level,
        capabilities: level.and(image.brokers.by_id(*id)).map(|broker| capabilities(&image, broker)),
        ..NodeVersion::default()
    });
    Ok(UpgradeReport {
        version: version::VERSION.to_owned(),
        commit: version::commit().to_owned(),
        metadata_offset: image.index.next_offset,
        status: UpgradeStatus {
            finalized_level: levels.finalized,
            latest_level,
            finalized,
            can_roll_back: !finalized && !is_bucket_unknown && !lacks_controller,
            lacks_controller,
            nodes: nodes.collect(),
        },
    })
}

/// Returns the quorum voters as seen by a broker outside the quorum, which learns about them only through its health
/// checks.
async fn voters_seen_by_observer(ctx: &Context) -> Vec<BrokerId> {
    let reporter = ctx.services.node_reporter.get().filter(|_| ctx.services.metadata.controllers().is_empty());
    match reporter.and_then(|report| report(NodeStatusRequest::default())) {
        Some(report) => report.await.voters.into_iter().map(BrokerId).collect(),
        None => Vec::new(),
    }
}

async fn lacks_controller(ctx: &Context) -> bool {
    for _ in 0..CONTROLLER_CHECKS {
        let Some(report) = ctx.services.node_reporter.get().and_then(|report| report(NodeStatusRequest::default()))
        else {
            return false;
        };
        if report.await.own.conditions.iter().all(|condition| condition.name != Condition::NO_CONTROLLER.name) {
            return false;
        }
        ctx.services.env.sleep(CONTROLLER_CHECK_INTERVAL).await;
    }
    true
}

fn capabilities(image: &ClusterImage, broker: &Broker) -> Vec<String> {
    let declared = Capability::ALL.into_iter().filter(|capability| capability.is_declared(image, broker));
    declared.map(|capability| capability.name().to_owned()).collect()
}
