//! Tests of a leader's decisions about its replicas. Broker 1 is the leader; brokers 2 and 3 are followers.

use super::*;
use ottla_metadata::AlteredPartition;

const LAG: u64 = 100;

struct LeaderState {
    replicas: Replicas,
    active: ActiveBrokers,
    now_ms: u64,
    min_isr: usize,
    durable: Offset,
    end: Offset,
    high_watermark: Offset,
}

fn ids(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

fn registration(isr: &[i32], partition_epoch: i32) -> PartitionRegistration {
    PartitionRegistration {
        replicas: ids(&[1, 2, 3]),
        isr: ids(isr),
        leader: Some(BrokerId(1)),
        leader_epoch: 7,
        partition_epoch,
        ..PartitionRegistration::default()
    }
}

impl LeaderState {
    /// Leader epoch 7 begins with `end` records; `min.insync.replicas` is 2.
    fn new(isr: &[i32], end: Offset) -> LeaderState {
        LeaderState {
            replicas: Replicas::new(BrokerId(1), &registration(isr, 0), end, 1000),
            active: ActiveBrokers::new([(BrokerId(1), 10), (BrokerId(2), 20), (BrokerId(3), 30)]),
            now_ms: 1000,
            min_isr: 2,
            durable: end,
            end,
            high_watermark: 0,
        }
    }

    fn update_high_watermark(&mut self) {
        let rules = IsrRules { now_ms: self.now_ms, active: &self.active, lag_ms_max: LAG, min_isr: self.min_isr };
        self.high_watermark = self.replicas.high_watermark(self.high_watermark, self.durable, self.end, &rules);
    }

    fn append(&mut self, records: i64) {
        self.end += records;
        self.durable = self.end;
        self.update_high_watermark();
    }

    fn fetch(&mut self, id: i32, offset: Offset) -> Result<bool, ErrorCode> {
        self.fetch_as(id, id as i64 * 10, offset)
    }

    /// True if the fetch led to a proposal.
    fn fetch_as(&mut self, id: i32, broker_epoch: i64, offset: Offset) -> Result<bool, ErrorCode> {
        let fetch = FollowerFetch { id: BrokerId(id), broker_epoch, offset, log_end: offset, log_start: 0 };
        self.replicas.check_fetch(&fetch, true)?;
        self.replicas.note_fetch(&fetch, self.end, self.now_ms);
        let rules = IsrRules { now_ms: self.now_ms, active: &self.active, lag_ms_max: LAG, min_isr: self.min_isr };
        let proposed = self.replicas.propose_expand(BrokerId(id), self.high_watermark, &rules);
        self.update_high_watermark();
        Ok(proposed)
    }

    fn expire(&mut self) -> Vec<i32> {
        let rules = IsrRules { now_ms: self.now_ms, active: &self.active, lag_ms_max: LAG, min_isr: self.min_isr };
        self.replicas.propose_shrink(self.end, &rules).into_iter().map(|id| id.0).collect()
    }

    fn respond(&mut self, response: Result<&[i32], ErrorCode>) -> ProposalOutcome {
        let proposal = self.replicas.proposal().unwrap().clone();
        let partition_epoch = proposal.partition_epoch + 1;
        let leader = Some(BrokerId(1));
        let response = response.map(|isr| AlteredPartition {
            leader,
            leader_epoch: 7,
            isr: ids(isr),
            recovering: false,
            partition_epoch,
        });
        let outcome = self.replicas.apply_response(&proposal, &response);
        self.update_high_watermark();
        outcome
    }

    fn proposed(&self) -> Vec<(i32, i64)> {
        self.replicas.proposal().unwrap().isr.iter().map(|(id, epoch)| (id.0, *epoch)).collect()
    }
}

#[test]
fn the_high_watermark_is_what_the_whole_isr_has() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    leader.fetch(2, 10).unwrap();
    assert_eq!(leader.high_watermark, 0, "3 has not fetched in this epoch");
    leader.fetch(3, 8).unwrap();
    assert_eq!(leader.high_watermark, 8);
    leader.end = 20;
    leader.fetch(2, 20).unwrap();
    leader.fetch(3, 20).unwrap();
    assert_eq!(leader.high_watermark, 10, "only what is on the leader's disk counts");
    leader.durable = 20;
    leader.update_high_watermark();
    assert_eq!(leader.high_watermark, 20);
    leader.fetch(3, 5).unwrap();
    assert_eq!(leader.high_watermark, 20, "it never moves back");
}

