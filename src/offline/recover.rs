//! `ottla recover`: makes a stopped node the only voter of its cluster, or prepares it to join a node that was
//! recovered this way.
//!
//! Invariants: nothing is written before [`PreparedRecovery::carry_out`]. The directories stay locked from the first
//! read to the last write. The old metadata is kept in a directory next to the new metadata. No record is deleted.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use super::directory;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, TopicId};
use ottla_encryption::{KeyRing, KeySettings};
use ottla_metadata::{
    ClusterImage, Member, MemberEndpoint, Recovery, StoredMetadata, StoredPayload, SurvivingReplica, VoterId,
    with_restored_producers,
};
use ottla_peer::Address;
use ottla_storage::dirs::{DataDir, DirOptions, Identity, LockedDir, is_unrecovered_copy};
use ottla_storage::engine::{EngineOptions, VALUE_FILE_BYTES_MAX};
use ottla_storage::findings::Severity;
use ottla_storage::meta_store::RocksMetaStore;
use ottla_storage::survey::Survey;

/// The maximum number of topics listed on one line of the plan.
const LISTED_PARTITIONS_MAX: usize = 10;

/// The node's role after recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeRecoveryKind {
    /// It is the only voter, and the other brokers keep their replicas.
    OnlyVoter,
    /// It becomes a single-node cluster.
    Alone,
    /// It takes its metadata from the other controllers.
    Rejoin,
}

/// The options of a recover command, and the settings of its node.
pub struct RecoverRequest {
    pub kind: NodeRecoveryKind,
    pub node: BrokerId,
    pub log_dirs: Vec<PathBuf>,
    pub is_controller: bool,
    pub is_broker: bool,
    /// The ids in `controller.quorum.voters`.
    pub static_voters: Vec<i32>,
    /// `controller.quorum.bootstrap.servers` or `ottla.initial.controllers` has a value.
    pub has_bootstrap_servers: bool,
    /// Where the controller of this node listens: listener, host, port.
    pub endpoints: Vec<(String, String, u16)>,
}

/// A recovery that has been validated and is ready to run.
pub struct PreparedRecovery {
    env: Env,
    request: RecoverRequest,
    /// The locked directories, each with its identity.
    directories: Vec<LockedDir>,
    /// The index of the directory with the metadata.
    home: usize,
    /// Empty if there is no metadata, or if it cannot be read and will be moved aside.
    stored: StoredMetadata,
    recovery: Recovery,
    ring: Option<KeyRing>,
}

impl PreparedRecovery {
    /// Locks and reads the directories. The error is a message for the operator.
    pub fn examine(env: &Env, request: RecoverRequest) -> Result<PreparedRecovery, String> {
        PreparedRecovery::examine_with_keys(env, request, &KeySettings::default())
    }

    /// As [`PreparedRecovery::examine`], for directories that may be encrypted.
    pub fn examine_with_keys(
        env: &Env,
        request: RecoverRequest,
        keys: &KeySettings,
    ) -> Result<PreparedRecovery, String> {
        check_settings(&request)?;
        let directories =
            request.log_dirs.iter().map(|path| lock(path, request.node)).collect::<Result<Vec<_>, _>>()?;
        let home = metadata_directory(&request.log_dirs)?;
        let ring = directory::rings(&request.log_dirs, keys)?.into_iter().flatten().next();
        let stored = match home.map(|home| read(&request.log_dirs[home], ring.as_ref())) {
            Some(Ok(stored)) => stored,
            Some(Err(why)) if request.kind != NodeRecoveryKind::Rejoin => return Err(why),
            Some(Err(_)) | None => StoredMetadata::default(),
        };
        if stored.image.cluster_id.is_none() && request.kind != NodeRecoveryKind::Rejoin {
            return Err(
                "log.dirs: none of the directories contains a metadata log. Either this node has never been a voter, \
                 or its disk was replaced. Run the command on a controller that has a metadata log"
                    .into(),
            );
        }
        let ids = directories.iter().filter_map(|locked| locked.identity.as_ref()).map(|known| known.directory_id);
        let recovery = Recovery {
            node: request.node,
            directories: ids.filter(|_| request.is_broker).collect(),
            kraft_version: i16::from(request.static_voters.is_empty()),
            is_alone: request.kind == NodeRecoveryKind::Alone,
            id: env.random_uuid(),
            now_ms: env.wall_ms(),
        };
        Ok(PreparedRecovery { env: env.clone(), request, directories, home: home.unwrap_or(0), stored, recovery, ring })
    }

