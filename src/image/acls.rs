//! The ACLs of the cluster, and the lookup of those that apply to one resource.
//!
//! Invariants: there are no duplicate ACLs, and a pattern without ACLs is absent. A role membership is effective only
//! while both its ACL and its marker exist. Markers are stored as ACLs, and no client sees them. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use crate::members::RoleMembers;
use ottla_security::acl::{Acl, AclRule, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD};
use ottla_security::roles::RoleMembership;

/// Every ACL, indexed by resource pattern.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Acls {
    by_pattern: OrdMap<ResourcePattern, Arc<BTreeSet<AclRule>>>,
    marks: OrdSet<RoleMembership>,
    members: RoleMembers,
    bytes: usize,
}

/// The tree node of a pattern's set has capacity for eleven rules, however few it holds.
const PATTERN_BYTES: usize = 12 * size_of::<AclRule>() + 2 * size_of::<ResourcePattern>();

fn rule_size(rule: &AclRule) -> usize {
    2 * size_of::<AclRule>() + rule.principal.len() + rule.host.len()
}

/// The memory that an ACL takes if it is the first of its pattern.
fn acl_size(acl: &Acl) -> usize {
    PATTERN_BYTES + acl.pattern.name.len() + rule_size(&acl.rule)
}

/// The memory that the ACLs take.
pub fn memory_of_acls(acls: &Acls) -> usize {
    acls.bytes
}

/// The memory that adding `acl` would take.
pub fn memory_of_new_acl(acls: &Acls, acl: &Acl) -> usize {
    match acls.by_pattern.get(&acl.pattern) {
        Some(rules) if rules.contains(&acl.rule) => 0,
        Some(_) => rule_size(&acl.rule),
        None => acl_size(acl),
    }
}

impl Acls {
    /// Every ACL, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&ResourcePattern, &AclRule)> {
        self.by_pattern.iter().flat_map(|(pattern, rules)| rules.iter().map(move |rule| (pattern, rule)))
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.by_pattern.get(&acl.pattern).is_some_and(|rules| rules.contains(&acl.rule))
    }

    /// Every ACL that has the form of a role membership, whether it is effective or not.
    pub fn memberships(&self) -> impl Iterator<Item = RoleMembership> {
        self.iter().filter_map(|(pattern, rule)| RoleMembership::of_acl(pattern, rule))
    }

    pub fn is_marked(&self, membership: &RoleMembership) -> bool {
        self.marks.contains(membership)
    }

    pub fn members(&self) -> &RoleMembers {
        &self.members
    }

    /// What a snapshot holds: the ACLs and the membership markers.
    pub(super) fn stored(&self) -> impl Iterator<Item = Acl> {
        let acls = self.iter().map(|(pattern, rule)| Acl { pattern: pattern.clone(), rule: rule.clone() });
        acls.chain(self.marks.iter().map(RoleMembership::mark))
    }

    /// The ACLs of one pattern.
    fn of(&self, pattern: &ResourcePattern) -> Option<(&ResourcePattern, &BTreeSet<AclRule>)> {
        self.by_pattern.get_key_value(pattern).map(|(pattern, rules)| (pattern, &**rules))
    }

    /// The ACLs that apply to the resource called `name`: its own, those of prefixes of its name, and those of every
    /// resource of the type.
    pub fn applying_to(
        &self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = (&ResourcePattern, &AclRule)> {
        let pattern = |pattern_type, name: &str| ResourcePattern { resource_type, pattern_type, name: name.to_owned() };
        let mut found: Vec<(&ResourcePattern, &BTreeSet<AclRule>)> = Vec::new();
        found.extend(self.of(&pattern(PatternType::Literal, name)));
        // The last pattern that sorts at or before a prefix is either a match, or bounds the length of the next shorter
        // match.
        let mut prefix = name;
        while !prefix.is_empty() {
            let Some((last, rules)) = self.by_pattern.range(..=pattern(PatternType::Prefixed, prefix)).next_back()
            else {
                break;
            };
            if (last.resource_type, last.pattern_type) != (resource_type, PatternType::Prefixed) {
                break;
            }
            let shared = shared_prefix(prefix, &last.name);
            prefix = if shared.len() == last.name.len() {
                found.push((last, &**rules));
                shared.char_indices().next_back().map_or("", |(at, _)| &shared[..at])
            } else {
                shared
            };
        }
        if name != WILDCARD {
            found.extend(self.of(&pattern(PatternType::Literal, WILDCARD)));
        }
        found.into_iter().flat_map(|(pattern, rules)| rules.iter().map(move |rule| (pattern, rule)))
    }

    pub(super) fn set(&mut self, acl: &Acl, exists: bool) {
        let marked = RoleMembership::of_mark(&acl.pattern, &acl.rule);
        match &marked {
            Some(membership) if exists => drop(self.marks.insert(membership.clone())),
            Some(membership) => drop(self.marks.remove(membership)),
            None => self.set_rule(acl, exists),
        }
        if let Some(membership) = marked.or_else(|| RoleMembership::of_acl(&acl.pattern, &acl.rule)) {
            let counts = self.is_marked(&membership) && self.contains(&membership.acl());
            self.members.set(&membership, counts);
        }
    }

    fn set_rule(&mut self, acl: &Acl, exists: bool) {
        let mut rules = self.by_pattern.get(&acl.pattern).cloned().unwrap_or_default();
        let set = Arc::make_mut(&mut rules);
        let is_changed = if exists { set.insert(acl.rule.clone()) } else { set.remove(&acl.rule) };
        if is_changed {
            let bytes = if set.len() == usize::from(exists) { acl_size(acl) } else { rule_size(&acl.rule) };
            self.bytes = if exists { self.bytes + bytes } else { self.bytes - bytes };
        }
        if rules.is_empty() {
            self.by_pattern.remove(&acl.pattern);
        } else {
            self.by_pattern.insert(acl.pattern.clone(), rules);
        }
    }
}

