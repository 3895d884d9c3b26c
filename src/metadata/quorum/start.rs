//! Starts a node's Raft instance: as the only voter, as one of a static list of voters, or with the voters that its
//! directory was formatted with.
//!
//! Invariant: a voter that lost its disk does not vote twice in one term. A dynamic voter with a new directory has a
//! new voter id. A static voter is identified by its node id alone, so unless its directory was formatted by hand, it
//! first queries every other voter and starts only if none knows it. A voter with an empty log queries the others
//! before it bootstraps a quorum (`founding`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::{Config, Raft, SnapshotPolicy};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::quorum::history_guard::{HistoryGuard, HistoryGuardOptions};
use crate::quorum::log_store::LogStore;
use crate::quorum::network::{BootstrapReadiness, MemberConnections, Sender};
use crate::quorum::pull::{LeaderHint, Puller};
use crate::quorum::raft_node::RaftNode;
use crate::quorum::roster::QuorumMembers;
use crate::quorum::settings::{InitialVoters, QuorumTimeouts, StartError};
use crate::quorum::state_machine::StateMachine;
use crate::quorum::succession;
use crate::quorum::types::{Member, VoterId};
use crate::quorum::voter_updater::VoterUpdater;
use crate::quorum::writer::StoreWriter;
use crate::quorum::{static_voters, watchdog};
use ottla_base::env::{Env, spawn_critical};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_base::meta_store::MetaStore;
use ottla_base::sabotage;
use ottla_image::features::KRAFT_VERSION;
use ottla_image::history::History;
use ottla_peer::{Address, Connector};

/// How an operator confirms the empty directory of a static voter.
const FORMAT_ADVICE: &str = "delete the contents of the new metadata directory and run `ottla storage format`";

/// The settings and the store of a quorum node.
pub struct QuorumOptions {
    pub store: Arc<dyn MetaStore>,
    pub node: BrokerId,
    /// The id of the directory the store is in.
    pub directory: KafkaUuid,
    /// The configured cluster id; zero if none is configured.
    pub cluster_id: KafkaUuid,
    pub initial_voters: InitialVoters,
    /// This node's entry in the membership.
    pub member: Member,
    /// This controller joins the voters by itself.
    pub auto_join: bool,
    /// The configured addresses of other controllers.
    pub seeds: Vec<Address>,
    pub timing: QuorumTimeouts,
    /// A snapshot replaces the log when the log is larger than this and than the last snapshot.
    pub snapshot_log_bytes: u64,
}

impl RaftNode {
    /// Starts this node on a new or an existing store. A sole voter is the leader when this returns; one of several
    /// voters has only begun to contact the others.
    pub async fn start(connector: &Connector, options: QuorumOptions) -> Result<RaftNode, StartError> {
        let env = connector.env();
        let QuorumOptions { initial_voters, member, timing, snapshot_log_bytes, .. } = options;
        let is_dynamic = !matches!(initial_voters, InitialVoters::Static { .. });
        let me = initial_voters.voter_id(options.node, options.directory);
        let writer = StoreWriter::start(env, options.store.clone());
        let fixed = initial_voters.fixed_addresses();
        let opening = RaftOpenOptions {
            connector: connector.clone(),
            store: options.store,
            writer: writer.clone(),
            fixed: fixed.clone(),
            seeds: options.seeds.len(),
        };
        let (log, machine, sender) = env.blocking(move || opening.open(me, options.cluster_id)).await?;
        let published = sender.published.clone();
        let config = Arc::new(config(timing)?);
        let raft = scoped(env, Raft::new(me, config, MemberConnections(sender.clone()), log, machine));
        let quorum = RaftNode {
            raft: raft.await.map_err(quorum_error)?,
            env: env.clone(),
            published,
            sender,
            writer,
            incoming_snapshot: Arc::default(),
            outgoing_snapshot: Arc::default(),
            observers: Arc::default(),
            leader_hint: LeaderHint::default(),
            leader_contact: Arc::new(Mutex::new(env.now())),
            timing,
            snapshot_log_bytes,
            may_vote: Arc::new(AtomicBool::new(false)),
            stop_reason: Arc::new(watch::Sender::new(None)),
            changing: Arc::default(),
            caught_up: Arc::default(),
            listener: member.endpoints.first().map_or("CONTROLLER", |endpoint| &endpoint.listener).into(),
        };
        if let Err(error) =
            scoped(env, quorum.bootstrap_or_resume(initial_voters, member.clone(), &options.seeds)).await
        {
            quorum.shutdown().await;
            return Err(error);
        }
        spawn_critical(env, "quorum succession", succession::watch(quorum.clone()));
        spawn_critical(env, "quorum watchdog", watchdog::watch(quorum.clone()));
        if is_dynamic {
            let auto_join = options.auto_join || quorum.was_static_voter();
            spawn_critical(env, "voter updates", VoterUpdater { quorum: quorum.clone(), member, auto_join }.run());
            let puller = Puller::new(quorum.sender.clone(), options.seeds, quorum.leader_hint.clone());
            let of_puller = quorum.clone();
            spawn_critical(env, "metadata fetcher", puller.run(move || !of_puller.is_member()));
        } else {
            spawn_critical(env, "static voters", static_voters::keep(quorum.clone(), fixed));
        }
        Ok(quorum)
    }

