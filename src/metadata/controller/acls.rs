//! ACL changes (CreateAcls, DeleteAcls). Error messages match Kafka's (`AclControlManager`), because the tools print
//! them.

use std::collections::BTreeSet;

use crate::controller::round::{ControllerRequest, REQUEST_RECORDS_MAX, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_security::acl::{Acl, AclFilter, CLUSTER_NAME, ResourceType, is_host};
use ottla_security::roles::{RoleMembership, check_acl};

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Creates ACLs, leaving existing ones unchanged. A role membership also gets its marker ACL if that is missing.
pub struct CreateAcls {
    pub acls: Vec<Acl>,
}

impl ControllerRequest for CreateAcls {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.each(self.acls, false, |round, acl| {
            check(&acl, round.image().features.has_address_ranges())?;
            check_acl(&acl).map_err(invalid)?;
            let stored = &round.image().acls;
            let unmarked = RoleMembership::of_acl(&acl.pattern, &acl.rule).filter(|it| !stored.is_marked(it));
            let missing = Some(acl).filter(|acl| !stored.contains(acl)).into_iter().chain(unmarked.map(|it| it.mark()));
            round.accept(missing.map(|acl| MetadataRecord::AccessControl { acl, exists: true }).collect());
            Ok(())
        })
    }
}

fn check(Acl { pattern, rule }: &Acl, may_have_ranges: bool) -> Result<(), ApiError> {
    if pattern.name.is_empty() {
        return Err(invalid("Invalid empty resource name"));
    }
    if pattern.resource_type == ResourceType::Cluster && pattern.name != CLUSTER_NAME {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")));
    }
    if !rule.principal.contains(':') {
        let principal = &rule.principal;
        return Err(invalid(format!(
            "Could not parse principal from `{principal}` (no colon is present separating the principal type from the \
             principal name)"
        )));
    }
    check_host(&rule.host, may_have_ranges)
}

fn check_host(host: &str, may_be_range: bool) -> Result<(), ApiError> {
    if host.is_empty() {
        return Err(invalid("Host pattern cannot be null or empty"));
    }
    if host.contains('/') && !may_be_range {
        let why = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    }
    match is_host(host) {
        true => Ok(()),
        false => Err(invalid(format!("Invalid CIDR notation '{host}': {}", range_error_message(host)))),
    }
}

fn range_error_message(host: &str) -> String {
    let (first, bits) = host.split_once('/').unwrap_or((host, ""));
    match (first.parse::<std::net::Ipv4Addr>(), bits.parse::<u8>()) {
        (Ok(_), Ok(bits @ 33..=99)) => format!("Value [{bits}] not in range [0,32]"),
        _ => format!("Could not parse [{host}]"),
    }
}

/// Deletes the ACLs that match the filters.
pub struct DeleteAcls {
    pub filters: Vec<AclFilter>,
}

/// The ACLs that each filter matched, in request order. An ACL that matches two filters is deleted once and listed
/// twice.
pub type DeletedAcls = Vec<Vec<Acl>>;

impl ControllerRequest for DeleteAcls {
    type Answer = Result<DeletedAcls, ApiError>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        let mut deleted = BTreeSet::new();
        let mut found = Vec::with_capacity(self.filters.len());
        for filter in &self.filters {
            let acls = round.image().acls.iter().filter(|(pattern, rule)| filter.matches(pattern, rule));
            let acls: Vec<Acl> =
                acls.map(|(pattern, rule)| Acl { pattern: pattern.clone(), rule: rule.clone() }).collect();
            deleted.extend(acls.iter().cloned());
            if deleted.len() > REQUEST_RECORDS_MAX {
                return Err(invalid(format!(
                    "Cannot remove more than {REQUEST_RECORDS_MAX} acls in a single delete operation."
                )));
            }
            found.push(acls);
        }
        let memberships = deleted.iter().filter_map(|acl| RoleMembership::of_acl(&acl.pattern, &acl.rule));
        let marks: Vec<Acl> = memberships.filter(|it| round.image().acls.is_marked(it)).map(|it| it.mark()).collect();
        deleted.extend(marks);
        round.accept(deleted.into_iter().map(|acl| MetadataRecord::AccessControl { acl, exists: false }).collect());
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::rules::ControllerRules;
    use ottla_image::ClusterImage;
    use ottla_security::acl::NameMatch;

    #[test]
    fn a_membership_of_an_older_release_counts_once_it_is_created_again() {
        let [alice, bob] = ["User:alice", "User:bob"].map(|member| RoleMembership::new("analyst", member).unwrap());
        let older = [alice.acl(), bob.acl()].map(|acl| MetadataRecord::AccessControl { acl, exists: true });
        let mut round = Round::new(ClusterImage::default().replay(&older), ControllerRules::plain());
        let members =
            |round: &Round| ["alice", "bob"].map(|user| round.image().acls.members().has_user("analyst", user));
        assert_eq!(members(&round), [false, false]);

        let outcomes = CreateAcls { acls: vec![alice.acl(), alice.acl(), bob.mark()] }.decide(&mut round);
        assert_eq!(outcomes.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!((members(&round), round.records().len()), ([true, false], 1));

        let (resource_type, name, principal, host, operation, permission) = Default::default();
        let all = AclFilter { resource_type, name, name_match: NameMatch::Any, principal, host, operation, permission };
        let deleted = DeleteAcls { filters: vec![all] }.decide(&mut round).unwrap();
        assert_eq!(deleted, [[alice.acl(), bob.acl()]]);
        assert_eq!(round.image().acls, Default::default());
    }

    #[test]
    fn ranges_of_addresses_need_their_feature_level() {
        let code = |host: &str, may_be_range| check_host(host, may_be_range).err().map(|why| why.code);
        assert_eq!([code("*", false), code("host", false), code("10.0.0.0/8", true)], [None; 3]);
        assert_eq!(code("10.0.0.0/8", false), Some(ErrorCode::UnsupportedVersion));
        assert_eq!([code("", true), code("10.0.0.0/99", true)], [Some(ErrorCode::InvalidRequest); 2]);
        assert_eq!(range_error_message("10.0.0.0/99"), "Value [99] not in range [0,32]");
        assert_eq!(range_error_message("10.0.0/8"), "Could not parse [10.0.0/8]");
    }
}
