//! Copies the source's SCRAM users, if the source runs Ottla.
//!
//! Invariants: as with ACLs, the mirror changes and deletes only what it created. Any other credential that the source
//! has deleted or replaced blocks the cutover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::access::{HANDED_OVER, USER, is_fully_cut_over, made, note, retain_revoked, user_note};
use super::notices::{NoticeCategory, Notices, named};
use super::user_history::{OUTDATED, SALTS, SeenSalts, UserRevocation, outdated_note};
use crate::link::MirrorLink;
use ottla_admin::mirrors::MirrorNotice;
use ottla_admin::standby::{CredentialsRequest, UserCredential};
use ottla_base::error::ErrorCode;
use ottla_client::Destination;
use ottla_client::migration::NameSelector;
use ottla_metadata::{MirrorEdit, credentials_of, edit_mirror};

/// The maximum number of credentials that one metadata change stores or deletes.
const USERS_PER_REQUEST: usize = 1000;
const DENIAL_PAUSE: Duration = Duration::from_secs(300);
const EXCLUDE: &str = "use --alter to add the user to users.exclude";
const DENIED: &str = "SCRAM credentials are not copied. To copy them, the source must have an authorizer, and the \
                      mirror's principal must have the ClusterAction permission on the source cluster";

/// Credentials, keyed by the note that identifies each one.
type CredentialMap = BTreeMap<String, UserCredential>;

/// The source's response to a request for its credentials.
pub enum SourceUsers {
    Listed(CredentialMap),
    /// The source is not Ottla.
    Unsupported,
    Denied,
}

/// Copies SCRAM users. Backs off after a denied request, because the source audits each denial.
#[derive(Default)]
pub struct UserCopier {
    denied_at: Option<Instant>,
}

impl SourceUsers {
    pub async fn of(link: &MirrorLink) -> Result<SourceUsers, String> {
        if link.settings.users.is_none() {
            return Ok(SourceUsers::Listed(CredentialMap::new()));
        }
        match link.source.ask(Destination::Any, &CredentialsRequest {}).await {
            Err(why) if why.lacks_facts() => Ok(SourceUsers::Unsupported),
            Err(why) if [ErrorCode::SecurityDisabled, ErrorCode::ClusterAuthorizationFailed].contains(&why.code()) => {
                Ok(SourceUsers::Denied)
            }
            Err(why) => Err(format!("{why}; set users.exclude=.* to skip users")),
            Ok(users) => Ok(SourceUsers::Listed(users.into_iter().map(|it| (user_note(&it), it)).collect())),
        }
    }
}

impl UserCopier {
    /// Copies the users. The last round before a cutover always requests the credentials, even after a recent denial.
    pub async fn copy(&mut self, link: &MirrorLink, is_last: bool) -> Result<(), MirrorNotice> {
        if !is_last && self.denied_at.is_some_and(|at| link.env().now() < at + DENIAL_PAUSE) {
            return Ok(());
        }
        let mut notices = Notices::of(NoticeCategory::Users);
        let Some(choice) = link.settings.users.as_ref().filter(|_| !is_fully_cut_over(link)) else {
            return notices.publish(link);
        };
        let copied = match SourceUsers::of(link).await {
            Ok(SourceUsers::Listed(theirs)) => copy_users(link, choice, theirs, &mut notices).await,
            Ok(SourceUsers::Unsupported) => Ok(()),
            // The revocations of users that were copied earlier would go unnoticed.
            Ok(SourceUsers::Denied) if !made(link, USER).is_empty() || has_compared(link) => {
                Err(format!("{DENIED}. To skip users instead, use --alter to set users.exclude=.*"))
            }
            Ok(SourceUsers::Denied) => {
                self.denied_at = Some(link.env().now());
                if link.source.describe_users(None).await.is_ok_and(|users| !users.is_empty()) {
                    notices.leave_out(None, DENIED);
                }
                Ok(())
            }
            Err(why) => Err(why),
        };
        copied.unwrap_or_else(|why| notices.fail(None, why));
        notices.publish(link)
    }
}

/// True if the source has listed a user that this cluster has too.
fn has_compared(link: &MirrorLink) -> bool {
    SeenSalts::read(&made(link, SALTS)).values().any(SeenSalts::knows_source)
}

pub fn local_users(link: &MirrorLink) -> CredentialMap {
    credentials_of(&link.parts.metadata.image()).map(|it| (user_note(&it), it)).collect()
}

pub fn is_super_user(link: &MirrorLink, user: &str) -> bool {
    link.parts.config.load().broker().super_users.split(';').any(|it| it.trim().strip_prefix("User:") == Some(user))
}

