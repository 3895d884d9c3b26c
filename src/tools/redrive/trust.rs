//! Decides whether the topic named in a dead-letter header may be accessed with the operator's permissions.
//!
//! Any writer to a dead-letter topic can set its headers, and so can the writers to a delay topic that delivers to it.
//! A topic that the operator has not named is therefore used only if each of these writers has the same access to it.
//! Internal topics are never used.

use std::collections::{BTreeMap, BTreeSet};

use super::TOPICS_MAX;
use super::plan::RedrivePlan;
use crate::delay_routes::delay_sources;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, PartitionIndex};
use ottla_client::{ClientError, ConfigResource, KafkaClient, is_retriable};
use ottla_security::acl::{AclFilter, AclRule, EVERYBODY, NameMatch, Operation, Permission, ResourceType, WILDCARD};
use ottla_security::roles::{RoleMembership, is_shared_principal, role_of};

const INTERNAL_PREFIXES: [&str; 3] = ["__", "_schemas", "_confluent"];

/// How a run uses the topic named in a header.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OriginUse {
    /// The run writes the dead-letter record's key and value to it.
    Destination,
    /// The run writes one of the topic's own records to it again.
    Repetition,
    /// The run copies the original record from it to another topic.
    Source,
}

/// The topic named in a header, and how a run uses it.
#[derive(Clone, Copy)]
pub(super) struct OriginAccess<'a> {
    pub topic: &'a str,
    pub usage: OriginUse,
}

/// Why a topic must not be used.
#[derive(Clone)]
pub(super) struct OriginDenial {
    pub why: String,
    /// True if the objection does not apply to a dead-letter record that is a copy of the record that its headers refer
    /// to.
    pub allows_copies: bool,
    pub is_writer_untrusted: bool,
}

/// The cached trust decisions of one run.
#[derive(Default)]
pub(super) struct TrustedOrigins {
    decisions: BTreeMap<(String, OriginUse), Option<OriginDenial>>,
    /// For each partition, the offset below which records already existed when an untrusted writer was found: first by
    /// an earlier run, then by this one. That writer may have lost its ACL since.
    pub suspect_before: BTreeMap<PartitionIndex, [Offset; 2]>,
    /// The settings of one broker; empty if the operator may not describe them.
    settings: Option<BTreeMap<String, String>>,
    /// The cached result of [`ingress_topics`].
    ingress_topics: Option<Vec<(String, Vec<AclRule>)>>,
}

impl TrustedOrigins {
    /// Why the dead-letter record at this position must not be given this `access`, if there is a reason.
    pub async fn objection(
        &mut self,
        client: &KafkaClient,
        plan: &RedrivePlan,
        access: OriginAccess<'_>,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<Option<OriginDenial>, String> {
        let OriginAccess { topic, usage } = access;
        let objection = self.check_current_writers(client, plan, access).await?;
        let earlier = self.suspect_before.get(&partition).map_or(0, |[earlier, _]| *earlier);
        let is_suspect = offset < earlier && !plan.filter.origins.iter().any(|named| named == topic);
        let why = "during an earlier redrive, a user without access to the original topic could write to the \
             dead-letter topic. That user may have written these records";
        Ok(objection.or(is_suspect.then(|| forgery_denial(plan, why, topic, usage))))
    }

    async fn check_current_writers(
        &mut self,
        client: &KafkaClient,
        plan: &RedrivePlan,
        access: OriginAccess<'_>,
    ) -> Result<Option<OriginDenial>, String> {
        let OriginAccess { topic, usage } = access;
        let settings = match &self.settings {
            Some(settings) => settings,
            None => self.settings.insert(broker_settings(client).await?),
        };
        let is = |key: &str, value: &str| settings.get(key).is_some_and(|it| it == value);
        if INTERNAL_PREFIXES.iter().any(|prefix| topic.starts_with(prefix)) || is("ottla.registry.topic", topic) {
            let why = format!(
                "the dead-letter headers name {topic} as the original topic, but it is an internal topic, which \
                 redrive cannot read from or write to"
            );
            return Ok(Some(OriginDenial { why, allows_copies: false, is_writer_untrusted: false }));
        } else if plan.filter.origins.iter().any(|named| named == topic) {
            return Ok(None);
        } else if let Some(known) = self.decisions.get(&(topic.to_owned(), usage)) {
            return Ok(known.clone());
        }
        let is_open = is("allow.everyone.if.no.acl.found", "true");
        let found = match self.ingress_topics.take() {
            Some(known) => Ok(known),
            None => Box::pin(ingress_topics(client, &plan.topic)).await,
        };
        let reason = match found {
            Ok(found) => {
                Box::pin(find_untrusted_writer(client, self.ingress_topics.insert(found), access, is_open)).await?
            }
            Err(error) if error.code() == ErrorCode::SecurityDisabled => None,
            // Without Describe on the cluster, the operator is not an administrator, and can write only where
            // permitted.
            Err(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
                (usage == OriginUse::Source).then(|| format!("the ACLs of {topic} cannot be checked"))
            }
            Err(error) => return Err(error.into()),
        };
        let objection = reason.map(|why| forgery_denial(plan, &why, topic, usage));
        if self.decisions.len() < TOPICS_MAX {
            self.decisions.insert((topic.to_owned(), usage), objection.clone());
        }
        Ok(objection)
    }
}

