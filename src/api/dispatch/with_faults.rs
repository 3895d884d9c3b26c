//! The way of a request that a fault of `ottla dev` waits for ([`crate::faults`]).

use std::sync::Arc;

use bytes::Bytes;

use super::codec::DispatchOutcome;
use super::{is_for_controller, run, run_on_controller};
use crate::context::Context;
use crate::faults::{FaultEffect, FaultTarget};
use crate::handlers::api_versions;
use crate::table::{API_VERSIONS, Api};
use ottla_base::error::ErrorCode;

/// `None` unless this is the request of a client, and a fault waits for it.
pub(super) fn target(ctx: &Context) -> Option<Arc<FaultTarget>> {
    let target = FaultTarget::of(ctx.services.faults.get()?, ctx.services.node, &ctx.request)?;
    let from = &ctx.connection;
    let is_internal = from.controller || from.forwarded || from.is_in_process || ctx.is_of_broker();
    (!is_internal).then(|| Arc::new(target))
}

/// Runs the handler of a request that a fault waits for.
pub(super) async fn handle(
    ctx: Context,
    target: Arc<FaultTarget>,
    api: &'static Api,
    (frame, body): (Bytes, Bytes),
) -> DispatchOutcome {
    let faulty = Context { fault: Some(Arc::clone(&target)), ..ctx.clone() };
    if api.key == API_VERSIONS && faulty.fault_among(&[ErrorCode::UnsupportedVersion]).is_some() {
        return api_versions::reject_unknown_version(ctx.request.correlation_id);
    }
    if !is_for_controller(&ctx, api) {
        return disturb(&ctx, target, run(faulty, api, body).await);
    }
    // The controller would get the request as it came. So an error for one topic is the error of all, given here.
    if let Some(access) = faulty.access() {
        (api.authorizes)(&access.for_faults_only(), body.clone());
    }
    let outcome = match target.refused_whole() {
        Some(whole) => run(Context { fault: Some(whole), ..faulty }, api, body).await,
        None => run_on_controller(ctx.clone(), api, frame, body).await,
    };
    disturb(&ctx, target, outcome)
}

/// Delays or drops the answer, if a fault says so. That is decided when it is there: until then an error may come.
fn disturb(ctx: &Context, target: Arc<FaultTarget>, outcome: DispatchOutcome) -> DispatchOutcome {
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
