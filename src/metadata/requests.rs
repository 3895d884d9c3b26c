//! Requests to the active controller, if that is this node.
//!
//! `NOT_CONTROLLER`: the request had no effect. `REQUEST_TIMED_OUT`: it may have an effect.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::controller::acls::{CreateAcls, DeleteAcls, DeletedAcls};
use crate::controller::client_quotas::{AlterClientQuotas, QuotaAlteration};
use crate::controller::credentials::ScramAlterations;
use crate::controller::directories::{AssignDirectories, DirectoryAssignment};
use crate::controller::elections::{ElectLeaders, PartitionElectionResult};
use crate::controller::features::{FeatureUpdate, UpdateFeatures};
use crate::controller::heartbeats::HeartbeatReply;
use crate::controller::isr::{AlterPartition, AlterPartitionResult, AlterPartitions};
use crate::controller::partition_change::Election;
use crate::controller::partitions::{CreatePartitions, MutationQuota, NewPartitionsSpec};
use crate::controller::producer_ids::AllocateProducerIds;
use crate::controller::queue::not_controller;
use crate::controller::reassignments::{ReassignPartitions, Reassignment};
use crate::controller::registrations::{Registration, UnregisterBroker};
use crate::controller::round::ControllerRequest;
use crate::controller::sessions::{Heartbeat, HeartbeatConnection};
use crate::controller::settings::{AlterConfigs, SettingAlteration};
use crate::controller::tasks::ControllerTasks;
use crate::controller::tokens::{ChangeDelegationToken, CreateDelegationToken, TokenChange};
use crate::controller::topics::{CreateTopics, CreatedTopic, DeleteTopics, NewTopic};
use crate::node::{Metadata, NodeRole};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{BrokerId, PartitionIndex, ProducerId, TopicId};
use ottla_image::tokens::DelegationToken;
use ottla_security::acl::{Acl, AclFilter};

/// An outcome for each item of a request, in their order.
type PerItem<T> = Result<Vec<Result<T, ApiError>>, ApiError>;

impl Metadata {
    /// Makes a request to this node's controller, and waits until what it decided is applied.
    pub async fn request<R: ControllerRequest>(&self, request: R) -> Result<R::Answer, ApiError> {
        match &self.role {
            NodeRole::Controller { tasks, .. } => tasks.requests.request(request).await,
            NodeRole::Observer { .. } => Err(not_controller()),
        }
    }

