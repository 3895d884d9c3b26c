//! Adapters that are compiled into `ottla-api`: the fields and methods that moved from `Services` to its engines.

#![allow(deprecated)]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use crate::context::{Context, Services};
use ottla_base::env::BoxFuture;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{Offset, TopicId, TopicIdPartition};
use ottla_broker::admin_log::AdminLog;
use ottla_broker::legacy::{BrokerPeers, initialize_share_state, leave_share_group};
use ottla_broker::producer_ids::ProducerIds;
use ottla_broker::share::{
    ByTopic, HostedSharePartition, ShareGroups, ShareMemberId, SharePartitionProgress, ShareSettings, ShareStateCall,
};
use ottla_broker::topics_in_creation::InflightTopicCreations;
use ottla_coordinator::ShareCoordinator;
use ottla_coordinator::group::{GroupId, ShareInitialization};
use ottla_metadata::MutationQuota;
use ottla_security::Secret;
use ottla_security::delegation::TokenPasswords;
use ottla_security::listeners::SecuritySettings;

/// Holds the fields, which are initialized on first use.
pub(super) type ServicesSlot = OnceLock<Box<ServicesFields>>;

#[deprecated(note = "use `logins`, `share_state`, `topics` or `transactions` of `Services`")]
pub struct ServicesFields {
    pub security: SecuritySettings,
    pub disguise: Secret,
    pub token_passwords: TokenPasswords,
    pub share_coordinator: ShareCoordinator,
    pub share_coordinators: BrokerPeers,
    pub dead_letter_leaders: BrokerPeers,
    /// Reserves its own blocks from the controller, so its ids never collide with the broker's.
    pub producer_ids: ProducerIds,
    pub topics_in_creation: InflightTopicCreations,
    #[cfg_attr(test, allow(dead_code))]
    share_groups: Arc<ShareGroups>,
}

impl Deref for Services {
    type Target = ServicesFields;

    fn deref(&self) -> &ServicesFields {
        self.legacy.get_or_init(|| {
            let config = self.config.load();
            let token_key = config.broker().delegation_token_secret_key.as_ref().map(|key| key.reveal());
            Box::new(ServicesFields {
                security: self.logins.settings.clone(),
                disguise: self.logins.fake_salt_key.clone(),
                token_passwords: TokenPasswords::new(token_key, self.logins.fake_salt_key.clone()),
                share_coordinator: self.share_state.coordinator.clone(),
                share_coordinators: BrokerPeers::new("ottla-share"),
                dead_letter_leaders: BrokerPeers::new("ottla-dead-letters"),
                producer_ids: ProducerIds::default(),
                topics_in_creation: self.topics.in_creation.clone(),
                share_groups: self.share_groups.clone(),
            })
        })
    }
}

/// Coerces `&Arc<Services>` to the `&Arc<ShareGroups>` that `HostedSharePartition` and `ShareFetch` now take. A
/// coercion cannot be deprecated, so the unit tests are built without it: a handler that relies on it fails there.
#[cfg(not(test))]
impl Deref for ServicesFields {
    type Target = Arc<ShareGroups>;

    fn deref(&self) -> &Arc<ShareGroups> {
        &self.share_groups
    }
}

impl Services {
    #[deprecated(note = "use `topics.ensure_internal_topic`")]
    pub async fn ensure_internal_topic(&self, name: &str) -> Result<(), ErrorCode> {
        self.topics.ensure_internal_topic(name).await
    }

    #[deprecated(note = "use `topics.auto_create`")]
    pub fn auto_create(self: &Arc<Self>, names: &[&str], quota: MutationQuota) {
        self.topics.auto_create(names, quota, AdminLog::default());
    }

    #[deprecated(note = "use `share_groups.settings`")]
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        self.share_groups.settings(group)
    }

    #[deprecated(note = "use `share_groups.share_partition`")]
    pub fn share_partition(
        self: &Arc<Self>,
        group: &Arc<str>,
        id: TopicIdPartition,
        settings: &ShareSettings,
    ) -> Result<Arc<HostedSharePartition>, ErrorCode> {
        self.share_groups.share_partition(group, id, settings)
    }

    #[deprecated(note = "use `share_groups.end_session`")]
    pub fn leave_share_group(self: &Arc<Self>, member: &ShareMemberId) {
        leave_share_group(&self.share_groups, member);
    }

    #[deprecated(note = "use `share_state.ask`")]
    pub async fn ask_share_coordinators<Q: ShareStateCall>(
        &self,
        requested: Vec<Q>,
    ) -> Vec<Result<Q::Answer, ErrorCode>> {
        self.share_state.ask(requested).await
    }

    #[deprecated(note = "use `share_state.coordinate`")]
    pub fn coordinate_share_state<Q: ShareStateCall>(
        &self,
        requested: ByTopic<Result<Q, ErrorCode>>,
    ) -> BoxFuture<'static, ByTopic<Result<Q::Answer, ErrorCode>>> {
        self.share_state.coordinate(requested)
    }

    #[deprecated(note = "use `share_offsets.begin_initialization`")]
    pub async fn initialize_share_state(
        &self,
        initialization: ShareInitialization,
    ) -> Vec<(TopicIdPartition, Result<(), ErrorCode>)> {
        initialize_share_state(&self.share_offsets, initialization).await
    }

    #[deprecated(note = "use `share_offsets.begin_initialization`")]
    pub fn begin_share_initialization(self: &Arc<Self>, initialization: ShareInitialization) {
        self.share_offsets.begin_initialization(initialization);
    }

    #[deprecated(note = "use `share_offsets.progress`")]
    pub async fn share_progress(&self, group: &GroupId, ids: &[TopicIdPartition]) -> Vec<SharePartitionProgress> {
        self.share_offsets.progress(group, ids).await
    }

    #[deprecated(note = "use `share_offsets.set`")]
    pub async fn set_share_offsets(
        &self,
        group: &GroupId,
        offsets: BTreeMap<TopicIdPartition, Offset>,
    ) -> Result<BTreeMap<TopicIdPartition, ErrorCode>, ApiError> {
        self.share_offsets.set(group, offsets).await
    }

    #[deprecated(note = "use `share_offsets.delete`")]
    pub async fn delete_share_offsets(
        &self,
        group: &GroupId,
        topics: Option<BTreeSet<TopicId>>,
    ) -> Result<BTreeMap<TopicId, ErrorCode>, ApiError> {
        self.share_offsets.delete(group, topics).await
    }
}

impl Context {
    #[deprecated(note = "use `take_not_controller`")]
    pub fn take_not_taken(&self) -> bool {
        self.take_not_controller()
    }
}
