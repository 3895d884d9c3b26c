//! Combinations of individually valid settings that fail startup.
//!
//! Invariants: pure. What Kafka rejects is rejected with Kafka's message (`KafkaConfig.validateValues`). What Ottla
//! does not support yet, and must not pretend to, is rejected with Ottla's own message. Kafka's requirements for a
//! controller listener and for quorum addresses are omitted: a quorum of one needs neither, and starting without a file
//! must work.

use super::rules::voter_ids;
use super::table::BrokerSettings;

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// The error for `ottla.encrypt=true` on a node that has no root key.
pub(super) const NO_ROOT_KEY: &str = "ottla.encrypt=true needs a root key. First set ottla.encryption.root.key on \
                                      every node, for example to file:/etc/ottla/root.key, and restart the nodes";

pub(crate) const NO_GENERATED_ID: &str =
    "broker.id=-1 is not supported in a cluster: set node.id to a different number on each node";

impl BrokerSettings {
    /// `ottla.encryption.root.key`; `None` if it is empty. Never log it: a command may contain a token.
    pub fn root_key_source(&self) -> Option<&str> {
        self.ottla_encryption_root_key.as_ref().map(|source| source.reveal().trim()).filter(|text| !text.is_empty())
    }
}

/// Returns the reasons to fail startup; empty if the settings are consistent.
pub fn refusals(broker: &BrokerSettings) -> Vec<String> {
    [ids(broker), logs(broker), replication(broker), network(broker), quorum(broker), authorizer(broker)]
        .into_iter()
        .flatten()
        .chain(super::group_limits::demands(broker))
        .chain([(!broker.ottla_encrypt || broker.root_key_source().is_some(), NO_ROOT_KEY.into())])
        .filter(|(holds, _)| !holds)
        .map(|(_, why)| why)
        .collect()
}

/// Rejects the `given` settings that are requests to the controller, which reads only cluster-wide settings.
pub fn misplaced_requests(given: impl Fn(&str) -> bool) -> Vec<String> {
    let orders = [
        ("ottla.drain.brokers", "drain"),
        ("ottla.balance.once", "balance"),
        ("ottla.balance.once.replication.factor", "balance"),
    ];
    let why = |(key, command)| format!("{key} is valid only as a cluster-wide dynamic setting; use `ottla {command}`");
    orders.into_iter().filter(|(key, _)| given(key)).map(why).collect()
}

/// Whether a constraint holds, and the message to report if it does not.
type ConfigConstraint = (bool, String);

fn ids(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let why = "You must set `node.id` to the same value as `broker.id`.";
    let negative = format!("broker.id must not be negative, but is {}", broker.broker_id);
    vec![(broker.node_id == broker.broker_id, why.into()), (broker.broker_id >= 0, negative)]
}

fn logs(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let hours = |hours: i32| i64::from(hours) * HOUR_MS;
    let roll_ms = broker.log_roll_ms.unwrap_or(hours(broker.log_roll_hours));
    let jitter_ms = broker.log_roll_jitter_ms.unwrap_or(hours(broker.log_roll_jitter_hours));
    let retention_minutes = broker.log_retention_minutes.map(|minutes| i64::from(minutes) * MINUTE_MS);
    let retention_ms = broker.log_retention_ms.or(retention_minutes).unwrap_or(hours(broker.log_retention_hours));
    let least_lag = broker.log_cleaner_min_compaction_lag_ms;
    let most_lag = broker.log_cleaner_max_compaction_lag_ms;
    let threads = i64::from(broker.log_cleaner_threads);
    let per_thread = broker.log_cleaner_dedupe_buffer_size.checked_div(threads);
    let dedupe = "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.";
    let retention = "log.retention.ms must be unlimited (-1) or, greater than or equal to 1";
    vec![
        (roll_ms >= 1, "log.roll.ms must be greater than or equal to 1".into()),
        (jitter_ms >= 0, "log.roll.jitter.ms must be greater than or equal to 0".into()),
        // Every negative value means unlimited, as in Kafka.
        (retention_ms != 0, retention.into()),
        (per_thread.is_none_or(|bytes| bytes > 1024 * 1024), dedupe.into()),
        (least_lag <= most_lag, lag_conflict(least_lag, most_lag)),
    ]
}

