//! Copies the source's ACLs and quotas. The mirror tracks them in *notes*: strings that it stores in the cluster
//! metadata, each with a prefix for its kind.
//!
//! Invariants: the mirror changes and deletes only what it created itself, and stores a note before it creates
//! anything. When its last topic is cut over, it hands over control of all of these. An ACL that both clusters had, and
//! that the mirror may not change, blocks the cutover while only one of the clusters has it.

use std::collections::{BTreeMap, BTreeSet};

use super::notices::{NoticeCategory, Notices, named};
use super::origins;
use super::user_history::SeenSalts;
use crate::link::MirrorLink;
use ottla_admin::mirrors::MirrorNotice;
use ottla_admin::standby::UserCredential;
use ottla_base::error::ErrorCode;
use ottla_client::migration::{is_cluster_fence, may_be_fence};
use ottla_client::{ClientQuotaEntity, KafkaClient, QuotaEntityType};
use ottla_metadata::{Failback, MirrorChange, MirroredTopic, credentials_of, mirrored_copies};
use ottla_security::acl::{Acl, AclFilter, PatternType, Permission, ResourcePattern, ResourceType};

/// The maximum number of ACLs that one request creates or deletes.
const ACLS_PER_REQUEST: usize = 1000;
const EXCLUDE: &str = "use --alter to add it to acls.exclude";

/// The note prefixes for each kind of copied resource.
const ACL: &str = "StandardAcl";
const QUOTA: &str = "Quota";
pub const USER: &str = "User ";
/// The note prefixes for ACLs that were handed over, and for Deny ACLs that the source had before the mirror was
/// created. The latter prefix alone records that those Deny ACLs were looked for.
pub const HANDED_OVER: &str = "HandedOver ";
const OLDER: &str = "Older ";
/// The note prefix for ACLs that both clusters have, although the mirror did not create them.
const SHARED: &str = "Shared ";
/// The note prefix for ACLs that only this cluster has, although the source had them or may have had them.
pub const UNMATCHED: &str = "Unmatched ";
/// The note prefix for ACLs and users that the source had copied from this cluster, and that this cluster deleted
/// before its failback. Such a note is kept while only the source has the ACL or user. The prefix alone records that
/// they were looked for.
pub const REVOKED: &str = "Revoked ";
/// The note prefix for topics whose failback has started but not completed, even if it was abandoned.
pub const UNFINISHED: &str = "Unfinished ";
/// The note prefix for erasure jobs that this cluster had at a failback and the source did not.
pub const UNSHARED: &str = "Unshared ";

/// Updates the notes that a later sync round could no longer determine.
pub async fn prepare(link: &MirrorLink, local: &KafkaClient) -> Result<(), String> {
    record_initial_state(link).await?;
    let before = mirrored_copies(&link.parts.metadata.image(), &link.name);
    if before.iter().any(|note| note.starts_with(HANDED_OVER)) && is_second_attempt(link) {
        return take_back(link, local, Vec::new()).await;
    }
    if !is_fully_cut_over(link) {
        return Ok(());
    }
    let unshared = |note: String| note.strip_prefix(SHARED).unwrap_or(&note).to_owned();
    // Without the bare prefix, the next start looks for revocations again.
    let notes = before.into_iter().filter(|note| note != REVOKED).map(unshared);
    let (own, kept): (Vec<String>, Vec<String>) = notes.partition(|note| is_copy_note(note));
    if own.is_empty() {
        return note(link, "", kept.into_iter()).await;
    }
    let kept = Vec::from_iter(kept.into_iter().filter(|it| !it.starts_with(UNSHARED)));
    let has = BTreeSet::from_iter(local.describe_acls(&AclFilter::ALL).await.unwrap_or_default());
    let of_source = link.source.describe_acls(&AclFilter::ALL).await.unwrap_or_default();
    let shared = of_source.iter().filter(|acl| has.contains(acl)).map(Acl::to_string);
    let handed = own.into_iter().chain(shared).map(|it| format!("{HANDED_OVER}{it}"));
    note(link, "", Vec::from_iter(kept.into_iter().chain(handed)).into_iter()).await
}

