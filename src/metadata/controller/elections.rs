//! Leader elections, and the partition changes that follow when a broker leaves, returns or loses a log directory.
//!
//! Invariant: nothing here chooses a leader directly; every partition is changed through a [`Plan`]. A restarted broker
//! leads under a new leader epoch, so that what it acknowledged before cannot be confused with what it has now. Pure.

use crate::controller::partition_change::{Election, Plan};
use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid, PartitionIndex, internal_topics};
use ottla_image::ClusterImage;
use ottla_image::brokers::Brokers;
use ottla_image::partitions::PartitionRegistration;
use ottla_image::settings::ResourceKind;
use ottla_image::topics::Topic;

/// The maximum number of elections in one pass over all partitions (`MAX_ELECTIONS_PER_IMBALANCE`).
pub const ELECTIONS_PER_PASS_MAX: usize = 1000;

/// Removes a broker from every ISR. Other replicas take over its leaderships.
pub fn remove_from_isrs(round: &mut Round, broker: BrokerId) {
    change(round, |partition| partition.isr.contains(&broker), |plan| plan.leave(broker));
}

/// Takes a broker that may have lost records in an unclean shutdown out of every ISR and every ELR.
pub fn remove_after_unclean_shutdown(round: &mut Round, broker: BrokerId) {
    let selected =
        |partition: &PartitionRegistration| [&partition.isr, &partition.elr].iter().any(|ids| ids.contains(&broker));
    change(round, selected, |plan| {
        plan.leave(broker);
        plan.unclean_shutdown = Some(broker);
    });
}

/// Removes a broker that has restarted with all its synced data from every ISR. It also leaves the ELRs of the topics
/// for which it acknowledges writes from memory.
pub fn remove_after_clean_shutdown(round: &mut Round, broker: BrokerId) {
    let selected =
        |partition: &PartitionRegistration| [&partition.isr, &partition.elr].iter().any(|ids| ids.contains(&broker));
    let changes = plans(round, selected).filter_map(|mut plan| {
        plan.unclean_shutdown = acks_from_memory(round.image(), plan.topic, broker).then_some(broker);
        if plan.unclean_shutdown.is_none() && !plan.isr.contains(&broker) {
            return None;
        }
        plan.leave(broker);
        plan.decide(&round.image().brokers)
    });
    let changes = changes.collect();
    round.accept(changes);
}

/// True if the metadata lets `broker` acknowledge records of `topic` before they are synced. A broker that enables this
/// in its own configuration file never registers as cleanly shut down.
fn acks_from_memory(image: &ClusterImage, topic: &Topic, broker: BrokerId) -> bool {
    let of = |kind, name: &str| {
        image.settings.of(kind, name).get("ottla.ack.from.memory").map(|text| text.trim().eq_ignore_ascii_case("true"))
    };
    let default = || of(ResourceKind::Broker, &broker.to_string()).or_else(|| of(ResourceKind::Broker, ""));
    !internal_topics::is_internal(&topic.name) && of(ResourceKind::Topic, &topic.name).or_else(default) == Some(true)
}

/// Takes a broker out of the ISRs of its replicas in directories that are offline.
pub fn remove_offline_replicas(round: &mut Round, broker: BrokerId, offline: &[KafkaUuid]) {
    let selected = |partition: &PartitionRegistration| {
        partition.replicas.contains(&broker) && offline.contains(&partition.directory(broker))
    };
    change(round, selected, |plan| plan.leave(broker));
}

/// Elects a broker that is active again as the leader of every leaderless partition that it is eligible to lead.
pub fn elect_unfenced(round: &mut Round, broker: BrokerId) {
    change(round, |partition| partition.leader.is_none() && partition.replicas.contains(&broker), |_| {});
}

fn change(round: &mut Round, selected: impl Fn(&PartitionRegistration) -> bool + Copy, shape: impl Fn(&mut Plan<'_>)) {
    let changes = plans(round, selected).filter_map(|mut plan| {
        shape(&mut plan);
        plan.decide(&round.image().brokers)
    });
    let changes = changes.collect();
    round.accept(changes);
}

/// A plan for every partition that is `selected`.
fn plans<'a>(
    round: &'a Round,
    selected: impl Fn(&PartitionRegistration) -> bool + Copy + 'a,
) -> impl Iterator<Item = Plan<'a>> {
    let topics = round.image().topics.iter().filter(move |topic| topic.partitions.iter().any(selected));
    topics.flat_map(move |topic| {
        let rules = round.rules().elections(round.image(), topic);
        let partitions = (0..).zip(&topic.partitions).filter(move |(_, partition)| selected(partition));
        partitions.map(move |(index, partition)| Plan::new(topic, index, partition, rules))
    })
}

