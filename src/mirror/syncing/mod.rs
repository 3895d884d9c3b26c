//! The sync task of one mirror. In repeated rounds, it copies everything except records, and performs cutovers. It runs
//! on the active broker with the lowest id.
//!
//! Invariant: every step may be repeated, interrupted, or run by two brokers at once.

mod access;
mod cutover;
mod delay_cursors;
mod divergence;
mod ends;
mod erasures;
mod expiry;
mod failback;
mod groups;
mod notices;
mod offset_guard;
mod offset_writer;
mod origins;
mod protection;
mod topic_settings;
mod topics;
mod user_history;
mod users;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

pub use self::access::record_initial_state;
use self::cutover::{CutoverOffsets, PendingCutover};
use self::ends::{CatchUpCheckpoints, known_ends, source_ends};
pub use self::failback::recheck_erasures;
use self::groups::GroupCopier;
pub use self::notices::named;
use self::notices::{NoticeCategory, Notices};
use self::offset_writer::GroupRound;
use self::topics::TopicDiscovery;
use crate::link::{MirrorLink, SyncStatus};
use crate::source::SourceView;
use crate::survey::IsolationCheck;
use ottla_admin::mirrors::{FailbackPhase, MirrorNotice, MirrorState};
use ottla_client::{IsolationLevel, KafkaClient};
use ottla_metadata::{ClusterImage, MirrorDefinition, MirroredTopic};

/// The pause between rounds while a cutover is waiting, and the minimum pause otherwise.
const STOPPING_PAUSE: Duration = Duration::from_millis(100);
/// Other rounds are paced to take a tenth of the time. The pause is capped, because a very long round may only have
/// waited for timeouts.
const PAUSE_PER_ROUND: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// The minimum time for which a cutover has exclusive use of the task.
const STOP_HEAD_START: Duration = Duration::from_secs(2);

/// Runs the sync task indefinitely.
pub async fn run(link: Arc<MirrorLink>) {
    let Some(local) = link.local_client() else { return };
    *link.status.sync.lock() = Some(SyncStatus::default());
    let env = link.env().clone();
    let mut images = link.parts.metadata.watch();
    let mut syncer = MirrorSyncer {
        link: &link,
        local,
        topics: TopicDiscovery::default(),
        groups: GroupCopier::default(),
        users: users::UserCopier::default(),
        marks: CatchUpCheckpoints::default(),
        stop: PendingCutover::default(),
        isolation: IsolationCheck::default(),
        regular_round_at: None,
    };
    loop {
        let goals = SyncGoals::of(&images.borrow_and_update(), &link.name);
        let began = env.now();
        // A round may wait a long time for a source that is lost, and a forced cutover must not wait for that round.
        let is_newly_forced =
            |image: &Arc<ClusterImage>| !goals.is_forced && SyncGoals::of(image, &link.name).is_forced;
        let waits_for = tokio::select! {
            biased;
            waits_for = syncer.round(&goals) => waits_for,
            forced = images.wait_for(is_newly_forced) => if forced.is_ok() { continue } else { return },
        };
        link.status.sync.lock().get_or_insert_default().stop_waits_for = waits_for;
        env.sleep(STOPPING_PAUSE).await;
        let pause = PAUSE_MAX.min((env.now() - began) * PAUSE_PER_ROUND);
        let next_round_due = async {
            match goals.is_stopping {
                true => syncer.stop.await_copy(&link, &syncer.local, pause).await,
                false => env.sleep(link.refresh_interval().max(pause)).await,
            }
        };
        tokio::select! {
            biased;
            _ = images.wait_for(|image| SyncGoals::of(image, &link.name) != goals) => {}
            () = next_round_due => {}
        }
    }
}

/// The parts of the metadata whose change starts the next round immediately.
#[derive(PartialEq, Eq)]
struct SyncGoals {
    definition: MirrorDefinition,
    /// The number of topics that are not cut over yet, and how many of them are in cutover.
    closed: usize,
    stopping: usize,
    is_stopping: bool,
    is_forced: bool,
    failbacks: Vec<FailbackPhase>,
}

impl SyncGoals {
    fn of(image: &ClusterImage, mirror: &str) -> SyncGoals {
        let definition = MirrorDefinition::of(image, mirror).unwrap_or_default();
        let closed = MirroredTopic::existing(image, mirror).filter(|(_, note)| note.is_closed());
        let states: Vec<_> = closed.map(|(_, note)| (note.state, note.is_forced)).collect();
        let all = || states.iter().copied().chain([(definition.state, definition.is_forced)]);
        let is_stopping = all().any(|(state, _)| state == MirrorState::Stopping);
        let is_forced = all().any(|state| state == (MirrorState::Stopping, true));
        let failbacks = failback::running(image, mirror).map(|(_, it)| it.phase).collect();
        let stopping = states.iter().filter(|(state, _)| *state == MirrorState::Stopping).count();
        SyncGoals { closed: states.len(), stopping, is_stopping, is_forced, failbacks, definition }
    }
}

