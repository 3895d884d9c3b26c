//! Parses the throttle for replica moves, and estimates how long a plan takes at that rate. Pure.

use std::collections::BTreeSet;

use crate::error::ToolError;
use crate::quantities::parse_size_per_second;
use ottla_admin::balancing::BalancingReport;

/// Parses a rate such as `50000`, `20MB`, `1.5 GiB/s` or `20Mi` into bytes per second, ignoring case.
pub fn parse_rate(text: &str) -> Result<u64, ToolError> {
    match parse_size_per_second(text) {
        None => Err("expected bytes per second, such as 500KB, 20MB or 1.5GiB".into()),
        Some(0) => Err("the rate is too low: expected at least 1 byte per second".into()),
        Some(rate) => Ok(rate.unsigned_abs()),
    }
}

/// The minimum copy time, assuming that every leader sends, or every receiver receives, continuously at the throttle
/// rate.
pub fn least_time_ms(report: &BalancingReport) -> i64 {
    let growing = report.brokers.iter().filter(|it| it.planned_replicas > it.replicas).map(|broker| broker.id);
    let moves = report.under_way.iter().chain(&report.planned);
    let added = moves.flat_map(|it| it.to.iter().copied().filter(|id| !it.from.contains(id)));
    let receivers = BTreeSet::from_iter(growing.chain(added)).len();
    let senders = report.brokers.iter().filter(|broker| broker.leaders > 0).count();
    let rate = u128::from(report.throttle_bytes_per_second.max(1)) * receivers.min(senders).max(1) as u128;
    (u128::from(report.bytes_left) * 1000 / rate).try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::balancing::{BrokerBalance, PartitionMove};

    #[test]
    fn a_rate_has_a_unit_of_bytes_or_none() {
        let rates = ["50000", "20MB", " 20 mb/s", "1.5GiB", "20Mi", "2k", "7 B"].map(|text| parse_rate(text).unwrap());
        assert_eq!(rates, [50_000, 20_000_000, 20_000_000, 3 << 29, 20 << 20, 2000, 7]);
        for wrong in ["", "MB", "0", "0.2", "-1", "1e6", "1,000MB", "1.2.3", "20Mbit", "20Mbps", "99999999999GB", "é"]
        {
            assert!(parse_rate(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_fewer_of_senders_and_receivers_set_the_time() {
        // Each broker has its leaders, its replicas, and its planned replicas.
        let seconds = |brokers: &[(usize, usize, usize)], under_way: &[PartitionMove]| {
            let brokers = (1..).zip(brokers).map(|(id, &(leaders, replicas, planned_replicas))| BrokerBalance {
                id,
                leaders,
                replicas,
                planned_replicas,
                ..BrokerBalance::default()
            });
            let brokers = brokers.collect();
            let under_way = under_way.to_vec();
            let report = BalancingReport { brokers, under_way, bytes_left: 600, ..BalancingReport::default() };
            least_time_ms(&BalancingReport { throttle_bytes_per_second: 10, ..report }) / 1000
        };
        assert_eq!(seconds(&[(6, 6, 6), (0, 0, 6), (0, 0, 6)], &[]), 60);
        assert_eq!(seconds(&[(2, 4, 6), (2, 4, 6), (2, 4, 0)], &[]), 30);
        let moves = [1, 2].map(|to| PartitionMove { from: vec![3], to: vec![to], ..PartitionMove::default() });
        assert_eq!(seconds(&[(2, 6, 6), (2, 6, 6), (2, 2, 0)], &moves), 30);
    }
}
