//! The health of this node and its cluster: the active conditions, whether the node has caught up since startup, and
//! whether it is safe to stop.
//!
//! One task queries the quorum leader every second and logs the conditions.
//!
//! Invariants: only `may_stop` waits for another node. Once a node has caught up, it stays caught up. An unknown state
//! is a reason not to stop.

pub mod cluster;
mod delays;
mod disks;
mod finding;
mod mirrors;
mod quorum;
mod replicas;
mod survey;
mod tasks;
mod tier;
mod users;
mod warnings;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use self::finding::{HealthFinding, counted};
use self::mirrors::MirrorHealth;
use self::quorum::{OwnIdentity, PULL_INTERVAL_MS, QuorumView, UnhealthyVoters};
use self::replicas::ReplicaSurvey;
use self::tier::TierHealth;
use self::users::FormattedUsers;
use self::warnings::{CatchUpLogger, CatchUpProgress, ConditionLog};
use ottla_admin::nodes::{ClusterSummary, QuorumDiagnostics};
use ottla_api::Services;
use ottla_base::ids::TopicIdPartition;
use ottla_broker::deadlines::millis;
use ottla_metadata::{ClusterImage, ControllerUnreachable, ImageIndex, MetadataRecord, QuorumRequest, QuorumState};
use ottla_metrics::Condition;

/// The interval between health checks. The shorter one applies during an election, and while a node that has just
/// started is catching up.
const PAUSE: Duration = Duration::from_secs(1);
const SHORT_PAUSE: Duration = Duration::from_millis(250);
const JUST_STARTED: Duration = Duration::from_secs(10);

/// How often `may_stop` checks whether the voters have responded again.
const CONFIRM_PAUSE: Duration = Duration::from_millis(50);

const NO_CONTROLLER: &str = "no active controller is responding, so the cluster state is unknown";
const NOT_CHECKED: &str = "this node has not checked the quorum yet, so the cluster state is unknown";

/// The health of a node.
pub struct Health {
    services: Arc<Services>,
    quorum_request: QuorumRequest,
    users: FormattedUsers,
    mirrors: MirrorHealth,
    tier: TierHealth,
    survey: Mutex<Arc<ReplicaSurvey>>,
    /// The cached cluster survey, with the image index and the `min.insync.replicas` that it was computed from.
    cluster_survey: Mutex<((ImageIndex, i32), ClusterSummary)>,
    last: Mutex<Arc<HealthCheckResult>>,
    /// The voters of the most recent quorum view. They are kept when the quorum is lost.
    voters: Mutex<Vec<i32>>,
    has_caught_up: AtomicBool,
    /// Whether the quorum has had a voter with this node's id since startup. Between that voter's removal and the
    /// addition of this node, nothing else shows that this node is expected to become a voter.
    has_been_voter: AtomicBool,
    /// A description of each hanging transaction in the partitions that this broker leads.
    pub(crate) hanging_transactions: Mutex<Vec<String>>,
}

/// The result of the latest health check.
#[derive(Default)]
struct HealthCheckResult {
    /// False until the first request to the quorum has finished.
    is_checked: bool,
    /// `None` if no leader is in contact with a majority of voters.
    view: Option<QuorumView>,
    findings: Vec<HealthFinding>,
    /// The number of committed records that the replicas outside the ISR are missing.
    records_behind: i64,
}

impl Health {
    /// `formatted`: the records that this node's directory was formatted with.
    pub fn new(services: Arc<Services>, request: QuorumRequest, formatted: Vec<MetadataRecord>) -> Health {
        let is_first_start =
            services.metadata.voter_directory().is_some() && services.metadata.image().cluster_id.is_none();
        let users = FormattedUsers::new(formatted, is_first_start);
        let (mirrors, tier, survey, cluster_survey, last, voters, has_caught_up, has_been_voter) = Default::default();
        Health {
            services,
            quorum_request: request,
            users,
            mirrors,
            tier,
            survey,
            cluster_survey,
            last,
            voters,
            has_caught_up,
            has_been_voter,
            hanging_transactions: Mutex::default(),
        }
    }

