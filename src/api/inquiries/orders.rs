//! Orders to erase records and to change keys, their progress, and how far this broker's topics are encrypted.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::context::{Context, Services};
use crate::in_process::in_process_client;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{KafkaUuid, LeaderEpoch, Offset, internal_topics};
use ottla_broker::principal::Principal;
use ottla_facts::orders::{
    GiveOrder, KeysInquiry, LedEndsInquiry, NodeKeys, ORDER_KEYS_MAX, OrderAction, OrderFacts, OrderList, OrderWork,
    OrderedEnd, OrdersInquiry, TopicEncryption, from_hex, to_hex,
};
use ottla_metadata::gate::features::ERASURE;
use ottla_metadata::local_gate::check_features;
use ottla_metadata::{ClusterImage, NewOrder, OrderKind, OrderReport, OrderState, ResourceKind, Topic, awaited_by};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const CLIENT_ID: &str = "ottla-orders";

pub(super) async fn give(ctx: &Context, order: GiveOrder) -> Result<u32, ApiError> {
    let GiveOrder { salt, action, topic: name, hashes } = order;
    let erases = matches!(action, OrderAction::Erase | OrderAction::EraseAndRetire);
    if erases {
        demand_of_topic(ctx, Operation::Delete, &name)?;
    }
    if action != OrderAction::Erase {
        demand_of_cluster(ctx, Operation::Alter)?;
    }
    let hashes: Option<Vec<u128>> = hashes.iter().map(|hash| from_hex(hash)).collect();
    let (salt, hashes) = from_hex(&salt).zip(hashes).ok_or_else(|| invalid("the salt or a hash is malformed"))?;
    if hashes.is_empty() == erases || hashes.len() > ORDER_KEYS_MAX {
        return Err(invalid(format!("an erasure names 1 to {ORDER_KEYS_MAX} keys, and any other order none")));
    }
    // An older leader would not report its log end, and the request would never reach the controller.
    check_features(&ctx.services.metadata, [&ERASURE])?;
    let topic = topic_of(&ctx.services, action, &name)?;
    let change = ctx.administer(move |services, log| async move {
        let ends = match topic.as_ref().filter(|_| erases) {
            Some(topic) => ends_of(&services, topic).await?,
            None => Vec::new(),
        };
        let (keys, topic) = (hashes.len(), topic.map_or(0, |topic| topic.id.0));
        let id = services.metadata.give_order(NewOrder { action, salt, topic, hashes, ends }).await?;
        log.note(format_args!("order {id} given: {action:?}, topic {name:?}, {keys} record keys"));
        Ok(id)
    });
    change.await
}

/// The topic of an order, if it has one and the order makes sense.
fn topic_of(services: &Services, action: OrderAction, name: &str) -> Result<Option<Arc<Topic>>, ApiError> {
    if action != OrderAction::Erase && root_of(services).is_none() {
        return Err(invalid("there are no keys to change: this broker has no ottla.encryption.root.key"));
    }
    if matches!(action, OrderAction::RotateRoot | OrderAction::RetireDeleted) {
        return Ok(None);
    }
    let image = services.metadata.image();
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format!("there is no topic {name:?}"));
    let topic = image.topics.by_name(name).ok_or_else(unknown)?;
    if matches!(action, OrderAction::Erase | OrderAction::EraseAndRetire) && internal_topics::is_internal(name) {
        return Err(invalid(format!(
            "{name} holds the state of coordinators: delete the group or its offsets instead"
        )));
    }
    if action != OrderAction::Erase && !is_encrypted(services, &image, name) {
        return Err(invalid(format!("the topic {name} has no keys: set ottla.encrypt=true for it first")));
    }
    Ok(Some(topic.clone()))
}

/// Asks the leaders where the partitions end.
async fn ends_of(services: &Arc<Services>, topic: &Topic) -> Result<Vec<(Offset, LeaderEpoch)>, ApiError> {
    let client =
        in_process_client(services, Principal::of_service(CLIENT_ID), (Ipv4Addr::LOCALHOST, 0).into(), CLIENT_ID);
    let asked = client.ask_all(&LedEndsInquiry { topic_id: topic.id.to_string() }).await;
    let answers = asked.map_err(|error| ApiError::new(error.code(), String::from(error)))?.answers;
    let mut ends: Vec<OrderedEnd> = answers.into_iter().flat_map(|(_, ends)| ends).collect();
    // Of two brokers that take themselves for the leader, the one with the later epoch counts.
    ends.sort_by_key(|end| end.epoch);
    let ends: BTreeMap<_, _> = ends.into_iter().map(|it| (it.partition, (it.end, it.epoch))).collect();
    let end_of = |index| {
        let why = || format!("{}-{index} has no leader, so it is not known which records it has", topic.name);
        ends.get(&index).copied().ok_or_else(|| ApiError::new(ErrorCode::LeaderNotAvailable, why()))
    };
    (0..topic.partitions.len() as i32).map(end_of).collect()
}

