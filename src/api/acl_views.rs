//! Converts ACLs and ACL filters from their wire protocol representation.
//!
//! Invariant: pure. Error messages match Kafka's (`AclControlManager`), because the tools print them.

use kafka_protocol::protocol::StrBytes;

use ottla_base::error::{ApiError, ErrorCode};
use ottla_security::acl::{
    Acl, AclFilter, AclRule, NameMatch, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};

/// The code that matches any value in a filter.
const ANY: i8 = 1;
/// The pattern type of a filter that matches every ACL that applies to a resource name.
const MATCH: i8 = 2;

/// The error message returned when no authorizer is configured.
pub const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// The numeric codes of an ACL or ACL filter in a request.
pub struct AclWireCodes {
    pub resource_type: i8,
    pub pattern_type: i8,
    pub operation: i8,
    pub permission: i8,
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Returns the name, as Java prints it, of a code that is not allowed in an ACL.
fn unusable(code: i8) -> &'static str {
    match code {
        ANY => "ANY",
        MATCH => "MATCH",
        _ => "UNKNOWN",
    }
}

/// Parses an ACL from a request.
pub fn acl(numbers: &AclWireCodes, name: &str, principal: &str, host: &str) -> Result<Acl, ApiError> {
    let refused = |what: &str, code: i8| invalid(format!("Invalid {what} {}", unusable(code)));
    let AclWireCodes { resource_type, pattern_type, operation, permission } = *numbers;
    Ok(Acl {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_code(resource_type)
                .ok_or_else(|| refused("resourceType", resource_type))?,
            pattern_type: PatternType::from_code(pattern_type).ok_or_else(|| refused("patternType", pattern_type))?,
            name: name.to_owned(),
        },
        rule: AclRule {
            principal: principal.to_owned(),
            host: host.to_owned(),
            operation: Operation::from_code(operation).ok_or_else(|| refused("operation", operation))?,
            permission: Permission::from_code(permission).ok_or_else(|| refused("permissionType", permission))?,
        },
    })
}

/// Parses an ACL filter from a request.
pub fn filter(
    numbers: &AclWireCodes,
    name: Option<&StrBytes>,
    principal: Option<&StrBytes>,
    host: Option<&StrBytes>,
) -> Result<AclFilter, ApiError> {
    fn one<T>(code: i8, from: fn(i8) -> Option<T>) -> Result<Option<T>, ApiError> {
        match from(code) {
            None if code != ANY => Err(invalid("The ACL filter contains an unknown value.".into())),
            found => Ok(found),
        }
    }
    let AclWireCodes { resource_type, pattern_type, operation, permission } = *numbers;
    let owned = |text: Option<&StrBytes>| text.map(ToString::to_string);
    Ok(AclFilter {
        resource_type: one(resource_type, ResourceType::from_code)?,
        name: owned(name),
        name_match: match pattern_type {
            MATCH => NameMatch::Applies,
            other => one(other, PatternType::from_code)?.map_or(NameMatch::Any, NameMatch::Exactly),
        },
        principal: owned(principal),
        host: owned(host),
        operation: one(operation, Operation::from_code)?,
        permission: one(permission, Permission::from_code)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(resource_type: i8, pattern_type: i8, operation: i8, permission: i8) -> AclWireCodes {
        AclWireCodes { resource_type, pattern_type, operation, permission }
    }

    #[test]
    fn an_acl_is_about_something_definite() {
        let refused = |given: AclWireCodes| acl(&given, "t", "User:a", "*").unwrap_err().message;
        assert!(acl(&numbers(2, 3, 2, 3), "t", "User:a", "*").is_ok());
        assert_eq!(refused(numbers(1, 3, 3, 3)), "Invalid resourceType ANY");
        assert_eq!(refused(numbers(2, 2, 3, 3)), "Invalid patternType MATCH");
        assert_eq!(refused(numbers(2, 3, 0, 3)), "Invalid operation UNKNOWN");
        assert_eq!(refused(numbers(2, 3, 3, 1)), "Invalid permissionType ANY");
    }

    #[test]
    fn a_filter_may_leave_things_open() {
        let open = filter(&numbers(1, 1, 1, 1), None, None, None).unwrap();
        assert_eq!((open.name_match, open.operation), (NameMatch::Any, None));
        let applying = filter(&numbers(2, 2, 2, 3), Some(&StrBytes::from_static_str("t")), None, None).unwrap();
        assert_eq!((applying.name_match, applying.operation), (NameMatch::Applies, Some(Operation::All)));
        for unknown in [numbers(0, 1, 1, 1), numbers(1, 9, 1, 1), numbers(1, 1, 99, 1), numbers(1, 1, 1, -1)] {
            assert!(filter(&unknown, None, None, None).is_err());
        }
    }
}
