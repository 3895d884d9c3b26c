//! Authorization: the operations that each API requires, and the authorizer that allows or denies them.
//!
//! The rows of [`crate::table`] define which operation an API requires on which resources. [`Access::check`] is the
//! only place that reads these rows and queries the authorizer. It is called before a handler runs, for every resource
//! that a request names (`api::denials`). Resources that only the handler can determine, such as all topics or the
//! partitions of a fetch session, are checked by the handler with [`crate::Context::rights`].
//!
//! Invariants: without an authorizer everything is allowed. An API is denied access to anything that its row does not
//! list. A denial of something that the client explicitly requested is recorded as a refusal; a denial that only
//! filters a list is not.

use std::sync::Arc;

use crate::context::{Connection, Services};
use crate::faults::FaultTarget;
use crate::refusals::acls::{DeniedClient, denied};
use ottla_base::error::ErrorCode;
use ottla_base::ids::JOB_ARCHIVE_TOPIC;
use ottla_base::ids::TopicId;
use ottla_broker::authorizer::{AuthorizationAction, Requester};
use ottla_metadata::ClusterImage;
pub use ottla_security::acl::{AclRequirement, CLUSTER_NAME, Operation, ResourceType};

/// Performs the authorization checks for one request.
#[derive(Clone)]
pub struct Access {
    pub(super) services: Arc<Services>,
    pub(super) connection: Arc<Connection>,
    pub(super) client_id: Arc<str>,
    pub(super) requester: Requester,
    pub(super) requirements: &'static [AclRequirement],
    pub(super) image: Arc<ClusterImage>,
    /// The version of the request.
    pub version: i16,
    /// True if the request arrived on a controller listener.
    pub to_controller: bool,
    pub(super) is_audited: bool,
    pub(super) records_refusals: bool,
    pub(super) fault: Option<Arc<FaultTarget>>,
}

/// How a request refers to a resource.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResourceReference {
    Named,
    /// The request identifies a topic by its ID.
    ById,
    /// The check only determines what the response shows.
    Listed,
}

impl Access {
    /// Checks that the requester has the permission that the API requires on a resource. A denial returns the same
    /// error code as in Kafka.
    pub fn check(&self, resource_type: ResourceType, name: &str) -> Result<(), ErrorCode> {
        self.check_fault((resource_type == ResourceType::Topic).then_some(name))?;
        self.meets(resource_type, name, ResourceReference::Named).then_some(()).ok_or(denied(resource_type))
    }

    /// Fails the request, or its part for `topic`, with the error of an injected fault.
    pub(crate) fn check_fault(&self, topic: Option<&str>) -> Result<(), ErrorCode> {
        self.fault.as_ref().map_or(Ok(()), |fault| fault.check(topic))
    }

    /// Disables auditing and refusal recording, for a dry run whose only effect is to trigger the request's injected
    /// faults.
    pub(crate) fn for_faults_only(self) -> Access {
        Access { is_audited: false, records_refusals: false, ..self }
    }

    /// Returns the same permissions for filtering a list whose entries the client did not name. A denial is logged, but
    /// not recorded as a refusal.
    pub(crate) fn filtering(&self) -> Access {
        Access { records_refusals: false, fault: None, ..self.clone() }
    }

    /// Returns the same permissions without auditing, for a request that the controller has already authorized and
    /// logged.
    pub(crate) fn unaudited(self) -> Access {
        Access { is_audited: false, ..self }
    }

    /// True if the requester has the `required` permission on the resource called `name`.
    pub fn allows(&self, required: AclRequirement, name: &str) -> bool {
        self.decide(required, name, ResourceReference::Named)
    }

    /// As [`Access::allows`], for a topic that the request has named by its id.
    pub(crate) fn allows_resolved(&self, operation: Operation, topic: &str) -> bool {
        self.decide(operation.on(ResourceType::Topic), topic, ResourceReference::ById)
    }

    /// Like [`Access::check`], but for deciding what a response shows.
    pub fn may_see(&self, resource_type: ResourceType, name: &str) -> bool {
        self.meets(resource_type, name, ResourceReference::Listed)
    }

    /// True if the requester may perform `operation`, regardless of what the API requires. The check is not audited.
    pub fn may(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.decide(operation.on(resource_type), name, ResourceReference::Listed)
    }

    /// True if the requester has the permission that the API requires on a resource of this type.
    fn meets(&self, resource_type: ResourceType, name: &str, concern: ResourceReference) -> bool {
        let required = self.requirements.iter().find(|required| required.resource_type == resource_type);
        required.is_some_and(|required| self.decide(*required, name, concern))
    }

