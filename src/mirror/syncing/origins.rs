//! Records where this cluster's ACLs and users come from, when a mirror first runs and when a failback begins.
//!
//! Invariant: an ACL or user of unknown origin is neither deleted nor overwritten. It blocks the cutover while it
//! differs from the source's.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{
    self, HANDED_OVER, REVOKED, UNMATCHED, USER, local_acls, made, note, present, revoked, source_acls,
    strip_note_prefix, user_note,
};
use super::user_history::{SALTS, SeenSalts, outdated_note};
use super::users::{SourceUsers, is_super_user, local_users};
use crate::link::MirrorLink;
use ottla_admin::standby::{Takeover, TakeoverRequest};
use ottla_base::ids::KafkaUuid;
use ottla_client::{Destination, KafkaClient, is_retriable};
use ottla_metadata::{ClusterImage, MirrorDefinition, MirroredTopic, ProducerIdSpace, mirrored_copies};

/// The note that records that [`record_origins_once`] has run.
const CHECKED: &str = "OriginsChecked";
/// The note that records that the history in the other notes is incomplete, because an earlier mirror was deleted.
const INCOMPLETE: &str = "HistoryIncomplete";

/// Notes the ACLs and users that an earlier mirror may have copied. It must run before the first topic is created.
pub async fn record_origins_once(link: &MirrorLink) -> Result<(), String> {
    if !made(link, CHECKED).is_empty() {
        return Ok(());
    }
    let local = &link.local_client().ok_or("the broker is shutting down")?;
    let image = link.parts.metadata.image();
    let topics = Vec::from_iter(MirroredTopic::all(&image, &link.name).map(|(_, note)| note));
    let has_mirrored_before = if topics.is_empty() {
        // Every mirror raises the producer ID floor with its first topic.
        ProducerIdSpace::of(&image).floor > 0
    } else {
        // An earlier version of Ottla started this mirror. A copy gets a new topic ID only if an earlier copy had the
        // source's ID.
        topics.iter().any(|note| note.source_id != 0 && note.id != note.source_id)
    };
    let mut notes = if has_mirrored_before { unknown_origin_notes(link, local).await? } else { Vec::new() };
    notes.extend(has_mirrored_before.then(|| INCOMPLETE.to_owned()));
    let mut handed_over = made(link, HANDED_OVER);
    // That version recorded no salts, forgot the super users that the source had deleted, and took over others.
    for (user, own) in local_users(link).into_iter().filter(|_| !topics.is_empty()) {
        let handover = format!("{HANDED_OVER}{user}");
        let is_super = is_super_user(link, &own.user);
        if !has_mirrored_before && (is_super || handed_over.contains(&handover)) {
            notes.push(SeenSalts::of(None, Some(&own).filter(|_| handed_over.contains(&handover))).note(&user));
        }
        if is_super {
            handed_over.remove(&handover);
        }
    }
    notes.extend(earlier_failover_notes(link, local).await?);
    note(link, HANDED_OVER, handed_over.into_iter()).await?;
    notes.push(CHECKED.to_owned());
    add_notes(link, notes).await
}

/// Runs before a mirror that copies no topic creates one. The source may have taken over since [`record_origins_once`].
pub async fn record_before_start(link: &MirrorLink) -> Result<(), String> {
    if MirroredTopic::existing(&link.parts.metadata.image(), &link.name).any(|(_, note)| note.is_closed()) {
        return Ok(());
    }
    let local = &link.local_client().ok_or("the broker is shutting down")?;
    add_notes(link, earlier_failover_notes(link, local).await?).await
}

/// Takes over the history of the source's mirrors, whose notes are `copies`. From then on, this cluster follows what
/// the source has changed since the failover, and keeps what it has revoked itself.
pub async fn begin_failback(link: &MirrorLink, local: &KafkaClient, mut copies: Vec<String>) -> Result<(), String> {
    add_notes(link, notes_from_history(link, local, &mut copies).await?).await?;
    // Brokers may authenticate as a super user, so only the mirror that has created one may change it.
    let own_users = local_users(link);
    copies.retain(|note| own_users.get(strip_note_prefix(note)).is_none_or(|own| !is_super_user(link, &own.user)));
    access::take_back(link, local, copies).await
}