#[test]
fn a_lagging_follower_leaves_when_the_controller_confirms() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    leader.fetch(2, 10).unwrap();
    leader.now_ms += LAG;
    assert_eq!(leader.expire(), [0i32; 0], "3 has until the end of the lag time");
    leader.now_ms += 1;
    leader.fetch(2, 10).unwrap();
    assert_eq!(leader.expire(), [3]);
    assert_eq!(leader.proposed(), [(1, 10), (2, 20)]);
    assert_eq!(leader.high_watermark, 0, "until the controller confirms it, the larger ISR counts");
    assert_eq!(leader.expire(), [0i32; 0], "one change at a time");
    assert_eq!(leader.respond(Ok(&[1, 2])), ProposalOutcome::Adopted);
    assert_eq!(leader.high_watermark, 10);
}

#[test]
fn a_follower_at_the_end_of_its_last_fetch_does_not_lag() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    for _ in 0..10 {
        // The log grows faster than they fetch: each fetch reaches the end of the one before.
        let was = leader.end;
        leader.now_ms += LAG / 2;
        leader.append(5);
        leader.fetch(2, was).unwrap();
        leader.fetch(3, was).unwrap();
    }
    assert_eq!(leader.expire(), [0i32; 0]);
}

#[test]
fn the_high_watermark_stays_while_the_isr_is_below_its_minimum() {
    let mut leader = LeaderState::new(&[1], 10);
    leader.update_high_watermark();
    assert_eq!(leader.high_watermark, 0);
    leader.min_isr = 1;
    leader.update_high_watermark();
    assert_eq!(leader.high_watermark, 10);
    // A minimum above the number of replicas means all of them.
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    leader.min_isr = 9;
    leader.fetch(2, 10).unwrap();
    leader.fetch(3, 10).unwrap();
    assert_eq!(leader.high_watermark, 10);
}

#[test]
fn a_follower_joins_when_it_has_caught_up() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    leader.fetch(2, 10).unwrap();
    assert_eq!(leader.high_watermark, 10);
    assert_eq!(leader.fetch(3, 9), Ok(false), "below the high watermark");
    assert_eq!(leader.fetch(3, 10), Ok(true));
    assert_eq!(leader.proposed(), [(1, 10), (2, 20), (3, 30)]);
    leader.append(5);
    leader.fetch(2, 15).unwrap();
    assert_eq!(leader.high_watermark, 10, "a follower that is joining counts already");
    assert_eq!(leader.respond(Err(ErrorCode::IneligibleReplica)), ProposalOutcome::Dropped);
    assert_eq!(leader.high_watermark, 10, "the high watermark waits for a follower that has caught up");
    leader.active = ActiveBrokers::new([(BrokerId(1), 10), (BrokerId(2), 20)]);
    leader.update_high_watermark();
    assert_eq!(leader.high_watermark, 15, "but not for a fenced one");
}

#[test]
fn a_follower_that_stays_ineligible_does_not_hold_the_high_watermark() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    leader.fetch(2, 10).unwrap();
    assert_eq!(leader.fetch(3, 10), Ok(true));
    leader.append(5);
    leader.fetch(2, 15).unwrap();
    leader.respond(Err(ErrorCode::IneligibleReplica));
    assert_eq!((leader.fetch(3, 10), leader.high_watermark), (Ok(true), 10));
    leader.respond(Err(ErrorCode::IneligibleReplica));
    assert_eq!((leader.fetch(3, 10), leader.high_watermark), (Ok(false), 15));
}