/// Records, once, what both clusters had before the mirror was created.
pub async fn record_initial_state(link: &MirrorLink) -> Result<(), String> {
    // Any error is reported later, when ACLs are copied.
    let _ = record_older_denials(link).await;
    origins::record_origins_once(link).await
}

/// During a failback, makes everything that either cluster had copied from the other follow the source again, including
/// deletions. `copies` are the notes of the source's mirrors.
pub async fn take_back(link: &MirrorLink, local: &KafkaClient, copies: Vec<String>) -> Result<(), String> {
    let present = present(link, local).await?;
    let before = mirrored_copies(&link.parts.metadata.image(), &link.name);
    let (handed, kept): (Vec<String>, Vec<String>) = before.into_iter().partition(|it| it.starts_with(HANDED_OVER));
    let all = handed.iter().chain(&copies).map(|note| strip_note_prefix(note));
    let own = all.filter(|it| is_copy_note(it) && !is_deleted(it, &present)).map(str::to_owned);
    let notes = BTreeSet::from_iter(own.chain(kept).chain(revoked(&copies, &present)));
    note(link, "", notes.into_iter()).await
}

/// Keeps the mirror from copying back the ACLs and users that this cluster has deleted. Unlike [`take_back`], it leaves
/// the others under this cluster's control.
pub async fn record_revoked(link: &MirrorLink, local: &KafkaClient, copies: &[String]) -> Result<(), String> {
    let present = present(link, local).await?;
    note(link, REVOKED, made(link, REVOKED).into_iter().chain(revoked(copies, &present))).await
}

/// `missing` holds the notes of one kind for what only the source has. Returns those of them that this cluster has
/// revoked. Forgets the other revocations of that kind, so that an ACL or user is copied if the source later recreates
/// it.
pub async fn retain_revoked(
    link: &MirrorLink,
    kind: &str,
    mut missing: BTreeSet<String>,
) -> Result<BTreeSet<String>, String> {
    let prefix = format!("{REVOKED}{kind}");
    let revoked = made(link, &prefix);
    missing.retain(|note| revoked.contains(&format!("{REVOKED}{note}")));
    if missing.len() < revoked.len() {
        let kept = Vec::from_iter(missing.iter().map(|note| format!("{REVOKED}{note}")));
        note(link, &prefix, kept.into_iter()).await?;
    }
    Ok(missing)
}

/// The notes of this cluster's users, and of its ACLs that are in the mirror's scope.
pub async fn present(link: &MirrorLink, local: &KafkaClient) -> Result<BTreeSet<String>, String> {
    let has = local_acls(local).await?;
    let acls = has.iter().filter(|acl| link.settings.acls.has(acl)).map(Acl::to_string);
    Ok(acls.chain(credentials_of(&link.parts.metadata.image()).map(|it| user_note(&it))).collect())
}

/// The ACLs of this cluster. A cluster without an authorizer has none.
pub async fn local_acls(local: &KafkaClient) -> Result<Vec<Acl>, String> {
    match local.describe_acls(&AclFilter::ALL).await {
        Err(why) if why.code() == ErrorCode::SecurityDisabled => Ok(Vec::new()),
        described => Ok(described?),
    }
}

/// The notes for those of the source's `copies` that are not `present` here.
pub fn revoked(copies: &[String], present: &BTreeSet<String>) -> Vec<String> {
    let compared = SeenSalts::read(copies);
    let known = copies.iter().chain(compared.keys()).map(|note| strip_note_prefix(note));
    let deleted = known.filter(|note| is_deleted(note, present));
    let looked_for = (!copies.is_empty()).then_some("");
    deleted.chain(looked_for).map(|note| format!("{REVOKED}{note}")).collect()
}

fn is_deleted(note: &str, present: &BTreeSet<String>) -> bool {
    (note.starts_with(ACL) || note.starts_with(USER)) && !present.contains(note)
}

pub fn strip_note_prefix(note: &str) -> &str {
    [HANDED_OVER, SHARED, UNMATCHED].iter().find_map(|mark| note.strip_prefix(mark)).unwrap_or(note)
}

/// True if all topics are being copied from scratch, so that nothing from an earlier cutover is in use.
fn is_second_attempt(link: &MirrorLink) -> bool {
    let image = link.parts.metadata.image();
    let mut topics = MirroredTopic::existing(&image, &link.name).peekable();
    topics.peek().is_some()
        && topics.all(|(topic, note)| note.is_closed() && Failback::running(&image, topic).is_none())
}