/// The dead-letter topic, followed by the topics through which records can reach it, each with its ACLs.
async fn ingress_topics(client: &KafkaClient, topic: &str) -> Result<Vec<(String, Vec<AclRule>)>, ClientError> {
    let mut ingress_topics = vec![(topic.to_owned(), rules_of(client, topic).await?)];
    for source in delay_sources(client, topic).await? {
        let rules = rules_of(client, &source).await?;
        ingress_topics.push((source, rules));
    }
    Ok(ingress_topics)
}

/// Finds a writer to one of the `ingress_topics` that lacks this access to `topic`. With `is_open`, a resource without
/// ACLs is open to everyone.
async fn find_untrusted_writer(
    client: &KafkaClient,
    ingress_topics: &[(String, Vec<AclRule>)],
    OriginAccess { topic, usage }: OriginAccess<'_>,
    is_open: bool,
) -> Result<Option<String>, ClientError> {
    let of_origin = rules_of(client, topic).await?;
    for (entrance, of_letters) in ingress_topics {
        let mut rules = [of_letters.clone(), of_origin.clone()];
        rules.iter_mut().filter(|it| is_open && it.is_empty()).for_each(|it| it.push(open_to_everyone()));
        let has_roles = rules.iter().flatten().any(|rule| role_of(&rule.principal).is_some());
        let roles = if has_roles { memberships(client).await? } else { Vec::new() };
        let Some(writer) = untrusted_principal(&rules, &roles, usage) else { continue };
        let lack = match usage {
            OriginUse::Destination => {
                format!("has no Write permission on {topic}, and these records were not found in that topic")
            }
            _ => format!("has no access to {topic}"),
        };
        return Ok(Some(format!("{writer} can write to {entrance}, but {lack}")));
    }
    Ok(None)
}

fn forgery_denial(plan: &RedrivePlan, why: &str, topic: &str, usage: OriginUse) -> OriginDenial {
    let place = if plan.is_from_console { "in the Source topic field:" } else { "with --from" };
    let why = format!(
        "cannot verify the dead-letter headers: {why}. If you trust these records, specify their original topic \
         {place} {topic}"
    );
    OriginDenial { why, allows_copies: usage == OriginUse::Destination, is_writer_untrusted: true }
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
    let principal = EVERYBODY.into();
    let host = WILDCARD.into();
    AclRule { principal, host, operation: Operation::All, permission: Permission::Allow }
}

async fn rules_of(client: &KafkaClient, topic: &str) -> Result<Vec<AclRule>, ClientError> {
    let resource_type = Some(ResourceType::Topic);
    let name = Some(topic.to_owned());
    let filter = AclFilter { resource_type, name, name_match: NameMatch::Applies, ..AclFilter::ALL };
    Ok(client.describe_acls(&filter).await?.into_iter().map(|acl| acl.rule).collect())
}

async fn memberships(client: &KafkaClient) -> Result<Vec<RoleMembership>, ClientError> {
    let filter = AclFilter { resource_type: Some(ResourceType::User), ..AclFilter::ALL };
    let acls = match client.describe_acls(&filter).await {
        // Older Kafka versions do not have this resource type.
        Err(error) if [ErrorCode::UnsupportedVersion, ErrorCode::InvalidRequest].contains(&error.code()) => Vec::new(),
        acls => acls?,
    };
    Ok(acls.iter().filter_map(|acl| RoleMembership::of_acl(&acl.pattern, &acl.rule)).collect())
}

/// Finds a principal that can write dead-letter records, and could use that to gain access to their original topic. A
/// consumer of a topic can have any of its records redelivered, so Read is enough for a repetition.
fn untrusted_principal(
    [of_letters, of_origin]: &[Vec<AclRule>; 2],
    roles: &[RoleMembership],
    usage: OriginUse,
) -> Option<String> {
    let permissions = |rules: &[AclRule], principal: &str, operation| {
        let has_role = |role: &str| roles.iter().any(|it| it.role == role && it.member == principal);
        let applies = |of: &str| [principal, EVERYBODY].contains(&of) || role_of(of).is_some_and(has_role);
        let about = rules.iter().filter(|rule| applies(&rule.principal) && rule.operation.implies(operation));
        BTreeSet::from_iter(about.map(|rule| rule.permission))
    };
    let useful = [(Operation::Read, OriginUse::Destination), (Operation::Write, OriginUse::Source)];
    let useful = || useful.into_iter().filter(|(_, useless)| usage != *useless).map(|(operation, _)| operation);
    let named = of_letters.iter().chain(of_origin).map(|rule| rule.principal.as_str());
    let named = named.filter(|it| role_of(it).is_none()).chain(roles.iter().map(|it| it.member.as_str()));
    let principals = BTreeSet::from_iter(named);
    let may_write =
        |principal: &&str| permissions(of_letters, principal, Operation::Write).contains(&Permission::Allow);
    let writers = Vec::from_iter(principals.iter().copied().filter(may_write));
    let is_allowed = |principal, operation| permissions(of_origin, principal, operation) == [Permission::Allow].into();
    let direct = writers.iter().find(|writer| !useful().any(|operation| is_allowed(writer, operation)));
    // Group membership is known only from tokens, so a group may contain any user, and a user may be in any group.
    let is_denied = |principal: &&&str| {
        let may_overlap = writers.iter().any(|writer| is_shared_principal(writer) || is_shared_principal(principal));
        may_overlap
            && useful().any(|operation| permissions(of_origin, principal, operation).contains(&Permission::Deny))
    };
    direct.or_else(|| principals.iter().find(is_denied)).map(|principal| (*principal).to_owned())
}

/// The consumer group whose offsets record how far a dead-letter topic had an untrusted writer.
pub(super) fn untrusted_marker_group(topic: &str) -> String {
    format!("redrive-{topic}.suspect")
}
