//! From a frame to a reply: header, row, version, guard, decode, handler, encode.
//!
//! Invariants: nothing is decoded that the guard has not walked. A refusal is logged once and closes the connection. A
//! response that its version cannot express is a bug: it is logged as an error and closes the connection too.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{ApiVersionsResponse, ProduceResponse};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::Reply;
use crate::authentication::{self, Admission};
use crate::context::{Connection, Context, Services};
use crate::forward::{self, Forwarded};
use crate::handlers::api_versions;
use crate::quotas::Resource;
use crate::table::{self, Api, Route, Scope};
use crate::throttling::{RequestTime, timed};
use ottla_base::env::BoxFuture;
use ottla_base::error::ErrorCode;
use ottla_wire::header::{self, RequestHead};
use ottla_wire::reply::{Body, NotEncodable, Response, ResponseTo};
use ottla_wire::{PRIVATE_API, bridge, guard, schema, text};

/// The result of dispatching a request, once everything that must keep the order of the connection is done.
pub enum DispatchOutcome {
    /// The response is there.
    Now(Response),
    /// The response comes later; `None` closes the connection instead.
    Later(BoxFuture<'static, Option<Response>>),
    /// The response comes later, and then the connection closes.
    Last(BoxFuture<'static, Option<Response>>),
    /// There is no response.
    Silent,
    /// The connection is to be closed, after the responses to earlier requests.
    Close,
}

/// Handles one frame. When this returns, everything that must keep the order of the connection is done.
pub async fn dispatch(services: Arc<Services>, connection: Arc<Connection>, frame: Bytes) -> DispatchOutcome {
    let received = services.env.now();
    if let Some(sasl) = &connection.sasl {
        match sasl.admission(header::api_key(&frame), received) {
            Admission::Serve => {}
            Admission::LogIn => return Box::pin(authentication::log_in(&services, &connection, frame)).await,
            Admission::Expired => {
                tracing::info!(connection = connection.id, peer = %connection.peer, "connection closed: login expired");
                return DispatchOutcome::Close;
            }
        }
    }
    if connection.controller && header::api_key(&frame) == Some(PRIVATE_API) {
        return DispatchOutcome::Later(Box::pin(quorum_message(services, connection, frame)));
    }
    let admitted = match admit(&frame, connection.controller) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            tracing::info!(connection = connection.id, peer = %connection.peer, "connection closed: {refusal}");
            return DispatchOutcome::Close;
        }
    };
    let request_bytes = frame.len();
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
            let spent = services.quotas.watch(Resource::Request).then(|| RequestTime::since(&services.env, received));
            let not_taken = (connection.controller || api.route != Route::Here).then(Arc::default);
            let ctx =
                Context { spent, not_taken, ..Context::new(services, connection, request, request_bytes, received) };
            match api.route == Route::Controller && !ctx.connection.controller {
                true => Box::pin(run_on_controller(ctx, api, frame, body)).await,
                false => run(ctx, api, body).await,
            }
        }
        Admitted::UnknownApiVersions { correlation_id } => unknown_api_versions(correlation_id),
    }
}

/// The answer to ApiVersions in a version that we do not know.
pub(super) fn unknown_api_versions(correlation_id: i32) -> DispatchOutcome {
    let to = ResponseTo { api_key: table::API_VERSIONS, version: 0, correlation_id };
    encode::<ApiVersionsResponse>(to, api_versions::unknown_version())
        .map_or(DispatchOutcome::Close, DispatchOutcome::Now)
}

/// Runs the handler, and counts its time for the quota of the client.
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
        if !ctx.take_not_taken() {
            return outcome;
        }
    }
    DispatchOutcome::Later(Box::pin(forwarded(ctx, api, frame, body)))
}

/// The response to a message of the metadata quorum, from another controller or from a broker.
async fn quorum_message(services: Arc<Services>, connection: Arc<Connection>, frame: Bytes) -> Option<Response> {
    let refused = match header::parse(&frame) {
        _ if !services.may_act_as_node(&connection) => {
            if let Some(left_out) = services.refused_nodes.admit(services.env.now()) {
                let (principal, peer) = (connection.principal().to_string(), connection.peer);
                let why = "its sender is not in super.users and lacks CLUSTER_ACTION";
                tracing::warn!(?principal, %peer, left_out, "a message of the quorum is refused: {why}");
            }
            return None;
        }
        Err(malformed) => malformed.to_string(),
        Ok((request, body)) => match services.metadata.peer_message(body).await {
            Ok(answer) => {
                return Response::with_body(ResponseTo::from(&request), Body::from_parts(vec![answer])).ok();
            }
            Err(refused) => refused.to_string(),
        },
    };
    tracing::info!(connection = connection.id, peer = %connection.peer, "connection closed: {refused}");
    None
}

