//! Copies the SCRAM users of a source that is Ottla.
//!
//! Invariant: as with ACLs, the mirror changes and deletes only what it has made. It never deletes a super user.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::access::{HANDED_OVER, USER, has_stopped_all, made, note, retain_revoked, user_note};
use super::notices::{Area, Notices};
use crate::link::MirrorLink;
use ottla_admin::mirrors::MirrorNotice;
use ottla_admin::standby::{CredentialsInquiry, UserCredential};
use ottla_base::error::ErrorCode;
use ottla_client::Destination;
use ottla_client::migration::NameChoice;
use ottla_metadata::{MirrorEdit, credentials_of, edit_mirror};

/// The credentials that one change of the metadata stores or deletes.
const USERS_AT_ONCE: usize = 1000;
const NAMED_MAX: usize = 10;
const DENIAL_PAUSE: Duration = Duration::from_secs(300);

/// Remembers a denial: the source audits each one.
#[derive(Default)]
pub struct UserCopier {
    denied_at: Option<Instant>,
}

impl UserCopier {
    /// No stop waits for users: a source that is Kafka cannot give them at all. The last round always asks.
    pub async fn copy(&mut self, link: &MirrorLink, is_last: bool) -> Result<(), MirrorNotice> {
        if !is_last && self.denied_at.is_some_and(|at| link.env().now() < at + DENIAL_PAUSE) {
            return Ok(());
        }
        let (mut notices, choice) = (Notices::of(Area::Users), link.settings.users.as_ref());
        let Some(choice) = choice.filter(|_| !has_stopped_all(link)) else { return notices.publish(link) };
        let copied = match link.source.ask(Destination::Any, &CredentialsInquiry {}).await {
            Err(why) if why.lacks_facts() => Ok(()),
            Err(why) if [ErrorCode::SecurityDisabled, ErrorCode::ClusterAuthorizationFailed].contains(&why.code()) => {
                self.denied_at = Some(link.env().now());
                if link.source.describe_users(None).await.is_ok_and(|users| !users.is_empty()) {
                    notices.leave_out(
                        None,
                        "SCRAM credentials are not copied. To copy them, the source must have an authorizer, and the \
                         mirror's principal must have the ClusterAction permission on the source cluster",
                    );
                }
                Ok(())
            }
            Err(why) => Err(why.into()),
            Ok(wanted) => copy_users(link, choice, wanted, &mut notices).await,
        };
        copied.unwrap_or_else(|why| notices.add(Area::Users.error(None, why), false));
        notices.publish(link)
    }
}

async fn copy_users(
    link: &MirrorLink,
    choice: &NameChoice,
    wanted: Vec<UserCredential>,
    notices: &mut Notices,
) -> Result<(), String> {
    let by_note = |it: UserCredential| (user_note(&it), it);
    let has: BTreeMap<_, _> = credentials_of(&link.parts.metadata.image()).map(by_note).collect();
    let missing = wanted.iter().map(user_note).filter(|note| !has.contains_key(note)).collect();
    let revoked = retain_revoked(link, USER, missing).await?;
    let mut wanted: BTreeMap<_, _> = wanted.into_iter().filter(|it| choice.has(&it.user)).map(by_note).collect();
    for (_, UserCredential { user, .. }) in wanted.extract_if(.., |note, _| revoked.contains(note)) {
        notices
            .leave_out(None, format!("user {user} is not copied because this cluster deleted it before the failover"));
    }
    let (made, handed_over, config) = (made(link, USER), made(link, HANDED_OVER), link.parts.config.load_full());
    let own_users = BTreeSet::from_iter(has.iter().filter(|(note, _)| !made.contains(*note)).map(|(_, it)| &it.user));
    let follows = |(note, it): &(&String, &UserCredential)| {
        !own_users.contains(&it.user) && !handed_over.contains(&format!("{HANDED_OVER}{note}"))
    };
    let differing = || wanted.iter().filter(|(note, it)| has.get(*note) != Some(it));
    let kept = BTreeSet::from_iter(differing().filter(|it| !follows(it)).map(|(_, it)| it.user.as_str()));
    if !kept.is_empty() {
        let named = Vec::from_iter(kept.iter().take(NAMED_MAX).copied()).join(", ");
        let more = if kept.len() > NAMED_MAX { " and others" } else { "" };
        let why =
            format!("this cluster keeps its own SCRAM credentials for {named}{more}; the source's are not copied");
        notices.leave_out(None, why);
    }
    let is_super =
        |user: &str| config.broker().super_users.split(';').any(|it| it.trim().strip_prefix("User:") == Some(user));
    let gone =
        has.iter().filter(|(note, it)| made.contains(*note) && !wanted.contains_key(*note) && choice.has(&it.user));
    let gone =
        Vec::from_iter(gone.filter(|(_, it)| !is_super(&it.user)).map(|(_, it)| (it.user.clone(), it.mechanism)));
    let stored = Vec::from_iter(differing().filter(follows).map(|(_, it)| it.clone()));
    let owned = || wanted.iter().filter(follows).map(|(note, _)| note.clone());
    note(link, USER, made.iter().cloned().chain(owned())).await?;
    let edits = stored.chunks(USERS_AT_ONCE).map(|some| MirrorEdit::Users(some.to_vec(), Vec::new()));
    let edits = edits.chain(gone.chunks(USERS_AT_ONCE).map(|some| MirrorEdit::Users(Vec::new(), some.to_vec())));
    for edit in Vec::from_iter(edits) {
        edit_mirror(&link.parts.metadata, &link.name, edit).await.map_err(|why| why.to_string())?;
    }
    note(link, USER, Vec::from_iter(owned()).into_iter()).await
}