/// Kafka's message for conflicting compaction lags, for both brokers and topics.
pub fn lag_conflict(least_ms: i64, most_ms: i64) -> String {
    format!("conflict topic config setting min.compaction.lag.ms ({least_ms}) > max.compaction.lag.ms ({most_ms})")
}

fn replication(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let wait_ms = broker.replica_fetch_wait_max_ms;
    let socket = "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent unnecessary \
                  socket timeouts";
    let lag = "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms to prevent \
               frequent changes in ISR";
    vec![
        (wait_ms <= broker.replica_socket_timeout_ms, socket.into()),
        (i64::from(wait_ms) <= broker.replica_lag_time_max_ms, lag.into()),
    ]
}

fn network(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let queued = broker.queued_max_request_bytes;
    let request = i64::from(broker.socket_request_max_bytes);
    let no_overrides = broker.max_connections_per_ip_overrides.is_empty();
    let delay_ms = broker.connection_failed_authentication_delay_ms;
    let idle_ms = broker.connections_max_idle_ms;
    let overrides = "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides property is \
                     set.";
    let delay = format!(
        "connection.failed.authentication.delay.ms={delay_ms} should always be less than \
         connections.max.idle.ms={idle_ms} to prevent failed authentication responses from timing out"
    );
    vec![
        (
            queued <= 0 || queued >= request,
            "queued.max.request.bytes must be larger or equal to socket.request.max.bytes".into(),
        ),
        (
            !(0..128 << 20).contains(&broker.ottla_memory_bytes),
            "ottla.memory.bytes must be at least 134217728 (128 MiB), or -1 to use the host's limit".into(),
        ),
        (broker.max_connections_per_ip > 0 || !no_overrides, overrides.into()),
        (idle_ms < 0 || i64::from(delay_ms) < idle_ms, delay),
    ]
}

/// Checks the settings of the metadata quorum (`KafkaConfig.validateValues`).
fn quorum(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let has = |role: &str| broker.process_roles.iter().any(|one| one == role);
    // Entries that do not parse were already rejected by validation.
    let voters = voter_ids(&broker.controller_quorum_voters).unwrap_or_default();
    let node = broker.node_id;
    let listed: Vec<String> = voters.iter().map(i32::to_string).collect();
    let listed = listed.join(", ");
    let absent = format!(
        "If process.roles contains the 'controller' role, the node id {node} must be included in the set of voters \
         controller.quorum.voters=Set({listed})"
    );
    let present = format!(
        "If process.roles contains just the 'broker' role, the node id {node} must not be included in the set of \
         voters controller.quorum.voters=Set({listed})"
    );
    let alone = "If process.roles is broker, either controller.quorum.bootstrap.servers must contain the set of \
                 bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers.";
    let found = !voters.is_empty() || !broker.controller_quorum_bootstrap_servers.is_empty();
    let both =
        "set either ottla.initial.controllers (dynamic quorum) or controller.quorum.voters (static quorum), not both";
    vec![
        (voters.is_empty() || broker.ottla_initial_controllers.is_empty(), both.into()),
        (voters.is_empty() || !has("controller") || voters.contains(&node), absent),
        (has("controller") || !voters.contains(&node), present),
        (has("controller") || found, alone.into()),
    ]
}

