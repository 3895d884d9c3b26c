//! Turns a request frame into a reply: parse the header, look up the API row, check the version, run the guard, decode,
//! call the handler, encode.
//!
//! Invariants: nothing is decoded until the guard has validated it. A rejected frame is logged once and closes the
//! connection.

pub(crate) mod codec;
mod with_faults;

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::EnvelopeRequest;
use tokio::time::Instant;

pub use self::codec::DispatchOutcome;
use crate::context::{Connection, Context, Services};
use crate::forward::{self, ForwardOutcome};
use crate::handlers::api_versions;
use crate::reply::Reply;
use crate::sasl_session::Admission;
use crate::table::{Admitted, Api, Route, admit, admit_old};
use crate::throttling::{RequestTime, timed};
use crate::{admin, authentication, broker_envelope, gated_requests};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_broker::diagnostics::refusals::NO_API;
use ottla_broker::quotas::Resource;
use ottla_wire::PRIVATE_API;
use ottla_wire::header;
use ottla_wire::reply::{Body, Response, ResponseContext};

/// Handles one frame. When this returns, all work that must follow the connection's request order is complete.
pub async fn dispatch(services: Arc<Services>, connection: Arc<Connection>, frame: Bytes) -> DispatchOutcome {
    let received = services.env.now();
    if let Some(sasl) = &connection.sasl {
        match sasl.admission(header::api_key(&frame), received) {
            Admission::Serve => {}
            Admission::LogIn => return Box::pin(authentication::log_in(&services, &connection, frame)).await,
            Admission::Expired => {
                let why = "the SASL session expired without re-authentication";
                tracing::info!(connection = connection.id, peer = %connection.peer, "connection closed: {why}");
                let key =
                    connection.refusal(connection.client_id(), NO_API, ErrorCode::SaslAuthenticationFailed.name());
                services.record_failed_login(key, Some(&connection.principal().name), why);
                return DispatchOutcome::Close;
            }
        }
    }
    if connection.controller && header::api_key(&frame) == Some(PRIVATE_API) {
        return DispatchOutcome::Later(Box::pin(quorum_message(services, connection, frame)));
    }
    let is_envelope = broker_envelope::is_envelope(&services, &connection, &frame);
    // The API table lists Envelope under the controller listeners.
    let admitted = match admit_old(&frame, connection.controller || is_envelope, || services.serves_old_versions()) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            services.record_malformed(&connection, &frame, &refusal);
            return DispatchOutcome::Close;
        }
    };
    match admitted {
        Admitted::Call { api, request, body } if is_envelope => {
            services.api_stats.requested(api.key);
            Box::pin(dispatch_envelope(Context::new(services, connection, request, frame.len(), received), body)).await
        }
        admitted => dispatch_admitted(services, connection, frame, admitted, received).await,
    }
}

/// Handles the request in an envelope from another broker, for the client that the envelope names. The envelope itself
/// is charged to no quota, so its connection is never throttled.
async fn dispatch_envelope(ctx: Context, body: Bytes) -> DispatchOutcome {
    let Some(envelope) = codec::decode::<EnvelopeRequest>(&ctx, body) else { return DispatchOutcome::Close };
    let opened = broker_envelope::open(&ctx, &envelope).and_then(|client| {
        let admitted = admit(&envelope.request_data, false);
        Ok((client, admitted.map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?))
    });
    let reply = match opened {
        Err(error) => Reply::Now(broker_envelope::refuse(&ctx, &error)),
        Ok((client, admitted)) => {
            let services = Arc::clone(&ctx.services);
            let outcome = dispatch_admitted(services, client, envelope.request_data, admitted, ctx.received).await;
            Reply::Later(Box::pin(async move { broker_envelope::seal(outcome.response().await) }))
        }
    };
    codec::finish(ctx, reply)
}