/// The longest common prefix of `text` and `other`.
fn shared_prefix<'a>(text: &'a str, other: &str) -> &'a str {
    let differs = text.char_indices().zip(other.chars()).find(|((_, one), other)| one != other);
    let end = differs.map_or(text.len().min(other.len()), |((at, _), _)| at);
    &text[..end]
}

pub(super) fn encode(acl: &Acl, out: &mut FieldWriter) {
    let Acl { pattern, rule } = acl;
    out.u8(pattern.resource_type.code() as u8);
    out.u8(pattern.pattern_type.code() as u8);
    out.str(&pattern.name);
    out.str(&rule.principal);
    out.str(&rule.host);
    out.u8(rule.operation.code() as u8);
    out.u8(rule.permission.code() as u8);
}

pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<Acl, MalformedMetadata> {
    fn read_enum<T>(body: &mut FieldReader<'_>, from: fn(i8) -> Option<T>) -> Result<T, MalformedMetadata> {
        i8::try_from(body.u8()?).ok().and_then(from).ok_or(MalformedMetadata("unknown value in an ACL"))
    }
    Ok(Acl {
        pattern: ResourcePattern {
            resource_type: read_enum(body, ResourceType::from_code)?,
            pattern_type: read_enum(body, PatternType::from_code)?,
            name: body.string()?,
        },
        rule: AclRule {
            principal: body.string()?,
            host: body.string()?,
            operation: read_enum(body, Operation::from_code)?,
            permission: read_enum(body, Permission::from_code)?,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(pattern_type: PatternType, name: &str) -> Acl {
        let pattern = ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() };
        let principal = format!("User:{name}");
        let host = WILDCARD.to_owned();
        Acl { pattern, rule: AclRule { principal, host, operation: Operation::Read, permission: Permission::Allow } }
    }

    #[test]
    fn the_walk_over_prefixes_finds_what_a_search_of_everything_finds() {
        let names = ["a", "ab", "abc", "abd", "ac", "b", "ba", "ż", "żó", "żółw", "żu", "*", "a*", "zz", "abcabc"];
        let mut acls = Acls::default();
        for other in [ResourceType::Group, ResourceType::Cluster] {
            let mut acl = acl(PatternType::Prefixed, "a");
            acl.pattern.resource_type = other;
            acls.set(&acl, true);
        }
        // Every other name, so that there are gaps.
        for (index, name) in names.iter().enumerate() {
            if index % 3 != 1 {
                acls.set(&acl(PatternType::Prefixed, name), true);
            }
            if index % 2 == 0 {
                acls.set(&acl(PatternType::Literal, name), true);
            }
        }
        for wanted in names.iter().copied().chain(["abcd", "abcabcd", "x", "żółwie", "", "aa", "~"]) {
            let applies = |pattern: &ResourcePattern| match pattern.pattern_type {
                _ if pattern.resource_type != ResourceType::Topic => false,
                PatternType::Prefixed => wanted.starts_with(&pattern.name),
                PatternType::Literal => pattern.name == wanted || pattern.name == WILDCARD,
            };
            let expected: BTreeSet<_> = acls.iter().filter(|(pattern, _)| applies(pattern)).collect();
            let found: Vec<_> = acls.applying_to(ResourceType::Topic, wanted).collect();
            assert_eq!(found.len(), expected.len(), "{wanted}: {found:?}");
            assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), expected, "{wanted}");
        }
    }

    #[test]
    fn a_membership_counts_with_its_mark_which_only_snapshots_show() {
        use crate::{ClusterImage, MetadataRecord};
        let membership = RoleMembership::new("analyst", "User:alice").unwrap();
        let set = |image: &ClusterImage, acl, exists| image.replay(&[MetadataRecord::AccessControl { acl, exists }]);
        let counts = |image: &ClusterImage| image.acls.members().has_user("analyst", "alice");
        let older = set(&ClusterImage::default(), membership.acl(), true);
        let marked = set(&older, membership.mark(), true);
        assert!(!counts(&older) && counts(&marked));
        assert!(marked.acls.iter().eq(older.acls.iter()));
        for image in [&older, &marked] {
            assert_eq!(ClusterImage::decode_snapshot(&image.encode_snapshot()).unwrap().acls, image.acls);
        }
        // The controller of an older release deletes the ACL alone.
        let deleted = set(&marked, membership.acl(), false);
        assert!(!counts(&deleted));
        assert_eq!(set(&deleted, membership.mark(), false).acls, Acls::default());
    }

    #[test]
    fn removing_one_leaves_its_neighbours() {
        let mut acls = Acls::default();
        let mut other = acl(PatternType::Literal, "a");
        other.rule.principal = "User:other".into();
        let mine = acl(PatternType::Literal, "a");
        for acl in [&mine, &other, &mine] {
            acls.set(acl, true);
        }
        acls.set(&mine, false);
        assert!(acls.contains(&other) && !acls.contains(&mine));
        acls.set(&other, false);
        assert_eq!(acls, Acls::default());
    }
}
