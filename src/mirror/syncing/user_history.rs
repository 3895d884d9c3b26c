//! What a mirror records about SCRAM credentials, so that it can tell which cluster has replaced or deleted one. Pure.
//!
//! A credential is identified by its salt, which changes with the password. Unlike the keys, a salt is not secret.

use std::collections::BTreeMap;

use ottla_admin::standby::UserCredential;

/// The note prefix for [`SeenSalts`].
pub const SALTS: &str = "Salts ";
/// The note prefix for source credentials that this cluster had replaced before its failback.
pub const OUTDATED: &str = "Outdated ";
/// The placeholder for a salt that was not recorded.
const UNKNOWN: &str = "?";

/// The salts of a credential in both clusters, as of the last time that the mirror found no revocation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenSalts {
    source: String,
    own: String,
}

/// How the source has revoked a credential that is still valid in this cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserRevocation {
    Deleted,
    Replaced,
}

impl SeenSalts {
    /// Records the salts of both credentials. `None` means that a credential is unknown.
    pub fn of(source: Option<&UserCredential>, own: Option<&UserCredential>) -> SeenSalts {
        SeenSalts { source: salt_text(source), own: salt_text(own) }
    }

    /// Reads those of `notes` that hold salts. The keys are the notes of the users.
    pub fn read<'a>(notes: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, SeenSalts> {
        let parse = |note: &String| {
            let (source, rest) = note.strip_prefix(SALTS)?.split_once(' ')?;
            let (own, user) = rest.split_once(' ')?;
            Some((user.to_owned(), SeenSalts { source: source.to_owned(), own: own.to_owned() }))
        };
        notes.into_iter().filter_map(parse).collect()
    }

    pub fn note(&self, user: &str) -> String {
        format!("{SALTS}{} {} {user}", self.source, self.own)
    }

    pub fn knows_source(&self) -> bool {
        self.source != UNKNOWN
    }

    /// The same history for a mirror in the opposite direction.
    pub fn reversed(self) -> SeenSalts {
        SeenSalts { source: self.own, own: self.source }
    }

    /// Compares the current credentials with the recorded ones. A password that was replaced on both clusters is no
    /// longer valid on either, although the new salts differ.
    pub fn revocation(&self, source: Option<&UserCredential>, own: &UserCredential) -> Option<UserRevocation> {
        let Some(source) = source else { return Some(UserRevocation::Deleted) };
        let is_replaced = source != own && self.source != salt_text(Some(source)) && self.own == salt_text(Some(own));
        is_replaced.then_some(UserRevocation::Replaced)
    }

    /// True if copying the source's credential could undo a password change in this cluster.
    pub fn may_be_outdated(&self, source: Option<&UserCredential>, own: &UserCredential) -> bool {
        // If a salt was reused, it does not show which cluster has changed the password.
        let is_reused = source.is_some_and(|source| source.salt == own.salt);
        source != Some(own) && (self.own != salt_text(Some(own)) || is_reused)
    }
}

/// The note that records that the source's credential for `user` must not be copied. `None` stands for any credential.
pub fn outdated_note(user: &str, source: Option<&UserCredential>) -> String {
    format!("{OUTDATED}{} {user}", salt_text(source))
}

fn salt_text(credential: Option<&UserCredential>) -> String {
    credential.map_or_else(|| UNKNOWN.to_owned(), |it| it.salt.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::UserRevocation::{Deleted, Replaced};
    use super::*;

    fn credential(salt: u8, password: u8) -> UserCredential {
        let user = "a b".to_owned();
        let stored_key = vec![password];
        UserCredential { user, mechanism: 1, iterations: 4096, salt: vec![salt], stored_key, server_key: Vec::new() }
    }

    #[test]
    fn the_stored_form_is_stable() {
        let seen = SeenSalts::of(Some(&credential(10, 0)), None);
        let note = seen.note("User 1 a b");
        assert_eq!(note, "Salts 0a ? User 1 a b");
        assert_eq!(SeenSalts::read([&note, &"User 1 c".to_owned()]), [("User 1 a b".to_owned(), seen)].into());
    }

    #[test]
    fn a_revocation_lasts_until_this_cluster_follows_it() {
        let [theirs, ours, new, other] = [1, 2, 3, 4].map(|it| credential(it, it));
        let seen = SeenSalts::of(Some(&theirs), Some(&ours));
        assert_eq!(seen.revocation(Some(&theirs), &ours), None);
        assert_eq!(seen.revocation(Some(&theirs), &new), None);
        assert_eq!(seen.revocation(None, &new), Some(Deleted));
        assert_eq!(seen.revocation(Some(&new), &ours), Some(Replaced));
        assert_eq!(seen.revocation(Some(&new), &other), None);
        let unknown = SeenSalts::of(None, Some(&ours));
        assert_eq!(unknown.revocation(Some(&theirs), &ours), Some(Replaced));
        assert_eq!(unknown.revocation(Some(&ours), &ours), None);
    }

    #[test]
    fn a_failback_copies_a_password_only_over_an_unchanged_one() {
        let [old, new, other] = [1, 2, 3].map(|it| credential(it, it));
        let seen = SeenSalts::of(Some(&old), Some(&old));
        assert!(!seen.may_be_outdated(Some(&new), &old));
        assert!(!seen.may_be_outdated(Some(&new), &new));
        assert!(seen.may_be_outdated(Some(&old), &new));
        assert!(seen.may_be_outdated(Some(&other), &new));
        assert!(seen.may_be_outdated(Some(&old), &credential(1, 2)));
        assert!(SeenSalts::of(None, None).may_be_outdated(Some(&new), &old));
    }
}