/// Elects leaders at an administrator's request.
pub struct ElectLeaders {
    pub election: Election,
    /// `None`: every partition of every topic.
    pub partitions: Option<Vec<(String, PartitionIndex)>>,
}

/// A partition's topic name and index, and the result of its election.
pub type PartitionElectionResult = (String, PartitionIndex, Result<(), ApiError>);

impl ControllerRequest for ElectLeaders {
    /// The results, in request order. If the request covers all partitions, those that need no election are omitted.
    type Answer = Vec<PartitionElectionResult>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let all = self.partitions.is_none();
        let partitions = self.partitions.unwrap_or_else(|| every_partition(round));
        let mut responses = Vec::with_capacity(if all { 0 } else { partitions.len() });
        for (topic, index) in partitions {
            let outcome = elect(round, &topic, index, self.election, !all);
            if !(all && outcome.as_ref().is_err_and(|why| why.code == ErrorCode::ElectionNotNeeded)) {
                responses.push((topic, index, outcome));
            }
        }
        responses
    }
}

fn every_partition(round: &Round) -> Vec<(String, PartitionIndex)> {
    let topics = round.image().topics.iter();
    let partitions =
        topics.flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.name.to_string(), index)));
    partitions.collect()
}

/// Elects the leader of one partition. Returns `ElectionNotNeeded`, `PreferredLeaderNotAvailable` or
/// `EligibleLeadersNotAvailable` if the leader does not change. `is_named` is true if the request names this partition
/// explicitly.
fn elect(
    round: &mut Round,
    name: &str,
    index: PartitionIndex,
    election: Election,
    is_named: bool,
) -> Result<(), ApiError> {
    let image = round.image();
    let unknown = |what: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("No such {what}"));
    let topic = image.topics.by_name(name).ok_or_else(|| unknown(format!("topic as {name}")))?;
    let partition = topic.partition(index).ok_or_else(|| unknown(format!("partition as {name}-{index}")))?;
    let preferred = election == Election::Preferred;
    let settled = !preferred || partition.leader.as_ref() == partition.replicas.first();
    if partition.leader.is_some() && settled {
        return Err(ErrorCode::ElectionNotNeeded.into());
    }
    let mut plan = Plan::new(topic, index, partition, round.rules().elections(image, topic));
    plan.election = election;
    if is_named
        && election == Election::Unclean
        && let Some((broker, directory)) = choose_destination(partition, &image.brokers)
    {
        plan.put(broker, directory);
    }
    let none = if preferred { ErrorCode::PreferredLeaderNotAvailable } else { ErrorCode::EligibleLeadersNotAvailable };
    let change = plan.decide(&image.brokers).ok_or(none)?;
    round.accept(vec![change]);
    Ok(())
}

/// Returns the broker and directory where an empty log may be created for a partition whose replicas were all in lost
/// directories.
fn choose_destination(partition: &PartitionRegistration, brokers: &Brokers) -> Option<(BrokerId, KafkaUuid)> {
    let is_gone = |id: &BrokerId| brokers.by_id(*id).is_some_and(|broker| !broker.has_online(partition.directory(*id)));
    let mut active = partition.replicas.iter().filter(|id| brokers.is_active(**id));
    let home = active.find_map(|id| {
        let broker = brokers.by_id(*id)?;
        Some((*id, *broker.log_dirs.iter().min_by_key(|directory| broker.cordoned_dirs.contains(directory))?))
    });
    home.filter(|_| partition.replicas.iter().all(is_gone))
}

/// Elects the preferred replica in partitions where it is not the leader.
pub struct BalanceLeaders;

impl ControllerRequest for BalanceLeaders {
    /// The number of leaders elected, up to the limit for one pass.
    type Answer = usize;

    fn decide(self, round: &mut Round) -> usize {
        let plans = plans(round, |partition| partition.leader.as_ref() != partition.replicas.first());
        let elected = plans.filter_map(|mut plan| {
            plan.election = Election::Preferred;
            plan.decide(&round.image().brokers)
        });
        let elected: Vec<_> = elected.take(ELECTIONS_PER_PASS_MAX).collect();
        let count = elected.len();
        round.accept(elected);
        count
    }
}

/// Elects any active replica in leaderless partitions whose topic allows unclean elections.
pub struct ElectUncleanly;

impl ControllerRequest for ElectUncleanly {
    /// The number of leaders elected, up to the limit for one pass.
    type Answer = usize;

    fn decide(self, round: &mut Round) -> usize {
        let plans = plans(round, |partition| partition.leader.is_none()).filter(|plan| plan.rules.unclean);
        let elected = plans.filter_map(|plan| plan.decide(&round.image().brokers));
        let elected: Vec<_> = elected.take(ELECTIONS_PER_PASS_MAX).collect();
        let count = elected.len();
        round.accept(elected);
        count
    }
}
