//! Authorization: the operations that each API requires, and the authorizer that allows or denies them.
//!
//! The rows of [`crate::table`] say which operation an API requires on which resources. [`Access::check`] is the
//! one place that reads this and asks the [`Authorizer`]. It is asked before a handler runs, for everything that a
//! request names (`api::denials`); for what only a handler finds, such as all topics or the partitions of a fetch
//! session, the handler asks with [`Context::rights`].
//!
//! Invariants: without an authorizer everything is allowed. An API is denied whatever its row does not name.

use std::net::IpAddr;
use std::sync::Arc;

use crate::context::{Connection, Context, Services};
use crate::principal::Principal;
use crate::table;
use ottla_base::error::ErrorCode;
use ottla_base::ids::TopicId;
use ottla_metadata::ClusterImage;
pub use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

impl ResourceType {
    /// The error of a request that is not allowed to use such a resource.
    fn denied(self) -> ErrorCode {
        match self {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => ErrorCode::DelegationTokenAuthorizationFailed,
        }
    }
}

/// An operation that an API requires on every resource of a type that a request names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Requirement {
    pub operation: Operation,
    pub resource_type: ResourceType,
    /// An operation on the cluster that serves instead.
    pub or_on_cluster: Option<Operation>,
}

impl Operation {
    /// Requires this operation on resources of a type.
    pub const fn on(self, resource_type: ResourceType) -> Requirement {
        Requirement { operation: self, resource_type, or_on_cluster: None }
    }
}

impl Requirement {
    /// Takes `operation` on the cluster instead.
    pub const fn or_on_cluster(mut self, operation: Operation) -> Requirement {
        self.or_on_cluster = Some(operation);
        self
    }
}

/// The client that sent a request.
#[derive(Clone, Debug)]
pub struct Requester {
    pub principal: Arc<Principal>,
    pub host: IpAddr,
    /// The name of the API, for the audit log.
    pub request: &'static str,
}

/// What an authorizer is asked.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub operation: Operation,
    pub resource_type: ResourceType,
    pub name: &'a str,
    /// True if the client asked for this very thing. Else the answer only decides what it gets to see, or another
    /// right will do, and the audit log need not know.
    pub is_explicit: bool,
}

/// Allows or denies operations (`org.apache.kafka.server.authorizer.Authorizer`).
pub trait Authorizer: Send + Sync {
    /// True if `requester` may do what `question` says.
    fn authorize(&self, requester: &Requester, question: Question<'_>) -> bool;

    /// True if `requester` may do `operation` on at least one resource of this type, whether or not it exists.
    fn authorize_by_resource_type(&self, requester: &Requester, operation: Operation, resource: ResourceType) -> bool;
}

/// What one request is allowed.
#[derive(Clone)]
pub struct Access {
    authorizer: Arc<dyn Authorizer>,
    requester: Requester,
    requirements: &'static [Requirement],
    image: Arc<ClusterImage>,
    /// The version of the request.
    pub version: i16,
    /// True for a request to a listener of controllers.
    pub to_controller: bool,
    is_forwarded: bool,
}

impl Access {
    /// Refuses a resource with which the requester may not do what the API requires; the error is Kafka's.
    pub fn check(&self, resource_type: ResourceType, name: &str) -> Result<(), ErrorCode> {
        self.meets(resource_type, name, true).then_some(()).ok_or(resource_type.denied())
    }

    /// True if the requester may do what `required` says with the resource called `name`.
    pub fn allows(&self, required: Requirement, name: &str) -> bool {
        self.answer(required, name, true)
    }

    /// As [`Access::check`], to choose what an answer shows.
    pub fn may_see(&self, resource_type: ResourceType, name: &str) -> bool {
        self.meets(resource_type, name, false)
    }

    /// True if the requester may do one operation, whatever the API requires; not for the audit log.
    pub fn may(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.answer(operation.on(resource_type), name, false)
    }

    /// True if the requester may do what the API requires with a resource of this type.
    fn meets(&self, resource_type: ResourceType, name: &str, is_explicit: bool) -> bool {
        let required = self.requirements.iter().find(|required| required.resource_type == resource_type);
        required.is_some_and(|required| self.answer(*required, name, is_explicit))
    }

    fn answer(&self, required: Requirement, name: &str, is_explicit: bool) -> bool {
        let Requirement { operation, resource_type, or_on_cluster } = required;
        let allows = |question| self.authorizer.authorize(&self.requester, question);
        or_on_cluster.is_some_and(|operation| {
            let resource_type = ResourceType::Cluster;
            allows(Question { operation, resource_type, name: CLUSTER_NAME, is_explicit: false })
        }) || allows(Question { operation, resource_type, name, is_explicit })
    }

