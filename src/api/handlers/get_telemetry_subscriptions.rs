//! GetTelemetrySubscriptions (71), version 0: the metrics that a client must push, the push interval and the accepted
//! encodings (KIP-714).
//!
//! A client without an instance ID is assigned one. An empty metrics list means that no metrics are requested; `*`
//! means all.

use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

use crate::context::Context;
use crate::reply::Reply;
use crate::translate::text;
use ottla_base::ids::KafkaUuid;
use ottla_records::Codec;

/// The accepted compression codecs in order of preference, which is the same as Kafka's.
const ACCEPTED_CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub async fn handle(
    ctx: &Context,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply<GetTelemetrySubscriptionsResponse> {
    let services = &ctx.services;
    let requested = KafkaUuid::from(request.client_instance_id);
    let instance = if requested.is_zero() { new_instance(ctx) } else { requested };
    let client = ctx.telemetry_client(instance);
    let settings = &services.metadata.image().settings;
    let response = GetTelemetrySubscriptionsResponse::default();
    let granted = match services.telemetry.subscribe(settings, &client, services.env.wall_ms()) {
        Ok(granted) => granted,
        Err(code) => return Reply::Now(response.with_error_code(code.code())),
    };
    ctx.connection.keep_client(&services.telemetry, &client);
    tracing::debug!(client = %instance, metrics = granted.metrics.len(), "telemetry subscription");
    Reply::Now(
        response
            .with_client_instance_id(instance.into())
            .with_subscription_id(granted.subscription_id)
            .with_accepted_compression_types(ACCEPTED_CODECS.map(|codec| codec as i8).to_vec())
            .with_push_interval_ms(granted.interval_ms)
            .with_telemetry_max_bytes(services.config.load().broker().telemetry_max_bytes)
            .with_delta_temporality(true)
            .with_requested_metrics(granted.metrics.iter().map(|metric| text(metric)).collect()),
    )
}

/// A new id for a client instance.
fn new_instance(ctx: &Context) -> KafkaUuid {
    loop {
        let id = ctx.services.env.random_uuid();
        if !ctx.services.telemetry.knows(id) {
            return id;
        }
    }
}
