//! Broker sessions: when each broker sent its last heartbeat, and how much of the metadata log it had applied. Fencing
//! and controlled shutdown depend on both.
//!
//! Heartbeats are recorded here as they arrive, outside the round, so that a busy controller does not fence a broker
//! because the controller itself is slow (`BrokerHeartbeatTracker`). None of this is in the log: a new controller has
//! not received any heartbeats yet, so every unfenced broker gets a fresh session that starts at the controller's
//! claim.
//!
//! When a process exits, its connections close and nothing listens on its port. So a broker whose connection closed, or
//! whose heartbeat is late, is a suspect: it is probed (`probes.rs`), and its session ends immediately if its process
//! has exited.
//!
//! Invariants: a session belongs to one broker epoch; anything recorded under another controller epoch is ignored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use ottla_base::ids::{BrokerId, KafkaUuid, Offset};
use ottla_image::ClusterImage;
use ottla_image::brokers::Broker;

/// What a broker sends every `broker.heartbeat.interval.ms`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    pub id: BrokerId,
    pub epoch: i64,
    /// The offset of the last metadata record that the broker has applied.
    pub metadata_offset: Offset,
    /// The broker is not ready for clients and wants to be fenced.
    pub want_fence: bool,
    pub want_shut_down: bool,
    /// Its directories that have failed since it started.
    pub offline_dirs: Vec<KafkaUuid>,
    /// The broker's directories that accept no new partitions, or `None` if it does not report them. Takes effect once
    /// the broker has applied its own registration, because only then does it know the relevant settings.
    pub cordoned_dirs: Option<Vec<KafkaUuid>>,
}

impl Heartbeat {
    /// Builds a heartbeat that requests no change.
    pub fn of(id: BrokerId, epoch: i64, metadata_offset: Offset) -> Heartbeat {
        let want_fence = false;
        let want_shut_down = false;
        let offline_dirs = Vec::new();
        let cordoned_dirs = None;
        Heartbeat { id, epoch, metadata_offset, want_fence, want_shut_down, offline_dirs, cordoned_dirs }
    }
}

/// The last heartbeat of one broker.
#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    /// The broker epoch in the heartbeat.
    epoch: i64,
    received: Instant,
    /// The offset of the last metadata record that the broker had applied.
    applied: Offset,
    /// The connection that the heartbeat arrived on, or `None` for the broker in this process.
    connection: Option<u64>,
    /// True if the heartbeat's connection has closed.
    closed: bool,
}

#[derive(Default)]
struct SessionTable {
    /// The controller epoch that the table belongs to, and when the table was first used in that epoch.
    controller: Option<(i32, Instant)>,
    by_broker: BTreeMap<BrokerId, BrokerSession>,
    /// The brokers whose process is known to have exited, with that process's broker epoch.
    gone: BTreeMap<BrokerId, i64>,
    /// The number of heartbeats that timed out, across all controller epochs.
    timed_out: u64,
}

/// The sessions of all brokers. Cheap to clone; clones share the same state.
#[derive(Clone, Default)]
pub struct Sessions {
    table: Arc<Mutex<SessionTable>>,
    closed: Arc<Notify>,
}

/// A guard held by a connection that carries heartbeats. Dropping it records that the connection has closed.
pub struct HeartbeatConnection {
    sessions: Sessions,
    connection: u64,
}

impl Drop for HeartbeatConnection {
    fn drop(&mut self) {
        let mut table = self.sessions.table.lock();
        let mut sessions = table.by_broker.values_mut();
        if let Some(session) = sessions.find(|session| session.connection == Some(self.connection)) {
            session.closed = true;
            self.sessions.closed.notify_one();
        }
    }
}

impl Sessions {
    /// Records a heartbeat and the connection that it arrived on (`None` for the broker in this process).
    pub fn note_heartbeat(&self, image: &ClusterImage, heartbeat: &Heartbeat, connection: Option<u64>, now: Instant) {
        let Heartbeat { id, epoch, metadata_offset: applied, .. } = *heartbeat;
        let mut table = self.table.lock();
        table.begin(image, now);
        // A heartbeat with an unregistered epoch keeps no session alive and uses no memory.
        if image.brokers.by_id(id).is_some_and(|broker| broker.epoch == epoch) {
            table.by_broker.insert(id, BrokerSession { epoch, received: now, applied, connection, closed: false });
            table.gone.remove(&id);
        }
    }

    /// Returns a guard that, when dropped, records that this heartbeat connection has closed.
    pub fn watch_connection(&self, connection: u64) -> HeartbeatConnection {
        HeartbeatConnection { sessions: self.clone(), connection }
    }

