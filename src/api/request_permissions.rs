//! The permissions of one request, derived from its principal and the requirements in its API's row.

use std::sync::Arc;

use kafka_protocol::messages::DescribeDelegationTokenRequest;
use kafka_protocol::protocol::Request;

use crate::authorizer::{Access, Operation, Permissions, ResourceType};
use crate::context::Context;
use crate::refusals::acls::denied;
use crate::table;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::TopicId;
use ottla_broker::authorizer::Requester;

impl Context {
    /// Returns the authorization checks for this request. Returns `None`, which allows everything, if there is neither
    /// an authorizer nor an injected fault.
    pub fn access(&self) -> Option<Access> {
        if self.services.authorizer.get().is_none() && self.fault.is_none() {
            return None;
        }
        let host = self.connection.peer.ip().to_canonical();
        let api = table::find(self.request.api_key);
        let request = api.map_or("", |api| api.name);
        Some(Access {
            services: Arc::clone(&self.services),
            connection: Arc::clone(&self.connection),
            client_id: Arc::clone(&self.request.client_id),
            requester: Requester { principal: Arc::clone(&self.principal), host, request },
            requirements: api.map_or(&[], |api| api.requirements),
            image: self.services.metadata.image(),
            version: self.request.version,
            to_controller: self.connection.controller,
            is_audited: true,
            fault: self.fault.clone(),
            // The list of delegation tokens is only ever filtered, so its denials are not recorded.
            records_refusals: !self.connection.forwarded && self.request.api_key != DescribeDelegationTokenRequest::KEY,
        })
    }

    /// Returns the error of an injected fault if it is one of `codes`, which are the errors that the response reports
    /// at the top level rather than per topic.
    pub(crate) fn fault_among(&self, codes: &[ErrorCode]) -> Option<ErrorCode> {
        self.fault.as_ref()?.check_for(None, |code| codes.contains(&code)).err()
    }

    /// Like [`Context::access`], for handlers that check many resources.
    pub fn rights(&self) -> Permissions {
        Permissions(self.access())
    }

    /// True if the client may perform `operation` on a resource. This check only determines what a response shows, so a
    /// denial is neither logged nor recorded as a refusal.
    pub fn may(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.access().is_none_or(|access| access.may(operation, resource_type, name))
    }

    /// Rejects a request that lacks a permission. The denial is logged and recorded as a refusal.
    pub(crate) fn require(&self, needed: Operation, resource_type: ResourceType, name: &str) -> Result<(), ApiError> {
        if self.access().is_none_or(|access| access.allows(needed.on(resource_type), name)) {
            return Ok(());
        }
        let noun = format!("{resource_type:?}").to_lowercase();
        Err(ApiError::new(denied(resource_type), format!("{needed:?} permission on the {noun} is required")))
    }

    /// Returns a function that checks whether the client may read a fetched partition. Consecutive partitions of the
    /// same topic are checked once. A follower needs the permission to act as a broker; without it, it gets the same
    /// error as a consumer.
    pub fn fetch_rights(&self, is_follower: bool) -> impl FnMut(&str, TopicId) -> Result<(), ErrorCode> + use<> {
        let access = self.access();
        let mut last: Option<(String, TopicId, Result<(), ErrorCode>)> = None;
        move |topic, id| {
            let Some(access) = &access else { return Ok(()) };
            if let Some((known, known_id, response)) = &last
                && (is_follower || known == topic && *known_id == id)
            {
                return *response;
            }
            let response = match is_follower {
                true => access.cluster().map_err(|_| ErrorCode::TopicAuthorizationFailed),
                false => access.check_produce_or_fetch(topic, id),
            };
            last = Some((topic.to_owned(), id, response));
            response
        }
    }
}
