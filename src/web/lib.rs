//! The HTTP listener of services that have users: the console, the schema registry and the REST proxy.
//!
//! ```text
//!  server     connection            HTTP/1.1 and bounded connections, also for metrics and `ottla dev`
//!  listener   a port with TLS and logins
//!  memory     what requests and responses reserve
//!  browsers   refuses what a foreign web page makes a browser send
//!  logins     who the caller is, by the logins of the Kafka listeners
//!  visitor    sessions  oidc        the same for a person in a browser, who logs in once
//!  request    response    routes    what a service sees
//!  caller     the caller's rights, and a Kafka client that has them
//! ```
//!
//! Invariants: only a login gives a [`Caller`]. A service never gets the broker's `Services`: it reaches the broker as
//! that caller, so ACLs and quotas hold. A port is never more open than the Kafka listeners together.

mod browsers;
mod caller;
mod connection;
mod listener;
mod logins;
mod memory;
mod oidc;
mod request;
mod response;
mod routes;
mod server;
mod sessions;
mod visitor;

pub use caller::Caller;
pub use hyper::Method;
pub use listener::{WebFigures, WebListener, WebService, WebSite};
pub use memory::{HttpMemory, json_cost, json_tree_cost};
pub use oidc::OidcClient;
pub use ottla_api::ClusterList;
pub use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
pub use request::{RequestBody, ServedRequest, WebQuery};
pub use response::{WebError, WebResponse};
pub use routes::{WebRoute, encode_segment, route, route_of};
pub use server::{PlainRequest, serve_plain};
pub use visitor::{LoginWays, SiteGate, SiteRequest, SiteSettings, Visitor};