    /// Waits until a connection that carried heartbeats closes.
    pub async fn connection_closed(&self) {
        self.closed.notified().await;
    }

    /// Returns the unfenced brokers that may have crashed, each with its epoch: their connection closed, their last
    /// heartbeat is older than `overdue`, or this controller has not received one yet.
    pub fn suspects(&self, image: &ClusterImage, overdue: Duration, now: Instant) -> Vec<(BrokerId, i64)> {
        let mut table = self.table.lock();
        table.begin(image, now);
        let mut suspects = Vec::new();
        for broker in image.brokers.iter().filter(|broker| !broker.fenced) {
            let session = table.by_broker.get(&broker.id).filter(|session| session.epoch == broker.epoch);
            // A broker that exited together with the previous controller never had a connection to this one that could
            // close.
            let is_suspect =
                session.is_none_or(|session| session.closed || now.duration_since(session.received) > overdue);
            if is_suspect && table.gone.get(&broker.id) != Some(&broker.epoch) {
                suspects.push((broker.id, broker.epoch));
            }
        }
        suspects
    }

    /// Ends the session of a broker that a probe after `since` found to have exited. Returns false if a heartbeat has
    /// arrived in the meantime.
    pub fn end(&self, id: BrokerId, epoch: i64, since: Instant) -> bool {
        let mut table = self.table.lock();
        let session = table.by_broker.get(&id).filter(|session| session.epoch == epoch);
        let is_gone = session.is_none_or(|session| session.received <= since);
        if is_gone {
            table.gone.insert(id, epoch);
        }
        is_gone
    }

    /// Records that a heartbeat timed out.
    pub fn record_timeout(&self) {
        self.table.lock().timed_out += 1;
    }

    /// Returns the number of heartbeats that have timed out since this process started.
    pub fn timed_out(&self) -> u64 {
        self.table.lock().timed_out
    }

    /// True if the broker's last heartbeat is no older than `timeout`, or if it is too early for one to have arrived.
    pub fn is_live(&self, image: &ClusterImage, broker: &Broker, timeout: Duration, now: Instant) -> bool {
        let mut table = self.table.lock();
        let began = table.begin(image, now);
        table.is_live(began, broker, timeout, now)
    }

    /// Returns an unfenced broker whose session has expired, the one with the lowest id if there are several.
    pub fn expired(&self, image: &ClusterImage, timeout: Duration, now: Instant) -> Option<Arc<Broker>> {
        let mut table = self.table.lock();
        let began = table.begin(image, now);
        image.brokers.iter().find(|broker| !broker.fenced && !table.is_live(began, broker, timeout, now)).cloned()
    }

    /// Returns the offset of the last metadata record that every active broker has applied, or -1 if one has not
    /// reported yet.
    pub fn applied_by_all(&self, image: &ClusterImage) -> Offset {
        let table = self.table.lock();
        let active = image.brokers.iter().filter(|broker| image.brokers.is_active(broker.id));
        let applied = |broker: &Arc<Broker>| {
            let session = table.by_broker.get(&broker.id).filter(|session| session.epoch == broker.epoch);
            session.map_or(-1, |session| session.applied)
        };
        active.map(applied).min().unwrap_or(Offset::MAX)
    }
}

impl SessionTable {
    /// Discards anything recorded under another controller epoch, and returns when the table was first used in this
    /// one.
    fn begin(&mut self, image: &ClusterImage, now: Instant) -> Instant {
        let epoch = image.index.controller_epoch;
        match self.controller {
            Some((known, began)) if known == epoch => began,
            _ => {
                self.controller = Some((epoch, now));
                self.by_broker.clear();
                self.gone.clear();
                now
            }
        }
    }