#[test]
fn a_new_member_has_the_lag_time_to_fetch_the_rest() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    leader.fetch(2, 10).unwrap();
    leader.append(5);
    assert_eq!(leader.fetch(3, 10), Ok(true), "the high watermark is at 10, the end at 15");
    assert_eq!(leader.respond(Ok(&[1, 2, 3])), ProposalOutcome::Adopted);
    leader.fetch(2, 15).unwrap();
    assert!(leader.expire().is_empty());
    leader.now_ms += LAG + 1;
    leader.fetch(2, 15).unwrap();
    assert_eq!(leader.expire(), [3]);
}

#[test]
fn a_follower_below_the_start_of_the_epoch_does_not_join() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    assert_eq!(leader.fetch(3, 8), Ok(false), "the old leader may have committed up to 10");
    assert_eq!(leader.fetch(3, 10), Ok(true));
}

#[test]
fn a_broker_with_another_epoch_does_not_join() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    assert_eq!(leader.fetch_as(3, 29, 10), Ok(false), "the broker has registered again since");
    assert_eq!(leader.fetch_as(3, 31, 10), Ok(false), "the leader does not know this registration yet");
    assert_eq!(leader.fetch_as(3, 30, 10), Err(ErrorCode::NotLeaderOrFollower), "a fetch from an earlier life");
    assert_eq!(leader.fetch_as(4, 40, 10), Err(ErrorCode::UnknownLeaderEpoch), "no replica");
}

#[test]
fn an_unclear_answer_leaves_the_proposal_pending() {
    for code in [ErrorCode::InvalidUpdateVersion, ErrorCode::FencedLeaderEpoch, ErrorCode::NewLeaderElected] {
        let mut leader = LeaderState::new(&[1, 2], 10);
        leader.fetch(3, 10).unwrap();
        assert_eq!(leader.respond(Err(code)), ProposalOutcome::Unknown);
        assert_eq!(leader.expire(), [0i32; 0]);
        leader.replicas.apply_registration(&registration(&[1, 2], 0));
        assert!(leader.replicas.proposal().is_some(), "an image without the change");
        leader.replicas.apply_registration(&registration(&[1, 2, 3], 1));
        assert_eq!((leader.replicas.proposal(), leader.replicas.isr().len()), (None, 3));
    }
    let mut leader = LeaderState::new(&[1, 2], 10);
    leader.fetch(3, 10).unwrap();
    let proposal = leader.replicas.proposal().unwrap().clone();
    assert_eq!(leader.respond(Err(ErrorCode::NotController)), ProposalOutcome::Retry);
    assert_eq!(leader.replicas.proposal(), Some(&proposal));
    leader.replicas.apply_registration(&registration(&[1, 3], 4));
    assert_eq!(leader.replicas.apply_response(&proposal, &Err(ErrorCode::NotController)), ProposalOutcome::Outdated);
    leader.replicas.apply_registration(&registration(&[1, 2], 3));
    assert_eq!(leader.replicas.isr(), ids(&[1, 3]), "an older image");
}

#[test]
fn the_low_watermark_is_the_smallest_log_start() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    let low = |leader: &LeaderState| leader.replicas.low_watermark(5, &leader.active);
    assert_eq!(low(&leader), -1, "the followers have not fetched yet");
    for (id, log_start) in [(2, 5), (3, 4)] {
        let fetch = FollowerFetch { id: BrokerId(id), broker_epoch: -1, offset: 10, log_end: 10, log_start };
        leader.replicas.note_fetch(&fetch, 10, 0);
    }
    assert_eq!(low(&leader), 4);
    leader.active = ActiveBrokers::new([(BrokerId(1), 10), (BrokerId(2), 20)]);
    assert_eq!(low(&leader), 5, "a fenced broker does not count");
}