    /// Refuses a requester that may not produce at all: neither as an idempotent producer, nor to any topic.
    pub fn idempotent_producer(&self) -> Result<(), ErrorCode> {
        let denied = ResourceType::Cluster.denied();
        let may_write =
            || self.authorizer.authorize_by_resource_type(&self.requester, Operation::Write, ResourceType::Topic);
        (self.may_see(ResourceType::Cluster, CLUSTER_NAME) || may_write()).then_some(()).ok_or(denied)
    }

    /// True for a node of the cluster that asks a controller for itself.
    pub fn is_node_at_controller(&self) -> bool {
        self.to_controller
            && !self.is_forwarded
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

    /// As [`Access::topic`] for a topic that is named by its id, unless that is zero. An unknown id is not refused: it
    /// has an error of its own.
    pub fn topic_or_id(&self, name: &str, id: TopicId) -> Result<(), ErrorCode> {
        match self.image.topics.by_id(id) {
            _ if id.is_zero() => self.topic(name),
            Some(topic) => self.topic(&topic.name),
            None => Ok(()),
        }
    }
}

impl Context {
    /// What this request is allowed; `None` without an authorizer: everything.
    pub fn access(&self) -> Option<Access> {
        let authorizer = Arc::clone(self.services.authorizer.get()?);
        let host = self.connection.peer.ip().to_canonical();
        let api = table::find(self.request.api_key);
        let request = api.map_or("", |api| api.name);
        Some(Access {
            authorizer,
            requester: Requester { principal: Arc::clone(&self.principal), host, request },
            requirements: api.map_or(&[], |api| api.requirements),
            image: self.services.metadata.image(),
            version: self.request.version,
            to_controller: self.connection.controller,
            is_forwarded: self.connection.forwarded,
        })
    }

    /// As [`Context::access`], for handlers that ask about many resources.
    pub fn rights(&self) -> Rights {
        Rights(self.access())
    }

    /// Says of each fetched partition whether the client may read it. Partitions of one topic that follow each other
    /// are asked about once. A follower needs the right to act as a broker; without it the error is the same.
    pub fn fetch_rights(&self, is_follower: bool) -> impl FnMut(&str, TopicId) -> Result<(), ErrorCode> + use<> {
        let access = self.access();
        let mut last: Option<(String, TopicId, Result<(), ErrorCode>)> = None;
        move |topic, id| {
            let Some(access) = &access else { return Ok(()) };
            if let Some((known, known_id, answer)) = &last
                && (is_follower || known == topic && *known_id == id)
            {
                return *answer;
            }
            let answer = match is_follower {
                true => access.cluster().map_err(|_| ErrorCode::TopicAuthorizationFailed),
                // The handler says what a request without a topic gets.
                false if topic.is_empty() && id.is_zero() => Ok(()),
                false => access.topic_or_id(topic, id),
            };
            last = Some((topic.to_owned(), id, answer));
            answer
        }
    }
}

/// What one request is allowed; without an authorizer everything.
pub struct Rights(pub(super) Option<Access>);

impl Rights {
    /// Refuses a topic with which the client may not do what the API requires.
    pub fn authorize_topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.0.as_ref().map_or(Ok(()), |access| access.topic(name))
    }

    /// True if an answer may show this topic to the client.
    pub fn may_see_topic(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|access| access.may_see(ResourceType::Topic, name))
    }

    /// True if the client may have a topic created by asking for it.
    pub fn may_create_topic(&self, name: &str) -> bool {
        const CREATE: Requirement = Operation::Create.on(ResourceType::Topic).or_on_cluster(Operation::Create);
        self.may(CREATE, name)
    }

    /// True if the client may do what `required` says with the resource called `name`.
    pub fn may(&self, required: Requirement, name: &str) -> bool {
        self.0.as_ref().is_none_or(|access| access.allows(required, name))
    }
}

impl Services {
    /// True if the client of a connection may act as a node of the cluster.
    pub fn may_act_as_node(&self, connection: &Connection) -> bool {
        let (principal, host) = (connection.principal(), connection.peer.ip().to_canonical());
        let requester = Requester { principal, host, request: "Quorum" };
        let (operation, resource_type) = (Operation::ClusterAction, ResourceType::Cluster);
        let question = Question { operation, resource_type, name: CLUSTER_NAME, is_explicit: true };
        self.authorizer.get().is_none_or(|authorizer| authorizer.authorize(&requester, question))
    }
}
