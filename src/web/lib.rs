//! The HTTP server for the services that authenticate users: the console, the schema registry and the REST proxy.
//!
//! ```text
//!  server     connection            HTTP/1.1 with connection limits; also used for metrics and `ottla dev`
//!  listener                         a port with TLS and authentication
//!  memory                           memory reservations for requests and responses
//!  browsers                         rejects cross-site requests
//!  logins                           authenticates the caller with the mechanisms of the Kafka listeners
//!  visitor    sessions  oidc        browser logins and sessions
//!  request    response  routes      the interface that a service uses
//!  caller                           the caller's permissions, and a Kafka client that acts as the caller
//! ```
//!
//! Invariants:
//! * A [`Caller`] can be obtained only through authentication.
//! * A service never gets the broker's `Services`. It accesses the broker as the caller, so ACLs and quotas apply.
//! * An HTTP port never grants more access than the Kafka listeners combined.
//!
//! Test suites in `compat-tests`: `registry`, `rest`, `http-limits`, `console`, `behind-nginx`.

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
pub use listener::{WebListener, WebListenerError, WebListenerStats, WebService, WebSite};
pub use memory::{HttpMemory, json_cost, json_tree_cost};
pub use oidc::OidcClient;
pub use ottla_api::ClusterList;
pub use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
pub use request::{RequestBody, ServedRequest, WebQuery};
pub use response::{WebError, WebResponse};
pub use routes::{WebRoute, encode_segment, route, route_of};
pub use server::{PlainRequest, serve_plain};
pub use visitor::{SiteAuthState, SiteRequest, SiteSettings, Visitor, WebLoginMethods};