    /// Bootstraps a quorum, or resumes the one in the store.
    async fn bootstrap_or_resume(
        &self,
        initial: InitialVoters,
        member: Member,
        seeds: &[Address],
    ) -> Result<(), StartError> {
        // Raft publishes its voters and its leader before it responds, so the metrics below are current.
        let is_initialized = self.raft.is_initialized().await.map_err(quorum_error)?;
        if is_initialized {
            self.check_voters(&initial)?;
            self.allow_votes();
        }
        if self.is_only_voter() {
            if History::of(&self.image()).is_some_and(|history| history.awaits_voters()) {
                self.send_provenance(seeds);
            }
            if !self.raft.is_leader() {
                // No other voter can lead: no need to wait for a timeout.
                self.raft.trigger().elect(false).await.map_err(quorum_error)?;
            }
            return self.wait_until_leading().await.map_err(StartError::Quorum);
        }
        if !self.has_empty_log() {
            self.send_provenance(seeds);
            return Ok(());
        }
        match initial {
            InitialVoters::OnlyThisNode => {
                *self.sender.founding.lock() = BootstrapReadiness::ByAll;
                return self.start_standalone(member).await;
            }
            InitialVoters::Static { voters, formatted, unconfirmed } => {
                let has_begun = is_initialized || self.sender.guard.is_joining();
                self.start_static(voters, formatted || has_begun, unconfirmed.filter(|_| formatted && !has_begun));
            }
            InitialVoters::Named { controllers } => {
                self.allow_votes();
                let quorum = self.clone();
                self.env.spawn(async move { quorum.bootstrap_named_or_join(controllers).await });
            }
            InitialVoters::Dynamic { first } => self.start_dynamic(first, seeds).await?,
        }
        Ok(())
    }

    /// Starts a static voter with an empty log. `is_vouched_for` means that it cannot have lost a vote, or that the
    /// operator accepts that risk. `unconfirmed` overrides this: it is the id of a directory that only a script has
    /// formatted.
    fn start_static(
        &self,
        mut voters: BTreeMap<BrokerId, Address>,
        is_vouched_for: bool,
        unconfirmed: Option<KafkaUuid>,
    ) {
        let quorum = self.clone();
        let members = static_members(&voters);
        voters.remove(&BrokerId(self.sender.me.node));
        self.env.spawn(async move {
            if let Some(directory) = unconfirmed {
                quorum.bootstrap_or_join_unconfirmed(members, &voters, directory).await;
            } else if is_vouched_for || quorum.is_unknown_to(&voters, FORMAT_ADVICE, None).await {
                quorum.allow_votes();
                quorum.bootstrap_or_join(members, voters.into_values().collect()).await;
            }
        });
    }

    async fn start_dynamic(&self, first: BTreeMap<VoterId, Member>, seeds: &[Address]) -> Result<(), StartError> {
        let me = self.sender.me;
        self.allow_votes();
        // Any other node is added by an operator, or joins by itself.
        let Some(member) = first.get(&me) else { return Ok(()) };
        if first.len() == 1 {
            // This node's own listener is not up yet, so it is left out.
            let is_own = |seed: &&Address| member.endpoints.iter().any(|own| own.address == **seed);
            let others: Vec<Address> = seeds.iter().filter(|seed| !is_own(seed)).cloned().collect();
            return if self.may_bootstrap_alone(&others).await {
                self.start_standalone(member.clone()).await
            } else {
                Ok(())
            };
        }
        let others = first.iter().filter(|(id, _)| **id != me).filter_map(|(_, member)| member.endpoints.first());
        let quorum = self.clone();
        let others = others.map(|endpoint| endpoint.address.clone()).collect();
        self.env.spawn(async move { quorum.bootstrap_or_join(first, others).await });
        Ok(())
    }

    async fn start_standalone(&self, member: Member) -> Result<(), StartError> {
        self.raft.initialize(BTreeMap::from([(self.sender.me, member)])).await.map_err(quorum_error)?;
        self.allow_votes();
        self.wait_until_leading().await.map_err(StartError::Quorum)
    }

    pub(super) fn allow_votes(&self) {
        self.may_vote.store(true, Ordering::Release);
    }

    /// True if the log lists this node as a static voter, although the settings no longer list voters.
    fn was_static_voter(&self) -> bool {
        let was = self.voters().contains_key(&VoterId { directory: 0, ..self.sender.me });
        if was && self.image().features.level(KRAFT_VERSION) < 1 {
            tracing::warn!(
                "controller.quorum.voters is not set, but the quorum is static. This controller will not vote. Restore \
                 the setting, or switch to a dynamic quorum with `kafka-features upgrade` (kraft.version=1)"
            );
        }
        was
    }