/// Handles a request whose header, version and body are valid.
async fn dispatch_admitted(
    services: Arc<Services>,
    connection: Arc<Connection>,
    frame: Bytes,
    admitted: Admitted,
    received: Instant,
) -> DispatchOutcome {
    let request_bytes = frame.len();
    let spent = services.quotas.watch(Resource::Request).then(|| RequestTime::since(&services.env, received));
    match admitted {
        Admitted::Call { api, request, body } => {
            tracing::debug!(
                connection = connection.id,
                api = api.name,
                version = request.version,
                correlation_id = request.correlation_id,
                client_id = &*request.client_id,
                bytes = body.len(),
                "request"
            );
            services.api_stats.requested(api.key);
            let not_controller = (connection.controller || api.route != Route::Here).then(Arc::default);
            let ctx = Context {
                spent,
                not_controller,
                ..Context::new(services, connection, request, request_bytes, received)
            };
            ctx.record_request();
            match with_faults::target(&ctx) {
                Some(target) => Box::pin(with_faults::handle(ctx, target, api, frame, body)).await,
                None if is_for_controller(&ctx, api) => Box::pin(run_on_controller(ctx, api, frame, body)).await,
                None => run(ctx, api, body).await,
            }
        }
        Admitted::AdminRequest { request, body } => {
            let ctx = Context { spent, ..Context::new(services, connection, request, request_bytes, received) };
            ctx.record_request();
            admin::handle(ctx, body)
        }
        Admitted::UnknownApiVersions { correlation_id } => api_versions::reject_unknown_version(correlation_id),
    }
}

fn is_for_controller(ctx: &Context, api: &Api) -> bool {
    api.route == Route::Controller && !ctx.connection.controller
}

/// Runs the handler, and charges its time to the client's request quota.
async fn run(ctx: Context, api: &'static Api, body: Bytes) -> DispatchOutcome {
    let spent = ctx.spent.clone();
    match (timed(spent.as_deref(), (api.run)(ctx, body)).await, spent) {
        (DispatchOutcome::Later(later), Some(spent)) => {
            DispatchOutcome::Later(Box::pin(async move { timed(Some(&spent), later).await }))
        }
        (outcome, _) => outcome,
    }
}

/// Runs the handler on the active controller: here if that is this node, else by forwarding the request.
async fn run_on_controller(ctx: Context, api: &'static Api, frame: Bytes, body: Bytes) -> DispatchOutcome {
    if ctx.services.metadata.is_active() {
        let outcome = run(ctx.clone(), api, body.clone()).await;
        if !ctx.take_not_controller() {
            return outcome;
        }
    }
    DispatchOutcome::Later(Box::pin(forwarded(ctx, api, frame, body)))
}

/// Handles a metadata quorum message from another controller or from a broker, and returns the response.
async fn quorum_message(services: Arc<Services>, connection: Arc<Connection>, frame: Bytes) -> Option<Response> {
    let refused = match header::parse(&frame) {
        _ if !services.may_act_as_node(&connection) => {
            if let Some(left_out) = services.logins.refused_nodes.admit(services.env.now()) {
                let principal = connection.principal().to_string();
                let peer = connection.peer;
                let why = "the sender is not in super.users and lacks CLUSTER_ACTION permission";
                tracing::warn!(?principal, %peer, left_out, "rejected a metadata quorum request: {why}");
            }
            return None;
        }
        Err(malformed) => malformed.to_string(),
        Ok((request, body)) => match services.metadata.peer_message(body).await {
            Ok(response) => {
                return Response::with_body(ResponseContext::from(&request), Body::from_parts(vec![response])).ok();
            }
            Err(refused) => refused.to_string(),
        },
    };
    tracing::info!(connection = connection.id, peer = %connection.peer, "connection closed: {refused}");
    None
}