/// Returns the notes derived from `copies`, the notes of the source's mirrors. If `copies` is empty, fills it with the
/// notes that it may have contained.
async fn notes_from_history(
    link: &MirrorLink,
    local: &KafkaClient,
    copies: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let theirs = match SourceUsers::of(link).await? {
        SourceUsers::Listed(users) => users,
        SourceUsers::Unsupported | SourceUsers::Denied => BTreeMap::new(),
    };
    let is_incomplete = copies.is_empty() || copies.iter().any(|note| note == INCOMPLETE);
    let mut notes = if is_incomplete { unknown_origin_notes(link, local).await? } else { Vec::new() };
    if copies.is_empty() {
        // The source's mirror was deleted, so either cluster may have revoked whatever the other one has.
        let acls = if link.settings.acls.is_empty() { None } else { source_acls(link).await? };
        copies.extend(acls.iter().flatten().map(|acl| format!("{UNMATCHED}{acl}")));
        copies.extend(theirs.keys().map(|user| SeenSalts::of(None, None).note(user)));
    }
    let own_users = local_users(link);
    for (user, seen) in password_history(link, copies) {
        notes.push(seen.note(&user));
        if own_users.get(&user).is_some_and(|own| seen.may_be_outdated(theirs.get(&user), own)) {
            notes.push(outdated_note(&user, theirs.get(&user)));
        }
    }
    Ok(notes)
}

/// If the source has taken over from this cluster, notes what both clusters had then. Copying its topics without a
/// failback must not undo a revocation either.
async fn earlier_failover_notes(link: &MirrorLink, local: &KafkaClient) -> Result<Vec<String>, String> {
    let image = link.parts.metadata.image();
    let request = TakeoverRequest { cluster_id: image.cluster_id.to_string() };
    let Takeover { topics, mut copies, .. } = match link.source.ask(Destination::Any, &request).await {
        Err(why) if why.lacks_facts() || !is_retriable(why.code()) => return Ok(Vec::new()),
        response => response?,
    };
    // A cluster that was rebuilt with the same ID has revoked nothing.
    let is_known = |id| image.topics.by_id(id).is_some() || image.topics.was_deleted(id);
    if !topics.iter().any(|topic| is_known(KafkaUuid(topic.source_id))) {
        return Ok(Vec::new());
    }
    let mut notes = notes_from_history(link, local, &mut copies).await?;
    notes.extend(revoked(&copies, &present(link, local).await?).into_iter().filter(|note| note != REVOKED));
    let copied = BTreeSet::from_iter(copies.iter().map(|note| strip_note_prefix(note)));
    let acls = local_acls(local).await?.into_iter().map(|acl| acl.to_string());
    notes.extend(acls.filter(|acl| copied.contains(acl.as_str())).map(|acl| format!("{UNMATCHED}{acl}")));
    // If the two histories disagree, either may be the older one, so no password difference is treated as intentional.
    let theirs = password_history(link, &copies);
    let ours = SeenSalts::read(&made(link, SALTS));
    let is_disputed = |user: &String| ours.get(user).zip(theirs.get(user)).is_some_and(|(ours, theirs)| ours != theirs);
    let users = local_users(link).into_iter().filter(|(user, _)| is_disputed(user));
    notes.extend(users.map(|(user, own)| SeenSalts::of(None, Some(&own)).note(&user)));
    Ok(notes)
}

/// The history of each credential that either cluster has copied or compared, as this cluster's mirror records it.
fn password_history(link: &MirrorLink, copies: &[String]) -> BTreeMap<String, SeenSalts> {
    let handed_over = made(link, HANDED_OVER);
    let copied =
        copies.iter().chain(&handed_over).map(|note| strip_note_prefix(note)).filter(|note| note.starts_with(USER));
    let mut history = BTreeMap::from_iter(copied.map(|user| (user.to_owned(), SeenSalts::of(None, None))));
    history.extend(SeenSalts::read(copies).into_iter().map(|(user, seen)| (user, seen.reversed())));
    history
}

/// Adds `notes`. Of two notes with the salts of one user, the later one is kept.
async fn add_notes(link: &MirrorLink, notes: Vec<String>) -> Result<(), String> {
    let mut all = mirrored_copies(&link.parts.metadata.image(), &link.name);
    all.extend(notes);
    let salts = SeenSalts::read(&all);
    all.retain(|note| !note.starts_with(SALTS));
    all.extend(salts.iter().map(|(user, seen)| seen.note(user)));
    note(link, "", all.into_iter()).await
}

/// Notes for all of this cluster's ACLs and users, except those that were copied from other sources.
async fn unknown_origin_notes(link: &MirrorLink, local: &KafkaClient) -> Result<Vec<String>, String> {
    let foreign = copies_of_other_sources(&link.parts.metadata.image(), &link.cluster_id);
    let acls = local_acls(local).await?.into_iter().map(|acl| acl.to_string()).filter(|acl| !foreign.contains(acl));
    let users = local_users(link).into_values().filter(|own| !foreign.contains(&user_note(own)));
    let users = users.map(|own| SeenSalts::of(None, Some(&own)).note(&user_note(&own)));
    Ok(acls.map(|acl| format!("{UNMATCHED}{acl}")).chain(users).collect())
}

fn copies_of_other_sources(image: &ClusterImage, cluster_id: &str) -> BTreeSet<String> {
    let others = MirrorDefinition::all(image).filter(|(_, mirror)| mirror.cluster_id != cluster_id);
    others.flat_map(|(name, _)| mirrored_copies(image, name)).map(|note| strip_note_prefix(&note).to_owned()).collect()
}