    /// What will be kept and what may be lost, for the operator.
    pub fn plan(&self) -> String {
        let node = self.request.node;
        let image = &self.stored.image;
        let mut lines = vec![self.state()];
        if self.request.kind == NodeRecoveryKind::Rejoin {
            lines.push(format!(
                "Node {node} will move its old metadata to a directory named metadata-before-TIMESTAMP and fetch a new \
                 copy from the other controllers."
            ));
            lines.push(
                "This node keeps its partitions. If a topic is not in the other controllers' metadata, its data \
                 remains on disk but is not served."
                    .into(),
            );
            lines.push("If another broker leads a partition, records that exist only on this node may be lost.".into());
            return lines.join("\n");
        }
        let [in_sync, behind, missing] =
            [SurvivingReplica::InSync, SurvivingReplica::Behind, SurvivingReplica::Missing]
                .map(|copy| self.recovery.partitions(image, copy));
        let is_alone = self.recovery.is_alone;
        lines.push(match is_alone {
            true => format!(
                "Node {node} will become a single-node cluster and host the only replica of each of its partitions."
            ),
            false => format!("Node {node} will become the only voter."),
        });
        lines.push("Kept:".into());
        let topics = image.topics.len();
        let acls = image.acls.iter().count();
        let users = image.scram_credentials.iter().count();
        lines.push(format!("  {topics} topics with their settings, {acls} ACLs and {users} SCRAM credentials"));
        lines.push(format!(
            "  all records of the {} partitions that have an in-sync replica on this node",
            in_sync.len()
        ));
        lines.push("May be lost:".into());
        lines.push(
            "  any records and metadata changes written to the cluster after this node's last metadata update".into(),
        );
        lines.push("  among them password changes, and deletions of users and ACLs: repeat those afterwards".into());
        if self.mixes_backups() {
            lines.push("  all or part of the transactions that were in progress while the backups were taken".into());
        }
        if !behind.is_empty() {
            let fate = match is_alone {
                true => "these partitions will go online without the missing records",
                false => {
                    "these partitions stay offline until an in-sync replica returns or you run an unclean leader \
                     election"
                }
            };
            lines.push(format!(
                "  the newest records of {} partitions whose replica on this node is out of sync; {fate}:",
                behind.len()
            ));
            lines.push(format!("    {}", named(image, &behind)));
        }
        if !missing.is_empty() {
            let fate = if is_alone {
                "these partitions will stay offline"
            } else {
                "these partitions stay offline until a broker with a replica returns"
            };
            lines.push(format!("  {} partitions with no replica on this node; {fate}:", missing.len()));
            lines.push(format!("    {}", named(image, &missing)));
        }
        lines.join("\n")
    }

    /// Describes how recent the metadata is. Operators compare this line between nodes.
    fn state(&self) -> String {
        let node = self.request.node;
        let image = &self.stored.image;
        if image.cluster_id.is_none() {
            return format!("Node {node} has no readable metadata log.");
        }
        let voters: Vec<i32> = self.stored.voters.iter().map(|(node, _)| *node).collect();
        let cluster = &image.cluster_id;
        let end = image.index.next_offset;
        let mut state = format!(
            "Node {node} belongs to cluster {cluster} (voters {voters:?}). The node's metadata ends at offset {end}"
        );
        let changed_ms = self.stored.entries.iter().rev().find_map(|entry| match entry.payload {
            StoredPayload::Round { wall_ms, .. } => Some(wall_ms),
            StoredPayload::Blank | StoredPayload::Membership(_) => None,
        });
        if let Some(changed_ms) = changed_ms {
            let minutes = self.recovery.now_ms.saturating_sub(changed_ms).max(0) / 60_000;
            // Writing to a string cannot fail.
            let _ = write!(state, ", last changed {} h {} min ago", minutes / 60, minutes % 60);
        }
        state + "."
    }

