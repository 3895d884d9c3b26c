//! `ottla restore-cluster`: rebuilds one node's data directories from the bucket of a cluster that has lost all its
//! disks.
//!
//! The nodes agree on a restore point (`plan`), from which each computes the same metadata (`image`, `placement`) and
//! loads its own replicas (`loading`, `journals`). One controller stores the metadata (`writing`).
//!
//! Invariants: nothing is written, locally or in the bucket, before [`ClusterRestore::carry_out`]. The directories are
//! marked as unfinished, as during an import, and no broker starts on them in the meantime. No pack is modified.

mod checking;
mod image;
mod journals;
mod loading;
mod placement;
mod plan;
mod points;
mod statement;
mod writing;

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::error::OfflineError;
use crate::kafka::{TargetDirs, Transfer, UnfinishedMarker};
use image::{old_brokers, restored_image};
use ottla_base::env::Env;
use ottla_base::ids::BrokerId;
use ottla_base::timestamps::timestamp_text;
use ottla_encryption::RootKeys;
use ottla_metadata::ClusterImage;
use ottla_metadata::tier::TierOwner;
use ottla_metadata::tier_retention::retain_if_unknown;
use ottla_tier_format::{Packs, RestorePoint, RestorePointName};
use ottla_tier_store::Bucket;
use plan::{OpenRestore, RestorePlan, id_list};
pub use points::ListedPoint;
pub use statement::RestoreSummary;
use writing::RestoredNodeWriter;

/// The command-line options of a restore.
#[derive(Default)]
pub struct ClusterRestoreOptions {
    /// Needed only if the bucket holds several clusters.
    pub cluster_id: Option<String>,
    /// If empty, the brokers of the restore in progress or of the lost cluster are used.
    pub brokers: BTreeSet<BrokerId>,
    pub generation: Option<i64>,
    /// Topics that are restored empty, regardless of their data in the bucket.
    pub skipped: BTreeSet<String>,
    /// The bucket is opened read-only.
    pub is_dry_run: bool,
}

/// A restore that has been validated and is ready to run.
pub struct ClusterRestore<'a> {
    env: &'a Env,
    transfer: &'a Transfer<'a>,
    options: &'a ClusterRestoreOptions,
    packs: Packs,
    plan: RestorePlan,
    /// The bytes of the restore point, if this node is the first, and stores the plan.
    unstored: Option<Bytes>,
    written_ms: i64,
    image: ClusterImage,
}

