//! Kafka request handling: the table of supported APIs, dispatch, and one handler file per API in `handlers`. `admin`
//! serves Ottla's admin API.
//!
//! A request is processed in these steps:
//! 1. `network::connection` reads a complete frame and awaits [`dispatch::dispatch`].
//! 2. The header is decoded and its API key is looked up in [`table`], which must support the request's version.
//! 3. `wire::guard` validates the lengths in the body, and the protocol crate decodes it. Record bytes are not copied.
//! 4. Resources that the client is not authorized to use are removed and denied ([`authorizer`], `denials`).
//! 5. The handler runs. Any work that must follow the connection's request order is complete when it returns.
//! 6. The handler's [`Reply`] holds the response, or a future that completes while later requests are handled.
//! 7. The response is encoded, and a client that exceeds a quota is throttled ([`throttling`]). The connection writes
//!    responses in request order.
//!
//! Invariants:
//! * As in Kafka, an unsupported API key or version, or a malformed body, closes the connection without a response.
//! * Handlers only translate requests and responses. State and background tasks belong to the engines of
//!   [`ottla_broker`].
//! * Handlers never import each other.
//!
//! Test suites in `compat-tests`: `java`, `python-confluent`, `franz-go`, `feature-gate`, `tools`, `kafka-tests`,
//! `http-limits`.

mod acl_views;
mod admin;
pub mod alterations;
pub mod authentication;
pub mod authorizer;
mod auto_creation;
mod broker_envelope;
mod client_tracking;
pub mod config_changes;
pub mod config_views;
pub mod context;
mod delay_topics;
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
mod job_archive;
mod job_details;
mod list_costs;
mod mirror_desk;
mod new_state;
mod node_reporter;
pub mod offset_commits;
pub mod operations;
mod produce_response;
pub mod redirects;
mod refusals;
mod reply;
mod request_permissions;
mod sasl_session;
mod schema_check;
mod sent_batch;
mod sequence_gaps;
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
pub use delay_topics::{DELAY_SERVICE, delayed_partitions, set_delay_reporter};
pub use features::{SupportedFeature, supported_features};
pub use in_process::in_process_client;
pub use job_archive::run_job_archiver;
pub use list_costs::ClusterList;
pub use mirror_desk::MirrorControl;
pub use ottla_wire::reply::Body;
pub use refusals::acls::deny_hidden_topic;
pub use refusals::has_user;
pub use reply::Reply;
pub use settings_check::check_settings;
pub use table::{apis, apis_markdown};
pub use tier_survey::{LeaderTierTopic, summarize_bucket, summarize_tier};
pub use transactional_batches::verify_produced;
