//! The topic policies that are in effect in a metadata image. The controller enforces them for all changes to the
//! metadata, and a partition leader for DeleteRecords.
//!
//! Invariants: without policies, nothing is parsed or allocated. Internal topics are exempt. A stored value that does
//! not parse rejects every change to the other topics: it never counts as "no policies".

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::topic_policies::{InvalidPolicy, TOPIC_POLICIES, TopicPolicies, TopicPolicyInput};
use ottla_config::{Config, Sources};
use ottla_image::ClusterImage;
use ottla_image::settings::{ResourceKind, SettingMap};

/// The maximum length of an error message. A message quotes user-supplied values, and must still fit into a response.
const MESSAGE_CHARS_MAX: usize = 2000;

/// Parses the policies again only when the dynamic broker settings have changed.
#[derive(Default)]
pub(crate) struct PolicyCache {
    /// The static settings of this node. If they were not provided, the defaults apply.
    config: OnceLock<Arc<Config>>,
    latest: Mutex<Option<Arc<ActivePolicies>>>,
}

/// The policies, with the broker settings from which topics inherit.
pub struct ActivePolicies {
    /// The dynamic settings of the cluster and of this node, which the other fields are derived from.
    dynamic: [Arc<SettingMap>; 2],
    config: Config,
    policies: Result<TopicPolicies, InvalidPolicy>,
}

impl PolicyCache {
    /// Must be called before the node serves requests. Later calls have no effect.
    pub(crate) fn configure(&self, config: Arc<Config>) {
        self.config.get_or_init(|| config);
    }

    /// `None` if the setting is empty.
    pub(crate) fn active(&self, image: &ClusterImage) -> Option<Arc<ActivePolicies>> {
        let cluster = image.settings.of(ResourceKind::Broker, "");
        if self.text(&cluster).trim().is_empty() {
            return None;
        }
        let config = self.config.get_or_init(default_config);
        let dynamic = [cluster, image.settings.of(ResourceKind::Broker, &config.broker().node_id.to_string())];
        let mut latest = self.latest.lock();
        if latest.as_ref().is_none_or(|active| active.dynamic != dynamic) {
            let policies = TopicPolicies::parse(self.text(&dynamic[0]));
            let config = config.with_dynamic(&dynamic[0], &dynamic[1]);
            *latest = Some(Arc::new(ActivePolicies { dynamic, config, policies }));
        }
        latest.clone()
    }

    /// The value of the setting in a cluster that has these dynamic settings.
    pub(crate) fn text<'a>(&'a self, cluster: &'a SettingMap) -> &'a str {
        match cluster.get(TOPIC_POLICIES) {
            Some(text) => text.as_str(),
            None => self.config.get().and_then(|config| config.text(TOPIC_POLICIES)).unwrap_or_default(),
        }
    }
}

impl ActivePolicies {
    /// False if no change to this topic can be rejected.
    pub fn applies_to(&self, topic: &str) -> bool {
        let is_unmatched = self.policies.as_ref().is_ok_and(|policies| policies.matching(topic).is_empty());
        !is_unmatched && !self.config.is_own_topic(topic)
    }

    /// Rejects deleting a protected topic, or records from it. The schema registry's topic can be protected too.
    pub fn check_deletion(&self, topic: &str) -> Result<(), ApiError> {
        let Some(policy) = self.parsed()?.protecting_policy(topic) else { return Ok(()) };
        Err(policy_violation(&format!(
            "Topic {topic} has deletion protection from policy {}. To delete the topic or its records, first exclude \
             it from that policy.",
            policy.name
        )))
    }

    /// Rejects a change that introduces or worsens a policy violation. The outlines hold the topic's own settings; a
    /// new topic has no `before`.
    pub(crate) fn check_change(
        &self,
        topic: &str,
        before: Option<TopicPolicyInput>,
        after: TopicPolicyInput,
    ) -> Result<(), ApiError> {
        if !self.applies_to(topic) {
            return Ok(());
        }
        let before = before.map(|outline| outline.with_defaults(&self.config));
        let violations = self.parsed()?.violations(topic, before.as_ref(), &after.with_defaults(&self.config));
        let sentences: Vec<String> = violations.iter().map(|it| format!("Topic {topic} would violate {it}.")).collect();
        if sentences.is_empty() { Ok(()) } else { Err(policy_violation(&sentences.join(" "))) }
    }

    fn parsed(&self) -> Result<&TopicPolicies, ApiError> {
        self.policies.as_ref().map_err(|why| {
            policy_violation(&format!("Topics cannot be changed until the stored topic policies are corrected. {why}"))
        })
    }
}

/// `POLICY_VIOLATION` with a message of bounded length.
pub(crate) fn policy_violation(message: &str) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, truncate_message(message))
}

/// Returns the message, truncated if it is too long for a response.
pub(crate) fn truncate_message(message: &str) -> String {
    match message.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &message[..end]),
        None => message.to_owned(),
    }
}

fn default_config() -> Arc<Config> {
    Arc::new(Config::load(Sources::default()).expect("the default settings are valid").config)
}
