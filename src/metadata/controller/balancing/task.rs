//! The balancer task on the active controller, which monitors the brokers, computes plans and starts the next moves. It
//! also returns leaderships to a broker that has caught up.
//!
//! Invariant: a plan is only a cache. The next controller computes its own from the image, and the balancer's notes
//! keep it from undoing this controller's work.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::planner::{MovePlan, PlannedMove, plan};
use super::requests::{BalanceGoals, BalancePolicy, run_factor};
use super::state::{BalancerObservations, CANCEL_PAUSE};
use super::steps::{EndRun, ReconcileMoves, StartMoves};
use super::usage::ClusterUsage;
use crate::controller::partition_change::without;
use crate::controller::tasks::ControllerTasks;
use ottla_base::error::ApiError;
use ottla_base::ids::BrokerId;
use ottla_image::ClusterImage;
use ottla_image::balancing::{BalancerNote, balancer_moves, is_balancer_move};

/// The maximum interval between two checks of a cluster with several brokers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The history of replica locations is discarded when nothing has moved for this long.
const HISTORY_RETENTION: Duration = Duration::from_secs(3600);
/// A plan is recomputed at this age, because disks fill up in the meantime.
const PLAN_AGE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of preferred leader changes in one request.
const REORDERS_MAX: usize = 200;

/// Runs the balancer task forever.
pub async fn run(tasks: ControllerTasks) {
    let mut active = tasks.requests.active.clone();
    let mut images = tasks.published.watch();
    loop {
        let Ok(epoch) = active.wait_for(Option::is_some).await.map(|epoch| *epoch) else { return };
        let now = tasks.env().now();
        let mut balancer = ReplicaBalancer { tasks: &tasks, queue: None, paused: None, last_move: now, last_end: now };
        while *active.borrow() == epoch {
            let image = images.borrow_and_update().clone();
            if let Err(refused) = balancer.run_pass(&image).await {
                tracing::debug!(%refused, "replica balancing failed, retrying");
            }
            // A check may iterate over all partitions.
            tasks.env().sleep(Duration::from_millis(20 + image.topics.partition_count() as u64 / 500)).await;
            let pause = if image.brokers.len() > 1 { CHECK_INTERVAL } else { HISTORY_RETENTION };
            tasks.env().timeout(pause, images.changed()).await;
        }
        *tasks.balancer.seen.lock() = BalancerObservations::default();
    }
}

/// The remaining moves of a plan.
struct MoveQueue {
    goals: BalanceGoals,
    members: Vec<BrokerId>,
    open: Vec<BrokerId>,
    moves: VecDeque<PlannedMove>,
    made: Instant,
    has_started: bool,
}

struct ReplicaBalancer<'a> {
    tasks: &'a ControllerTasks,
    queue: Option<MoveQueue>,
    /// When this controller first saw the pause.
    paused: Option<Instant>,
    last_move: Instant,
    /// When a move was last seen to end.
    last_end: Instant,
}

