//! The pages and their route table. Routes declare no permissions, because the broker authorizes each request that a
//! page makes.

use crate::kit::{PageContext, PageOutcome};
use ottla_base::env::BoxFuture;
use ottla_web::{ClusterList, WebRoute};

pub(crate) type PageHandler = fn(PageContext) -> BoxFuture<'static, PageOutcome>;
type PageRoutes = Vec<WebRoute<PageHandler>>;

/// Rows such as `GET "/topics/{topic}" => show`, where `show` is an `async fn(PageContext) -> PageOutcome`.
macro_rules! routes {
    ($($method:ident $path:literal => $handler:path),* $(,)?) => {
        vec![$(ottla_web::WebRoute::<$crate::pages::PageHandler> {
            method: stringify!($method),
            path: $path,
            handler: |visit| Box::pin($handler(visit)),
        }),*]
    };
}

mod access;
mod balancing;
mod clients;
mod connect;
mod dead_letters;
mod groups;
mod hot_keys;
mod mirrors;
mod overview;
mod overview_groups;
mod overview_tables;
mod quotas;
mod records;
mod refusals;
mod schemas;
mod tier_parts;
mod topics;
mod transactions;

pub(crate) fn routes() -> PageRoutes {
    let parts = [
        overview::routes(),
        balancing::routes(),
        topics::routes(),
        records::routes(),
        groups::routes(),
        schemas::routes(),
        dead_letters::routes(),
        mirrors::routes(),
        connect::routes(),
        clients::routes(),
        refusals::routes(),
        transactions::routes(),
        access::routes(),
        quotas::routes(),
    ];
    parts.into_iter().flatten().collect()
}

/// The cluster-wide list that a route's page loads, if any.
pub(crate) fn list_of(path: &str) -> Option<ClusterList> {
    match (path, path.split('/').nth(1)) {
        ("/" | "/topics" | "/dead-letters", _) | (_, Some("balancing")) => Some(ClusterList::Topics),
        ("/topics/{topic}/acls", _) | (_, Some("acls" | "roles" | "users")) => Some(ClusterList::Acls),
        _ => None,
    }
}