/// Forwards the request and returns the active controller's response, or this node's response if no controller accepts
/// the request.
async fn forwarded(ctx: Context, api: &'static Api, frame: Bytes, body: Bytes) -> Option<Response> {
    loop {
        let outcome = match gated_requests::is_rejected(&ctx, &body) {
            true => ForwardOutcome::NotTaken,
            false => forward::forward(&ctx, frame.clone()).await,
        };
        match outcome {
            ForwardOutcome::Answered(response) => {
                ctx.services.api_stats.answered(api.key, ctx.services.env.now() - ctx.received);
                ctx.record_forwarded(api, body, &response);
                return Some(response);
            }
            ForwardOutcome::NotTaken => {
                let reply = (api.run)(ctx.clone(), body.clone()).await.response().await;
                if !forward::may_retry(&ctx).await {
                    return reply;
                }
            }
            ForwardOutcome::Lost => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::codec::encode;
    use super::*;
    use crate::table;
    use ottla_wire::generate::Generator;
    use ottla_wire::header::WireRequestHeader;
    use ottla_wire::schema;

    fn frame(api_key: i16, version: i16, body: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        let head = WireRequestHeader { api_key, version, correlation_id: 1, client_id: Arc::from("test") };
        header::put_request(&mut frame, &head);
        frame.extend_from_slice(body);
        frame.freeze()
    }

    fn refusal(frame: Bytes) -> String {
        admit(&frame, false).err().unwrap_or_default()
    }

    #[test]
    fn only_the_versions_of_the_table_are_admitted() {
        for api in table::APIS {
            for version in api.versions.clone() {
                let body = Generator::new(3).body(schema::request(api.key, version).unwrap());
                let admitted = admit(&frame(api.key, version, &body), !api.scope.covers(false));
                assert!(matches!(admitted, Ok(Admitted::Call { .. })), "{} v{version}", api.name);
            }
            for version in [api.versions.start() - 1, api.versions.end() + 1, i16::MIN, i16::MAX] {
                let admitted = admit(&frame(api.key, version, &[]), !api.scope.covers(false));
                if api.key == table::API_VERSIONS {
                    assert!(matches!(admitted, Ok(Admitted::UnknownApiVersions { correlation_id: 1 })));
                } else {
                    assert!(admitted.is_err_and(|refusal| refusal.ends_with("is not supported")));
                }
            }
        }
    }

    #[test]
    fn refusals_name_the_reason() {
        assert!(refusal(frame(4, 0, &[])).contains("invalid API key 4"));
        assert!(refusal(frame(-1, 0, &[])).contains("invalid API key -1"));
        assert!(refusal(frame(3, 0, &[0x7f, 0xff, 0xff, 0xff])).contains("Metadata version 0: array length"));
        assert!(refusal(Bytes::from_static(&[0, 3])).contains("request header"));
        assert!(refusal(Bytes::new()).contains("request header"));
    }

    #[test]
    fn noise_never_panics() {
        let mut generator = Generator::new(11);
        for _ in 0..20_000 {
            let mut noise = generator.noise(60);
            if let Some(key) = noise.first_chunk_mut::<2>() {
                // Past the key, or nothing but the first check would be tried.
                let api = &table::APIS[usize::from(key[0]) % table::APIS.len()];
                *key = api.key.to_be_bytes();
            }
            let _ = admit(&Bytes::from(noise), false);
        }
    }

    #[test]
    fn the_answer_to_an_unknown_version_is_readable_by_the_oldest_client() {
        let to = ResponseContext { api_key: table::API_VERSIONS, version: 0, correlation_id: 9 };
        let response = encode(to, api_versions::unknown_version()).unwrap();
        let mut outgoing = ottla_wire::reply::Outgoing::default();
        outgoing.push(response);
        let bytes = bytes::Buf::copy_to_bytes(&mut outgoing, 20);
        // Size, correlation id, error 35, one key: ApiVersions from 0 to 5.
        assert_eq!(&bytes[..], &[0, 0, 0, 16, 0, 0, 0, 9, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5][..]);
    }
}