/// The response of the active controller, or of this node if no controller takes the request.
async fn forwarded(ctx: Context, api: &'static Api, frame: Bytes, body: Bytes) -> Option<Response> {
    loop {
        match forward::forward(&ctx, frame.clone()).await {
            Forwarded::Answered(response) => {
                ctx.services.api_stats.answered(api.key, ctx.services.env.now() - ctx.received);
                return Some(response);
            }
            Forwarded::NotTaken => {
                let answer = later((api.run)(ctx.clone(), body.clone()).await).await;
                if !forward::may_retry(&ctx).await {
                    return answer;
                }
            }
            Forwarded::Lost => return None,
        }
    }
}

/// Runs a request that came in an envelope, for the client behind `client`. The error is a sentence for the log.
pub(super) async fn dispatch_forwarded(
    ctx: &Context,
    client: Arc<Connection>,
    frame: Bytes,
) -> Result<BoxFuture<'static, Option<Response>>, String> {
    let Admitted::Call { api, request, body } = admit(&frame, true)? else {
        return Err("ApiVersions cannot be forwarded".into());
    };
    if api.route == Route::Here || api.scope != Scope::Both {
        return Err(format!("{} cannot be forwarded", api.name));
    }
    ctx.services.api_stats.requested(api.key);
    let request_bytes = frame.len();
    let principal = client.principal();
    let inner = Context { request, principal, connection: client, request_bytes, spent: None, ..ctx.clone() };
    Ok(Box::pin(later((api.run)(inner, body).await)))
}

async fn later(outcome: DispatchOutcome) -> Option<Response> {
    match outcome {
        DispatchOutcome::Now(response) => Some(response),
        DispatchOutcome::Later(response) | DispatchOutcome::Last(response) => response.await,
        DispatchOutcome::Silent | DispatchOutcome::Close => None,
    }
}

/// A request with a valid header, version and body.
pub(super) enum Admitted {
    Call {
        api: &'static Api,
        request: RequestHead,
        body: Bytes,
    },
    /// ApiVersions in an unknown version. It is answered all the same, so that the client can choose a lower one
    /// (KIP-511).
    UnknownApiVersions {
        correlation_id: i32,
    },
}

/// Reads the header, finds the API's row and checks the body; pure. The error is a sentence for the log.
pub(super) fn admit(frame: &Bytes, controller: bool) -> Result<Admitted, String> {
    let (request, body) = header::parse(frame).map_err(|malformed| format!("request header: {malformed}"))?;
    let RequestHead { api_key, version, correlation_id, .. } = request;
    let Some(api) = table::find(api_key).filter(|api| api.scope.covers(controller)) else {
        return Err(format!("invalid API key {api_key} on this listener"));
    };
    if !api.versions.contains(&version) {
        if api_key == table::API_VERSIONS {
            return Ok(Admitted::UnknownApiVersions { correlation_id });
        }
        return Err(format!("{} version {version} is not supported", api.name));
    }
    let Some(shape) = schema::request(api_key, version) else {
        return Err(format!("{} version {version} has no schema", api.name));
    };
    guard::walk(shape, &body).map_err(|malformed| format!("{} version {version}: {malformed}", api.name))?;
    Ok(Admitted::Call { api, request, body })
}

/// What a handler may answer: a message of the protocol crate, or a body that it encoded itself.
pub(super) trait IntoResponse: Send + 'static {
    /// False for a body, whose handler counts the errors in it: its records are not to be walked.
    const IS_MESSAGE: bool = true;

    fn into_response(self, to: ResponseTo) -> Result<Response, NotEncodable>;
}

impl<M: Encodable + Send + 'static> IntoResponse for M {
    fn into_response(self, to: ResponseTo) -> Result<Response, NotEncodable> {
        Response::encode(to, &self)
    }
}

impl IntoResponse for Body {
    const IS_MESSAGE: bool = false;

    fn into_response(self, to: ResponseTo) -> Result<Response, NotEncodable> {
        Response::with_body(to, self)
    }
}

