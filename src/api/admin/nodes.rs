//! Reports the status of this node. Health monitoring runs in a layer above this crate, which supplies the report
//! through a field of `Services`.

use crate::context::Context;
use ottla_admin::nodes::{LastBackup, LastBackupRequest, NodeReport, NodeStatusRequest};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_partitions::DiskMaintenance;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

/// The conditions whose details name damaged replicas.
const REPLICA_CONDITIONS: [&str; 3] = ["records_unreadable", "replica_damaged", "index_damaged"];

pub(super) async fn status(ctx: &Context, requested: NodeStatusRequest) -> Result<Option<NodeReport>, ApiError> {
    if !ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
        return Ok(None);
    }
    let report = ctx.services.node_reporter.get().and_then(|report| report(requested));
    let not_running = || ApiError::new(ErrorCode::BrokerNotAvailable, "the broker is starting or shutting down");
    let mut report = report.ok_or_else(not_running)?.await;
    let cluster = &mut report.cluster;
    for troubled in [&mut cluster.offline, &mut cluster.under_min_isr, &mut cluster.under_replicated] {
        troubled.named.retain(|named| ctx.may(Operation::Describe, ResourceType::Topic, &named.topic));
    }
    let mut of_mirrors = report.own.conditions.iter_mut().filter(|it| it.name.starts_with("mirror_")).peekable();
    if of_mirrors.peek().is_some() && !may_describe_mirrored_topics(ctx) {
        of_mirrors.for_each(|it| {
            it.details = "to see the details, you need Describe permission on all mirrored topics".into()
        });
    }
    let mut of_damage =
        report.own.conditions.iter_mut().filter(|it| REPLICA_CONDITIONS.contains(&it.name.as_str())).peekable();
    if of_damage.peek().is_some() && !may_describe_damaged_topics(ctx) {
        of_damage.for_each(|it| {
            it.details = "to see the details, you need Describe permission on all topics with damaged data".into()
        });
    }
    Ok(Some(report))
}

pub(super) async fn last_backup(ctx: &Context, _: LastBackupRequest) -> Result<LastBackup, ApiError> {
    // `ottla status` sends this request for every user, so a denial is not audited.
    if !ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
        return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, "Describe on the cluster is required"));
    }
    let begun_ms = DiskMaintenance(&ctx.services.partitions).last_backup_ms();
    let age_ms = begun_ms.map(|begun_ms| (ctx.services.env.wall_ms() - begun_ms).max(0));
    Ok(LastBackup { begun_ms, age_ms })
}

fn may_describe_damaged_topics(ctx: &Context) -> bool {
    let report = DiskMaintenance(&ctx.services.partitions).report();
    let mut partitions = report.replicas.into_iter().map(|replica| replica.partition).chain(report.missing_logs);
    partitions.all(|partition| ctx.may(Operation::Describe, ResourceType::Topic, partition.topic()))
}

/// Returns true if the client may describe all mirrored topics. The details of a mirror's conditions are free text that
/// contains topic names.
fn may_describe_mirrored_topics(ctx: &Context) -> bool {
    let mirrors = ctx.services.mirrors.get().into_iter().flat_map(|desk| (desk.report)().mirrors);
    mirrors.flat_map(|mirror| mirror.topics).all(|it| ctx.may(Operation::Describe, ResourceType::Topic, &it.name))
}