#[test]
fn a_consumer_is_sent_to_the_follower_with_most_records() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    leader.fetch(2, 9).unwrap();
    leader.fetch(3, 8).unwrap();
    let best =
        |candidates: &[i32], offset| leader.replicas.best_follower(&ids(candidates), offset, false).map(|id| id.0);
    assert_eq!(best(&[2, 3], 5), Some(2));
    assert_eq!(best(&[3], 5), Some(3));
    assert_eq!(best(&[3], 9), None);
    assert_eq!(best(&[], 5), None);
    let below_its_start = [false, true].map(|is_in_tier| leader.replicas.best_follower(&ids(&[3]), -1, is_in_tier));
    assert_eq!(below_its_start, [None, Some(BrokerId(3))]);
}

#[test]
fn an_uncleanly_elected_leader_reports_once_that_it_has_recovered() {
    let mut leader = LeaderState::new(&[1], 5);
    let rules = IsrRules { now_ms: 1000, active: &leader.active, lag_ms_max: LAG, min_isr: 2 };
    assert!(!leader.replicas.propose_recovered(&rules), "it was elected cleanly");
    let unclean = PartitionRegistration { recovering: true, ..registration(&[1], 0) };
    leader.replicas = Replicas::new(BrokerId(1), &unclean, 5, 1000);
    assert!(leader.replicas.propose_recovered(&rules));
    assert!(!leader.replicas.propose_recovered(&rules), "the proposal is under way");
    let proposal = leader.replicas.proposal().unwrap().clone();
    assert_eq!(proposal.isr, [(BrokerId(1), 10)]);
    // The controller refuses for now.
    assert_eq!(leader.replicas.apply_response(&proposal, &Err(ErrorCode::IneligibleReplica)), ProposalOutcome::Dropped);
    assert!(leader.replicas.propose_recovered(&rules));
    let proposal = leader.replicas.proposal().unwrap().clone();
    let response = AlteredPartition {
        leader: Some(BrokerId(1)),
        leader_epoch: 7,
        isr: ids(&[1]),
        recovering: false,
        partition_epoch: 1,
    };
    assert_eq!(leader.replicas.apply_response(&proposal, &Ok(response)), ProposalOutcome::Adopted);
    assert!(!leader.replicas.propose_recovered(&rules));
}

impl LeaderState {
    /// The followers that would leave the ISR now.
    fn lagging(&self) -> Vec<BrokerId> {
        let rules = IsrRules { now_ms: self.now_ms, active: &self.active, lag_ms_max: LAG, min_isr: self.min_isr };
        self.replicas.clone().propose_shrink(self.end, &rules)
    }

    fn fetch_ahead(&mut self, id: i32, offset: Offset, log_end: Offset) -> FollowerFetch {
        let fetch = FollowerFetch { id: BrokerId(id), broker_epoch: i64::from(id) * 10, offset, log_end, log_start: 0 };
        self.replicas.note_fetch(&fetch, self.end, self.now_ms);
        self.update_high_watermark();
        fetch
    }
}

#[test]
fn a_follower_that_fetches_while_it_syncs_is_judged_by_its_disk() {
    let mut leader = LeaderState::new(&[1, 2, 3], 10);
    for _ in 0..30 {
        let received = leader.end;
        leader.now_ms += LAG / 10;
        leader.append(1);
        leader.fetch_ahead(2, received - 3, received);
        leader.fetch_ahead(3, 7, received);
    }
    assert_eq!(leader.lagging(), ids(&[3]), "2 is always three fetches behind, and the disk of 3 has stalled");
    assert_eq!(leader.high_watermark, 7);
}

#[test]
fn a_fetch_that_is_noted_late_does_not_undo_the_report_of_a_sync() {
    let mut leader = LeaderState::new(&[1, 2], 10);
    let fetch = leader.fetch_ahead(2, 5, 10);
    leader.replicas.record_sync(&FollowerFetch { offset: 10, broker_epoch: 19, ..fetch }, 10, 1000);
    assert!(!leader.replicas.is_at_log_end(BrokerId(2), 10), "the report of an earlier registration");
    leader.replicas.record_sync(&FollowerFetch { offset: 10, ..fetch }, 10, 1000);
    leader.fetch_ahead(2, 5, 10);
    assert_eq!(leader.high_watermark, 10);
}