    fn decide(&self, required: AclRequirement, name: &str, concern: ResourceReference) -> bool {
        let AclRequirement { operation, resource_type, or_on_cluster } = required;
        if name == JOB_ARCHIVE_TOPIC && resource_type == ResourceType::Topic && !self.may_use_archive(operation) {
            return false;
        }
        let allows = |request| self.services.authorizer.get().is_none_or(|it| it.authorize(&self.requester, request));
        let is_explicit = self.is_audited && concern != ResourceReference::Listed;
        let is_allowed = or_on_cluster.is_some_and(|operation| {
            // As in Kafka, a check against the cluster appears in the audit log only if it succeeds.
            let resource_type = ResourceType::Cluster;
            let request =
                |is_explicit| AuthorizationAction { operation, resource_type, name: CLUSTER_NAME, is_explicit };
            allows(request(false)) && (!is_explicit || allows(request(true)))
        }) || allows(AuthorizationAction { operation, resource_type, name, is_explicit });
        if !is_allowed && self.records_refusals && concern != ResourceReference::Listed {
            self.denied_client().note(required, name, concern == ResourceReference::ById);
        }
        is_allowed
    }

    /// Checks access to the job archive topic. Only brokers may modify it. Only administrators may read it, because its
    /// hashes can confirm a guessed record key.
    fn may_use_archive(&self, operation: Operation) -> bool {
        match operation {
            _ if self.requester.principal.is_service() => true,
            Operation::Read => self.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME),
            _ => matches!(operation, Operation::Describe | Operation::DescribeConfigs),
        }
    }

    fn denied_client(&self) -> DeniedClient<'_> {
        let Access { services, requester, client_id, connection, .. } = self;
        DeniedClient { services, requester, client_id, limit: Some(&connection.explanations) }
    }

    /// Denies a requester that may not produce at all: neither as an idempotent producer, nor to any topic.
    pub fn idempotent_producer(&self) -> Result<(), ErrorCode> {
        self.check_fault(None)?;
        let Some(authorizer) = self.services.authorizer.get() else { return Ok(()) };
        let may_write =
            || authorizer.authorize_by_resource_type(&self.requester, Operation::Write, ResourceType::Topic);
        if self.may_see(ResourceType::Cluster, CLUSTER_NAME) || may_write() {
            return Ok(());
        }
        self.denied_client().record_idempotent_producer();
        Err(denied(ResourceType::Cluster))
    }

    /// True if a cluster node sends this request to a controller on its own behalf.
    pub fn is_node_at_controller(&self) -> bool {
        self.to_controller
            && !self.connection.forwarded
            && self.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub fn cluster(&self) -> Result<(), ErrorCode> {
        self.check(ResourceType::Cluster, CLUSTER_NAME)
    }

    pub fn group(&self, id: &str) -> Result<(), ErrorCode> {
        self.check(ResourceType::Group, id)
    }

    pub fn topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.check(ResourceType::Topic, name)
    }

    /// True if there is a topic of this name.
    pub fn exists(&self, topic: &str) -> bool {
        self.image.topics.by_name(topic).is_some()
    }

    /// Like [`Access::topic`], but looks the topic up by ID unless the ID is zero. An unknown ID is not denied, because
    /// it has its own error code.
    pub fn topic_or_id(&self, name: &str, id: TopicId) -> Result<(), ErrorCode> {
        match self.image.topics.by_id(id) {
            _ if id.is_zero() => self.topic(name),
            Some(topic) => self.check_resolved_topic(&topic.name),
            None => Ok(()),
        }
    }

    /// As [`Access::topic_or_id`] for Produce and Fetch, whose later versions have only IDs.
    pub(crate) fn check_produce_or_fetch(&self, name: &str, id: TopicId) -> Result<(), ErrorCode> {
        const TOPIC_IDS_SINCE: i16 = 13;
        self.topic_or_unknown_id(name, id, self.version >= TOPIC_IDS_SINCE)
    }

    /// As [`Access::topic_or_id`]. In a version that `has_only_ids`, zero is an unknown ID instead of an empty name.
    pub(crate) fn topic_or_unknown_id(&self, name: &str, id: TopicId, has_only_ids: bool) -> Result<(), ErrorCode> {
        match has_only_ids && id.is_zero() && name.is_empty() {
            true => Ok(()),
            false => self.topic_or_id(name, id),
        }
    }

    fn check_resolved_topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.check_fault(Some(name))?;
        self.meets(ResourceType::Topic, name, ResourceReference::ById).then_some(()).ok_or(denied(ResourceType::Topic))
    }
}

/// The permissions of one request. Without an authorizer, everything is allowed.
pub struct Permissions(pub(super) Option<Access>);

impl Permissions {
    /// Checks that the client has the permission that the API requires on a topic.
    pub fn authorize_topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.0.as_ref().map_or(Ok(()), |access| access.topic(name))
    }

    /// As [`Permissions::authorize_topic`], for a topic that the client has named by its id.
    pub fn authorize_found_topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.0.as_ref().map_or(Ok(()), |access| access.check_resolved_topic(name))
    }

    /// True if a response may show this topic to the client.
    pub fn may_see_topic(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|access| access.may_see(ResourceType::Topic, name))
    }

    /// True if the client may trigger the automatic creation of this topic.
    pub fn may_create_topic(&self, name: &str) -> bool {
        const CREATE: AclRequirement = Operation::Create.on(ResourceType::Topic).or_on_cluster(Operation::Create);
        self.may(CREATE, name)
    }

    /// True if the client has the `required` permission on the resource called `name`.
    pub fn may(&self, required: AclRequirement, name: &str) -> bool {
        self.0.as_ref().is_none_or(|access| access.allows(required, name))
    }
}