/// Decodes a body that the guard has passed; `None` closes the connection.
pub(super) fn decode<Q: Decodable>(ctx: &Context, body: Bytes) -> Option<Q> {
    let (api_key, version) = (ctx.request.api_key, ctx.request.version);
    match decode_in::<Q>(api_key, version, body) {
        Ok((request, _behind)) => Some(request),
        Err(error) => {
            tracing::info!(connection = ctx.connection.id, api_key, version, "connection closed: {error}");
            None
        }
    }
}

/// Decodes a body of `version`, over the bridge where the protocol crate lacks it; and what is behind it. Strings need
/// not be UTF-8.
pub(super) fn decode_in<Q: Decodable>(api_key: i16, version: i16, body: Bytes) -> Result<(Q, Bytes), String> {
    decode_utf8(api_key, version, body.clone()).or_else(|refusal| {
        let rewritten = schema::request(api_key, version).and_then(|shape| text::in_utf8(shape, &body).ok()?);
        rewritten.map_or(Err(refusal), |body| decode_utf8(api_key, version, body))
    })
}

fn decode_utf8<Q: Decodable>(api_key: i16, version: i16, body: Bytes) -> Result<(Q, Bytes), String> {
    let mut body = bridge::request(api_key, version, body).map_err(|malformed| malformed.to_string())?;
    let request = Q::decode(&mut body, bridge::via(api_key, version)).map_err(|error| error.to_string())?;
    Ok((request, body))
}

/// Encodes the answer of a handler, now or as soon as it is there.
pub(super) fn finish<A: IntoResponse>(ctx: Context, reply: Reply<A>) -> DispatchOutcome {
    match reply {
        Reply::Now(answer) => respond(&ctx, answer).map_or(DispatchOutcome::Close, DispatchOutcome::Now),
        Reply::Later(answer) => DispatchOutcome::Later(Box::pin(async move { respond(&ctx, answer.await) })),
        Reply::Silent => DispatchOutcome::Silent,
        Reply::Close => DispatchOutcome::Close,
    }
}

fn respond<A: IntoResponse>(ctx: &Context, answer: A) -> Option<Response> {
    let to = ResponseTo::from(&ctx.request);
    let ResponseTo { api_key, correlation_id, .. } = to;
    // To walk the encoded answer would cost a small produce request two percent.
    let produced = (&answer as &dyn Any).downcast_ref::<ProduceResponse>();
    let is_walked = A::IS_MESSAGE && produced.is_none();
    for topic in produced.map_or(&[][..], |produced| &produced.responses) {
        for partition in &topic.partition_responses {
            if partition.error_code != 0 {
                ctx.count_error(ErrorCode::from_code(partition.error_code));
            }
        }
    }
    let mut response = encode(to, answer)?;
    let wait_ms = ctx.throttle_request();
    if wait_ms > 0 {
        response.raise_throttle_time(to, wait_ms);
    }
    let taken = ctx.services.env.now() - ctx.received;
    ctx.services.api_stats.answered(api_key, taken);
    if is_walked {
        response.errors(to, &mut |code| ctx.count_error(ErrorCode::from_code(code)));
    }
    let (connection, bytes) = (ctx.connection.id, response.len());
    tracing::debug!(connection, api_key, correlation_id, ?taken, bytes, "response");
    Some(response)
}

pub(super) fn encode<A: IntoResponse>(to: ResponseTo, answer: A) -> Option<Response> {
    match answer.into_response(to) {
        Ok(response) => Some(response),
        Err(NotEncodable(reason)) => {
            let ResponseTo { api_key, version, .. } = to;
            tracing::error!(api_key, version, "connection closed: response not encodable: {reason}");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use ottla_wire::generate::Generator;

    fn frame(api_key: i16, version: i16, body: &[u8]) -> Bytes {
        let mut frame = BytesMut::new();
        let head = RequestHead { api_key, version, correlation_id: 1, client_id: Arc::from("test") };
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
        assert!(refusal(frame(3, 0, &[0x7f, 0xff, 0xff, 0xff])).contains("Metadata version 0: array longer"));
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
        let to = ResponseTo { api_key: table::API_VERSIONS, version: 0, correlation_id: 9 };
        let response = encode(to, api_versions::unknown_version()).unwrap();
        let mut outgoing = ottla_wire::reply::Outgoing::default();
        outgoing.push(response);
        let bytes = bytes::Buf::copy_to_bytes(&mut outgoing, 20);
        // Size, correlation id, error 35, one key: ApiVersions from 0 to 5.
        assert_eq!(&bytes[..], &[0, 0, 0, 16, 0, 0, 0, 9, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5][..]);
    }
}
