//! Version 3 of the API: administration, and streaming produce. This file contains its route table.
//!
//! ```text
//!  clusters  topics  partitions  configs  acls  groups  lags     administration
//!  produce   splitter  records  record_input                     producing
//!  call      resources   fields                                  request context; response objects; body fields
//! ```
//!
//! Invariant: nothing here makes authorization decisions. The broker denies whatever the caller's client may not do.

mod acls;
mod call;
mod clusters;
mod configs;
mod fields;
mod groups;
mod lags;
mod partitions;
mod produce;
mod record_input;
mod records;
mod resources;
mod splitter;
mod topics;

use std::sync::Arc;

use crate::proxy::RestProxy;
use call::{CallOutcome, ClusterCall};
use ottla_base::env::BoxFuture;
use ottla_web::{ServedRequest, WebRoute, route};

type CallHandler = fn(ClusterCall) -> BoxFuture<'static, CallOutcome>;

macro_rules! routes {
    ($($method:literal $path:literal $handler:path;)*) => {
        &[$(WebRoute::<CallHandler> {
            method: $method,
            path: concat!("/v3/clusters", $path),
            handler: |call| Box::pin($handler(call)),
        },)*]
    };
}

/// The first matching route wins, so a route with `-` comes before the one with a parameter in the same position.
const ROUTES: &[WebRoute<CallHandler>] = routes! {
    "GET" "" clusters::list;
    "GET" "/{cluster}" clusters::describe;
    "GET" "/{cluster}/acls" acls::search;
    "POST" "/{cluster}/acls" acls::create;
    "DELETE" "/{cluster}/acls" acls::delete;
    "POST" "/{cluster}/acls:batch" acls::create_many;
    "GET" "/{cluster}/broker-configs" configs::list;
    "POST" "/{cluster}/broker-configs:alter" configs::alter;
    "GET" "/{cluster}/broker-configs/{name}" configs::describe;
    "PUT" "/{cluster}/broker-configs/{name}" configs::set;
    "DELETE" "/{cluster}/broker-configs/{name}" configs::reset;
    "GET" "/{cluster}/brokers" clusters::list_brokers;
    "GET" "/{cluster}/brokers/-/configs" configs::list_broker_configs;
    "GET" "/{cluster}/brokers/{broker}" clusters::describe_broker;
    "GET" "/{cluster}/brokers/{broker}/configs" configs::list;
    "POST" "/{cluster}/brokers/{broker}/configs:alter" configs::alter;
    "GET" "/{cluster}/brokers/{broker}/configs/{name}" configs::describe;
    "PUT" "/{cluster}/brokers/{broker}/configs/{name}" configs::set;
    "DELETE" "/{cluster}/brokers/{broker}/configs/{name}" configs::reset;
    "GET" "/{cluster}/brokers/{broker}/partition-replicas" partitions::list_replicas_of_broker;
    "GET" "/{cluster}/consumer-groups" groups::list;
    "GET" "/{cluster}/consumer-groups/{group}" groups::describe;
    "GET" "/{cluster}/consumer-groups/{group}/consumers" groups::list_consumers;
    "GET" "/{cluster}/consumer-groups/{group}/consumers/{consumer}" groups::describe_consumer;
    "GET" "/{cluster}/consumer-groups/{group}/consumers/{consumer}/assignments" groups::list_assignments;
    "GET" "/{cluster}/consumer-groups/{group}/consumers/{consumer}/assignments/{topic}/partitions/{partition}"
        groups::describe_assignment;
    "GET" "/{cluster}/consumer-groups/{group}/lag-summary" lags::summarize;
    "GET" "/{cluster}/consumer-groups/{group}/lags" lags::list;
    "GET" "/{cluster}/consumer-groups/{group}/lags/{topic}/partitions/{partition}" lags::describe;
    "GET" "/{cluster}/topics" topics::list;
    "POST" "/{cluster}/topics" topics::create;
    "GET" "/{cluster}/topics/-/configs" configs::list_all_topic_configs;
    "GET" "/{cluster}/topics/-/partitions/-/reassignment" partitions::list_reassignments;
    "GET" "/{cluster}/topics/{topic}" topics::describe;
    "PATCH" "/{cluster}/topics/{topic}" topics::grow;
    "DELETE" "/{cluster}/topics/{topic}" topics::delete;
    "GET" "/{cluster}/topics/{topic}/configs" configs::list;
    "POST" "/{cluster}/topics/{topic}/configs:alter" configs::alter;
    "GET" "/{cluster}/topics/{topic}/configs/{name}" configs::describe;
    "PUT" "/{cluster}/topics/{topic}/configs/{name}" configs::set;
    "DELETE" "/{cluster}/topics/{topic}/configs/{name}" configs::reset;
    "GET" "/{cluster}/topics/{topic}/partitions" partitions::list;
    "GET" "/{cluster}/topics/{topic}/partitions/-/reassignment" partitions::list_reassignments;
    "GET" "/{cluster}/topics/{topic}/partitions/{partition}" partitions::describe;
    "GET" "/{cluster}/topics/{topic}/partitions/{partition}/offset" partitions::describe_offsets;
    "GET" "/{cluster}/topics/{topic}/partitions/{partition}/reassignment" partitions::describe_reassignment;
    "GET" "/{cluster}/topics/{topic}/partitions/{partition}/replicas" partitions::list_replicas;
    "GET" "/{cluster}/topics/{topic}/partitions/{partition}/replicas/{broker}" partitions::describe_replica;
    "POST" "/{cluster}/topics/{topic}/records" produce::stream;
    "POST" "/{cluster}/topics/{topic}/records:batch" produce::batch;
};

/// Handles a request whose path begins with `/v3`.
pub(crate) async fn respond(proxy: Arc<RestProxy>, request: ServedRequest) -> CallOutcome {
    let (row, values) = route(ROUTES, &request)?;
    let call = ClusterCall::new(proxy, request, row.path, values)?;
    (row.handler)(call).await
}