    /// All active health conditions.
    pub fn findings(&self) -> Vec<HealthFinding> {
        let image = self.services.metadata.image();
        let last = self.last.lock().clone();
        let mut found = last.findings.clone();
        if let behind @ 1.. = self.replicas_behind(&image) {
            let replicas = counted(behind, "replica");
            let records = last.records_behind;
            let details = format!("{replicas} not in sync, at least {records} records behind in total");
            found.push(HealthFinding { condition: &Condition::CATCHING_UP, details });
        }
        if self.services.env.memory().has_rejected_recently(self.services.env.wall_ms()) {
            let details = "the memory limit for producers, groups or offsets was reached in the last minute; see this \
                           node's log"
                .to_owned();
            found.push(HealthFinding { condition: &ottla_metrics::STATE_LIMITED, details });
        }
        found.extend(disks::findings(&self.services));
        found.extend(tasks::findings(&self.services.env, &self.hanging_transactions.lock()));
        found.extend(self.users.findings(&self.services, &image));
        found.extend(delays::finding(&self.services));
        found.extend(self.mirrors.findings(&self.services));
        found.extend(self.tier.findings(&self.services, &image));
        found
    }

    /// The active health conditions as text, one per line.
    pub fn conditions(&self) -> String {
        self.findings().iter().map(|finding| format!("{finding}\n")).collect()
    }

    /// The active conditions, followed by fenced brokers and unhealthy partitions, one per line.
    pub fn problems(&self) -> String {
        self.conditions() + &self.survey(&self.services.metadata.image()).cluster_problems
    }

    /// The number of committed records that this node's replicas outside the ISR are missing.
    pub fn records_behind(&self) -> i64 {
        self.last.lock().records_behind
    }

