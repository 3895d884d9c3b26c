//! InitProducerId (22): assigns an ID and epoch to an idempotent or transactional producer (KIP-98).
//!
//! v0-1: identical. v2: flexible. v3: a producer may send its previous ID and epoch (KIP-360). v4: PRODUCER_FENCED
//! replaces INVALID_PRODUCER_EPOCH. v5: for transaction version 2. v6: producers that participate in two-phase commit
//! (KIP-939), whose transactions have no timeout. As in Kafka 4.4, resuming an earlier producer's transaction is not
//! supported yet.
//!
//! With a transactional ID, the coordinator handles the request and fences every earlier producer, first ending that
//! producer's open transaction. The handler waits for this, because some clients report CONCURRENT_TRANSACTIONS to the
//! application.

use std::time::Duration;

use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId as WireProducerId};

use crate::context::{Context, Services};
use crate::new_state::admit_transactional_id;
use crate::reply::Reply;
use ottla_base::error::ErrorCode;
use ottla_base::ids::ProducerIdentity;
use ottla_broker::deadlines::millis;
use ottla_coordinator::transaction::InitTransactionalId;
use ottla_wire::bridge;

const KNOWS_FENCED: i16 = 4;
const TWO_PHASE_COMMIT_SINCE: i16 = 6;
/// How long the handler waits for the end of another producer's transaction, and how often it checks.
const TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(5);

pub async fn handle(ctx: &Context, request: InitProducerIdRequest) -> Reply<InitProducerIdResponse> {
    let version = ctx.request.version;
    let services = ctx.services.clone();
    let mut response = InitProducerIdResponse::default();
    if version >= TWO_PHASE_COMMIT_SINCE {
        // No transaction of an earlier producer is open.
        bridge::carry_i64(&mut response.unknown_tagged_fields, bridge::ONGOING_PRODUCER_ID, -1);
        bridge::carry_i16(&mut response.unknown_tagged_fields, bridge::ONGOING_PRODUCER_EPOCH, -1);
    }
    let refuse = |response: InitProducerIdResponse, code: ErrorCode| {
        response.with_error_code(code.code()).with_producer_id(WireProducerId(-1)).with_producer_epoch(-1)
    };
    let two_phase = services.config.load().broker().transaction_two_phase_commit_enable;
    if let Err(code) = check(&request, two_phase) {
        return Reply::Now(refuse(response, code));
    }
    if let Some(id) = &request.transactional_id
        && let Err(rejected) = admit_transactional_id(ctx, id).await
    {
        return Reply::Now(refuse(response, rejected.code));
    }
    Reply::Later(Box::pin(async move {
        let producer = match request.transactional_id.clone() {
            Some(id) => initialize(&services, &id, &request).await,
            None => next_producer(&services).await,
        };
        match producer {
            Ok(producer) => response.with_producer_id(WireProducerId(producer.id)).with_producer_epoch(producer.epoch),
            Err(ErrorCode::ProducerFenced) if version < KNOWS_FENCED => {
                refuse(response, ErrorCode::InvalidProducerEpoch)
            }
            Err(code) => refuse(response, code),
        }
    }))
}

async fn next_producer(services: &Services) -> Result<ProducerIdentity, ErrorCode> {
    let timeout = millis(services.config.load().broker().request_timeout_ms);
    let id = services.env.timeout(timeout, services.transactions.next_producer_id()).await;
    Ok(ProducerIdentity { id: id.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))?, epoch: 0 })
}

async fn initialize(
    services: &Services,
    id: &str,
    request: &InitProducerIdRequest,
) -> Result<ProducerIdentity, ErrorCode> {
    let held = ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch };
    let init = |new_producer_id| InitTransactionalId {
        id: id.into(),
        timeout_ms: (!is(request, bridge::ENABLE_2PC)).then_some(request.transaction_timeout_ms),
        held: Some(held).filter(|held| held.id != -1),
        new_producer_id,
    };
    let deadline = services.env.now() + TIMEOUT;
    loop {
        match services.transactions.decide(id, init).await {
            Err(ErrorCode::ConcurrentTransactions) if services.env.now() < deadline => services.env.sleep(PAUSE).await,
            outcome => return outcome,
        }
    }
}

/// True if the given v6 flag is set.
fn is(request: &InitProducerIdRequest, flag: u32) -> bool {
    bridge::carried_bool(&request.unknown_tagged_fields, flag) == Some(true)
}

fn check(request: &InitProducerIdRequest, two_phase: bool) -> Result<(), ErrorCode> {
    // The producer ID and epoch must be either both set or both unset.
    let is_half = (*request.producer_id == -1) != (request.producer_epoch == -1);
    let is_empty = request.transactional_id.as_ref().is_some_and(|id| id.is_empty());
    if is_half || is_empty {
        return Err(ErrorCode::InvalidRequest);
    }
    match &request.transactional_id {
        Some(_) if is(request, bridge::ENABLE_2PC) && !two_phase => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        Some(_) if is(request, bridge::KEEP_PREPARED_TXN) => Err(ErrorCode::UnsupportedVersion),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TransactionalId;
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn request(transactional_id: Option<&'static str>, id: i64, epoch: i16) -> InitProducerIdRequest {
        let transactional_id = transactional_id.map(|id| TransactionalId(StrBytes::from_static_str(id)));
        InitProducerIdRequest::default()
            .with_transactional_id(transactional_id)
            .with_producer_id(WireProducerId(id))
            .with_producer_epoch(epoch)
    }

    #[test]
    fn half_an_identity_is_refused() {
        let check = |request| check(&request, false);
        assert_eq!(check(request(None, -1, -1)), Ok(()));
        assert_eq!(check(request(None, 7, 3)), Ok(()));
        assert_eq!(check(request(None, 7, -1)), Err(ErrorCode::InvalidRequest));
        assert_eq!(check(request(None, -1, 0)), Err(ErrorCode::InvalidRequest));
        assert_eq!(check(request(Some(""), -1, -1)), Err(ErrorCode::InvalidRequest));
        assert_eq!(check(request(Some("t"), -1, -1)), Ok(()));
    }

    #[test]
    fn two_phase_commits_need_the_setting() {
        let mut request = request(Some("t"), -1, -1);
        bridge::carry_bool(&mut request.unknown_tagged_fields, bridge::ENABLE_2PC, true);
        assert_eq!(check(&request, false), Err(ErrorCode::TransactionalIdAuthorizationFailed));
        assert_eq!(check(&request, true), Ok(()));
        bridge::carry_bool(&mut request.unknown_tagged_fields, bridge::KEEP_PREPARED_TXN, true);
        assert_eq!(check(&request, true), Err(ErrorCode::UnsupportedVersion));
    }
}
