//! The HTTP listener of services that have users: the schema registry and the REST proxy.
//!
//! ```text
//!  listener   accepts, encrypts, and bounds connections
//!  browsers   refuses what a foreign web page makes a browser send
//!  logins     who the caller is, by the logins of the Kafka listeners
//!  request    response    routes    what a service sees
//!  caller     the caller's rights, and a Kafka client that has them
//! ```
//!
//! Invariants: a service sees a request only after its login. It never gets the broker's `Services`: it reaches the
//! broker as a [`Caller`], so ACLs and quotas hold. A port is never more open than the Kafka listeners together.

mod browsers;
mod caller;
mod connection;
mod listener;
mod logins;
mod request;
mod response;
mod routes;

pub use caller::Caller;
pub use hyper::Method;
pub use listener::{WebFigures, WebListener, WebService};
pub use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
pub use request::{RequestBody, ServedRequest, WebQuery};
pub use response::{WebError, WebResponse};
pub use routes::{WebRoute, encode_segment, route, route_of};
