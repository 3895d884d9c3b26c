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
//! answer, as in Kafka. Handlers translate and leave state and tasks to the engines of [`ottla_broker`]; they never
//! import each other.

mod acl_views;
mod admin;
pub mod alterations;
pub mod authentication;
pub mod authorizer;
mod broker_envelope;
mod client_tracking;
pub mod config_changes;
pub mod config_views;
pub mod context;
mod delegation_tokens;
mod denials;
mod departures;
pub mod dispatch;
pub mod faults;
pub mod features;
pub mod fetch_body;
mod fetch_gaps;
pub mod forward;
mod forwarded_alterations;
mod gated_requests;
mod group_descriptions;
pub mod handlers;
mod in_process;
mod list_costs;
mod mirror_desk;
mod new_state;
mod node_reporter;
pub mod offset_commits;
pub mod operations;
mod order_archive;
mod order_facts;
mod produce_response;
pub mod redirects;
mod refusals;
mod reply;
mod request_rights;
mod sasl_session;
mod schema_check;
mod settings_check;
pub mod share;
pub mod stats;
pub mod streams_messages;
mod streams_topics;
pub mod table;
pub mod throttling;
mod tier_survey;
pub mod topic_pages;
pub mod topic_views;
mod transactional_batches;
pub mod translate;

pub use context::{Connection, Context, ServiceParts, Services};
pub use features::{SupportedFeature, supported_features};
pub use in_process::in_process_client;
pub use list_costs::ClusterList;
pub use mirror_desk::MirrorDesk;
pub use order_archive::keep_order_archive;
pub use ottla_wire::reply::Body;
pub use refusals::acls::deny_hidden_topic;
pub use refusals::has_user;
pub use reply::Reply;
pub use settings_check::check_settings;
pub use table::{apis, apis_markdown};
pub use tier_survey::{LedTierTopic, survey_bucket, survey_tier};
pub use transactional_batches::verify_produced;
