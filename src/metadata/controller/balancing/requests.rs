//! The draining and balancing that users have requested, and how their other requests affect the balancer. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::controller::round::Round;
use ottla_admin::balancing::{BALANCE_ONCE, BALANCE_ONCE_FACTOR, DRAIN_BROKERS};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_image::ClusterImage;
use ottla_image::balancing::{self as notes, BalancerNote, PartitionNote, join_brokers, parse_brokers};
use ottla_image::record::MetadataRecord;
use ottla_image::settings::{ResourceKind, SettingMap};

/// The effective `ottla.balance.*` settings on the controller's node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BalancePolicy {
    pub is_continuous: bool,
    pub moves_max: usize,
    pub throttle_bytes_per_second: u64,
    pub disk_percent_max: u8,
    pub gone_after: Duration,
}

/// The goals that a plan must achieve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalanceGoals {
    pub draining: BTreeSet<BrokerId>,
    /// Registered brokers that have been down for too long.
    pub gone: BTreeSet<BrokerId>,
    /// If false, the plan only empties the draining brokers.
    pub balance: bool,
    /// The minimum replication factor.
    pub factor: usize,
    pub disk_percent_max: u8,
    /// Whether pins and earlier moves are taken into account. A dry run starts without them.
    pub remembers: bool,
}

impl BalanceGoals {
    pub fn of(image: &ClusterImage, policy: &BalancePolicy, gone: BTreeSet<BrokerId>) -> BalanceGoals {
        let run = run_factor(image);
        BalanceGoals {
            draining: draining(image),
            gone,
            balance: policy.is_continuous || run.is_some(),
            factor: run.unwrap_or(1),
            disk_percent_max: policy.disk_percent_max,
            remembers: true,
        }
    }

    pub fn is_empty(&self) -> bool {
        !self.balance && self.draining.is_empty()
    }

    /// True if the broker has to give up its replicas.
    pub fn is_leaving(&self, image: &ClusterImage, id: BrokerId) -> bool {
        self.draining.contains(&id) || (self.balance && self.is_gone(image, id))
    }

    pub fn is_gone(&self, image: &ClusterImage, id: BrokerId) -> bool {
        self.gone.contains(&id) || image.brokers.by_id(id).is_none()
    }

    /// Returns the brokers that accept replicas, or will once they are back up.
    pub fn members(&self, image: &ClusterImage) -> Vec<BrokerId> {
        let ids = image.brokers.iter().filter(|broker| broker.takes_partitions()).map(|broker| broker.id);
        ids.filter(|id| !self.draining.contains(id) && !self.gone.contains(id)).collect()
    }

    /// True if the requests in `image` are still those that these goals were made from.
    pub fn fits(&self, image: &ClusterImage, policy: &BalancePolicy) -> bool {
        *self == BalanceGoals::of(image, policy, self.gone.clone())
            && BalancerNote::Members.of(image) == Some(join_brokers(&self.members(image)))
    }
}

/// Returns the draining brokers, which accept no new replicas and give up all existing ones.
pub fn draining(image: &ClusterImage) -> BTreeSet<BrokerId> {
    draining_in(&image.settings.of(ResourceKind::Broker, ""))
}

/// Returns the minimum replication factor of the requested balancing run, or `None` if no run was requested.
pub fn run_factor(image: &ClusterImage) -> Option<usize> {
    run_factor_in(&image.settings.of(ResourceKind::Broker, ""))
}

/// Like [`run_factor`], for a cluster with the given dynamic settings.
pub fn run_factor_in(cluster: &SettingMap) -> Option<usize> {
    is_run(cluster).then(|| cluster.get(BALANCE_ONCE_FACTOR).and_then(|text| text.trim().parse().ok()).unwrap_or(1))
}

/// Returns the records that end a balancing run.
pub fn end_run(image: &ClusterImage) -> Vec<MetadataRecord> {
    let cluster = image.settings.of(ResourceKind::Broker, "");
    let keys = [BALANCE_ONCE, BALANCE_ONCE_FACTOR].into_iter().filter(|key| cluster.contains_key(*key));
    keys.map(|key| cluster_setting(key, None)).collect()
}

/// The record that ends the drains of brokers that are unregistered and have no replica.
pub fn end_drains(image: &ClusterImage) -> Option<MetadataRecord> {
    let before = draining(image);
    let left: Vec<&BrokerId> = before.iter().filter(|id| is_known(image, **id)).collect();
    (left.len() < before.len()).then(|| cluster_setting(DRAIN_BROKERS, (!left.is_empty()).then(|| join_brokers(left))))
}

/// True if a partition is assigned to the broker.
pub fn has_replicas(image: &ClusterImage, id: BrokerId) -> bool {
    image.topics.iter().any(|topic| topic.partitions.iter().any(|partition| partition.replicas.contains(&id)))
}

/// Returns the records implied by changing the cluster settings to `next`. `names` says whether the change names a
/// given key. A new request ends a pause, and a new run discards the pins and the history of earlier moves.
pub fn on_settings(
    image: &ClusterImage,
    next: &SettingMap,
    names: impl Fn(&str) -> bool,
) -> Result<Vec<MetadataRecord>, ApiError> {
    if let Some(id) = draining_in(next).difference(&draining(image)).find(|id| !is_known(image, **id)) {
        let why = format!(
            "{DRAIN_BROKERS}: there is nothing to drain, because broker {id} is not registered and has no replicas"
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, why));
    }
    let is_new_run = names(BALANCE_ONCE) && is_run(next);
    let ended = match is_new_run {
        true => &[BalancerNote::Paused, BalancerNote::Members, BalancerNote::On][..],
        false if names(DRAIN_BROKERS) => &[BalancerNote::Paused],
        false => &[],
    };
    Ok(ended.iter().filter_map(|note| note.change(image, None)).collect())
}

/// Notes that a user has reassigned a partition, or has cancelled its reassignment.
pub fn on_reassignment(round: &mut Round, topic: TopicId, index: PartitionIndex, is_cancel: bool) {
    let image = round.image();
    let mut records = Vec::new();
    let was_own = notes::is_balancer_move(image, topic, index);
    if was_own {
        records.push(notes::balancer_move_record(topic, index, None));
    }
    if was_own && is_cancel {
        records.extend(BalancerNote::Paused.change(image, Some(String::new())));
        records.extend(end_run(image));
    } else if !is_cancel && BalancerNote::On.of(image).is_some() {
        records.extend(pin(image, topic, index));
    }
    round.accept(records);
}

/// The record that pins a partition; none if it is pinned.
pub fn pin(image: &ClusterImage, topic: TopicId, index: PartitionIndex) -> Option<MetadataRecord> {
    let is_new = PartitionNote::Pinned.of(image, topic, index).is_none();
    is_new.then(|| PartitionNote::Pinned.record(topic, index, Some(String::new())))
}

fn draining_in(cluster: &SettingMap) -> BTreeSet<BrokerId> {
    cluster.get(DRAIN_BROKERS).into_iter().flat_map(|text| parse_brokers(text)).collect()
}

fn is_run(cluster: &SettingMap) -> bool {
    cluster.get(BALANCE_ONCE).is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

fn is_known(image: &ClusterImage, id: BrokerId) -> bool {
    image.brokers.by_id(id).is_some() || has_replicas(image, id)
}

fn cluster_setting(key: &str, value: Option<String>) -> MetadataRecord {
    MetadataRecord::Config { kind: ResourceKind::Broker, name: String::new(), key: key.to_owned(), value }
}