/// True if the settings name no other node: this one is the whole cluster, unless others join it.
pub fn is_alone(broker: &BrokerSettings) -> bool {
    let voters = voter_ids(&broker.controller_quorum_voters).unwrap_or_default();
    let elsewhere = voters.is_empty() && broker.controller_quorum_bootstrap_servers.len() > 1;
    let initial = voter_ids(&broker.ottla_initial_controllers).unwrap_or_default();
    voters.iter().chain(&initial).all(|id| *id == broker.node_id)
        && !elsewhere
        && broker.process_roles.iter().any(|role| role == "controller")
}

fn authorizer(broker: &BrokerSettings) -> Vec<ConfigConstraint> {
    let entries = broker.super_users.split(';').map(str::trim);
    let nameless = entries.filter(|user| !user.is_empty()).find(|user| !user.contains(':'));
    let unnamed = format!(
        "expected a string in format principalType:principalName but got {} in super.users",
        nameless.unwrap_or_default()
    );
    vec![(nameless.is_none(), unnamed)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(settings: &[(&str, &str)], expected: &[&str]) {
        let text = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned());
        let mut broker = BrokerSettings::read(&text);
        if text("broker.id").is_none() {
            broker.broker_id = broker.node_id;
        }
        let refused = refusals(&broker);
        assert_eq!(refused.len(), expected.len(), "{refused:?}");
        for (refusal, part) in refused.iter().zip(expected) {
            assert!(refusal.contains(part), "{refusal}");
        }
    }

    #[test]
    fn defaults_start() {
        check(&[], &[]);
    }

    #[test]
    fn times_that_make_no_sense() {
        check(&[("log.roll.ms", "0")], &["log.roll.ms must be"]);
        check(&[("log.retention.hours", "0")], &["log.retention.ms must be unlimited"]);
        check(&[("log.retention.hours", "0"), ("log.retention.minutes", "5")], &[]);
        check(&[("log.retention.minutes", "-7")], &[]);
        check(&[("replica.fetch.wait.max.ms", "30001")], &["replica.socket.timeout.ms", "replica.lag.time.max.ms"]);
        let lags = [("log.cleaner.min.compaction.lag.ms", "2"), ("log.cleaner.max.compaction.lag.ms", "1")];
        check(&lags, &["min.compaction.lag.ms (2) > max.compaction.lag.ms (1)"]);
    }

    #[test]
    fn sizes_that_make_no_sense() {
        check(&[("ottla.memory.bytes", "256")], &["ottla.memory.bytes must be at least 134217728"]);
        check(&[("log.cleaner.dedupe.buffer.size", "1048576")], &["at least 1MB per cleaner thread"]);
        check(&[("log.cleaner.dedupe.buffer.size", "1"), ("log.cleaner.threads", "0")], &[]);
        check(&[("queued.max.request.bytes", "1000")], &["queued.max.request.bytes must be larger"]);
    }

    #[test]
    fn super_users_have_a_type() {
        check(&[("super.users", "User:a;")], &[]);
        check(&[("super.users", "User:a;b")], &["but got b in super.users"]);
    }

    #[test]
    fn who_is_in_the_quorum() {
        check(&[("controller.quorum.voters", "1@localhost:9093")], &[]);
        check(&[("controller.quorum.bootstrap.servers", "localhost:9093")], &[]);
        check(&[("controller.quorum.voters", "1@a:1,2@b:1")], &[]);
        let other = [("node.id", "2"), ("controller.quorum.voters", "1@localhost:9093")];
        check(&other, &["the node id 2 must be included in the set of voters controller.quorum.voters=Set(1)"]);
        check(&[("process.roles", "broker")], &["either controller.quorum.bootstrap.servers must contain"]);
        let outside = [("process.roles", "broker"), ("node.id", "2"), ("controller.quorum.voters", "1@a:1")];
        check(&outside, &[]);
        let inside = [("process.roles", "broker"), ("controller.quorum.voters", "1@a:1")];
        check(&inside, &["the node id 1 must not be included in the set of voters"]);
        check(&[("node.id", "2"), ("broker.id", "3")], &["You must set `node.id` to the same value"]);
    }
}