impl ReplicaBalancer<'_> {
    async fn run_pass(&mut self, image: &Arc<ClusterImage>) -> Result<(), ApiError> {
        let tasks = self.tasks;
        let now = self.tasks.env().now();
        let has_returned = tasks.balancer.seen.lock().liveness.observe(image, now);
        if has_returned && tasks.settings.rebalance_interval.is_some() {
            tasks.elect_preferred_leaders().await;
        }
        let Some(policy) = tasks.balancer.policy.get().map(|policy| policy()) else { return Ok(()) };
        let seen = tasks.balancer.seen.lock().clone();
        let goals = BalanceGoals::of(image, &policy, seen.liveness.gone(image, policy.gone_after, now));
        if goals.is_empty() && BalancerNote::Members.of(image).is_none() && !has_stale_notes(image) {
            return Ok(());
        }
        self.paused = BalancerNote::Paused.of(image).map(|_| self.paused.unwrap_or(now));
        if !balancer_moves(image).is_empty() {
            self.last_move = now;
        }
        let is_pause_over = self.paused.is_some_and(|since| now.duration_since(since) >= CANCEL_PAUSE);
        let clears_history = now.duration_since(self.last_move) >= HISTORY_RETENTION;
        let is_new_request = !goals.fits(image, &policy);
        let overfull = seen.usage.overfull(policy.disk_percent_max);
        let absent = seen.absent(image, &policy, now);
        let keep = ReconcileMoves { goals: goals.clone(), policy, overfull, absent, is_pause_over, clears_history };
        let are_kept = tasks.requests.request(keep).await?;
        if clears_history && are_kept {
            self.last_move = now;
        }
        let before = image;
        let image = tasks.published.image();
        if has_move_ended(before, &image) {
            self.last_end = tasks.env().now();
        }
        if is_new_request || goals.is_empty() || !are_kept || seen.resting(&image, &goals, &policy, now).is_some() {
            self.queue = None;
            return Ok(());
        }
        let stalled = seen.stalled(&policy, now);
        let queue = match self.queue.take().filter(|queue| queue.is_current(&image, &goals, now)) {
            Some(queue) => queue,
            // A plan reserves space only for moves in progress. It learns of a finished one from the next report.
            None if seen.is_outdated(&image, self.last_end, now) => return Ok(()),
            None => self.plan(&image, goals, seen.usage).await,
        };
        self.queue = self.go_on(&image, queue, policy, &stalled).await?;
        Ok(())
    }

    async fn plan(&self, image: &Arc<ClusterImage>, goals: BalanceGoals, usage: ClusterUsage) -> MoveQueue {
        let of_image = image.clone();
        let of_goals = goals.clone();
        let MovePlan { moves, open, .. } = self.tasks.env().blocking(move || plan(&of_image, &of_goals, &usage)).await;
        if !moves.is_empty() {
            let copies: usize = moves.iter().map(PlannedMove::copies).sum();
            tracing::info!(partitions = moves.len(), copies, "partition reassignments planned");
        }
        let members = goals.members(image);
        let made = self.tasks.env().now();
        MoveQueue { goals, members, open, moves: moves.into(), made, has_started: false }
    }

    /// Starts as many moves as may run, or ends the run. `None` if the plan is out of date.
    async fn go_on(
        &self,
        image: &ClusterImage,
        mut queue: MoveQueue,
        policy: BalancePolicy,
        stalled: &[BrokerId],
    ) -> Result<Option<MoveQueue>, ApiError> {
        let requests = &self.tasks.requests;
        let goals = queue.goals.clone();
        let under_way = balancer_moves(image).len();
        if queue.moves.is_empty() && under_way == 0 && run_factor(image).is_some() {
            if requests.request(EndRun { goals, policy }).await? {
                self.tasks.elect_preferred_leaders().await;
                tracing::info!("balancing run finished");
            }
            return Ok(None);
        }
        let moves = queue.take_next(image, policy.moves_max.saturating_sub(under_way));
        if moves.is_empty() {
            return Ok(Some(queue));
        }
        let open = without(&queue.open, stalled);
        let Some(started) = requests.request(StartMoves { goals, policy, open, moves }).await? else { return Ok(None) };
        queue.has_started |= !started.is_empty();
        started.into_iter().filter(|rest| rest.from != rest.to).for_each(|rest| queue.moves.push_front(rest));
        Ok(Some(queue))
    }
}

impl MoveQueue {
    fn is_current(&self, image: &ClusterImage, goals: &BalanceGoals, now: Instant) -> bool {
        let is_done = self.moves.is_empty() && balancer_moves(image).is_empty();
        // A run ends only when a freshly computed plan is empty.
        let must_confirm = is_done && (self.has_started || run_factor(image).is_some());
        let at_rest = Duration::from_secs(2 + image.topics.partition_count() as u64 / 2000);
        let age_max = if self.moves.is_empty() { at_rest } else { PLAN_AGE_MAX };
        let is_counted = |id: &BrokerId| self.open.contains(id) || !image.brokers.is_active(*id);
        (&self.goals, &self.members) == (goals, &goals.members(image))
            && self.members.iter().all(is_counted)
            && !must_confirm
            && now.duration_since(self.made) < age_max
    }

    /// Dequeues the next moves, of which at most `copies_max` copy data. A move whose partition is still being
    /// reassigned stays queued.
    fn take_next(&mut self, image: &ClusterImage, copies_max: usize) -> Vec<PlannedMove> {
        let mut next = Vec::new();
        let mut waiting = Vec::new();
        let mut copies = 0;
        while let Some(planned) = self.moves.pop_front() {
            let does_copy = planned.copies() > 0;
            if is_balancer_move(image, planned.topic, planned.index) {
                waiting.push(planned);
            } else if (does_copy && copies == copies_max) || next.len() - copies == REORDERS_MAX {
                waiting.push(planned);
                break;
            } else {
                copies += usize::from(does_copy);
                next.push(planned);
            }
        }
        waiting.into_iter().rev().for_each(|planned| self.moves.push_front(planned));
        next
    }
}

/// True if one of the moves noted in `before` is no longer in progress in `after`.
pub(super) fn has_move_ended(before: &ClusterImage, after: &ClusterImage) -> bool {
    balancer_moves(before).into_iter().any(|(topic, index, _)| {
        !after.topics.by_id(topic).and_then(|it| it.partition(index)).is_some_and(|it| it.is_reassigning())
    })
}

/// True if finished work has left notes that [`ReconcileMoves`] deletes immediately.
fn has_stale_notes(image: &ClusterImage) -> bool {
    let notes = [BalancerNote::On, BalancerNote::Paused, BalancerNote::Gone];
    notes.iter().any(|note| note.of(image).is_some()) || !balancer_moves(image).is_empty()
}
