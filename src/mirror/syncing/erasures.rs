//! Repeats the erasures of a source that is Ottla.
//!
//! Invariant: a copy has the offsets and leader epochs of its source, so an order erases the same records here.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{made, note};
use super::notices::{Area, Notices};
use crate::link::MirrorLink;
use ottla_base::ids::KafkaUuid;
use ottla_client::{ClientError, Destination, KafkaClient};
use ottla_facts::mirrors::MirrorNotice;
use ottla_facts::orders::{OrderAction, OrderFacts, OrderPage, OrderPageInquiry, from_hex};
use ottla_metadata::{MirrorEdit, MirroredTopic, NewOrder, ResourceKind, edit_mirror};

/// How the note begins with the last order of the source that was looked at.
const LAST: &str = "Erasures ";

/// Repeats the orders that are new since the last round.
pub async fn copy(link: &MirrorLink, local: &KafkaClient) -> Result<(), MirrorNotice> {
    let last = made(link, LAST).first().and_then(|note| note[LAST.len()..].parse().ok()).unwrap_or(0);
    let mut notices = Notices::of(Area::Erasures);
    let copied = async {
        let newest = repeat(link, local, (last, Vec::new())).await?;
        if newest == last { Ok(()) } else { note(link, LAST, [format!("{LAST}{newest}")].into_iter()).await }
    };
    copied.await.unwrap_or_else(|why| notices.fail(None, why));
    notices.publish(link)
}

/// Repeats the source's erasures after the order `last`, in these topics or all. Returns the last order that it saw.
pub async fn repeat(link: &MirrorLink, local: &KafkaClient, (last, topics): (u32, Vec<String>)) -> Result<u32, String> {
    let mut asked = OrderPageInquiry { after: last, topics, with_hashes: true };
    // From the beginning, the source also has the orders that it has copied from here.
    let mut known = (last > 0).then(BTreeSet::new);
    loop {
        let OrderPage { orders, next, .. } = page(&link.source, &asked).await?;
        for order in &orders {
            let Some(new) = local_order(link, order)? else { continue };
            if known.is_none() {
                known = Some(salts(local, &asked.topics).await?);
            }
            if !known.as_ref().is_some_and(|known| known.contains(&new.salt)) {
                let given = edit_mirror(&link.parts.metadata, &link.name, MirrorEdit::Erase(new, link.env().wall_ms()));
                given.await.map_err(|why| format!("order {}: {why}", order.id))?;
            }
        }
        match next.filter(|next| *next > asked.after) {
            Some(next) => asked.after = next,
            None => return Ok(orders.last().map_or(asked.after, |order| order.id)),
        }
    }
}

/// `None` unless it erases records of a topic that is being copied.
fn local_order(link: &MirrorLink, order: &OrderFacts) -> Result<Option<NewOrder>, String> {
    let (image, name) = (link.parts.metadata.image(), &order.topic);
    let is_copy = |note: MirroredTopic| {
        note.mirror == link.name && note.is_closed() && KafkaUuid(note.source_id).to_string() == order.topic_id
    };
    let topic = image.topics.by_name(name).filter(|topic| MirroredTopic::of(&image, topic).is_some_and(is_copy));
    let Some(topic) = topic.filter(|_| order.keys > 0 && link.settings.erasures.has(name)) else { return Ok(None) };
    let hashes: Option<Vec<u128>> = order.hashes.iter().map(|hash| from_hex(hash)).collect();
    let (salt, hashes) = from_hex(&order.salt).zip(hashes.filter(|it| !it.is_empty())).ok_or_else(|| {
        format!(
            "the source hides the keys of its erasure {}: give the login ClusterAction there, or set erasures.exclude \
             with --alter",
            order.id
        )
    })?;
    let is_encrypted = link.parts.config.load().encrypts(name, &image.settings.of(ResourceKind::Topic, name));
    let action = if is_encrypted { order.action } else { OrderAction::Erase };
    let ends: BTreeMap<_, _> = order.ends.iter().map(|it| (it.partition, (it.end, it.epoch))).collect();
    let ends = (0..).zip(&topic.partitions).map(|(index, _)| ends.get(&index).copied().unwrap_or((0, -1))).collect();
    Ok(Some(NewOrder { action, salt, topic: topic.id.0, hashes, ends }))
}

async fn salts(local: &KafkaClient, topics: &[String]) -> Result<BTreeSet<u128>, ClientError> {
    let (mut asked, mut salts) =
        (OrderPageInquiry { after: 0, topics: topics.to_vec(), with_hashes: true }, BTreeSet::new());
    loop {
        let OrderPage { orders, next, .. } = page(local, &asked).await?;
        salts.extend(orders.iter().filter_map(|order| from_hex(&order.salt)));
        let Some(next) = next.filter(|next| *next > asked.after) else { return Ok(salts) };
        asked.after = next;
    }
}

/// Kafka has no orders, and Ottla 0.1 has no pages.
async fn page(client: &KafkaClient, asked: &OrderPageInquiry) -> Result<OrderPage, ClientError> {
    match client.ask(Destination::Any, asked).await {
        Err(why) if why.lacks_facts() => {}
        page => return page,
    }
    let mut orders = match client.orders(None).await {
        Err(why) if why.lacks_facts() => Vec::new(),
        list => list?.orders,
    };
    orders.retain(|order| order.id > asked.after);
    Ok(OrderPage { orders, ..OrderPage::default() })
}