    /// Modifies the directories, reports each step to `progress`, and returns the next steps. Blocking.
    pub fn carry_out(self, progress: impl Fn(&str)) -> Result<String, String> {
        let home = &self.directories[self.home];
        let folder = home.path.join("metadata");
        let aside = format!("metadata-before-{}", self.recovery.now_ms);
        let aside = home.path.join(aside);
        let failed = |error: std::io::Error| format!("{}: {error}", folder.display());
        let open =
            || RocksMetaStore::open(&folder).and_then(|store| store.with_ring(self.ring.as_ref())).map_err(failed);
        if self.request.kind == NodeRecoveryKind::Rejoin {
            if folder.exists() {
                progress(&format!("moving the metadata to {}", aside.display()));
                fs::rename(&folder, &aside).map_err(failed)?;
            }
            home.create_folders(&["metadata"]).map_err(|refused| refused.why())?;
            ottla_metadata::write_joining(&*open()?).map_err(failed)?;
            return self.finish();
        }
        let image = self.recovery.image(&self.stored.image)?;
        let image = if self.mixes_backups() { with_restored_producers(&image) } else { image };
        let store = open()?;
        progress(&format!("copying the metadata to {}", aside.display()));
        store.back_up(&aside).map_err(failed)?;
        progress("writing the new metadata");
        ottla_metadata::write_only_voter(&*store, &image, self.voter()).map_err(failed)?;
        let in_sync = self.recovery.partitions(&self.stored.image, SurvivingReplica::InSync).into_iter().collect();
        for directory in self.directories.iter().filter(|directory| directory.path.join("records").is_dir()) {
            progress(&format!(
                "advancing the high watermark to the log end offset for the in-sync replicas in {}",
                directory.path.display()
            ));
            commit_all(&self.env, directory, &in_sync).map_err(|why| format!("{why}. Run the command again"))?;
        }
        self.finish()
    }

    /// True if the cluster will have records from different instants: this node was restored from a backup, and does
    /// not have an in-sync replica of every partition.
    fn mixes_backups(&self) -> bool {
        self.directories.iter().any(|directory| is_unrecovered_copy(&directory.path))
            && ottla_metadata::mixes_backups(&self.recovery, &self.stored.image)
    }

    fn finish(&self) -> Result<String, String> {
        for directory in &self.directories {
            directory.note_recovered().map_err(|error| format!("{}: {error}", directory.path.display()))?;
        }
        Ok(self.next_steps())
    }

    /// This node's voter entry, according to its settings.
    fn voter(&self) -> (VoterId, Member) {
        let RecoverRequest { node, static_voters, endpoints, .. } = &self.request;
        let home = self.directories[self.home].identity.as_ref().map(|identity| identity.directory_id);
        only_voter(*node, static_voters.len(), home.unwrap_or_default(), endpoints)
    }

    fn next_steps(&self) -> String {
        let joins = match self.request.static_voters.is_empty() {
            true => {
                "To make a controller a voter, run `kafka-metadata-quorum add-controller` or set \
                 controller.quorum.auto.join.enable=true."
            }
            false => "A controller listed in controller.quorum.voters becomes a voter automatically.",
        };
        match self.request.kind {
            NodeRecoveryKind::Alone => "Done. Start this node with the same configuration.".into(),
            NodeRecoveryKind::Rejoin if self.request.is_controller => format!("Done. Start this node. {joins}"),
            NodeRecoveryKind::Rejoin => "Done. Start this node.".into(),
            NodeRecoveryKind::OnlyVoter => format!(
                "Done. Next steps:\n  1. Start this node without changing its configuration.\n  2. Format and start \
                 the nodes that have new disks.\n  3. On each controller that still has its old disk, run `ottla \
                 recover --rejoin`, then start the controller.\n{joins}\nConsumer groups and acks=all producers are \
                 blocked until enough brokers are back to satisfy min.insync.replicas."
            ),
        }
    }
}

/// Returns a node's voter entry, given the number of `static_voters` in its settings.
pub(super) fn only_voter(
    node: BrokerId,
    static_voters: usize,
    home: KafkaUuid,
    endpoints: &[(String, String, u16)],
) -> (VoterId, Member) {
    if static_voters > 1 {
        return (VoterId::new(node, KafkaUuid::ZERO), Member::default());
    }
    let endpoint = |(listener, host, port): &(String, String, u16)| MemberEndpoint {
        listener: listener.clone(),
        address: Address { host: host.clone(), port: *port },
    };
    (VoterId::new(node, home), Member { endpoints: endpoints.iter().map(endpoint).collect() })
}