    /// Why this node has not caught up since startup; `None` once it has.
    pub fn not_caught_up(&self) -> Option<&'static str> {
        if self.has_caught_up.load(Ordering::Relaxed) {
            return None;
        }
        let services = &self.services;
        let last = self.last.lock().clone();
        let Some(view) = &last.view else { return Some(if last.is_checked { NO_CONTROLLER } else { NOT_CHECKED }) };
        if services.metadata.applied_end() < view.committed {
            return Some("this node's metadata is not up to date");
        }
        let config = services.config.load();
        let image = services.metadata.image();
        // Until the broker has registered again, the ISRs in the image are those of its previous run.
        let own = image.brokers.by_id(services.node).filter(|own| own.incarnation == services.metadata.incarnation());
        if config.has_role("broker") && own.is_none_or(|own| own.fenced) {
            return Some("the controller has not unfenced this broker yet");
        }
        if self.replicas_behind(&image) > 0 {
            return Some("replicas on this node are not in the ISR yet");
        }
        let joins = config.broker().controller_quorum_auto_join_enable || self.has_been_voter.load(Ordering::Relaxed);
        let behind = view.voter_behind(self.identity(), joins);
        self.has_caught_up.fetch_or(behind.is_none(), Ordering::Relaxed);
        behind
    }

    /// Checks whether this node can be stopped safely. `Ok` lists the unavoidable effects of a stop, and `Err` the
    /// reasons not to stop now. A voter counts only if it responds after this call began, so that a node that was
    /// stopped a moment ago does not count.
    pub async fn may_stop(&self) -> Result<Vec<String>, Vec<String>> {
        let env = &self.services.env;
        let response_timeout = self.response_timeout();
        // Allow for four quorum heartbeats, and one metadata fetch by a broker outside the quorum.
        let deadline = env.now() + response_timeout * 2 / 5 + Duration::from_millis(PULL_INTERVAL_MS.unsigned_abs());
        let unknown = || vec![NO_CONTROLLER.to_owned()];
        let state = self.quorum_request.ask_leader(response_timeout * 2 / 5).await.ok_or_else(unknown)?;
        let first = QuorumView::new(state, response_timeout.as_millis() as i64, 0);
        self.evaluate_stop(&first)?;
        let now_ms = first.now_ms();
        let committed = first.state.high_watermark;
        let mut view = QuorumView { contact_cutoff_ms: now_ms, pull_cutoff_ms: now_ms, committed, ..first };
        loop {
            let verdict = self.evaluate_stop(&view);
            if verdict.is_ok() || env.now() >= deadline {
                return verdict;
            }
            env.sleep(CONFIRM_PAUSE).await;
            let state = self.quorum_request.ask_leader(response_timeout * 2 / 5).await;
            view.state = state.filter(|state| state.leader == view.state.leader).ok_or_else(unknown)?;
        }
    }

    /// Like [`Health::may_stop`], but based on the latest health check.
    pub fn was_safe_to_stop(&self) -> bool {
        self.last_stop_check().is_ok()
    }

    /// The unavoidable effects of stopping this node, or the reasons not to, based on the latest health check. The list
    /// of reasons is empty until the quorum has been checked.
    pub(crate) fn last_stop_check(&self) -> Result<Vec<String>, Vec<String>> {
        let last = self.last.lock().clone();
        if !last.is_checked {
            return Err(Vec::new());
        }
        self.evaluate_stop(last.view.as_ref().ok_or_else(|| vec![NO_CONTROLLER.to_owned()])?)
    }

    /// The quorum's state at the latest check; `None` if no leader is in contact with a majority of voters.
    pub(crate) fn quorum_diagnostics(&self) -> Option<QuorumDiagnostics> {
        self.last.lock().view.as_ref().map(QuorumView::diagnostics)
    }

    /// The voters that were unresponsive or lagging at the latest check.
    pub(crate) fn unhealthy_voters(&self) -> UnhealthyVoters {
        self.last.lock().view.as_ref().map(QuorumView::unhealthy_voters).unwrap_or_default()
    }

    /// The voters of the last quorum that had a leader.
    pub(crate) fn voters(&self) -> Vec<i32> {
        self.voters.lock().clone()
    }

    /// A summary of all brokers and partitions in the current image. It is computed once per image, on first use.
    pub(crate) fn cluster_survey(&self) -> ClusterSummary {
        let config = self.services.config.load();
        let mut kept = self.cluster_survey.lock();
        let image = self.services.metadata.image();
        let min_isr = config.broker().min_insync_replicas;
        if kept.0 != (image.index, min_isr) {
            *kept = ((image.index, min_isr), survey::survey_cluster(&image, &config.inter_broker_listener(), min_isr));
        }
        kept.1.clone()
    }

    fn evaluate_stop(&self, view: &QuorumView) -> Result<Vec<String>, Vec<String>> {
        // Read before the image, which therefore has at least these entries.
        let applied_end = self.services.metadata.applied_end();
        let image = self.services.metadata.image();
        let me = self.identity();
        let survey = self.survey(&image);
        let mut stop_blockers = view.stop_blockers(me, &image);
        stop_blockers.extend(survey.stop_blockers.iter().cloned().chain(disks::objection(&self.services)));
        if applied_end < view.committed {
            stop_blockers.push("this node's metadata is not up to date, so the ISRs are unknown".into());
        }
        match survey.too_few_replicas {
            _ if !stop_blockers.is_empty() => Err(stop_blockers),
            _ if view.is_alone(me, &image) => {
                Ok(vec!["this is the only node: stopping it makes the cluster unavailable".into()])
            }
            0 => Ok(Vec::new()),
            count => Ok(vec![format!(
                "{} would have too few replicas to meet min.insync.replicas without this node",
                counted(count, "partition")
            )]),
        }
    }

    /// Runs health checks and logs their results; never returns. `looked` is called after each check.
    pub async fn watch(&self, looked: impl Fn()) {
        let services = &self.services;
        let mut conditions = ConditionLog::default();
        let mut copies = CatchUpLogger::default();
        let started = services.env.now();
        loop {
            let (view, findings) = self.query_quorum().await;
            let is_voter = view.as_ref().is_some_and(|view| view.has_voter(services.node));
            self.has_been_voter.fetch_or(is_voter, Ordering::Relaxed);
            if let Some(view) = &view {
                *self.voters.lock() = view.state.voters.iter().map(|voter| voter.id.0).collect();
            }
            let survey = self.survey(&services.metadata.image());
            let records_behind = self.lag(&survey.behind);
            let is_electing = view.is_none() && findings.iter().all(|one| one.condition != &Condition::REFUSED);
            *self.last.lock() = Arc::new(HealthCheckResult { is_checked: true, view, findings, records_behind });
            let now = services.env.now();
            let session = services.config.load().broker().broker_session_timeout_ms;
            conditions.note(&self.findings(), now, millis(session));
            let progress = CatchUpProgress {
                replicas: survey.behind.len() + survey.adding_replicas.len(),
                records_left: records_behind + self.lag(&survey.adding_replicas),
                bytes_in: services.partitions.replication().figures.bytes_in.load(Ordering::Relaxed),
            };
            copies.note(progress, now);
            looked();
            let is_joining = self.not_caught_up().is_some() && now < started + JUST_STARTED;
            services.env.sleep(if is_electing || is_joining { SHORT_PAUSE } else { PAUSE }).await;
        }
    }

    /// Queries the quorum leader. If there is no leader or a voter is unresponsive, also queries every controller,
    /// because their errors show the cause.
    async fn query_quorum(&self) -> (Option<QuorumView>, Vec<HealthFinding>) {
        let response_timeout = self.response_timeout();
        let earlier = self.last.lock().view.as_ref().map(|view| view.state.high_watermark);
        let view = |state: QuorumState| {
            let committed = earlier.unwrap_or(state.high_watermark);
            Some(QuorumView::new(state, response_timeout.as_millis() as i64, committed))
                .filter(QuorumView::has_majority)
        };
        let mut best = self.quorum_request.ask_leader(response_timeout).await.and_then(view);
        let mut silent = Vec::new();
        let mut found = Vec::new();
        if !best.as_ref().is_some_and(QuorumView::is_complete) {
            for response in self.quorum_request.ask_all(response_timeout).await {
                match response {
                    Ok(state) => best = best.or_else(|| view(state?)),
                    Err(ControllerUnreachable::Silent(why)) => silent.push(why),
                    Err(ControllerUnreachable::Refused(details)) => {
                        found.push(HealthFinding { condition: &Condition::REFUSED, details })
                    }
                }
            }
        }
        match &best {
            Some(view) => found.extend(view.findings(self.identity())),
            None => {
                let details = if silent.is_empty() { "no leader has been elected".into() } else { silent.join("; ") };
                found.insert(0, HealthFinding { condition: &Condition::NO_CONTROLLER, details });
            }
        }
        (best, found)
    }

    fn survey(&self, image: &ClusterImage) -> Arc<ReplicaSurvey> {
        let min_isr = self.services.config.load().broker().min_insync_replicas;
        let mut survey = self.survey.lock();
        if survey.cache_key != (image.index, min_isr) {
            *survey = Arc::new(ReplicaSurvey::of(image, self.services.node, min_isr));
        }
        survey.clone()
    }

    /// The number of replicas outside the ISR. Replicas in an offline data directory are excluded, because they cannot
    /// catch up.
    fn replicas_behind(&self, image: &ClusterImage) -> usize {
        let partitions = &self.services.partitions;
        let survey = self.survey(image);
        if partitions.log_dirs().offline().0 == 0 {
            return survey.behind.len();
        }
        let is_offline = |id: TopicIdPartition| partitions.hosted(id).is_ok_and(|held| held.directory().is_none());
        survey.behind.iter().filter(|id| !is_offline(**id)).count()
    }

    fn lag(&self, replicas: &[TopicIdPartition]) -> i64 {
        replicas.iter().filter_map(|id| self.services.partitions.hosted(*id).ok()?.lag()).sum()
    }

    fn identity(&self) -> OwnIdentity {
        OwnIdentity { node: self.services.node, directory: self.services.metadata.voter_directory() }
    }

    /// How long a voter may go without responding.
    fn response_timeout(&self) -> Duration {
        millis(self.services.config.load().broker().controller_quorum_fetch_timeout_ms.max(500))
    }
}