pub fn user_note(credential: &UserCredential) -> String {
    format!("{USER}{} {}", credential.mechanism, credential.user)
}

fn is_copy_note(note: &str) -> bool {
    [ACL, QUOTA, USER].iter().any(|kind| note.starts_with(kind))
}

/// Records, once, the source's Deny ACLs that look like a producer fence for the cutover but predate the mirror.
async fn record_older_denials(link: &MirrorLink) -> Result<(), String> {
    if link.settings.acls.is_empty() || !made(link, OLDER).is_empty() {
        return Ok(());
    }
    // A mirror that was started by an earlier release may be in the middle of its cutover.
    let has_run = MirroredTopic::all(&link.parts.metadata.image(), &link.name).next().is_some();
    let acls = if has_run { Vec::new() } else { source_acls(link).await?.unwrap_or_default() };
    let older = acls.iter().filter(|acl| may_be_fence(acl) && !is_cluster_fence(acl)).map(|it| format!("{OLDER}{it}"));
    note(link, OLDER, older.chain([OLDER.to_owned()])).await
}

/// True once the mirror has cut over at least one topic and is no longer copying any.
pub fn is_fully_cut_over(link: &MirrorLink) -> bool {
    let image = link.parts.metadata.image();
    let mut notes = MirroredTopic::all(&image, &link.name).peekable();
    notes.peek().is_some() && notes.all(|(_, note)| !note.is_closed())
}