struct MirrorSyncer<'a> {
    link: &'a MirrorLink,
    local: KafkaClient,
    topics: TopicDiscovery,
    groups: GroupCopier,
    users: users::UserCopier,
    marks: CatchUpCheckpoints,
    stop: PendingCutover,
    isolation: IsolationCheck,
    /// When a waiting cutover must next yield to an ordinary round.
    regular_round_at: Option<Instant>,
}

impl MirrorSyncer<'_> {
    /// Runs one sync round. Returns what the cutover is waiting for, if anything.
    async fn round(&mut self, goals: &SyncGoals) -> Option<MirrorNotice> {
        let link = self.link;
        if goals.is_forced {
            self.stop = PendingCutover::default();
            // The source may have been unreachable ever since the failback began.
            if let Err(why) = failback::record_running(link).await {
                return Some(NoticeCategory::Failback.error(None, why));
            }
            return cutover::force(link, &self.local, &mut self.groups).await.err();
        }
        let view = SourceView::of(link, &link.source, None).await;
        let view = match Notices::of(NoticeCategory::Source).publish_result(link, view) {
            Ok(view) => view,
            Err(failure) => {
                self.groups.record_outage();
                return goals.is_stopping.then_some(failure);
            }
        };
        link.status.sync.lock().get_or_insert_default().last_response = Some(link.env().now());
        // Both steps must run before a topic is adopted, because that would hide that the last topic was cut over.
        if let Err(why) = access::prepare(link, &self.local).await {
            let failure = Notices::of(NoticeCategory::Acls).publish_result::<()>(link, Err(why)).err();
            return failure.filter(|_| goals.is_stopping);
        }
        erasures::skip_history(link).await;
        failback::advance(link, &self.local, &view).await;
        let mut waits_for = None;
        if goals.is_stopping {
            let due =
                *self.regular_round_at.get_or_insert(link.env().now() + link.refresh_interval().max(STOP_HEAD_START));
            waits_for = self.stop_if_drained(&view, goals).await.err();
            if waits_for.is_none() || self.isolation.run(link, &view).await || link.env().now() < due {
                return waits_for;
            }
        } else {
            self.stop = PendingCutover::default();
        }
        self.regular_round_at = None;
        if goals.closed > 0 || !goals.definition.started.is_empty() {
            // Errors are published, and the next round tries again.
            let _ = self.copy_all(&view, goals, GroupRound::Ordinary).await;
            self.marks.advance(link, &self.local).await;
        }
        cutover::watch(link, &view).await;
        waits_for
    }

    /// Copies everything except records. Returns the first error that would make a cutover incomplete.
    async fn copy_all(&mut self, view: &SourceView, goals: &SyncGoals, round: GroupRound) -> Result<(), MirrorNotice> {
        let link = self.link;
        let local = &self.local;
        let topics = self.topics.follow(link, view, &goals.definition).await;
        let settings = topic_settings::copy(link, local, view).await;
        let erasures = erasures::copy(link, local, view).await;
        let access = match failback::awaits_access(link) {
            true => Err(NoticeCategory::Failback.error(
                None,
                "ACLs and users are not copied yet. First save the records that exist only in this cluster with \
                 --failback --save FILE",
            )),
            false => match failback::finish_abandoned(link, local).await {
                Ok(()) => access::copy(link, local).await.and(self.users.copy(link, round == GroupRound::Last).await),
                failed => Notices::of(NoticeCategory::Acls).publish_result(link, failed),
            },
        };
        let groups = self.groups.copy(link, local, round).await;
        expiry::announce(link, local, &self.groups).await;
        topics.and(settings).and(erasures).and(access).and(groups)
    }

    /// Makes one attempt at a lossless cutover.
    async fn stop_if_drained(&mut self, view: &SourceView, goals: &SyncGoals) -> Result<(), MirrorNotice> {
        let link = self.link;
        self.topics.follow(link, view, &goals.definition).await?;
        let stopping = cutover::partitions(link, false)?;
        let ends = source_ends(link, &stopping, IsolationLevel::Everything).await?;
        let stable = source_ends(link, &stopping, IsolationLevel::Committed).await?;
        let copied = known_ends(&self.local, &stopping).await;
        self.stop.check(link, CutoverOffsets { ends: &ends, stable: &stable, copied: &copied })?;
        cutover::check_identity(link, &self.local, &copied).await?;
        let is_whole = goals.definition.state == MirrorState::Stopping;
        if is_whole {
            // This cutover covers the whole source.
            cutover::watch(link, view).await;
            self.topics.reset_hidden_search();
        }
        self.copy_all(view, goals, GroupRound::Last).await?;
        // Verify that nothing changed at the source while the rest was copied.
        let view = SourceView::of(link, &link.source, None).await;
        let view = Notices::of(NoticeCategory::Source).publish_result(link, view)?;
        cutover::check_view(link, &view, &stopping, &goals.definition).await?;
        self.topics.follow(link, &view, &goals.definition).await?;
        let again = source_ends(link, &cutover::partitions(link, false)?, IsolationLevel::Everything).await?;
        self.stop.check(link, CutoverOffsets { ends: &again, stable: &stable, copied: &copied })?;
        self.groups.check_no_new_commits(link, &self.local).await?;
        cutover::promote(link, &again, false).await
    }
}
