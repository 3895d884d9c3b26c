//! Whether the topic that a header names may be used with the operator's permissions.
//!
//! Every writer of a dead-letter topic can set its headers. So a topic that the operator has not named is used only if
//! each of these writers has that access to it too. Internal topics are never used.

use std::collections::{BTreeMap, BTreeSet};

use super::TOPICS_MAX;
use super::plan::RedrivePlan;
use ottla_base::error::ErrorCode;
use ottla_client::{ClientError, ConfigResource, KafkaClient, is_retriable};
use ottla_security::acl::{AclFilter, AclRule, EVERYBODY, NameMatch, Operation, Permission, ResourceType, WILDCARD};

const INTERNAL_PREFIXES: [&str; 3] = ["__", "_schemas", "_confluent"];

/// What a run does with the topic in a header.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OriginUse {
    /// It writes the key and the value of the dead letter there.
    Destination,
    /// It writes a record of that topic to it again.
    Repetition,
    /// It copies the original record from there to another topic.
    Source,
}

/// Why a topic must not be used.
#[derive(Clone)]
pub(super) struct OriginObjection {
    pub why: String,
    /// It does not hold for a dead letter that is a copy of the record which its headers name.
    pub allows_copies: bool,
}

/// The verdicts of one run.
#[derive(Default)]
pub(super) struct TrustedOrigins {
    verdicts: BTreeMap<(String, OriginUse), Option<OriginObjection>>,
    /// Of one broker; empty if the operator may not see them.
    settings: Option<BTreeMap<String, String>>,
}

impl TrustedOrigins {
    /// Why `topic` must not be used so.
    pub async fn objection(
        &mut self,
        client: &KafkaClient,
        plan: &RedrivePlan,
        (topic, usage): (&str, OriginUse),
    ) -> Result<Option<OriginObjection>, String> {
        let settings = match &self.settings {
            Some(settings) => settings,
            None => self.settings.insert(broker_settings(client).await?),
        };
        let is = |key: &str, value: &str| settings.get(key).is_some_and(|it| it == value);
        if INTERNAL_PREFIXES.iter().any(|prefix| topic.starts_with(prefix)) || is("ottla.registry.topic", topic) {
            let why = format!("their headers name the internal topic {topic}");
            return Ok(Some(OriginObjection { why, allows_copies: false }));
        } else if plan.filter.origins.iter().any(|named| named == topic) {
            return Ok(None);
        } else if let Some(known) = self.verdicts.get(&(topic.to_owned(), usage)) {
            return Ok(known.clone());
        }
        let reason = match rules_of(client, &plan.topic).await {
            Ok(of_letters) => {
                let mut rules = [of_letters, rules_of(client, topic).await?];
                if is("allow.everyone.if.no.acl.found", "true") {
                    rules.iter_mut().filter(|it| it.is_empty()).for_each(|it| it.push(open_to_everyone()));
                }
                let writer = stranger(&rules[0], &rules[1], usage);
                let lack = match usage {
                    OriginUse::Destination => format!("not to {topic}, which does not have these records"),
                    _ => format!("has no access to {topic}"),
                };
                writer.map(|writer| format!("{writer} can write to {}, but {lack}", plan.topic))
            }
            Err(error) if error.code() == ErrorCode::SecurityDisabled => None,
            // Without Describe on the cluster the operator is no administrator, and writes only where permitted.
            Err(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
                (usage == OriginUse::Source).then(|| format!("the ACLs of {topic} cannot be checked"))
            }
            Err(error) => return Err(error.into()),
        };
        let objection = reason.map(|why| OriginObjection {
            why: format!("their headers may be forged: {why}. Confirm it with --from {topic}"),
            allows_copies: usage == OriginUse::Destination,
        });
        if self.verdicts.len() < TOPICS_MAX {
            self.verdicts.insert((topic.to_owned(), usage), objection.clone());
        }
        Ok(objection)
    }
}

async fn broker_settings(client: &KafkaClient) -> Result<BTreeMap<String, String>, ClientError> {
    let Some(broker) = client.describe_cluster().await?.brokers.pop() else { return Ok(BTreeMap::new()) };
    let settings = match client.describe_configs(&ConfigResource::Broker(broker.id)).await {
        Err(error) if !is_retriable(error.code()) => None,
        described => described?,
    };
    Ok(settings.into_iter().flatten().filter_map(|it| Some((it.effective.name, it.effective.value?))).collect())
}

fn open_to_everyone() -> AclRule {
    let (principal, host) = (EVERYBODY.into(), WILDCARD.into());
    AclRule { principal, host, operation: Operation::All, permission: Permission::Allow }
}

async fn rules_of(client: &KafkaClient, topic: &str) -> Result<Vec<AclRule>, ClientError> {
    let (resource_type, name) = (Some(ResourceType::Topic), Some(topic.to_owned()));
    let filter = AclFilter { resource_type, name, name_match: NameMatch::Applies, ..AclFilter::ALL };
    Ok(client.describe_acls(&filter).await?.into_iter().map(|acl| acl.rule).collect())
}

/// A principal that can write dead letters, and would gain access to their origin by that. A consumer of a topic can
/// have any of its records delivered again, so Read is enough for a repetition.
fn stranger(of_letters: &[AclRule], of_origin: &[AclRule], usage: OriginUse) -> Option<String> {
    let has = |rules: &[AclRule], principal: &str, operation| {
        let about = rules.iter().filter(|rule| [principal, EVERYBODY].contains(&rule.principal.as_str()));
        let permissions = about.filter(|rule| rule.operation.implies(operation)).map(|rule| rule.permission);
        BTreeSet::from_iter(permissions) == BTreeSet::from([Permission::Allow])
    };
    let has_access = |principal: &str| {
        usage != OriginUse::Destination && has(of_origin, principal, Operation::Read)
            || usage != OriginUse::Source && has(of_origin, principal, Operation::Write)
    };
    // A principal that writes through the wildcard may be denied the origin by name.
    let mut principals = of_letters.iter().chain(of_origin).map(|rule| rule.principal.as_str());
    let may_write = |principal: &str| {
        let mut allowing = of_letters.iter().filter(|rule| rule.permission == Permission::Allow);
        allowing.any(|it| it.operation.implies(Operation::Write) && [principal, EVERYBODY].contains(&&*it.principal))
    };
    principals.find(|principal| may_write(principal) && !has_access(principal)).map(str::to_owned)
}
