//! Changes of ACLs (CreateAcls, DeleteAcls). Sentences are Kafka's (`AclControlManager`), because the tools print them.

use std::collections::BTreeSet;

use crate::controller::round::{ControllerRequest, REQUEST_RECORDS_MAX, Round};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_image::record::MetadataRecord;
use ottla_security::acl::{Acl, AclFilter, CLUSTER_NAME, ResourceType, is_host};

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Create ACLs; those that exist already stay as they are.
pub struct CreateAcls {
    pub acls: Vec<Acl>,
}

impl ControllerRequest for CreateAcls {
    /// In the order of the request.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.each(self.acls, false, |round, acl| {
            check(&acl, round.image().features.has_address_ranges())?;
            if !round.image().acls.contains(&acl) {
                round.accept(vec![MetadataRecord::AccessControl { acl, exists: true }]);
            }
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
        false => Err(invalid(format!("Invalid CIDR notation '{host}': {}", why_no_range(host)))),
    }
}

fn why_no_range(host: &str) -> String {
    let (first, bits) = host.split_once('/').unwrap_or((host, ""));
    match (first.parse::<std::net::Ipv4Addr>(), bits.parse::<u8>()) {
        (Ok(_), Ok(bits @ 33..=99)) => format!("Value [{bits}] not in range [0,32]"),
        _ => format!("Could not parse [{host}]"),
    }
}

/// Delete the ACLs that filters find.
pub struct DeleteAcls {
    pub filters: Vec<AclFilter>,
}

/// For each filter, in order, what it found. What two filters find is deleted once and named twice.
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
        round.accept(deleted.into_iter().map(|acl| MetadataRecord::AccessControl { acl, exists: false }).collect());
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_addresses_need_their_feature_level() {
        let code = |host: &str, may_be_range| check_host(host, may_be_range).err().map(|why| why.code);
        assert_eq!([code("*", false), code("host", false), code("10.0.0.0/8", true)], [None; 3]);
        assert_eq!(code("10.0.0.0/8", false), Some(ErrorCode::UnsupportedVersion));
        assert_eq!([code("", true), code("10.0.0.0/99", true)], [Some(ErrorCode::InvalidRequest); 2]);
        assert_eq!(why_no_range("10.0.0.0/99"), "Value [99] not in range [0,32]");
        assert_eq!(why_no_range("10.0.0/8"), "Could not parse [10.0.0/8]");
    }
}
