//! Records a refusal when the authorizer denies something that a client explicitly requested.

use crate::context::Services;
use ottla_base::error::ErrorCode;
use ottla_broker::audit_limit::AuditLimit;
use ottla_broker::authorizer::{AuthorizationAction, Requester};
use ottla_broker::diagnostics::refusals::{RefusalExplanation, RefusalKey};
use ottla_broker::diagnostics::remedies::AclDenial;
use ottla_security::acl::{AclRequirement, CLUSTER_NAME, Operation, ResourceType};

/// A client whose request was denied.
pub(crate) struct DeniedClient<'a> {
    pub services: &'a Services,
    pub requester: &'a Requester,
    pub client_id: &'a str,
    pub limit: Option<&'a AuditLimit>,
}

/// The error of a request that is not allowed to use a resource of this type.
pub(crate) fn denied(resource_type: ResourceType) -> ErrorCode {
    match resource_type {
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceType::DelegationToken | ResourceType::User => ErrorCode::DelegationTokenAuthorizationFailed,
    }
}

impl Services {
    /// Queries the authorizer for the caller of an HTTP service, and records a refusal if an explicit check is denied.
    pub fn authorize_caller(&self, requester: &Requester, request: AuthorizationAction<'_>) -> bool {
        let is_allowed = self.authorizer.get().is_none_or(|authorizer| authorizer.authorize(requester, request));
        if !is_allowed && request.is_explicit {
            let client = DeniedClient { services: self, requester, client_id: requester.request, limit: None };
            client.note(request.operation.on(request.resource_type), request.name, false);
        }
        is_allowed
    }
}

/// Audits the denial of a topic that the caller of an HTTP service reached through an ID, and whose name it must not
/// learn.
pub fn deny_hidden_topic(services: &Services, requester: &Requester, operation: Operation, name: &str) {
    let request = AuthorizationAction { operation, resource_type: ResourceType::Topic, name, is_explicit: true };
    if services.authorizer.get().is_some_and(|authorizer| !authorizer.authorize(requester, request)) {
        let client = DeniedClient { services, requester, client_id: requester.request, limit: None };
        client.note(operation.on(ResourceType::Topic), name, true);
    }
}

impl DeniedClient<'_> {
    /// Records that `required` was denied on the resource called `name`.
    pub(crate) fn note(&self, required: AclRequirement, name: &str, is_by_id: bool) {
        self.services.refusals.note(self.key(required.resource_type, name), self.limit, || {
            let (reason, remedies) = self.advise(required, name, |denial| (denial.reason(), denial.remedies()));
            RefusalExplanation {
                reason,
                remedies,
                denied: Some((self.requester.clone(), required, name.into())),
                is_by_id,
            }
        });
    }

    /// Records that the client was denied a producer ID. That request names no topic, but an earlier denied request may
    /// have.
    pub(crate) fn record_idempotent_producer(&self) {
        const WRITE: AclRequirement =
            Operation::Write.on(ResourceType::Topic).or_on_cluster(Operation::IdempotentWrite);
        let key = self.key(ResourceType::Cluster, CLUSTER_NAME);
        let refusals = &self.services.refusals;
        refusals.note(key, self.limit, || {
            let principal = &self.requester.principal;
            let reason = format!(
                "No ACL grants {principal} Write permission on any topic, so this principal cannot get a \
                    producer ID"
            );
            let Some(topic) = refusals.denied_topic(&key) else { return reason.into() };
            let remedy = self.advise(WRITE, &topic, |denial| denial.remedy("To allow producing", Operation::Write));
            let denied = Some((self.requester.clone(), WRITE, topic));
            RefusalExplanation { reason, remedies: remedy.into_iter().collect(), denied, is_by_id: false }
        });
    }

    fn key<'a>(&'a self, resource_type: ResourceType, name: &'a str) -> RefusalKey<'a> {
        RefusalKey {
            principal: Some(&self.requester.principal),
            client_id: self.client_id,
            host: self.requester.host,
            api: self.requester.request,
            resource: Some((resource_type, name)),
            error: denied(resource_type).name(),
        }
    }

    fn advise<T>(&self, required: AclRequirement, name: &str, read: impl FnOnce(AclDenial<'_>) -> T) -> T {
        let DeniedClient { services, requester, client_id, .. } = *self;
        let AclRequirement { operation, resource_type, .. } = required;
        let matching = &|operation| {
            let request = AuthorizationAction { operation, resource_type, name, is_explicit: false };
            services.authorizer.get().map(|it| it.matching_acls(requester, request)).unwrap_or_default()
        };
        let is_open = services.logins.settings.authorizer.as_ref().is_some_and(|it| it.allows_without_acl);
        let closing_acls = is_open.then(|| services.metadata.image().acls.applying_to(resource_type, name).count());
        read(AclDenial { requester, client_id, operation, resource_type, name, matching, closing_acls })
    }
}