pub async fn copy(link: &MirrorLink, local: &KafkaClient) -> Result<(), MirrorNotice> {
    let mut notices = Notices::of(NoticeCategory::Acls);
    if is_fully_cut_over(link) {
        return notices.publish(link).and(Notices::of(NoticeCategory::Quotas).publish(link));
    }
    copy_acls(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
    let acls = notices.publish(link);
    let mut notices = Notices::of(NoticeCategory::Quotas);
    copy_quotas(link, local, &mut notices).await.unwrap_or_else(|why| notices.fail(None, why));
    acls.and(notices.publish(link))
}

async fn copy_acls(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    if link.settings.acls.is_empty() {
        return Ok(());
    }
    let Some(listed) = source_acls(link).await? else {
        notices.leave_out(None, "the source does not support the ACL API, so no ACLs are copied");
        return Ok(());
    };
    let handed_over = made(link, HANDED_OVER);
    let image = link.parts.metadata.image();
    let topics = MirroredTopic::existing(&image, &link.name).map(|(it, note)| (it.name.to_string(), note.is_closed()));
    let topics: BTreeMap<String, bool> = topics.collect();
    let was_handed_over = |acl: &Acl| handed_over.contains(&format!("{HANDED_OVER}{acl}"));
    // The ACLs of a single topic follow the source again when that topic is copied again.
    let is_of_a_mirror = |Acl { pattern, .. }: &Acl| {
        (pattern.resource_type, pattern.pattern_type) == (ResourceType::Topic, PatternType::Literal)
            && topics.get(&pattern.name) == Some(&true)
    };
    let is_wanted = |acl: &&Acl| link.settings.acls.has(acl) && (!was_handed_over(acl) || is_of_a_mirror(acl));
    let mut wanted = Vec::from_iter(listed.iter().filter(is_wanted).cloned());
    drop_fences(link, &mut wanted, notices);
    let has = match local.describe_acls(&AclFilter::ALL).await {
        Err(why) if why.code() == ErrorCode::SecurityDisabled && !wanted.is_empty() => {
            let count = wanted.len();
            return Err(format!(
                "cannot copy the source's {count} ACLs because this cluster has no authorizer. Set \
                 authorizer.class.name. To skip ACLs instead, use --alter to set acls.exclude=*"
            ));
        }
        Err(why) if why.code() == ErrorCode::SecurityDisabled => return Ok(()),
        described => described?,
    };
    let wanted = BTreeSet::from_iter(wanted);
    let has = BTreeSet::from_iter(has);
    let mut made = made(link, ACL);
    made.extend(has.iter().filter(|acl| is_of_a_mirror(acl) && was_handed_over(acl)).map(Acl::to_string));
    let follows = |acl: &&Acl| !is_of_cut_over_topics(&acl.pattern, &topics);
    // Deleting a Deny ACL revokes no permission, so a Deny ACL is always copied back.
    let grants = listed.iter().filter(|acl| acl.rule.permission != Permission::Deny);
    let missing = grants.filter(|acl| !has.contains(acl)).map(Acl::to_string).collect();
    // A source without an authorizer lists no ACLs, although it still stores them.
    let was_revoked = if listed.is_empty() { BTreeSet::new() } else { retain_revoked(link, ACL, missing).await? };
    let (revoked, new): (Vec<Acl>, Vec<Acl>) =
        wanted.difference(&has).filter(follows).cloned().partition(|acl| was_revoked.contains(&acl.to_string()));
    for acl in &revoked {
        let why =
            format!("the source's {acl} is not copied back: this ACL may have been deleted here before the failover");
        notices.fail(None, format!("{why}. Delete the ACL at the source, or recreate it here if you need it"));
    }
    let is_compared = |acl: &&Acl| link.settings.acls.has(acl) && follows(acl);
    let lacking = listed.iter().filter(|acl| !has.contains(acl) && !wanted.contains(acl) && !may_be_fence(acl));
    if let Some(acls) = named(lacking.filter(is_compared)) {
        let why = format!("the source still has {acls}, which this cluster deleted after a cutover");
        notices.fail(None, format!("{why}. Delete the ACL at the source, recreate it here, or {EXCLUDE}"));
    }
    let gone = has.difference(&wanted).filter(|acl| made.contains(&acl.to_string())).filter(follows);
    let gone = BTreeSet::from_iter(gone);
    let listed = BTreeSet::from_iter(&listed);
    let surplus = has.iter().filter(|acl| !listed.contains(acl) && !gone.contains(acl)).collect();
    report_unmatched(link, surplus, is_compared, notices).await?;
    let gone: Vec<AclFilter> = gone.into_iter().map(AclFilter::exactly).collect();
    note(link, ACL, made.iter().cloned().chain(new.iter().map(Acl::to_string))).await?;
    for acls in new.chunks(ACLS_PER_REQUEST) {
        local.create_acls(acls).await?;
    }
    for filters in gone.chunks(ACLS_PER_REQUEST) {
        local.delete_acls_of(filters).await?;
    }
    let (own, shared): (Vec<&Acl>, Vec<&Acl>) =
        wanted.iter().partition(|acl| !has.contains(acl) || made.contains(&acl.to_string()));
    note(link, ACL, own.into_iter().map(Acl::to_string)).await?;
    note(link, SHARED, shared.into_iter().map(|acl| format!("{SHARED}{acl}"))).await
}

fn drop_fences(link: &MirrorLink, wanted: &mut Vec<Acl>, notices: &mut Notices) {
    let older = made(link, OLDER);
    wanted.retain(|acl| {
        let is_older = may_be_fence(acl) && older.contains(&format!("{OLDER}{acl}"));
        let fate = if is_older {
            "copied, because it existed before the mirror was created. Only newer ACLs of this kind are treated as \
             temporary blocks on producers during the cutover"
        } else {
            "not copied, because the mirror assumes that you added this ACL to stop producers for the cutover"
        };
        if may_be_fence(acl) {
            notices.leave_out(Some(&acl.pattern.name), format!("the source's Deny Write ACL for User:* is {fate}"));
        }
        is_older || !may_be_fence(acl)
    });
}

/// Reports the ACLs in `surplus` that the source once had. `surplus` holds the ACLs that only this cluster has and that
/// the mirror does not delete. Even excluded ACLs get a note, so that a failback does not copy them back.
async fn report_unmatched(
    link: &MirrorLink,
    mut surplus: Vec<&Acl>,
    is_compared: impl Fn(&&Acl) -> bool,
    notices: &mut Notices,
) -> Result<(), String> {
    let notes = mirrored_copies(&link.parts.metadata.image(), &link.name);
    let known = BTreeSet::from_iter(notes.iter().map(|note| strip_note_prefix(note)));
    surplus.retain(|acl| known.contains(acl.to_string().as_str()));
    if let Some(acls) = named(surplus.iter().copied().filter(is_compared)) {
        let why = format!("the source may have deleted {acls}, which this cluster still has");
        notices.fail(None, format!("{why}. Delete the ACL in this cluster, or {EXCLUDE}"));
    }
    let unmatched = Vec::from_iter(surplus.iter().map(|acl| format!("{UNMATCHED}{acl}")));
    note(link, UNMATCHED, unmatched.into_iter()).await
}

/// The source's ACLs, or `None` if the source does not support DescribeAcls.
pub async fn source_acls(link: &MirrorLink) -> Result<Option<Vec<Acl>>, String> {
    match link.source.describe_acls(&AclFilter::ALL).await {
        Err(why) if why.code() == ErrorCode::SecurityDisabled => Ok(Some(Vec::new())),
        Err(why) if why.code() == ErrorCode::UnsupportedVersion => Ok(None),
        described => described.map(Some).map_err(|why| format!("{why}; set acls.exclude=* to skip ACLs")),
    }
}

async fn copy_quotas(link: &MirrorLink, local: &KafkaClient, notices: &mut Notices) -> Result<(), String> {
    let mut wanted = match link.source.describe_quotas().await {
        Err(why) if why.code() == ErrorCode::UnsupportedVersion => return Ok(()),
        Err(why) if why.code() == ErrorCode::ClusterAuthorizationFailed => {
            notices.add(
                NoticeCategory::Quotas
                    .error(None, format!("{why}; copying quotas requires DescribeConfigs on the cluster")),
                false,
            );
            return Ok(());
        }
        described => described?,
    };
    wanted.retain(|owner, _| owner.0.get(&QuotaEntityType::ClientId) != Some(&Some(link.settings.client_id.clone())));
    let has = local.describe_quotas().await?;
    let made = made(link, QUOTA);
    let mut own: BTreeMap<&ClientQuotaEntity, Vec<(&str, Option<f64>)>> = BTreeMap::new();
    for owner in wanted.keys().chain(has.keys()).collect::<BTreeSet<_>>() {
        let [theirs, ours] = [&wanted, &has].map(|quotas| quotas.get(owner));
        if ours.is_some() && !made.contains(&quota_note(owner)) {
            if theirs.is_some_and(|theirs| Some(theirs) != ours) {
                notices.leave_out(
                    None,
                    format!("{owner} keeps its existing quotas in this cluster; the source's quotas are not copied"),
                );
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

/// True if the pattern matches topics that have been cut over to this cluster, and no topic that is still being copied.
/// In `topics`, the value is true for a topic that is still being copied.
fn is_of_cut_over_topics(pattern: &ResourcePattern, topics: &BTreeMap<String, bool>) -> bool {
    let is_meant = |(name, _): &(&String, &bool)| match pattern.pattern_type {
        PatternType::Literal => **name == pattern.name,
        PatternType::Prefixed => name.starts_with(&pattern.name),
    };
    let mut meant = topics.range(pattern.name.clone()..).take_while(is_meant).peekable();
    pattern.resource_type == ResourceType::Topic && meant.peek().is_some() && meant.all(|(_, is_copied)| !is_copied)
}

fn quota_note(ClientQuotaEntity(parts): &ClientQuotaEntity) -> String {
    let part = |(kind, name): (&QuotaEntityType, &Option<String>)| match name {
        Some(name) => format!(" {}={}:{name}", kind.name(), name.len()),
        None => format!(" {}", kind.name()),
    };
    std::iter::once(QUOTA.to_owned()).chain(parts.iter().map(part)).collect()
}

/// The mirror's notes that start with `kind`.
pub fn made(link: &MirrorLink, kind: &str) -> BTreeSet<String> {
    mirrored_copies(&link.parts.metadata.image(), &link.name).into_iter().filter(|it| it.starts_with(kind)).collect()
}

/// Replaces the notes that start with `kind`, unless that changes nothing.
pub async fn note(link: &MirrorLink, kind: &str, made: impl Iterator<Item = String>) -> Result<(), String> {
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
            is_of_cut_over_topics(&pattern, &topics)
        };
        assert!([(Literal, "pay"), (Prefixed, "pay")].into_iter().all(stays));
        assert!(![(Literal, "paz"), (Prefixed, "pa"), (Literal, "pa"), (Literal, "*")].into_iter().any(stays));
    }
}