    /// Creates topics within `quota`. With `validate`, it only reports what would happen.
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        validate: bool,
        quota: MutationQuota,
    ) -> PerItem<CreatedTopic> {
        let topics = topics.into_iter().map(|topic| (topic, self.env.random_uuid())).collect();
        self.request(CreateTopics { topics, seed: self.env.random_u64(), validate, quota }).await
    }

    /// Deletes topics within `quota`.
    pub async fn delete_topics(&self, ids: Vec<TopicId>, quota: MutationQuota) -> PerItem<()> {
        self.request(DeleteTopics { ids, quota }).await
    }

    /// Adds partitions to topics within `quota`.
    pub async fn create_partitions(
        &self,
        additions: Vec<NewPartitionsSpec>,
        validate: bool,
        quota: MutationQuota,
    ) -> PerItem<()> {
        self.request(CreatePartitions { additions, seed: self.env.random_u64(), validate, quota }).await
    }

    /// Alters settings, atomically for each resource.
    pub async fn alter_configs(&self, alterations: Vec<SettingAlteration>, validate: bool) -> PerItem<()> {
        self.request(AlterConfigs { alterations, validate }).await
    }

    /// Alters client quotas, atomically for each entity.
    pub async fn alter_client_quotas(&self, alterations: Vec<QuotaAlteration>, validate: bool) -> PerItem<()> {
        self.request(AlterClientQuotas { alterations, validate }).await
    }

    /// Creates ACLs. It is not an error if one already exists.
    pub async fn create_acls(&self, acls: Vec<Acl>) -> PerItem<()> {
        self.request(CreateAcls { acls }).await
    }

    /// Deletes the ACLs that match the filters, and returns the matches of each filter.
    pub async fn delete_acls(&self, filters: Vec<AclFilter>) -> Result<DeletedAcls, ApiError> {
        self.request(DeleteAcls { filters }).await?
    }

    /// Sets and removes SCRAM credentials, and returns the outcome for each user by name.
    pub async fn alter_scram_credentials(
        &self,
        alterations: ScramAlterations,
    ) -> Result<BTreeMap<String, Result<(), ApiError>>, ApiError> {
        self.request(alterations).await
    }

    /// Issues a delegation token that is valid for at most `lifetime_ms`, and returns its id and the token.
    pub async fn create_delegation_token(
        &self,
        owner: String,
        requester: String,
        renewers: Vec<String>,
        lifetime_ms: i64,
    ) -> Result<(String, DelegationToken), ApiError> {
        let id = self.env.random_uuid().to_string();
        let now_ms = self.env.wall_ms();
        let request = CreateDelegationToken { id: id.clone(), owner, requester, renewers, lifetime_ms, now_ms };
        Ok((id, self.request(request).await??))
    }

    /// Changes a delegation token's expiry time on behalf of `requester`, and returns the new time in milliseconds
    /// since 1970.
    pub async fn change_delegation_token(
        &self,
        id: String,
        requester: String,
        change: TokenChange,
    ) -> Result<i64, ApiError> {
        let now_ms = self.env.wall_ms();
        self.request(ChangeDelegationToken { id, requester, change, now_ms }).await?
    }

    /// Finalizes feature levels: all of them, or none.
    pub async fn update_features(&self, updates: Vec<FeatureUpdate>, validate: bool) -> Result<(), ApiError> {
        self.request(UpdateFeatures { updates, validate }).await?
    }

    /// Elects leaders of these partitions, or of all that need it.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: Option<Vec<(String, PartitionIndex)>>,
    ) -> Result<Vec<PartitionElectionResult>, ApiError> {
        self.request(ElectLeaders { election, partitions }).await
    }

    /// Moves replicas, or cancels moves.
    pub async fn reassign(&self, reassignments: Vec<Reassignment>, factor_may_change: bool) -> PerItem<()> {
        self.request(ReassignPartitions { reassignments, factor_may_change }).await
    }

    /// Removes a broker from the cluster. If it is this broker, which is alive, it registers again immediately under a
    /// new epoch.
    pub async fn unregister_broker(&self, id: BrokerId) -> Result<(), ApiError> {
        let returning = (id == self.registration.id).then(|| (*self.registration).clone());
        self.request(UnregisterBroker { id, returning }).await?
    }

    /// Returns a guard for a connection that carries heartbeats. Dropping it records that the connection has closed.
    pub fn heartbeat_connection(&self, connection: u64) -> HeartbeatConnection {
        self.sessions().watch_connection(connection)
    }

    /// Registers a broker as the active controller, and returns the broker epoch.
    pub async fn on_registration(
        &self,
        registration: Registration,
        cluster_id: Option<String>,
    ) -> Result<i64, ApiError> {
        self.active_tasks()?.register(registration, cluster_id, false).await
    }

    /// Handles a heartbeat as the active controller. `connection` is the connection that it arrived on, or `None` for
    /// the broker in this process.
    pub async fn on_heartbeat(
        &self,
        heartbeat: Heartbeat,
        connection: Option<u64>,
    ) -> Result<HeartbeatReply, ApiError> {
        self.active_tasks()?.heartbeat(heartbeat, connection).await
    }

    /// Changes ISRs as the active controller. The results are in the order of `changes`.
    pub async fn on_alter_partitions(
        &self,
        sender: BrokerId,
        epoch: i64,
        changes: Vec<AlterPartition>,
    ) -> Result<Vec<AlterPartitionResult>, ApiError> {
        self.active_tasks()?.requests.request(AlterPartitions { sender, epoch, changes }).await?
    }

    /// Records the directories of replicas as the active controller. The results are in the order of `assignments`.
    pub async fn on_assign_directories(
        &self,
        broker: BrokerId,
        epoch: i64,
        assignments: Vec<DirectoryAssignment>,
    ) -> Result<Vec<Result<(), ErrorCode>>, ApiError> {
        self.active_tasks()?.requests.request(AssignDirectories { broker, epoch, assignments }).await?
    }

    /// Reserves a block of producer ids as the active controller.
    pub async fn on_allocate_producer_ids(&self, broker: BrokerId, epoch: i64) -> Result<Range<ProducerId>, ApiError> {
        self.active_tasks()?.requests.request(AllocateProducerIds { broker, epoch }).await?
    }

    /// The tasks of this node's controller, if it is active.
    pub(super) fn active_tasks(&self) -> Result<&ControllerTasks, ApiError> {
        match &self.role {
            NodeRole::Controller { tasks, .. } if tasks.requests.is_active() => Ok(tasks),
            _ => Err(not_controller()),
        }
    }
}
