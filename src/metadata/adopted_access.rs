//! The changes to users, delegation tokens and ACLs that a recovered cluster takes from a newer restore point. Pure.
//!
//! A recovery records a digest of each entry. That tells an entry that was revoked after the backup from one that an
//! operator has created since the recovery.
//!
//! Invariants: no revocation is undone, whether it was made before or after the recovery. No DENY ACL is removed. An
//! ALLOW ACL is added only if a topic needs it for its protection.

use std::collections::{BTreeMap, BTreeSet};

use ottla_image::fields::FieldWriter;
use ottla_image::tier_notes::{TierOwnershipState, recovered_access, recovered_access_record};
use ottla_image::{ClusterImage, MetadataRecord};
use ottla_security::acl::{Acl, Permission, ResourceType};
use ottla_security::roles::{MEMBERS, role_of};

/// An access control entry: an ACL, a SCRAM credential or a delegation token.
struct AccessEntry {
    creation: MetadataRecord,
    removal: MetadataRecord,
}

/// Returns the record that stores the digests of the entries in a recovered `image`. If an adoption has not completed,
/// its digests are kept and no record is returned.
pub(crate) fn digests_record(image: &ClusterImage) -> Option<MetadataRecord> {
    let digests = entries(image).into_iter().flat_map(|(identity, entry)| [identity, digest(&entry.creation)]);
    let is_pending = TierOwnershipState::of(image).awaits_manifest() && recovered_access(image).is_some();
    (!is_pending).then(|| recovered_access_record(Some(digests.collect())))
}

/// Returns the records that update `own` to `newer`, additions first. `new_topics` are the topics adopted along with
/// them. `is_open` means that a resource without ACLs is open to everyone, in which case every ALLOW ACL protects a
/// resource.
pub fn adopted_access(
    own: &ClusterImage,
    newer: &ClusterImage,
    new_topics: &[&str],
    is_open: bool,
) -> Vec<MetadataRecord> {
    let recovered = recovered_access(own).unwrap_or_default();
    let denials = own.acls.iter().chain(newer.acls.iter()).filter(|(_, rule)| rule.permission == Permission::Deny);
    let denied_roles = denials.filter_map(|(_, rule)| role_of(&rule.principal));
    let denied_members: BTreeSet<String> = denied_roles.map(|role| format!("{MEMBERS}:{role}")).collect();
    let of_topics = new_topics.iter().flat_map(|name| newer.acls.applying_to(ResourceType::Topic, name));
    let of_topics: BTreeSet<_> = of_topics.collect();
    let is_wanted = |record: &MetadataRecord| match record {
        MetadataRecord::AccessControl { acl, .. } => {
            is_open
                || is_denial(record)
                || denied_members.contains(&acl.rule.principal)
                || of_topics.contains(&(&acl.pattern, &acl.rule))
        }
        _ => true,
    };
    let mut later = entries(newer);
    let mut changes = Vec::new();
    let mut noted = recovered.clone();
    for (identity, entry) in entries(own) {
        let is_unchanged = recovered.contains(&digest(&entry.creation));
        match later.remove(&identity) {
            Some(later) if is_unchanged && later.creation != entry.creation => {
                noted.insert(digest(&later.creation));
                changes.push(later.creation);
            }
            None if is_unchanged && !is_denial(&entry.creation) => changes.push(entry.removal),
            _ => {}
        }
    }
    later.retain(|identity, entry| !recovered.contains(identity) && is_wanted(&entry.creation));
    noted.extend(later.iter().flat_map(|(identity, entry)| [*identity, digest(&entry.creation)]));
    let mut added: Vec<_> = later.into_values().map(|entry| entry.creation).collect();
    added.sort_by_key(|record| !is_denial(record));
    // A repeated adoption must not add again what an operator has deleted in between.
    changes.extend((noted != recovered).then(|| recovered_access_record(Some(noted))));
    [added, changes].concat()
}

fn is_denial(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::AccessControl { acl, .. } if acl.rule.permission == Permission::Deny)
}

