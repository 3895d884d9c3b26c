//! The authorizer interface: the requester, the action to authorize, and the trait that decides.

use std::net::IpAddr;
use std::sync::Arc;

use crate::principal::Principal;
use ottla_security::acl::{Acl, Operation, ResourceType};

/// The client that sent a request.
#[derive(Clone, Debug)]
pub struct Requester {
    pub principal: Arc<Principal>,
    pub host: IpAddr,
    /// The name of the API, for the audit log.
    pub request: &'static str,
}

/// An action to authorize: an operation on a resource.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizationAction<'a> {
    pub operation: Operation,
    pub resource_type: ResourceType,
    pub name: &'a str,
    /// True if the client requested exactly this action. Otherwise the result only filters what the client sees, or
    /// another permission would suffice, so the audit log can omit it.
    pub is_explicit: bool,
}

/// Allows or denies operations (`org.apache.kafka.server.authorizer.Authorizer`).
pub trait Authorizer: Send + Sync {
    /// True if `requester` may perform the action in `question`.
    fn authorize(&self, requester: &Requester, question: AuthorizationAction<'_>) -> bool;

    /// True if `requester` may do `operation` on at least one resource of this type, whether or not it exists.
    fn authorize_by_resource_type(&self, requester: &Requester, operation: Operation, resource: ResourceType) -> bool;

    /// Every ACL that allows or denies `question` to `requester`, to explain a decision. Nothing is logged.
    fn matching_acls(&self, _requester: &Requester, _question: AuthorizationAction<'_>) -> Vec<Acl> {
        Vec::new()
    }
}
