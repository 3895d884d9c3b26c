//! Dispatches a request that matches a fault injected through `ottla dev` ([`crate::faults`]).

use std::sync::Arc;

use bytes::Bytes;

use super::codec::DispatchOutcome;
use super::{is_for_controller, run, run_on_controller};
use crate::context::Context;
use crate::faults::{FaultEffect, FaultTarget};
use crate::handlers::api_versions;
use crate::table::{API_VERSIONS, Api};
use ottla_base::error::ErrorCode;

/// Returns `None` unless this is a client request that matches an injected fault.
pub(super) fn target(ctx: &Context) -> Option<Arc<FaultTarget>> {
    let target = FaultTarget::of(ctx.services.faults.get()?, ctx.services.node, &ctx.request)?;
    let from = &ctx.connection;
    let is_internal = from.controller || from.forwarded || from.is_in_process || ctx.is_from_broker();
    (!is_internal).then(|| Arc::new(target))
}

/// Runs the handler of a request that matches an injected fault.
pub(super) async fn handle(
    ctx: Context,
    target: Arc<FaultTarget>,
    api: &'static Api,
    frame: Bytes,
    body: Bytes,
) -> DispatchOutcome {
    let faulty = Context { fault: Some(Arc::clone(&target)), ..ctx.clone() };
    if api.key == API_VERSIONS && faulty.fault_among(&[ErrorCode::UnsupportedVersion]).is_some() {
        return api_versions::reject_unknown_version(ctx.request.correlation_id);
    }
    if !is_for_controller(&ctx, api) {
        return apply_response_fault(&ctx, target, run(faulty, api, body).await);
    }
    // The request would be forwarded to the controller unchanged, so an error for one topic is applied to all topics
    // and returned here.
    if let Some(access) = faulty.access() {
        (api.authorizes)(&access.for_faults_only(), body.clone());
    }
    let outcome = match target.for_all_topics() {
        Some(whole) => run(Context { fault: Some(whole), ..faulty }, api, body).await,
        None => run_on_controller(ctx.clone(), api, frame, body).await,
    };
    apply_response_fault(&ctx, target, outcome)
}

/// Delays or drops the response if a fault requires it. This is decided once the response is ready, because an error
/// fault may still apply until then.
fn apply_response_fault(ctx: &Context, target: Arc<FaultTarget>, outcome: DispatchOutcome) -> DispatchOutcome {
    if !matches!(outcome, DispatchOutcome::Now(_) | DispatchOutcome::Later(_)) {
        return outcome;
    }
    let env = ctx.services.env.clone();
    let received = ctx.received;
    DispatchOutcome::Later(Box::pin(async move {
        let response = outcome.response().await?;
        match target.take_for_response() {
            Some((FaultEffect::Delay(delay), mut cleared)) => {
                env.timeout((received + delay).saturating_duration_since(env.now()), cleared.changed()).await;
            }
            Some(_) => return None,
            None => {}
        }
        Some(response)
    }))
}
