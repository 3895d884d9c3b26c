//! Reads an erasure back from the facts that the archive of completed orders holds. Pure.

use ottla_admin::orders::{OrderAction, OrderFacts, from_hex};
use ottla_base::ids::KafkaUuid;
use ottla_image::orders::{Order, OrderKind};

/// The order in a record of the archive, if it erases records and can be read.
pub fn erasure_in_record(value: &[u8]) -> Option<Order> {
    erasure_of(&serde_json::from_slice(value).ok()?)
}

/// The order that `facts` describe, if it erases records.
pub fn erasure_of(facts: &OrderFacts) -> Option<Order> {
    let kind = match facts.action {
        OrderAction::Erase => OrderKind::Erase,
        OrderAction::EraseAndRetire => OrderKind::EraseAndRetire,
        _ => return None,
    };
    let hashes: Vec<u128> = facts.hashes.iter().map(|hash| from_hex(hash)).collect::<Option<_>>()?;
    Some(Order {
        id: facts.id,
        kind,
        given_ms: facts.given_ms,
        salt: from_hex(&facts.salt).filter(|_| hashes.is_sorted())?,
        topic: KafkaUuid::parse(&facts.topic_id)?,
        topic_name: facts.topic.clone(),
        hashes: hashes.into(),
        ends: facts.ends.iter().map(|it| (it.end, it.epoch)).collect(),
        brokers: Vec::new(),
    })
}
