//! UnregisterBroker (64): removes a permanently stopped broker from the cluster.
//!
//! v0: the only version. An unknown broker gets BROKER_ID_NOT_REGISTERED. A broker that is still running registers
//! again immediately.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::message;
use ottla_base::ids::BrokerId;

/// Submits the request to the quorum, and responds once the broker has been removed from the image.
pub async fn handle(ctx: &Context, request: UnregisterBrokerRequest) -> Reply<UnregisterBrokerResponse> {
    let services = &ctx.services;
    let timeout_ms = services.config.load().broker().request_timeout_ms;
    let id = BrokerId(request.broker_id.0);
    let requested = ctx.administer(|services, log| async move {
        services.metadata.unregister_broker(id).await?;
        log.note(format_args!("broker {id} unregistered"));
        Ok(())
    });
    let response = UnregisterBrokerResponse::default().with_error_message(None);
    Reply::Now(match ctx.within(timeout_ms, requested).await {
        Ok(()) => response,
        Err(why) => response.with_error_code(why.code.code()).with_error_message(message(&why)),
    })
}
