//! The APIs of the broker: one row per API, one file per handler, and the path between them.
//!
//! The path of a request:
//! 1. `network::connection` has a whole frame and awaits [`dispatch::dispatch`];
//! 2. the header is read, [`table`] has the row of its key, and the row must serve its version;
//! 3. `wire::guard` walks the body along its shape, then the protocol crate decodes it (record bytes stay slices);
//! 4. what the client is not allowed to use is taken out and refused ([`authorizer`], `denials`);
//! 5. the row's handler runs: whatever must happen in the order of the connection is done when it returns;
//! 6. its [`Reply`] holds the answer, or a future that completes while later requests are handled;
//! 7. the response is encoded, a client above a quota is throttled ([`throttling`]), and the connection writes
//!    responses in the order of their requests.
//!
//! Invariants: a key or version without a row, or a body that does not fit its shape, closes the connection without an
//! answer, as in Kafka. Handlers translate and leave decisions to the domain; they never import each other.

pub mod acl_authorizer;
mod acl_views;
mod admin_log;
pub mod alterations;
pub mod audit_limit;
pub mod authentication;
pub mod authorizer;
pub mod broker_peers;
pub mod config_changes;
pub mod config_views;
pub mod context;
pub mod deadlines;
mod delegation_tokens;
mod denials;
pub mod dispatch;
pub mod endpoints;
pub mod features;
pub mod fetch_body;
pub mod fetch_session;
pub mod forward;
mod forwarded_alterations;
pub mod handlers;
pub mod hosting;
pub mod internal_topics;
pub mod leader_offsets;
pub mod loggers;
pub mod offset_commits;
pub mod offset_lookups;
pub mod operations;
pub mod principal;
mod produce_response;
pub mod producer_ids;
pub mod quotas;
pub mod redirects;
mod settings_check;
pub mod share;
mod share_offsets;
pub mod stats;
pub mod streams_messages;
mod streams_topics;
pub mod table;
pub mod telemetry;
pub mod throttling;
pub mod topic_pages;
pub mod topic_views;
pub mod topics_in_creation;
pub mod transactions;
pub mod translate;

use ottla_base::env::BoxFuture;

pub use context::{Connection, Context, ServiceParts, Services};
pub use features::{SupportedFeature, supported_features};
pub use ottla_wire::reply::Body;
pub use settings_check::check_settings;
pub use table::{apis, apis_markdown};

/// What a handler returns. What must keep the order of the connection was done before it returned.
pub enum Reply<R> {
    /// The answer.
    Now(R),
    /// The answer, later: requests behind this one are handled meanwhile, but answered after it.
    Later(BoxFuture<'static, R>),
    /// No answer is expected (Produce with acks=0).
    Silent,
    /// Closes the connection, to signal an error to a client that expects no answer.
    Close,
}