    fn is_live(&self, began: Instant, broker: &Broker, timeout: Duration, now: Instant) -> bool {
        let session = self.by_broker.get(&broker.id).filter(|session| session.epoch == broker.epoch);
        let received = session.map(|session| session.received).or((!broker.fenced).then_some(began));
        let is_gone = self.gone.get(&broker.id) == Some(&broker.epoch);
        !is_gone && received.is_some_and(|received| now.duration_since(received) <= timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Env;
    use ottla_base::ids::KafkaUuid;
    use ottla_image::brokers::BrokerChange;
    use ottla_image::record::MetadataRecord;

    const TIMEOUT: Duration = Duration::from_secs(9);

    fn claim(epoch: i32) -> MetadataRecord {
        let node = BrokerId(1);
        let directory = KafkaUuid(10);
        let incarnation = KafkaUuid(20);
        MetadataRecord::ControllerClaim { epoch, node, directory, incarnation }
    }

    fn image(ids: &[i32]) -> ClusterImage {
        let brokers = ids.iter().map(|id| MetadataRecord::RegisterBroker(Broker::plain(*id)));
        ClusterImage::default().replay(&std::iter::once(claim(1)).chain(brokers).collect::<Vec<_>>())
    }

    fn note(sessions: &Sessions, image: &ClusterImage, heartbeat: &Heartbeat, now: Instant) {
        sessions.note_heartbeat(image, heartbeat, Some(heartbeat.id.0 as u64), now);
    }

    fn expired(sessions: &Sessions, image: &ClusterImage, now: Instant) -> Option<i32> {
        sessions.expired(image, TIMEOUT, now).map(|broker| broker.id.0)
    }

    #[test]
    fn sessions_expire_after_the_last_heartbeat_or_the_claim() {
        let sessions = Sessions::default();
        let image = image(&[1, 2]);
        let start = Env::real().now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        assert_eq!(expired(&sessions, &image, at(0)), None);
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 5), at(4));
        assert_eq!(expired(&sessions, &image, at(9)), None);
        assert_eq!(expired(&sessions, &image, at(10)), Some(2));
        assert_eq!(expired(&sessions, &image, at(14)), Some(1), "one at a time, in the order of ids");
        note(&sessions, &image, &Heartbeat::of(BrokerId(2), 7, 5), at(14));
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 5), at(14));
        assert_eq!(expired(&sessions, &image, at(15)), Some(2), "that was another epoch of it");
        let next = image.replay(&[claim(2)]);
        assert_eq!(expired(&sessions, &next, at(20)), None, "a new controller has received no heartbeat yet");
    }

    #[test]
    fn a_fenced_broker_has_a_session_from_its_first_heartbeat_on() {
        let sessions = Sessions::default();
        let now = Env::real().now();
        let fenced = BrokerChange { fenced: Some(true), ..BrokerChange::of(BrokerId(1), 0) };
        let image = image(&[1]).replay(&[MetadataRecord::BrokerChange(fenced)]);
        let broker = image.brokers.by_id(BrokerId(1)).unwrap();
        assert!(!sessions.is_live(&image, broker, TIMEOUT, now));
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 5), now);
        assert!(sessions.is_live(&image, broker, TIMEOUT, now));
    }

    #[test]
    fn applied_by_all_is_what_the_slowest_broker_has_applied() {
        let sessions = Sessions::default();
        let image = image(&[1, 2]);
        let now = Env::real().now();
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 8), now);
        assert_eq!(sessions.applied_by_all(&image), -1, "no heartbeat of broker 2");
        note(&sessions, &image, &Heartbeat::of(BrokerId(2), 0, 5), now);
        assert_eq!(sessions.applied_by_all(&image), 5);
    }

    #[test]
    fn a_closed_connection_or_late_heartbeat_makes_a_suspect_and_a_probe_ends_its_session() {
        let sessions = Sessions::default();
        let image = image(&[1, 2]);
        let start = Env::real().now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let late = Duration::from_secs(3);
        assert_eq!(sessions.suspects(&image, late, at(0)), [(BrokerId(1), 0), (BrokerId(2), 0)], "no heartbeat yet");
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 5), at(1));
        note(&sessions, &image, &Heartbeat::of(BrokerId(2), 0, 5), at(1));
        drop(sessions.watch_connection(9));
        assert_eq!(sessions.suspects(&image, late, at(2)), [], "no heartbeat came on it");
        drop(sessions.watch_connection(2));
        assert_eq!(sessions.suspects(&image, late, at(2)), [(BrokerId(2), 0)]);
        assert_eq!(sessions.suspects(&image, late, at(2)), [(BrokerId(2), 0)], "its port may close later");
        assert_eq!(sessions.suspects(&image, late, at(5)), [(BrokerId(1), 0), (BrokerId(2), 0)]);
        note(&sessions, &image, &Heartbeat::of(BrokerId(1), 0, 5), at(6));
        assert!(!sessions.end(BrokerId(1), 0, at(5)), "a heartbeat came meanwhile");
        assert!(sessions.end(BrokerId(2), 0, at(5)));
        assert_eq!(expired(&sessions, &image, at(6)), Some(2));
        assert_eq!(sessions.suspects(&image, late, at(6)), [], "that is known");
        note(&sessions, &image, &Heartbeat::of(BrokerId(2), 0, 5), at(6));
        assert_eq!(expired(&sessions, &image, at(6)), None, "it is there after all");
    }
}