impl<'a> ClusterRestore<'a> {
    /// Finds the cluster and its restore point. The error is a message for the operator.
    pub async fn examine(
        env: &'a Env,
        transfer: &'a Transfer<'a>,
        options: &'a ClusterRestoreOptions,
    ) -> Result<ClusterRestore<'a>, String> {
        ClusterRestore::examine_at(env, transfer, options, None).await
    }

    async fn examine_at(
        env: &'a Env,
        transfer: &'a Transfer<'a>,
        options: &'a ClusterRestoreOptions,
        point: Option<RestorePointName>,
    ) -> Result<ClusterRestore<'a>, String> {
        if !options.is_dry_run {
            UnfinishedMarker::Import.check(transfer)?;
        }
        let packs = find_cluster(env, transfer, options).await?;
        let (newest, previous) = packs.owner().await.map_err(|error| error.to_string())?;
        let open = OpenRestore::find(&packs).await?;
        let next = newest.max(open.as_ref().map_or(0, |open| open.plan.owner.generation)).saturating_add(1);
        let (bytes, plan) = match joined(open, next, transfer.node(), options, env.wall_ms())? {
            Some(open) if point.is_some() && points::chosen(&packs, point).await.is_ok_and(|it| it != open.point) => {
                let begun = open.plan.owner.generation;
                let new = format!("--generation {next}");
                return Err(format!(
                    "the restore point that you specified differs from the one that the unfinished restore (ID \
                     {begun}) uses. Use {new} to start a new restore"
                ));
            }
            Some(open) => (open.point, Some(open.plan)),
            None => (points::chosen(&packs, point).await?, None),
        };
        let RestorePoint { written_ms, image } =
            packs.decode_restore_point(&bytes).await.map_err(|error| error.to_string())?;
        let unstored = plan.is_none().then_some(bytes);
        let owner = TierOwner { generation: next, token: env.random_uuid(), previous, other: None };
        let plan = plan.map_or_else(|| new_plan(transfer, options, &image, owner, env.wall_ms()), Ok)?;
        check_node(transfer, &plan, &image)?;
        let image = restored_image(&image, &plan, transfer.config.voters().is_empty().into())?;
        let retention = Vec::from_iter(retain_if_unknown(&image, transfer.config));
        let image = ClusterImage { index: image.index, ..image.replay(&retention) };
        let packs = packs.patient();
        Ok(ClusterRestore { env, transfer, options, packs, plan, unstored, written_ms, image })
    }

    /// The confirmation prompt for the operator, or `None` if another node has already started this restore.
    pub fn question(&self) -> Option<String> {
        let cluster = &self.image.cluster_id;
        let at = timestamp_text(self.written_ms);
        let request = format!(
            "This restores cluster {cluster} as of {at} and takes over its bucket. If the original cluster is still \
             running, it will lose write access to the bucket. Is the original cluster permanently lost?"
        );
        self.unstored.is_some().then_some(request)
    }

    pub fn statement(&self) -> RestoreSummary {
        RestoreSummary::new(&self.image, &self.plan, self.written_ms)
    }

    /// Fails if the bucket lacks packs that the restored cluster needs, or if one of their keys cannot be opened.
    pub async fn check_packs(&self) -> Result<(), String> {
        checking::check_packs(self.env, &self.packs, &self.image).await
    }

    /// Claims the bucket and writes the directories. Returns the summary and the next steps. Blocks its thread.
    pub async fn carry_out(mut self) -> Result<(RestoreSummary, String), String> {
        let cluster = self.image.cluster_id.to_string();
        let bytes = self.writing().bytes();
        let targets = TargetDirs::take(self.env, self.transfer, UnfinishedMarker::Import, &cluster, bytes)?;
        if let Some(point) = &self.unstored
            && !self.plan.create(&self.packs, point).await?
        {
            self = ClusterRestore::examine(self.env, self.transfer, self.options).await?;
            if self.unstored.is_some() {
                return Err("cannot start the restore: another node started a separate restore at the same time".into());
            }
        }
        self.plan.claim(&self.packs).await?;
        self.writing().write(&targets).await?;
        targets.finish()?;
        let left = self.plan.finish(&self.packs, self.transfer.node()).await;
        let left = left.map_err(|why| {
            format!("the restore completed on this node, but could not be marked as complete in the bucket: {why}")
        })?;
        Ok((self.statement(), self.next_steps(&left)))
    }

    fn writing(&self) -> RestoredNodeWriter<'_> {
        let ClusterRestore { env, transfer, packs, plan, image, .. } = self;
        RestoredNodeWriter { env, transfer, packs, plan, image }
    }

    fn next_steps(&self, left: &BTreeSet<BrokerId>) -> String {
        let node = self.transfer.node();
        let voter = self.plan.voter;
        let config = self.transfer.config;
        let mut steps = vec![format!("Node {node} is restored. Start it with the same configuration.")];
        if !left.is_empty() {
            steps.push(format!("Run this command on the remaining nodes: {}.", id_list(left)));
        }
        if node != voter {
            steps.push(format!("This node will wait for node {voter}, which has the cluster metadata."));
        }
        if node != voter && config.has_role("controller") && config.voters().is_empty() {
            steps.push(
                "This node becomes a voter when you run `kafka-metadata-quorum add-controller`, or automatically if \
                 controller.quorum.auto.join.enable=true."
                    .into(),
            );
        }
        steps.join(" ")
    }
}

/// As [`ClusterRestore::examine`], from the restore point with this name instead of the newest.
pub async fn examine_restore_point<'a>(
    env: &'a Env,
    transfer: &'a Transfer<'a>,
    options: &'a ClusterRestoreOptions,
    name: &str,
) -> Result<ClusterRestore<'a>, OfflineError> {
    let malformed = || format!("invalid value \"{name}\" for --restore-point: expected a name shown by --list");
    let point = RestorePointName::parse(name).ok_or_else(malformed)?;
    Ok(ClusterRestore::examine_at(env, transfer, options, Some(point)).await?)
}

/// Lists the restore points of the selected cluster, oldest first.
pub async fn list_restore_points(
    env: &Env,
    transfer: &Transfer<'_>,
    options: &ClusterRestoreOptions,
) -> Result<Vec<ListedPoint>, OfflineError> {
    Ok(points::list(&find_cluster(env, transfer, options).await?).await?)
}

/// Finds the selected cluster's objects in the bucket.
async fn find_cluster(env: &Env, transfer: &Transfer<'_>, options: &ClusterRestoreOptions) -> Result<Packs, String> {
    let unset = "ottla.tier.url is not set. Specify the node's configuration file with --config FILE";
    let bucket = Bucket::open(env, transfer.config)?.ok_or(unset)?;
    let bucket = if options.is_dry_run { bucket.read_only() } else { bucket };
    let root = transfer.config.broker().root_key_source().map(RootKeys::load);
    let root = root.transpose().map_err(|error| error.to_string())?;
    let mut found = Vec::new();
    for cluster in bucket.folders().await.map_err(|error| format!("ottla.tier.url: {error}"))? {
        let packs = Packs::new(env, bucket.below(&cluster), root.clone());
        let is_requested = options.cluster_id.as_ref().is_none_or(|requested| *requested == cluster);
        if is_requested && !packs.restore_points().await.map_err(|error| error.to_string())?.is_empty() {
            found.push((cluster, packs));
        }
    }
    if found.len() > 1 {
        let ids: Vec<_> = found.into_iter().map(|(cluster, _)| cluster).collect();
        return Err(format!("{bucket} contains several clusters: {}. Select one with --cluster-id", ids.join(", ")));
    }
    let whose = options.cluster_id.as_ref().map_or("any cluster".to_owned(), |id| format!("cluster {id}"));
    let none = || {
        format!(
            "no restore point found in {bucket} for {whose}. Set ottla.tier.url to the URL that the original cluster \
             used"
        )
    };
    found.pop().map(|(_, packs)| packs).ok_or_else(none)
}

