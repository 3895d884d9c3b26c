//! Finds hanging transactions on the source, using Kafka's own APIs.
//!
//! Invariant: a transaction is reported only if its leader had it open at the same offset both before and after the
//! coordinators were queried, so one that merely ended in between is never mistaken for hanging.

use std::time::Duration;

use super::logs::ReadableLogs;
use super::report::MigrationCheckReport;
use super::rules::{FindingRule, HANGING, LONG_TRANSACTION};
use crate::migrate::inventory::offsets_at;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::format_duration;
use ottla_client::{CoordinatedTransaction, IsolationLevel, KafkaClient, LATEST, PartitionName, PartitionProducer};

/// The pause between the two checks. Most transactions end within it.
const PAUSE: Duration = Duration::from_secs(2);
const WHAT: &str = "open transactions";

/// Cluster-wide information for deciding whether a transaction is hanging.
#[derive(Clone, Copy)]
pub(super) struct TransactionEvidence {
    /// True if the coordinators have listed all their transactions. Kafka 2.8 cannot list them, and an authorizer may
    /// hide some.
    pub is_list_complete: bool,
    /// The source's `transaction.max.timeout.ms`.
    pub timeout_max_ms: i64,
}

/// Reports the hanging transactions, and the open ones for which that cannot be determined.
pub(super) async fn find(
    client: &KafkaClient,
    logs: &ReadableLogs,
    mut evidence: TransactionEvidence,
    report: &mut MigrationCheckReport,
) {
    let mut held = Vec::new();
    for (name, stable) in
        offsets_at(client, &Vec::from_iter(logs.keys().cloned()), LATEST, IsolationLevel::Committed).await
    {
        if report.ok_or_report(WHAT, stable).is_some_and(|stable| stable < logs[&name].end) {
            held.push(name);
        }
    }
    let before = open_transactions_in(client, held.clone(), report).await;
    if before.is_empty() {
        return;
    }
    let listed = client.transactions_of(&Vec::from_iter(before.iter().map(|(_, producer)| producer.id))).await;
    evidence.is_list_complete &= listed.is_ok();
    let coordinated = match listed {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => None,
        listed => report.ok_or_report(WHAT, listed),
    };
    client.env().sleep(PAUSE).await;
    for (name, producer) in open_transactions_in(client, held, report).await {
        let Some(start) = producer.transaction_start else { continue };
        let place = |it: &PartitionProducer| (it.id, it.transaction_start);
        if !before.iter().any(|(of, earlier)| *of == name && place(earlier) == place(&producer)) {
            continue;
        }
        let idle_ms = (producer.last_timestamp_ms >= 0).then(|| client.env().wall_ms() - producer.last_timestamp_ms);
        let known = coordinated.as_ref().and_then(|coordinated| coordinated.get(&producer.id));
        if let Some((rule, why)) = classify_transaction(&name, known, idle_ms.unwrap_or(0), evidence) {
            report.find_at(rule, format!("{name}, offset {start}, producer {}", producer.id), why);
        }
    }
}

/// The producers that have a transaction open in these partitions.
async fn open_transactions_in(
    client: &KafkaClient,
    partitions: Vec<PartitionName>,
    report: &mut MigrationCheckReport,
) -> Vec<(PartitionName, PartitionProducer)> {
    let mut open = Vec::new();
    for (name, producers) in client.describe_producers(partitions).await {
        let producers = report.ok_or_report(WHAT, producers).unwrap_or_default().into_iter();
        open.extend(producers.filter(|it| it.transaction_start.is_some()).map(|it| (name.clone(), it)));
    }
    open
}

/// Classifies an open transaction. `None` if its coordinator will end it. Pure.
fn classify_transaction(
    partition: &PartitionName,
    known: Option<&CoordinatedTransaction>,
    idle_ms: i64,
    evidence: TransactionEvidence,
) -> Option<(FindingRule, String)> {
    let idle = format!("its last record is {} old", format_duration(idle_ms));
    Some(match known {
        Some(known) if known.state.starts_with("Prepare") || known.partitions.contains(partition) => return None,
        Some(known) => (
            HANGING,
            format!("the transaction coordinator for {} has no record of this transaction", known.transactional_id),
        ),
        None if evidence.is_list_complete => {
            (HANGING, "hanging: no transaction coordinator has a record of this transaction".into())
        }
        None if idle_ms > evidence.timeout_max_ms => {
            (HANGING, format!("{idle}, so the transaction has been open for longer than transaction.max.timeout.ms"))
        }
        None => (LONG_TRANSACTION, idle),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_hangs_if_its_coordinator_denies_it_or_it_outlasts_every_timeout() {
        let check = |known: Option<(&str, i32)>, idle_ms, is_list_complete| {
            let known = known.map(|(state, partition)| CoordinatedTransaction {
                transactional_id: "pay".into(),
                state: state.into(),
                partitions: [PartitionName::new("t", partition)].into(),
            });
            let evidence = TransactionEvidence { is_list_complete, timeout_max_ms: 1000 };
            classify_transaction(&PartitionName::new("t", 0), known.as_ref(), idle_ms, evidence).map(|(rule, _)| rule)
        };
        assert_eq!(check(Some(("Ongoing", 0)), 5000, true), None);
        assert_eq!(check(Some(("PrepareCommit", 1)), 5000, true), None);
        assert_eq!(check(Some(("Ongoing", 1)), 0, false), Some(HANGING));
        assert_eq!(check(None, 0, true), Some(HANGING));
        assert_eq!(check(None, 1000, false), Some(LONG_TRANSACTION));
        assert_eq!(check(None, 1001, false), Some(HANGING));
    }
}
