//! Converts an order in the cluster metadata into its facts, which receipts and the archive hold. Pure.

use ottla_admin::orders::{OrderAction, OrderFacts, OrderWork, OrderedEnd, to_hex};
use ottla_metadata::{ClusterImage, OrderKind, OrderReport, OrderState, awaited_by};

/// All that is known of an order, its salt and hashes included.
pub(crate) fn facts_of(image: &ClusterImage, state: &OrderState) -> OrderFacts {
    let (order, (awaited, awaits_tier)) = (&state.order, awaited_by(state, image));
    let shows_hashes = order.kind.erases();
    let departed = order.brokers.iter().filter(|id| !state.nodes.contains_key(id) && !awaited.contains(id));
    OrderFacts {
        id: order.id,
        action: match order.kind {
            OrderKind::Erase => OrderAction::Erase,
            OrderKind::EraseAndRetire => OrderAction::EraseAndRetire,
            OrderKind::Rotate => OrderAction::Rotate,
            OrderKind::Retire => OrderAction::Retire,
            OrderKind::RotateRoot => OrderAction::RotateRoot,
            OrderKind::RetireDeleted => OrderAction::RetireDeleted,
        },
        given_ms: order.given_ms,
        topic: order.topic_name.clone(),
        topic_id: if order.topic.is_zero() { String::new() } else { order.topic.to_string() },
        keys: if order.kind.erases() { order.hashes.len() } else { 0 },
        salt: if shows_hashes { to_hex(order.salt) } else { String::new() },
        hashes: order.hashes.iter().filter(|_| shows_hashes).copied().map(to_hex).collect(),
        ends: (0..).zip(&order.ends).map(|(partition, &(end, epoch))| OrderedEnd { partition, end, epoch }).collect(),
        nodes: state.nodes.iter().map(|(node, report)| (node.0, work_of(report))).collect(),
        departed: departed.map(|id| id.0).collect(),
        awaited: awaited.iter().map(|id| (id.0, image.brokers.by_id(*id).is_none_or(|it| it.fenced))).collect(),
        tier: state.tier.as_ref().map(work_of),
        awaits_tier,
        completed_ms: state.completed_ms,
    }
}

fn work_of(report: &OrderReport) -> OrderWork {
    let OrderReport { at_ms, records_removed, places, keys_destroyed, is_given_up, root } = report.clone();
    OrderWork { at_ms, records_removed, places, keys_destroyed, is_given_up, root }
}
