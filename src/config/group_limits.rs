//! Constraints between the broker's group settings (Kafka's `GroupCoordinatorConfig` and `ShareGroupConfig`).
//!
//! Invariants: pure. No constraint is stricter than Kafka's, so any configuration that starts on Kafka also starts on
//! Ottla.

use super::table::BrokerSettings;

/// A setting by the name of its field, and its value.
type Named = (&'static str, i32);

/// Lists of settings whose values ascend.
macro_rules! ascending {
    ($broker:ident: $($($field:ident),+;)*) => {
        [$(&[$((stringify!($field), $broker.$field)),+][..]),*]
    };
}

/// Returns, for each constraint, whether it holds and the message to report if it does not.
pub(super) fn demands(broker: &BrokerSettings) -> Vec<(bool, String)> {
    let chains = ascending! { broker:
        group_consumer_min_heartbeat_interval_ms, group_consumer_heartbeat_interval_ms,
            group_consumer_max_heartbeat_interval_ms;
        group_consumer_min_session_timeout_ms, group_consumer_session_timeout_ms,
            group_consumer_max_session_timeout_ms;
        group_consumer_min_assignment_interval_ms, group_consumer_assignment_interval_ms,
            group_consumer_max_assignment_interval_ms;
        group_share_min_heartbeat_interval_ms, group_share_heartbeat_interval_ms,
            group_share_max_heartbeat_interval_ms;
        group_share_min_session_timeout_ms, group_share_session_timeout_ms, group_share_max_session_timeout_ms;
        group_share_min_assignment_interval_ms, group_share_assignment_interval_ms,
            group_share_max_assignment_interval_ms;
        group_share_min_delivery_count_limit, group_share_delivery_count_limit,
            group_share_max_delivery_count_limit;
        group_share_min_partition_max_record_locks, group_share_partition_max_record_locks,
            group_share_max_partition_max_record_locks;
        group_share_min_record_lock_duration_ms, group_share_record_lock_duration_ms,
            group_share_max_record_lock_duration_ms;
        group_share_max_size, group_share_max_share_sessions;
        group_streams_min_heartbeat_interval_ms, group_streams_heartbeat_interval_ms,
            group_streams_max_heartbeat_interval_ms;
        group_streams_min_session_timeout_ms, group_streams_session_timeout_ms,
            group_streams_max_session_timeout_ms;
        group_streams_min_assignment_interval_ms, group_streams_assignment_interval_ms,
            group_streams_max_assignment_interval_ms;
        group_streams_num_standby_replicas, group_streams_max_standby_replicas;
        group_streams_num_warmup_replicas, group_streams_max_warmup_replicas;
        group_streams_min_task_offset_interval_ms, group_streams_task_offset_interval_ms;
    };
    let sessions = ascending! { broker:
        group_consumer_heartbeat_interval_ms, group_consumer_session_timeout_ms;
        group_share_heartbeat_interval_ms, group_share_session_timeout_ms;
        group_streams_heartbeat_interval_ms, group_streams_session_timeout_ms;
    };
    let bounded = chains.iter().flat_map(|chain| chain.windows(2));
    let bounded = bounded.map(|pair| (pair[0].1 <= pair[1].1, sentence(pair[0], "must not exceed", pair[1])));
    let in_time = sessions.iter().map(|pair| (pair[0].1 < pair[1].1, sentence(pair[0], "must be less than", pair[1])));
    let assignor = (broker.group_share_assignors.len() == 1, "group.share.assignors must list one assignor".to_owned());
    bounded.chain(in_time).chain([assignor]).collect()
}

fn sentence((lower, lower_value): Named, relation: &str, (upper, upper_value): Named) -> String {
    format!("{lower}={lower_value} {relation} {upper}={upper_value}").replace('_', ".")
}

#[cfg(test)]
mod tests {
    use crate::{Config, Sources};

    /// Each line says whether Kafka starts with some settings (compat-tests/coordinators).
    #[test]
    fn a_broker_starts_where_kafka_does() {
        for line in include_str!("group_limits.golden").lines() {
            let (verdict, settings) = line.split_once(' ').unwrap();
            let pairs = settings.split(' ').map(|pair| pair.split_once('=').unwrap());
            let overrides = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let loaded = Config::load(Sources { overrides, ..Sources::default() });
            assert_eq!(loaded.is_ok(), verdict == "starts", "{line}: {:?}", loaded.err());
        }
    }

    #[test]
    fn a_refusal_names_both_settings() {
        let overrides = [("group.consumer.heartbeat.interval.ms".to_owned(), "60000".to_owned())].into();
        let refused = Config::load(Sources { overrides, ..Sources::default() }).err().unwrap().to_string();
        let expected =
            "group.consumer.heartbeat.interval.ms=60000 must be less than group.consumer.session.timeout.ms=45000";
        assert!(refused.contains(expected), "{refused}");
    }
}