pub(super) async fn led_ends(ctx: &Context, asked: LedEndsInquiry) -> Result<Vec<OrderedEnd>, ApiError> {
    let image = ctx.services.metadata.image();
    let Some(topic) = KafkaUuid::parse(&asked.topic_id).and_then(|id| image.topics.by_id(id)) else {
        return Ok(Vec::new());
    };
    demand_of_topic(ctx, Operation::Describe, &topic.name)?;
    let hosted = ctx.services.partitions.of_topic(topic.id).into_iter();
    let led = hosted.filter_map(|partition| Some((partition.index(), partition.end_for_order()?)));
    Ok(led.map(|(partition, (end, epoch))| OrderedEnd { partition, end, epoch }).collect())
}

pub(super) async fn list(ctx: &Context, asked: OrdersInquiry) -> Result<OrderList, ApiError> {
    let image = ctx.services.metadata.image();
    ctx.services.reconciled().await;
    let is_in_effect = ctx.services.partitions.reconciled() >= image.index.next_offset;
    let may_know = |state: &&OrderState| match state.order.topic.is_zero() {
        true => ctx.may(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME),
        false => ctx.may(Operation::Describe, ResourceType::Topic, &state.order.topic_name),
    };
    let chosen: Vec<&OrderState> = match asked.id {
        Some(id) => image.orders.by_id(id).into_iter().collect(),
        None => image.orders.iter().collect(),
    };
    Ok(OrderList {
        cluster_id: image.cluster_id.to_string(),
        in_effect: if is_in_effect { image.orders.latest() } else { 0 },
        orders: chosen.into_iter().filter(may_know).map(|state| facts_of(ctx, &image, state)).collect(),
    })
}

fn facts_of(ctx: &Context, image: &ClusterImage, state: &OrderState) -> OrderFacts {
    let (order, (awaited, awaits_tier)) = (&state.order, awaited_by(state, image));
    let shows_hashes = order.kind.erases() && ctx.may(Operation::Delete, ResourceType::Topic, &order.topic_name);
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

pub(super) async fn keys(ctx: &Context, _: KeysInquiry) -> Result<NodeKeys, ApiError> {
    demand_of_cluster(ctx, Operation::Describe)?;
    ctx.services.reconciled().await;
    let (image, mut topics) = (ctx.services.metadata.image(), Vec::new());
    for topic in image.topics.iter().filter(|topic| is_encrypted(&ctx.services, &image, &topic.name)) {
        let hosted = ctx.services.partitions.of_topic(topic.id);
        if hosted.is_empty() || !ctx.may(Operation::Describe, ResourceType::Topic, &topic.name) {
            continue;
        }
        let whole = hosted.iter().filter_map(|it| it.rewritten()).filter(|it| it.is_wholly_encrypted).count();
        let (name, generation) = (topic.name.to_string(), image.orders.key_generation(topic.id));
        topics.push(TopicEncryption { name, generation, logs: hosted.len(), logs_pending: hosted.len() - whole });
    }
    Ok(NodeKeys { root: root_of(&ctx.services).unwrap_or_default(), topics })
}

/// The fingerprint of the root key that wraps this node's ring.
fn root_of(services: &Services) -> Option<String> {
    services.partitions.key_ring().map(|ring| ring.note().root)
}

fn is_encrypted(services: &Services, image: &ClusterImage, topic: &str) -> bool {
    services.config.load().encrypts(topic, &image.settings.of(ResourceKind::Topic, topic))
}

pub(super) fn demand_of_topic(ctx: &Context, needed: Operation, topic: &str) -> Result<(), ApiError> {
    let denied = || ApiError::new(ErrorCode::TopicAuthorizationFailed, format!("that needs {needed:?} on the topic"));
    ctx.may(needed, ResourceType::Topic, topic).then_some(()).ok_or_else(denied)
}

pub(super) fn demand_of_cluster(ctx: &Context, needed: Operation) -> Result<(), ApiError> {
    let denied =
        || ApiError::new(ErrorCode::ClusterAuthorizationFailed, format!("that needs {needed:?} on the cluster"));
    ctx.may(needed, ResourceType::Cluster, CLUSTER_NAME).then_some(()).ok_or_else(denied)
}

fn invalid(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why.into())
}