async fn copy_users(
    link: &MirrorLink,
    choice: &NameSelector,
    mut wanted: CredentialMap,
    notices: &mut Notices,
) -> Result<(), String> {
    let has = local_users(link);
    let missing = wanted.keys().filter(|note| !has.contains_key(*note)).cloned().collect();
    let revoked = retain_revoked(link, USER, missing).await?;
    let outdated = retain_outdated(link, &wanted, &has).await?;
    wanted.retain(|_, it| choice.has(&it.user));
    for user in BTreeSet::from_iter(wanted.extract_if(.., |note, _| revoked.contains(note)).map(|(_, it)| it.user)) {
        let why = format!("user {user} is not copied because this cluster may have deleted it before the failover");
        notices.leave_out(None, format!("{why}. Delete the user at the source, or create it here if you need it"));
    }
    let handed_over = made(link, HANDED_OVER);
    let made = made(link, USER);
    let own_users = BTreeSet::from_iter(has.iter().filter(|(note, _)| !made.contains(*note)).map(|(_, it)| &it.user));
    let follows = |(note, it): &(&String, &UserCredential)| {
        !own_users.contains(&it.user) && !handed_over.contains(&format!("{HANDED_OVER}{note}"))
    };
    let differing = wanted.iter().filter(|(note, it)| has.get(*note) != Some(it));
    let (held, differing): (Vec<_>, Vec<_>) = differing.partition(|(note, _)| outdated.contains(*note));
    if let Some(users) = named(held.iter().map(|(_, it)| &it.user)) {
        let why = format!("the source's password for {users} is not copied back");
        let cause = "this cluster may have changed it before the failover";
        notices.fail(None, format!("{why}: {cause}. Set a new password at the source, or {EXCLUDE}"));
    }
    let (stored, kept): (Vec<_>, Vec<_>) = differing.into_iter().partition(follows);
    if let Some(users) = named(kept.iter().map(|(_, it)| &it.user)) {
        let why = format!("this cluster keeps its own SCRAM credentials for {users}; the source's are not copied");
        notices.leave_out(None, why);
    }
    let stored = Vec::from_iter(stored.into_iter().map(|(_, it)| it.clone()));
    let gone =
        has.iter().filter(|(note, it)| made.contains(*note) && !wanted.contains_key(*note) && choice.has(&it.user));
    let gone = Vec::from_iter(gone.map(|(_, it)| (it.user.clone(), it.mechanism)));
    let owned = Vec::from_iter(wanted.iter().filter(follows).map(|(note, _)| note.clone()));
    note(link, USER, made.iter().chain(&owned).cloned()).await?;
    let edits = stored.chunks(USERS_PER_REQUEST).map(|some| MirrorEdit::Users(some.to_vec(), Vec::new()));
    let edits = edits.chain(gone.chunks(USERS_PER_REQUEST).map(|some| MirrorEdit::Users(Vec::new(), some.to_vec())));
    for edit in Vec::from_iter(edits) {
        edit_mirror(&link.parts.metadata, &link.name, edit).await.map_err(|why| why.to_string())?;
    }
    report_revocations(link, choice, &wanted, &outdated, notices).await?;
    note(link, USER, owned.into_iter()).await
}

/// Returns the users for whom the source still has a credential that this cluster has replaced. Forgets the others.
async fn retain_outdated(
    link: &MirrorLink,
    theirs: &CredentialMap,
    ours: &CredentialMap,
) -> Result<BTreeSet<String>, String> {
    let noted = made(link, OUTDATED);
    let mut outdated = BTreeMap::new();
    for (user, source) in theirs.iter().filter(|(user, source)| ours.get(*user) != Some(*source)) {
        let exact = outdated_note(user, Some(source));
        if noted.contains(&exact) || noted.contains(&outdated_note(user, None)) {
            outdated.insert(user.clone(), exact);
        }
    }
    note(link, OUTDATED, outdated.values().cloned()).await?;
    Ok(outdated.into_keys().collect())
}

/// Reports the credentials that the source has revoked and that are still valid here, and records the salts of the
/// others. The notes of excluded users are kept, so that a failback does not copy a revoked user back.
async fn report_revocations(
    link: &MirrorLink,
    choice: &NameSelector,
    theirs: &CredentialMap,
    outdated: &BTreeSet<String>,
    notices: &mut Notices,
) -> Result<(), String> {
    let ours = local_users(link);
    let mut history = SeenSalts::read(&made(link, SALTS));
    history.retain(|user, _| ours.contains_key(user));
    let mut revoked = Vec::new();
    for (user, own) in ours.iter().filter(|(user, own)| choice.has(&own.user) && !outdated.contains(*user)) {
        let source = theirs.get(user);
        match history.get(user).and_then(|seen| seen.revocation(source, own)) {
            Some(revocation) => revoked.push((revocation, &own.user)),
            None => history.extend(source.map(|source| (user.clone(), SeenSalts::of(Some(source), Some(own))))),
        }
    }
    let having = |kind| named(revoked.iter().filter(|(revocation, _)| *revocation == kind).map(|(_, user)| user));
    if let Some(users) = having(UserRevocation::Deleted) {
        let why = format!("the source may have deleted {users}, whose SCRAM credentials are still valid here");
        notices.fail(None, format!("{why}. Delete the user in this cluster, or {EXCLUDE}"));
    }
    if let Some(users) = having(UserRevocation::Replaced) {
        let why = format!("the source may have changed the password of {users}, but this cluster has not");
        notices.fail(None, format!("{why}. Set the password in this cluster too, or {EXCLUDE}"));
    }
    note(link, SALTS, history.iter().map(|(user, seen)| seen.note(user))).await
}
