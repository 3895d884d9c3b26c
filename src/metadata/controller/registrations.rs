//! Broker registration and unregistration (KIP-631).
//!
//! Invariants: a new incarnation starts fenced and gets a new epoch, which is the offset of its registration record.
//! That record comes last, so that the cleanup after an earlier incarnation is repeated if it did not reach the log. An
//! incarnation with a live session is replaced only by one that proves that the earlier process has exited.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::controller::balancing::requests::{draining, end_drains};
use crate::controller::elections;
use crate::controller::heartbeats::decide_heartbeat;
use crate::controller::round::{ControllerRequest, Round};
use crate::controller::sessions::{Heartbeat, Sessions};
use crate::controller::topic_encryption;
use crate::gate::features::GATED_FEATURES;
use crate::gate::levels::declared_level;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_base::version::OTTLA_VERSION;
use ottla_image::ClusterImage;
use ottla_image::balancing::{removal_record, removed_incarnation};
use ottla_image::brokers::{Broker, Endpoint};
use ottla_image::features::METADATA_VERSION;
use ottla_image::partitions::directory;
use ottla_image::record::MetadataRecord;

/// The information that a broker provides when it registers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registration {
    pub id: BrokerId,
    pub incarnation: KafkaUuid,
    pub rack: Option<String>,
    pub endpoints: Vec<Endpoint>,
    /// Supported levels by feature name, both ends inclusive.
    pub features: BTreeMap<String, (i16, i16)>,
    pub log_dirs: Vec<KafkaUuid>,
    /// The epoch of the previous incarnation if the broker still has all the data that it had then, otherwise -1.
    pub previous_epoch: i64,
}

/// Builds the incarnation id of a process that holds the lock on a data directory: one half identifies the lock, and
/// the other half comes from `random`. Kafka and earlier releases treat it as an ordinary id.
pub fn incarnation_for_lock(lock: u64, random: KafkaUuid) -> KafkaUuid {
    KafkaUuid((random.0 << 64) | u128::from(lock))
}

/// Returns the lock id embedded in an incarnation id, or a random number if it embeds none.
pub fn lock_of(incarnation: KafkaUuid) -> u64 {
    incarnation.0 as u64
}

/// Registers a broker, which stays fenced until it has caught up.
pub struct RegisterBroker {
    pub registration: Registration,
    /// The id of the cluster that the broker wants to join, as text. `None` skips the check.
    pub cluster_id: Option<String>,
    /// True if the broker runs in the controller's process, so its previous incarnation has exited even if its session
    /// is still live.
    pub own: bool,
    pub sessions: Sessions,
    pub now: Instant,
}

impl ControllerRequest for RegisterBroker {
    /// The broker epoch.
    type Answer = Result<i64, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let RegisterBroker { registration, cluster_id, own, sessions, now } = self;
        let image = round.image();
        let rules = round.rules();
        let expected = image.cluster_id.to_string();
        if let Some(actual) = cluster_id.filter(|actual| *actual != expected) {
            let message = format!("Expected cluster ID {expected}, but got cluster ID {actual}");
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
        }
        let other = image.brokers.by_id(registration.id);
        let other =
            other.filter(|broker| broker.incarnation != registration.incarnation && !has_ended(broker, &registration));
        if !own && other.is_some_and(|other| sessions.is_live(image, other, rules.controller.session_timeout, now)) {
            let message = "Another broker is registered with that broker id. If the broker was recently restarted this \
                           should self-resolve once the heartbeat manager expires the broker's session.";
            return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, message));
        }
        let clean = is_clean(image, &registration);
        register(round, registration, clean)
    }
}

/// Registers a broker and unfences it immediately, because a broker that is its own controller has already seen all
/// metadata.
pub struct JoinCluster {
    pub registration: Registration,
    /// True if the broker is known to have all its records. Otherwise its previous epoch must show that.
    pub clean: bool,
}

impl ControllerRequest for JoinCluster {
    /// The broker epoch.
    type Answer = Result<i64, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let id = self.registration.id;
        let clean = self.clean || is_clean(round.image(), &self.registration);
        let epoch = register(round, self.registration, clean)?;
        decide_heartbeat(round, &Heartbeat::of(id, epoch, epoch), epoch)?;
        Ok(epoch)
    }
}

/// Removes a broker from the cluster. Partitions that only it can lead have no leader until it registers again. A
/// drained broker cannot register again without a restart.
pub struct UnregisterBroker {
    pub id: BrokerId,
    /// The broker's registration, if it is alive. It registers again in the same round, so that it is never missing
    /// from an image.
    pub returning: Option<Registration>,
}

impl ControllerRequest for UnregisterBroker {
    type Answer = Result<(), ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let id = self.id;
        let Some((epoch, incarnation)) = round.image().brokers.by_id(id).map(|it| (it.epoch, it.incarnation)) else {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
        };
        elections::remove_from_isrs(round, id);
        topic_encryption::around(round, |round| round.accept(vec![MetadataRecord::UnregisterBroker { id, epoch }]));
        if draining(round.image()).contains(&id) {
            let ended = end_drains(round.image());
            round.accept(ended.into_iter().chain([removal_record(id, Some(incarnation))]).collect());
            return Ok(());
        }
        match self.returning {
            Some(registration) => JoinCluster { registration, clean: true }.decide(round).map(drop),
            None => Ok(()),
        }
    }
}