/// Returns the restore that `node` joins, or `None` if it starts a new one with generation `next`.
fn joined(
    open: Option<OpenRestore>,
    next: i64,
    node: BrokerId,
    options: &ClusterRestoreOptions,
    now_ms: i64,
) -> Result<Option<OpenRestore>, String> {
    let Some(open) = open.filter(|_| options.generation != Some(next)) else {
        return match options.generation.filter(|requested| *requested != next) {
            Some(requested) => Err(format!(
                "--generation {requested}: no restore with this ID is in progress. To start a new restore, use \
                 --generation {next}"
            )),
            None => Ok(None),
        };
    };
    let generation = open.plan.owner.generation;
    let has_brokers = options.brokers.is_empty() || options.brokers == open.plan.brokers;
    let join_blocker = match options.generation {
        Some(requested) if requested != generation => Some(format!("--generation is {requested}")),
        _ if !options.skipped.is_subset(&open.plan.skipped) => {
            Some("--skip-topic names a topic that the restore in progress does not skip".to_owned())
        }
        Some(_) if has_brokers => None,
        _ => open.join_blocker(node, &options.brokers, now_ms),
    };
    // A dry run is also used on a running cluster, to find out what a total loss would cost.
    if join_blocker.is_some() && options.is_dry_run && options.generation.is_none() {
        return Ok(None);
    }
    join_blocker.map_or(Ok(Some(open)), |why| {
        Err(format!(
            "the bucket has an unfinished restore (ID {generation}), but {why}. Nothing was changed. To continue that \
             restore on this node, use --generation {generation}. To start a new restore, use --generation {next} on \
             all nodes"
        ))
    })
}

fn new_plan(
    transfer: &Transfer<'_>,
    options: &ClusterRestoreOptions,
    image: &ClusterImage,
    owner: TierOwner,
    begun_ms: i64,
) -> Result<RestorePlan, String> {
    let node = transfer.node();
    let config = transfer.config;
    let old = old_brokers(image);
    let may_be_whole = config.is_alone() && config.has_role("broker");
    let brokers = match options.brokers.is_empty() {
        false => options.brokers.clone(),
        true if !may_be_whole => old,
        true if old.len() <= 1 => BTreeSet::from([node]),
        true => {
            return Err(format!(
                "the original cluster had brokers {}, but this configuration is for a single node. To restore to one \
                 broker, use --brokers {node}. To restore to several, list their IDs with --brokers",
                id_list(&old)
            ));
        }
    };
    let named = config.voters().into_iter().chain(config.initial_controllers()).map(|(id, ..)| BrokerId(id));
    let controllers: Vec<BrokerId> = config.has_role("controller").then_some(node).into_iter().chain(named).collect();
    let voter = *controllers.first().ok_or(
        "this node's configuration does not specify the node ID of any controller. Restore a controller first, so that \
         this node can read the controller's ID from the bucket",
    )?;
    let nodes = brokers.iter().copied().chain(controllers).collect();
    if let Some(name) = options.skipped.iter().find(|name| image.topics.by_name(name).is_none()) {
        return Err(format!("--skip-topic {name}: the restore point has no such topic"));
    }
    Ok(RestorePlan { owner, begun_ms, brokers, nodes, voter, skipped: options.skipped.clone() })
}

fn check_node(transfer: &Transfer<'_>, plan: &RestorePlan, image: &ClusterImage) -> Result<(), String> {
    let node = transfer.node();
    let config = transfer.config;
    let brokers = id_list(&plan.brokers);
    if config.has_role("broker") != plan.brokers.contains(&node) || plan.brokers.is_empty() {
        let is = if config.has_role("broker") { "a" } else { "not a" };
        return Err(format!(
            "the broker list for this restore ({brokers}) does not match the roles of node {node}, which is {is} \
             broker. List the node.id of every broker in the new cluster, such as --brokers 1,2,3"
        ));
    }
    if !plan.nodes.contains(&node) {
        return Err(format!(
            "node {node} is not part of this restore. To add it to the restored cluster as an empty node, run `ottla \
             storage format`"
        ));
    }
    if node == plan.voter && !config.has_role("controller") {
        return Err(format!(
            "process.roles must include controller, because this restore makes node {node} the first voter of the \
             controller quorum"
        ));
    }
    let is_unknown = |(name, level): &(&str, i16)| transfer.supported.get(*name).is_none_or(|(_, max)| level > max);
    match image.features.iter().find(is_unknown) {
        Some((name, level)) => {
            Err(format!("the cluster uses feature {name} at level {level}, which requires a newer version of Ottla"))
        }
        None => Ok(()),
    }
}