    /// Rejects a store whose voters differ from the configured ones.
    fn check_voters(&self, initial_voters: &InitialVoters) -> Result<(), StartError> {
        let me = self.sender.me;
        let image = self.image();
        let voters: BTreeSet<VoterId> = self.raft.voter_ids().collect();
        let named = |voters: &BTreeSet<VoterId>| voters.iter().map(VoterId::to_string).collect::<Vec<_>>().join(", ");
        let is_recovered = History::of(&image).is_some_and(|history| !history.recoveries.is_empty());
        let why = match initial_voters {
            // The log defines the voters, whether or not they include this node.
            InitialVoters::Named { .. } | InitialVoters::Dynamic { .. } => return Ok(()),
            InitialVoters::OnlyThisNode if voters.contains(&me) => return Ok(()),
            InitialVoters::OnlyThisNode => format!(
                "its voters are [{}], but this node is {me}. To run this node without the rest of its cluster, run \
                 `ottla recover --alone`",
                named(&voters)
            ),
            InitialVoters::Static { voters: set, .. } => {
                let expected: BTreeSet<VoterId> = static_members(set).into_keys().collect();
                let is_growing = voters.is_empty() || (is_recovered && voters.is_subset(&expected));
                let turns_dynamic = image.features.level(KRAFT_VERSION) > 0 && voters.contains(&me);
                if voters == expected || is_growing || turns_dynamic {
                    return Ok(());
                }
                format!(
                    "its voters are [{}], but controller.quorum.voters lists [{}]",
                    named(&voters),
                    named(&expected)
                )
            }
        };
        let hint =
            if is_recovered { "; start the node with the settings that were passed to `ottla recover`" } else { "" };
        Err(StartError::Identity(why + hint))
    }
}

/// Static voters have no directory and no endpoints: every node has the same list in its settings.
fn static_members(voters: &BTreeMap<BrokerId, Address>) -> BTreeMap<VoterId, Member> {
    voters.keys().map(|node| (VoterId::new(*node, KafkaUuid::ZERO), Member::default())).collect()
}

/// The inputs for loading Raft's state from disk.
struct RaftOpenOptions {
    connector: Connector,
    store: Arc<dyn MetaStore>,
    writer: StoreWriter,
    /// `controller.quorum.voters`.
    fixed: BTreeMap<BrokerId, Address>,
    /// The number of other controllers in the settings.
    seeds: usize,
}

impl RaftOpenOptions {
    fn open(self, me: VoterId, cluster_id: KafkaUuid) -> Result<(LogStore, StateMachine, Sender), StartError> {
        let RaftOpenOptions { connector, store, writer, fixed, seeds } = self;
        let env = connector.env().clone();
        let roster = Arc::new(QuorumMembers::open(fixed, &*store, writer.clone())?);
        let log = LogStore::open(&*store, writer.clone())?;
        let machine = StateMachine::open(&env, store.clone(), writer, roster.clone())?;
        let node = BrokerId(me.node);
        let published = machine.published();
        let parts = HistoryGuardOptions { node, store, published: published.clone(), roster: roster.clone(), seeds };
        let guard = HistoryGuard::open(&env, parts)?;
        let founding = Arc::default();
        Ok((log, machine, Sender { env, connector, me, cluster_id, published, roster, guard, founding }))
    }
}

/// Runs library code that spawns, with random numbers that come from `env`.
fn scoped<F: Future>(env: &Env, future: F) -> impl Future<Output = F::Output> {
    DeterministicRng::<TokioRuntime>::scope(env.random_u64(), future)
}

fn config(timing: QuorumTimeouts) -> Result<Config, StartError> {
    let (election_timeout_min, election_timeout_max) = timing.election_ms;
    let config = Config {
        cluster_name: "metadata".into(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min,
        election_timeout_max,
        // For the whole snapshot; each chunk has its own deadline.
        install_snapshot_timeout: 120_000,
        enable_pre_vote: Some(true),
        // On by default in openraft. A leader sends entries before they are on its own disk, so followers may commit
        // entries that it loses in a crash. Resuming the same term, it would reuse their log ids for other entries.
        enable_leader_restore: Some(sabotage::on(sabotage::TermResumed)),
        // Off by default in openraft. A voter whose lost disk was replaced and formatted by the operator starts empty
        // and is replicated to from scratch; an unformatted one does not start (`is_unknown_to`). Only the leader's
        // record of that voter's progress is rewound, nothing that is committed. That it may have voted before is the
        // operator's risk, as with Kafka's static voters.
        allow_log_reversion: Some(true),
        // Off by default in the library; without it a leader without quorum can block an election (issue 2080).
        quorum_loss_probe_interval: Some(2 * election_timeout_max),
        // Snapshots are triggered by size in bytes: see `Published::snapshot_is_due`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    config.validate().map_err(quorum_error)
}

fn quorum_error(error: impl Display) -> StartError {
    StartError::Quorum(error.to_string())
}