fn check_settings(request: &RecoverRequest) -> Result<(), String> {
    let has_others = request.has_bootstrap_servers || request.static_voters.iter().any(|id| *id != request.node.0);
    match request.kind {
        NodeRecoveryKind::Rejoin if !has_others => Err(
            "--rejoin: neither controller.quorum.voters nor controller.quorum.bootstrap.servers lists a controller \
             to join. Specify the node's configuration file with --config"
                .into(),
        ),
        NodeRecoveryKind::OnlyVoter | NodeRecoveryKind::Alone if !request.is_controller => {
            Err("process.roles: this node is not a controller, so it has no metadata log to recover".into())
        }
        _ => Ok(()),
    }
}

/// Locks a directory, checking that it belongs to this node and that the current user may modify it.
fn lock(path: &Path, node: BrokerId) -> Result<LockedDir, String> {
    let shown = path.display();
    let identity = Identity::read(path)?;
    let identity =
        identity.ok_or_else(|| format!("log.dirs: {shown} is not a data directory (meta.properties is missing)"))?;
    if identity.node_id != node.0 {
        let theirs = identity.node_id;
        return Err(format!(
            "node.id={node}: {shown} belongs to node {theirs}. Specify that node's configuration file with --config"
        ));
    }
    let mut locked = directory::lock(path)?;
    locked.check_owner()?;
    locked.identity = Some(identity);
    Ok(locked)
}

fn metadata_directory(paths: &[PathBuf]) -> Result<Option<usize>, String> {
    let mut home = None;
    for (index, path) in paths.iter().enumerate() {
        let survey = Survey::of(path).map_err(|error| format!("log.dirs: {}: {error}", path.display()))?;
        if let Some(other) = survey.has_metadata.then(|| home.replace(index)).flatten() {
            let one = path.display();
            let other = paths[other].display();
            return Err(format!("log.dirs: {other} and {one} both contain node metadata"));
        }
    }
    Ok(home)
}

fn read(path: &Path, ring: Option<&KeyRing>) -> Result<StoredMetadata, String> {
    let mut findings = Vec::new();
    let stored = directory::metadata(path, ring, &mut findings)?.unwrap_or_default();
    match findings.iter().find(|finding| finding.severity == Severity::Damage) {
        Some(damage) => Err(format!("the metadata is corrupt; recover from another controller or a backup: {damage}")),
        None => Ok(stored),
    }
}

/// Formats partitions, which must be sorted by topic, as a count per topic: `orders (3), payments (1)`.
fn named(image: &ClusterImage, partitions: &[(TopicId, PartitionIndex)]) -> String {
    let of_topics = || partitions.chunk_by(|one, other| one.0 == other.0);
    let name = |of_topic: &[(TopicId, PartitionIndex)]| {
        Some(format!("{} ({})", image.topics.by_id(of_topic.first()?.0)?.name, of_topic.len()))
    };
    let names = of_topics().take(LISTED_PARTITIONS_MAX).filter_map(name).collect::<Vec<_>>().join(", ");
    match of_topics().count().saturating_sub(LISTED_PARTITIONS_MAX) {
        0 => names,
        more => format!("{names} and {more} more topics"),
    }
}

/// Advances the high watermark to the log end. A follower learns the high watermark late, and the high watermark does
/// not advance while the ISR is below `min.insync.replicas`. Without this step, the last acknowledged records would be
/// unreadable until another broker is back.
fn commit_all(env: &Env, locked: &LockedDir, partitions: &BTreeSet<(TopicId, PartitionIndex)>) -> Result<(), String> {
    let engine = EngineOptions {
        sync: true,
        value_file_bytes_max: VALUE_FILE_BYTES_MAX,
        direct: false,
        preallocate: true,
        read_cache_bytes: 0,
    };
    let options = DirOptions { engine, tail_bytes: 0, idle_memory_percent: 0, reserve_bytes: 0 };
    let directory = DataDir::open(env, locked, &options)?;
    let committed = directory.logs().and_then(|logs| {
        let mut chosen = logs.into_iter().filter(|log| partitions.contains(&(log.id().topic, log.id().partition)));
        chosen.try_for_each(|mut log| log.commit_all())
    });
    directory.engine().close(true);
    let failure = committed.err().or_else(|| directory.engine().failure());
    failure.map_or(Ok(()), |failure| Err(format!("{}: {failure}", locked.path.display())))
}
