//! Adds a connection's client to the client registry, and records the resource names in its requests.
//!
//! Invariants: a client is registered on its first request after ApiVersions and authentication. Brokers and their
//! services are not registered.

use std::any::Any;
use std::sync::Arc;

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, EndTxnRequest, HeartbeatRequest,
    InitProducerIdRequest, JoinGroupRequest, ShareGroupHeartbeatRequest,
};

use crate::context::Context;
use crate::streams_messages::StreamsGroupHeartbeatRequest;
use crate::{broker_envelope, table};
use ottla_admin::clients::ClientChannel;
use ottla_admin::framing::ADMIN_SOFTWARE_NAME;
use ottla_broker::diagnostics::clients::{ClientIdentity, RegisteredClient};
use ottla_broker::diagnostics::remedies::{NAME_BYTES_MAX, clipped};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

const SOFTWARE_BYTES_MAX: usize = 64;

/// The client IDs that brokers use for inter-broker requests, besides `broker-N-fetcher`.
const BROKER_CLIENT_IDS: [&str; 5] =
    [broker_envelope::CLIENT_ID, "ottla-dead-letters", "ottla-lag", "ottla-share", "ottla-transactions"];

impl Context {
    /// The entry of this client in the registry, if it has one.
    pub(crate) fn registered(&self) -> Option<&RegisteredClient> {
        self.connection.registered.get()?.as_ref()
    }

    /// Counts this request for its client.
    pub(crate) fn record_request(&self) {
        let api_key = self.request.api_key;
        let slot = &self.connection.registered;
        if api_key != table::API_VERSIONS
            && let Some(client) = slot.get_or_init(|| self.register())
        {
            client.requested(api_key, self.request.version, self.received);
        }
    }

    /// Records the group ID or transactional ID of an authorized request. The request type is resolved at compile time.
    pub(crate) fn record_ids<Q: Any>(&self, request: &Q) {
        macro_rules! note {
            ($resource:ident, $($request:ident => |$it:ident| $name:expr),*) => {
                $(if let Some($it) = (request as &dyn Any).downcast_ref::<$request>()
                    && let Some(client) = self.registered()
                {
                    client.uses(ResourceType::$resource, $name);
                })*
            };
        }
        note!(Group,
            JoinGroupRequest => |it| &it.group_id,
            HeartbeatRequest => |it| &it.group_id,
            ConsumerGroupHeartbeatRequest => |it| &it.group_id,
            ShareGroupHeartbeatRequest => |it| &it.group_id,
            StreamsGroupHeartbeatRequest => |it| &it.group_id
        );
        note!(TransactionalId,
            InitProducerIdRequest => |it| it.transactional_id.as_ref().map_or("", |id| id.as_str()),
            AddPartitionsToTxnRequest => |it| &it.v3_and_below_transactional_id,
            AddOffsetsToTxnRequest => |it| &it.transactional_id,
            EndTxnRequest => |it| &it.transactional_id
        );
    }

    #[cold]
    fn register(&self) -> Option<RegisteredClient> {
        let connection = &self.connection;
        let services = &self.services;
        if connection.controller || self.principal.is_service() || self.is_from_broker() {
            return None;
        }
        let named = connection.client_software.get().map_or(("", ""), |it| (&*it.name, &*it.version));
        let security = services.logins.settings.listeners.get(&*connection.listener);
        let channel = ClientChannel {
            listener: connection.listener.to_string(),
            has_tls: security.is_some_and(|security| security.tls.is_some()),
            sasl_mechanism: connection.sasl.as_ref().and_then(|sasl| Some(sasl.mechanism()?.to_owned())),
        };
        let ((software, version), channel) = match connection.is_in_process {
            true => ((ADMIN_SOFTWARE_NAME, env!("CARGO_PKG_VERSION")), ClientChannel::default()),
            false => (named, channel),
        };
        Some(services.clients.register(ClientIdentity {
            principal: Arc::clone(&self.principal),
            client_id: clipped(&self.request.client_id, NAME_BYTES_MAX),
            software: clipped(software, SOFTWARE_BYTES_MAX),
            software_version: clipped(version, SOFTWARE_BYTES_MAX),
            host: connection.peer.ip().to_canonical(),
            channel,
            since: (self.received, services.env.wall_ms()),
        }))
    }

    /// True if the request has a broker's client ID and permissions, and arrived on the inter-broker listener.
    pub(crate) fn is_from_broker(&self) -> bool {
        let id = &*self.request.client_id;
        (BROKER_CLIENT_IDS.contains(&id) || id.starts_with("broker-") && id.ends_with("-fetcher"))
            && *self.connection.listener == *self.services.config.load().inter_broker_listener()
            && self.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
    }
}