/// Registers a broker and returns its epoch. `clean` is true if its previous incarnation lost no records.
///
/// Registering the same incarnation again updates the registration and keeps its epoch. A new incarnation is first
/// removed from the ISRs of the previous one, and also from its ELRs unless it is clean.
fn register(round: &mut Round, registration: Registration, clean: bool) -> Result<i64, ApiError> {
    check_directories(round.image(), &registration)?;
    check_features(round.image(), &registration)?;
    let Registration { id, incarnation, rack, endpoints, features, log_dirs, previous_epoch: _ } = registration;
    match removed_incarnation(round.image(), id) {
        Some(removed) if removed == incarnation => {
            let why = format!("Broker {id} was drained and removed. To add it to the cluster again, restart it.");
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, why));
        }
        Some(_) => round.accept(vec![removal_record(id, None)]),
        None => {}
    }
    let known = round.image().brokers.by_id(id).filter(|broker| broker.incarnation == incarnation).cloned();
    let broker = match known {
        // The directories of a running broker change only by failing, and heartbeats report that.
        Some(known) => Broker { rack, endpoints, features, ..(*known).clone() },
        None => {
            if clean {
                elections::remove_after_clean_shutdown(round, id);
            } else {
                elections::remove_after_unclean_shutdown(round, id);
            }
            let epoch = round.image().index.next_offset;
            let cordoned_dirs = Vec::new();
            let fenced = true;
            let shutting_down = None;
            Broker { id, epoch, incarnation, rack, fenced, shutting_down, endpoints, features, log_dirs, cordoned_dirs }
        }
    };
    let epoch = broker.epoch;
    let earlier = round.image().brokers.by_id(id).cloned();
    topic_encryption::around(round, |round| round.accept(vec![MetadataRecord::RegisterBroker(broker)]));
    round.accept(crate::tier_retention::on_registration(round.image(), earlier.as_deref(), id));
    Ok(epoch)
}

/// True if the registering process holds the directory lock that the earlier one held while it ran. Directory ids and
/// the previous epoch prove nothing, since a copy has them too. A different previous epoch does prove that this process
/// is not the earlier one's successor.
fn has_ended(earlier: &Broker, registration: &Registration) -> bool {
    lock_of(earlier.incarnation) == lock_of(registration.incarnation)
        && [earlier.epoch, -1].contains(&registration.previous_epoch)
}

/// True if the broker names the epoch that it was last registered under.
fn is_clean(image: &ClusterImage, registration: &Registration) -> bool {
    image.brokers.by_id(registration.id).is_some_and(|earlier| earlier.epoch == registration.previous_epoch)
}

fn check_directories(image: &ClusterImage, registration: &Registration) -> Result<(), ApiError> {
    let refuse = |why: String| Err(ApiError::new(ErrorCode::InvalidRegistration, why));
    let dirs = &registration.log_dirs;
    if dirs.is_empty() {
        return refuse("No directories specified in request".into());
    }
    if dirs.iter().any(|id| directory::is_reserved(*id)) {
        return refuse("Reserved directory ID in request".into());
    }
    if dirs.iter().collect::<BTreeSet<_>>().len() != dirs.len() {
        return refuse("Duplicate directory ID in request".into());
    }
    let others = || image.brokers.iter().filter(|broker| broker.id != registration.id);
    for id in dirs {
        if let Some(other) = others().find(|broker| broker.log_dirs.contains(id)) {
            return refuse(format!("Broker {} is already registered with directory {id}", other.id));
        }
    }
    Ok(())
}

fn check_features(image: &ClusterImage, registration: &Registration) -> Result<(), ApiError> {
    let unsupported = |name: &str, level: i16, (min, max): (i16, i16)| {
        let message = format!(
            "Unable to register because the broker does not support finalized version {level} of {name}. \
             The broker wants a version between {min} and {max}, inclusive."
        );
        ApiError::new(ErrorCode::UnsupportedVersion, message)
    };
    for (name, range) in &registration.features {
        let level = image.features.level(name);
        // Only metadata.version can never be disabled: a log without a level for it imposes no requirement.
        let compared = level != 0 || name != METADATA_VERSION;
        if compared && !(range.0..=range.1).contains(&level) {
            return Err(unsupported(name, level, *range));
        }
    }
    if !registration.features.contains_key(METADATA_VERSION) {
        let why = "Request features do not contain 'metadata.version'";
        return Err(ApiError::new(ErrorCode::InvalidRegistration, why));
    }
    let mut missing = image.features.iter().filter(|(name, _)| !registration.features.contains_key(*name));
    let missing = missing.find(|(name, _)| *name != OTTLA_VERSION || !may_join_undeclared(image, registration.id));
    missing.map_or(Ok(()), |(name, level)| Err(unsupported(name, level, (0, 0))))
}

/// A broker that declares only Kafka's features may join a finalized cluster that uses no others; the feature gate then
/// keeps those unused. A broker that has declared a level cannot roll back.
fn may_join_undeclared(image: &ClusterImage, id: BrokerId) -> bool {
    image.brokers.by_id(id).is_none_or(|earlier| declared_level(&earlier.features).is_none())
        && !GATED_FEATURES.iter().any(|feature| feature.is_used(image))
}
