//! The metrics of delay topics, reported by the partition leaders. Series with unknown values are omitted.

use super::series::set;
use ottla_api::{Services, delayed_partitions};
use ottla_metrics as table;

pub fn collect(services: &Services) {
    for delayed in delayed_partitions(services) {
        let labels: &[&str] = &[&delayed.topic, &delayed.partition.to_string()];
        set(&table::DELAY_DELIVERED, labels, delayed.delivered as f64);
        delayed.waiting.into_iter().for_each(|count| set(&table::DELAY_WAITING, labels, count as f64));
        delayed.next_due_ms.into_iter().for_each(|at_ms| set(&table::DELAY_NEXT_DUE, labels, at_ms as f64 / 1000.0));
        delayed.lateness_ms.into_iter().for_each(|ms| set(&table::DELAY_LATENESS, labels, ms as f64 / 1000.0));
    }
}
