//! AlterClientQuotas (49): sets and removes quotas for users, client IDs, user and client ID pairs, and IP addresses
//! (KIP-546).
//!
//! v0: initial version. v1: flexible. Each entity is changed atomically and has its own result. An entity that is named
//! twice is rejected, with a single result. The address of an entity may be a host name if this node can resolve it.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData as EntryResult};
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::{message, text};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::admin_log::{listed, made};
use ottla_metadata::{QuotaAlteration, QuotaEntity, QuotaName, duplicate_quota_entity};

/// The components of an entity as given by the client. If a component is given twice, the last value wins.
type EntityParts = BTreeMap<String, QuotaName>;

/// Submits the well-formed changes to the quorum, and responds once they are in the image.
pub async fn handle(ctx: &Context, request: AlterClientQuotasRequest) -> Reply<AlterClientQuotasResponse> {
    let mut judged: Vec<(EntityParts, Result<QuotaAlteration, ApiError>)> = Vec::with_capacity(request.entries.len());
    let mut places: BTreeMap<EntityParts, usize> = BTreeMap::new();
    for entry in &request.entries {
        let parts = parts(entry);
        let alteration = alteration(ctx, &parts, &entry.ops).await;
        if let Some(place) = places.get(&parts) {
            let refused = alteration.and_then(|requested| Err(duplicate_quota_entity(&requested.entity)));
            judged[*place].1 = refused;
            continue;
        }
        places.insert(parts.clone(), judged.len());
        judged.push((parts, alteration));
    }
    let accepted = judged.iter().filter_map(|(_, judged)| judged.as_ref().ok().cloned()).collect();
    let mut outcomes = alter(ctx, accepted, request.validate_only).await.into_iter();
    let mut results = Vec::with_capacity(judged.len());
    for (parts, judged) in judged {
        let outcome = judged.and_then(|_| outcomes.next().unwrap_or(Err(ErrorCode::UnknownServerError.into())));
        results.push(result(&parts, outcome));
    }
    Reply::Now(AlterClientQuotasResponse::default().with_entries(results))
}

async fn alter(ctx: &Context, accepted: Vec<QuotaAlteration>, validate_only: bool) -> Vec<Result<(), ApiError>> {
    let count = accepted.len();
    if count == 0 {
        return Vec::new();
    }
    let timeout_ms = ctx.services.config.load().broker().request_timeout_ms;
    let requested = ctx.administer(|services, log| async move {
        let outcomes = services.metadata.alter_client_quotas(accepted.clone(), validate_only).await?;
        let log = log.unless(validate_only);
        for QuotaAlteration { entity, changes } in made(accepted, &outcomes) {
            let change = |(key, value): (String, Option<f64>)| match value {
                Some(value) => format!("{key}={value}"),
                None => format!("{key} deleted"),
            };
            log.note(format_args!("quotas changed for {entity}: {}", listed(changes.into_iter().map(change))));
        }
        Ok(outcomes)
    });
    match ctx.within(timeout_ms, requested).await {
        Ok(outcomes) => outcomes,
        Err(why) => vec![Err(why); count],
    }
}

fn parts(entry: &EntryData) -> EntityParts {
    let part = |part: &kafka_protocol::messages::alter_client_quotas_request::EntityData| {
        (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string))
    };
    entry.entity.iter().map(part).collect()
}

/// Parses the quota changes for one entity, and fails if the entity is invalid.
async fn alteration(ctx: &Context, parts: &EntityParts, ops: &[OpData]) -> Result<QuotaAlteration, ApiError> {
    let entity = QuotaEntity::of(parts)?;
    if let QuotaEntity::Ip(Some(host)) = &entity
        && ctx.services.env.net().resolve(host).await.is_err()
    {
        let why = format!("{host} is not a valid IP or resolvable host.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }
    let change = |op: &OpData| (op.key.to_string(), (!op.remove).then_some(op.value));
    Ok(QuotaAlteration { entity, changes: ops.iter().map(change).collect() })
}

fn result(parts: &EntityParts, outcome: Result<(), ApiError>) -> EntryResult {
    let part = |(kind, name): (&String, &QuotaName)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    };
    let result = EntryResult::default().with_entity(parts.iter().map(part).collect()).with_error_message(None);
    match outcome {
        Ok(()) => result,
        Err(why) => result.with_error_code(why.code.code()).with_error_message(message(&why)),
    }
}
