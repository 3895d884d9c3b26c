//! Copies the ACLs and the quotas of the source.
//!
//! Invariant: the mirror changes and deletes only what it has made itself. It notes that in the metadata before it
//! makes it.

use std::collections::{BTreeMap, BTreeSet};

use super::notices::{Area, Notices};
use crate::link::MirrorLink;
use ottla_base::error::ErrorCode;
use ottla_client::{KafkaClient, QuotaKind, QuotaOwner};
use ottla_facts::mirrors::MirrorNotice;
use ottla_metadata::{MirrorChange, MirroredTopic, mirrored_copies};
use ottla_security::acl::{
    Acl, AclFilter, EVERYBODY, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};

/// The ACLs that one request creates or deletes.
const ACLS_AT_ONCE: usize = 1000;

/// How the notes of the two kinds begin.
const ACL: &str = "StandardAcl";
const QUOTA: &str = "Quota";

pub async fn copy(link: &MirrorLink, local: &KafkaClient) -> Result<(), MirrorNotice> {
    let mut notices = Notices::of(Area::Acls);
    copy_acls(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
    let acls = notices.publish(link);
    let mut notices = Notices::of(Area::Quotas);
    copy_quotas(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
    acls.and(notices.publish(link))
}

async fn copy_acls(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    if link.settings.acls.is_empty() {
        return Ok(());
    }
    let mut wanted = match link.source.describe_acls(&AclFilter::ALL).await {
        Err(why) if why.code() == ErrorCode::SecurityDisabled => return Ok(()),
        described => described.map_err(|why| format!("{why}; acls.exclude=* leaves the ACLs out"))?,
    };
    wanted.retain(|acl| link.settings.acls.has(acl));
    for fence in wanted.extract_if(.., |acl| is_fence(acl)) {
        notices.leave_out(
            Some(&fence.pattern.name),
            "the ACL that denies Write to User:* is taken for the source's fence",
        );
    }
    let has = match local.describe_acls(&AclFilter::ALL).await {
        Err(why) if why.code() == ErrorCode::SecurityDisabled && !wanted.is_empty() => {
            notices
                .leave_out(None, format!("this cluster has no authorizer for the {} ACLs of the source", wanted.len()));
            return Ok(());
        }
        Err(why) if why.code() == ErrorCode::SecurityDisabled => return Ok(()),
        described => described?,
    };
    let (wanted, has, made) = (BTreeSet::from_iter(wanted), BTreeSet::from_iter(has), made(link, ACL));
    let image = link.parts.metadata.image();
    let topics = MirroredTopic::existing(&image, &link.name).map(|(it, note)| (it.name.to_string(), note.is_closed()));
    let topics: BTreeMap<String, bool> = topics.collect();
    let follows = |acl: &&Acl| !is_of_stopped_topics(&acl.pattern, &topics);
    let new: Vec<Acl> = wanted.difference(&has).filter(follows).cloned().collect();
    let gone = has.difference(&wanted).filter(|acl| made.contains(&acl.to_string())).filter(follows);
    let gone: Vec<AclFilter> = gone.map(AclFilter::exactly).collect();
    note(link, ACL, made.iter().cloned().chain(new.iter().map(Acl::to_string))).await?;
    for acls in new.chunks(ACLS_AT_ONCE) {
        local.create_acls(acls).await?;
    }
    for filters in gone.chunks(ACLS_AT_ONCE) {
        local.delete_acls_of(filters).await?;
    }
    let own = wanted.iter().filter(|acl| !has.contains(acl) || made.contains(&acl.to_string()));
    note(link, ACL, own.map(Acl::to_string)).await
}

async fn copy_quotas(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    let mut wanted = match link.source.describe_quotas().await {
        Err(why) if [ErrorCode::ClusterAuthorizationFailed, ErrorCode::UnsupportedVersion].contains(&why.code()) => {
            notices.add(Area::Quotas.error(None, format!("{why}; they need DescribeConfigs on the cluster")), false);
            return Ok(());
        }
        described => described?,
    };
    wanted.retain(|owner, _| owner.0.get(&QuotaKind::ClientId) != Some(&Some(link.settings.client_id.clone())));
    let (has, made) = (local.describe_quotas().await?, made(link, QUOTA));
    let mut own: BTreeMap<&QuotaOwner, Vec<(&str, Option<f64>)>> = BTreeMap::new();
    for owner in wanted.keys().chain(has.keys()).collect::<BTreeSet<_>>() {
        let [theirs, ours] = [&wanted, &has].map(|quotas| quotas.get(owner));
        if ours.is_some() && !made.contains(&quota_note(owner)) {
            if theirs.is_some_and(|theirs| Some(theirs) != ours) {
                notices.leave_out(None, format!("{owner} keeps the quotas that it has in this cluster"));
            }
            continue;
        }
        let rate = |of: Option<&BTreeMap<String, f64>>, key: &str| of?.get(key).copied();
        let keys: BTreeSet<&str> =
            theirs.into_iter().chain(ours).flat_map(|it| it.keys()).map(String::as_str).collect();
        let changed = keys.into_iter().filter(|key| rate(theirs, key) != rate(ours, key));
        own.insert(owner, changed.map(|key| (key, rate(theirs, key))).collect());
    }
    note(link, QUOTA, own.keys().map(|owner| quota_note(owner))).await?;
    for (owner, changes) in own.iter().filter(|(_, changes)| !changes.is_empty()) {
        local.alter_quotas(owner, changes).await?;
    }
    Ok(())
}

/// True if the pattern is about topics that live in this cluster now, and about none that is still copied. `topics` has
/// the latter as true.
fn is_of_stopped_topics(pattern: &ResourcePattern, topics: &BTreeMap<String, bool>) -> bool {
    let is_meant = |(name, _): &(&String, &bool)| match pattern.pattern_type {
        PatternType::Literal => **name == pattern.name,
        PatternType::Prefixed => name.starts_with(&pattern.name),
    };
    let mut meant = topics.range(pattern.name.clone()..).take_while(is_meant).peekable();
    pattern.resource_type == ResourceType::Topic && meant.peek().is_some() && meant.all(|(_, is_copied)| !is_copied)
}

/// Kafka has no read-only topic, so this is how a source is closed to producers. Here it would close the copy for good.
fn is_fence(Acl { pattern, rule }: &Acl) -> bool {
    (pattern.resource_type, rule.operation, rule.permission)
        == (ResourceType::Topic, Operation::Write, Permission::Deny)
        && rule.principal == EVERYBODY
}

fn quota_note(QuotaOwner(parts): &QuotaOwner) -> String {
    let part = |(kind, name): (&QuotaKind, &Option<String>)| match name {
        Some(name) => format!(" {}={}:{name}", kind.name(), name.len()),
        None => format!(" {}", kind.name()),
    };
    std::iter::once(QUOTA.to_owned()).chain(parts.iter().map(part)).collect()
}

/// What the mirror has made of one kind.
fn made(link: &MirrorLink, kind: &str) -> BTreeSet<String> {
    mirrored_copies(&link.parts.metadata.image(), &link.name).into_iter().filter(|it| it.starts_with(kind)).collect()
}

async fn note(link: &MirrorLink, kind: &str, made: impl Iterator<Item = String>) -> Result<(), String> {
    let before = mirrored_copies(&link.parts.metadata.image(), &link.name);
    let after: BTreeSet<String> = before.iter().filter(|it| !it.starts_with(kind)).cloned().chain(made).collect();
    if after.iter().eq(&before) {
        return Ok(());
    }
    link.change(MirrorChange::Copies(after.into_iter().collect())).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::PatternType::{Literal, Prefixed};
    use super::*;

    #[test]
    fn the_acls_of_a_stopped_topic_no_longer_follow() {
        let topics = [("pay", false), ("pay.in", false), ("paz", true)].map(|(name, it)| (name.to_owned(), it)).into();
        let stays = |(pattern_type, name): (PatternType, &str)| {
            let pattern = ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() };
            is_of_stopped_topics(&pattern, &topics)
        };
        assert!([(Literal, "pay"), (Prefixed, "pay")].into_iter().all(stays));
        assert!(![(Literal, "paz"), (Prefixed, "pa"), (Literal, "pa"), (Literal, "*")].into_iter().any(stays));
    }
}