/// Returns the entries of `image`, keyed by the digest of their removal record, which identifies an entry regardless of
/// its value.
fn entries(image: &ClusterImage) -> BTreeMap<u64, AccessEntry> {
    let acls = image.acls.iter().map(|(pattern, rule)| Acl { pattern: pattern.clone(), rule: rule.clone() });
    let marks = image.acls.memberships().filter(|it| image.acls.is_marked(it)).map(|it| it.mark());
    let acls = acls.chain(marks).map(|acl| AccessEntry {
        creation: MetadataRecord::AccessControl { acl: acl.clone(), exists: true },
        removal: MetadataRecord::AccessControl { acl, exists: false },
    });
    let users = image.scram_credentials.iter().map(|(user, mechanism, credential)| {
        let record = |credential| MetadataRecord::ScramCredential { user: user.to_owned(), mechanism, credential };
        AccessEntry { creation: record(Some(credential.clone())), removal: record(None) }
    });
    let tokens = image.delegation_tokens.iter().map(|(id, token)| {
        let record = |token| MetadataRecord::DelegationToken { id: id.to_owned(), token };
        AccessEntry { creation: record(Some(token.clone())), removal: record(None) }
    });
    acls.chain(users).chain(tokens).map(|entry| (digest(&entry.removal), entry)).collect()
}

/// FNV-1a. The digests are stored, so they must not depend on the version of the standard library.
fn digest(record: &MetadataRecord) -> u64 {
    let mut out = FieldWriter::new();
    record.encode(&mut out);
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    out.into_bytes().into_iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_security::Secret;
    use ottla_security::acl::{AclRule, Operation, PatternType, ResourcePattern};
    use ottla_security::roles::RoleMembership;
    use ottla_security::scram::{ScramCredential, ScramMechanism};

    /// Each word is `user=password`, `topic+principal` (allow), `topic-principal` (deny) or `role@member`.
    fn image(words: &str) -> ClusterImage {
        let acl = |acl| MetadataRecord::AccessControl { acl, exists: true };
        let records = words.split_whitespace().flat_map(|word| {
            let (name, rest) = word.split_at(word.find(['=', '+', '-', '@']).unwrap());
            let (sign, value) = rest.split_at(1);
            if sign == "@" {
                let membership = RoleMembership::new(name, value).unwrap();
                return vec![acl(membership.acl()), acl(membership.mark())];
            }
            if sign == "=" {
                let key = || Secret(value.as_bytes().to_vec());
                let credential =
                    Some(ScramCredential { salt: vec![], stored_key: key(), server_key: key(), iterations: 1 });
                let mechanism = ScramMechanism::from_code(1).unwrap();
                return vec![MetadataRecord::ScramCredential { user: name.into(), mechanism, credential }];
            }
            let permission = if sign == "+" { Permission::Allow } else { Permission::Deny };
            let rule = AclRule { principal: value.into(), host: "*".into(), operation: Operation::Read, permission };
            let pattern_type = PatternType::Literal;
            let pattern = ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() };
            vec![acl(Acl { pattern, rule })]
        });
        ClusterImage::default().replay(&records.collect::<Vec<_>>())
    }

    /// The cluster was recovered with `backup`, has `now`, and adopts `newer` along with the topic `new`.
    #[track_caller]
    fn check(backup: &str, now: &str, newer: &str, is_open: bool, expected: &str) {
        let own = image(now).replay(&[digests_record(&image(backup)).unwrap()]);
        let after = own.replay(&adopted_access(&own, &image(newer), &["new"], is_open));
        let expected = image(expected);
        assert_eq!((&after.acls, &after.scram_credentials), (&expected.acls, &expected.scram_credentials));
        assert_eq!(adopted_access(&after, &image(newer), &[], is_open), []);
    }

    #[test]
    fn revocations_are_followed_and_denials_stay() {
        let backup = "ann=1 bob=1 t+ann t+bob t-eve r@User:bob";
        check(backup, backup, "ann=2 t+ann u-ann", false, "ann=2 t+ann t-eve u-ann");
    }

    #[test]
    fn only_grants_that_protect_something_are_added() {
        let newer = "new+ann t+bob t-Role:r r@User:eve s@User:eve";
        check("", "", newer, false, "new+ann t-Role:r r@User:eve");
        check("", "", newer, true, newer);
    }

    #[test]
    fn a_repeated_adoption_does_not_undo_a_deletion() {
        let newer = image("ann=1");
        let own = image("").replay(&[digests_record(&image("")).unwrap()]);
        let adopted = own.replay(&adopted_access(&own, &newer, &[], false));
        let deleted = adopted.replay(&Vec::from_iter(entries(&adopted).into_values().map(|entry| entry.removal)));
        assert_ne!(deleted.scram_credentials, adopted.scram_credentials);
        assert_eq!(adopted_access(&deleted, &newer, &[], false), []);
    }

    #[test]
    fn changes_since_the_recovery_win() {
        let now = "ann=3 cy=1 t+cy";
        check("ann=1 bob=1 new+bob", now, "ann=2 bob=2 new+bob", false, now);
    }
}
