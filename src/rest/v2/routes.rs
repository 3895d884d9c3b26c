//! The routes of version 2.

use std::sync::Arc;

use super::call::{V2Call, V2Response};
use super::{consumers, metadata, positions, produce, reads};
use crate::proxy::RestProxy;
use ottla_base::env::BoxFuture;
use ottla_web::{ServedRequest, WebRoute, route};

type V2Handler = fn(V2Call) -> BoxFuture<'static, V2Response>;

macro_rules! routes {
    ($($method:ident $path:literal $handler:path,)*) => {
        &[$(WebRoute { method: stringify!($method), path: $path, handler: |call| Box::pin($handler(call)) },)*]
    };
}

const ROUTES: &[WebRoute<V2Handler>] = routes! {
    GET    "/"                                                            metadata::root,
    POST   "/"                                                            metadata::root,
    GET    "/brokers"                                                     metadata::brokers,
    GET    "/topics"                                                      metadata::topics,
    GET    "/topics/{topic}"                                              metadata::topic,
    POST   "/topics/{topic}"                                              produce::produce,
    GET    "/topics/{topic}/partitions"                                   metadata::partitions,
    GET    "/topics/{topic}/partitions/{partition}"                       metadata::partition,
    POST   "/topics/{topic}/partitions/{partition}"                       produce::produce,
    GET    "/topics/{topic}/partitions/{partition}/offsets"               metadata::offsets,
    POST   "/consumers/{group}"                                           consumers::create,
    DELETE "/consumers/{group}/instances/{instance}"                      consumers::delete,
    POST   "/consumers/{group}/instances/{instance}/subscription"         consumers::subscribe,
    GET    "/consumers/{group}/instances/{instance}/subscription"         consumers::subscription,
    DELETE "/consumers/{group}/instances/{instance}/subscription"         consumers::unsubscribe,
    POST   "/consumers/{group}/instances/{instance}/assignments"          consumers::assign,
    GET    "/consumers/{group}/instances/{instance}/assignments"          consumers::assignment,
    GET    "/consumers/{group}/instances/{instance}/records"              reads::read,
    POST   "/consumers/{group}/instances/{instance}/offsets"              positions::commit,
    GET    "/consumers/{group}/instances/{instance}/offsets"              positions::committed,
    POST   "/consumers/{group}/instances/{instance}/positions"            positions::seek,
    POST   "/consumers/{group}/instances/{instance}/positions/beginning"  positions::seek_to_beginning,
    POST   "/consumers/{group}/instances/{instance}/positions/end"        positions::seek_to_end,
};

pub(crate) async fn respond(proxy: Arc<RestProxy>, request: ServedRequest) -> V2Response {
    let (row, parameters) = route(ROUTES, &request)?;
    (row.handler)(V2Call::new(proxy, request, parameters)?).await
}
