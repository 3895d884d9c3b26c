//! ACLs and ACL filters (`org.apache.kafka.common.acl`, `…common.resource`).
//!
//! Invariant: the numeric codes and names are Kafka's, because they are sent over the wire and stored.

use std::fmt;
use std::net::IpAddr;

/// The name of the one and only cluster resource (`Resource.CLUSTER_NAME`).
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Matches every resource of a type, or every host.
pub const WILDCARD: &str = "*";
/// Matches every principal, regardless of its type.
pub const EVERYBODY: &str = "User:*";

macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $name {
            $($variant = $code,)*
        }

        impl $name {
            /// Every value.
            pub const ALL_VALUES: &[$name] = &[$($name::$variant,)*];

            /// Kafka's numeric code for this value.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The value with this numeric code.
            pub fn from_code(code: i8) -> Option<$name> {
                match code {
                    $($code => Some($name::$variant),)*
                    _ => None,
                }
            }

            /// Kafka's name for this value.
            pub const fn name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)*
                }
            }
        }
    };
}

coded! {
    /// The types of resources that ACLs apply to.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

coded! {
    /// An operation that an ACL allows or denies.
    Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

coded! {
    /// How an ACL's resource name is matched against the name of a resource.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

coded! {
    /// Whether an ACL allows or denies an operation.
    Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

impl ResourceType {
    /// The operations that this resource type supports (`AclEntry.supportedOperations`).
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }

    /// The name used in the audit log.
    pub const fn logged(self) -> &'static str {
        match self {
            ResourceType::Topic => "Topic",
            ResourceType::Group => "Group",
            ResourceType::Cluster => "Cluster",
            ResourceType::TransactionalId => "TransactionalId",
            ResourceType::DelegationToken => "DelegationToken",
            ResourceType::User => "User",
        }
    }
}

impl Operation {
    /// True if permission for this operation implies permission for `wanted`. This applies only to ACLs that allow an
    /// operation.
    pub fn implies(self, wanted: Operation) -> bool {
        match self {
            Operation::All => true,
            Operation::Read | Operation::Write | Operation::Delete | Operation::Alter
                if wanted == Operation::Describe =>
            {
                true
            }
            Operation::AlterConfigs if wanted == Operation::DescribeConfigs => true,
            same => same == wanted,
        }
    }
}

/// The resources that an ACL applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ResourcePattern {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: String,
}

/// The principal, host and operation that an ACL allows or denies.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AclRule {
    /// `Type:name`, or [`EVERYBODY`].
    pub principal: String,
    /// An address in Java's format, an address range, or [`WILDCARD`].
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Acl {
    pub pattern: ResourcePattern,
    pub rule: AclRule,
}

/// Uses the format of Kafka's audit log.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { pattern, rule } = self;
        write!(
            f,
            "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, operation={}, \
             permissionType={}]",
            pattern.resource_type.name(),
            pattern.name,
            pattern.pattern_type.name(),
            rule.principal,
            rule.host,
            rule.operation.name(),
            rule.permission.name()
        )
    }
}

/// How a filter matches its name against the resource names of ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NameMatch {
    /// The names are equal, regardless of the pattern type.
    Any,
    /// The ACL applies to a resource of this name.
    Applies,
    /// The names are equal, and the pattern has this type.
    Exactly(PatternType),
}

/// A filter for ACLs. A field that is `None` matches everything.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub name: Option<String>,
    pub name_match: NameMatch,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Matches every ACL.
    pub const ALL: AclFilter = AclFilter {
        resource_type: None,
        name: None,
        name_match: NameMatch::Any,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    /// A filter that matches only this ACL.
    pub fn exactly(Acl { pattern, rule }: &Acl) -> AclFilter {
        AclFilter {
            resource_type: Some(pattern.resource_type),
            name: Some(pattern.name.clone()),
            name_match: NameMatch::Exactly(pattern.pattern_type),
            principal: Some(rule.principal.clone()),
            host: Some(rule.host.clone()),
            operation: Some(rule.operation),
            permission: Some(rule.permission),
        }
    }

    /// True if the filter matches the ACL.
    pub fn matches(&self, pattern: &ResourcePattern, rule: &AclRule) -> bool {
        fn is<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        is(self.resource_type.as_ref(), &pattern.resource_type)
            && self.matches_name(pattern)
            && is(self.principal.as_ref(), &rule.principal)
            && is(self.host.as_ref(), &rule.host)
            && is(self.operation.as_ref(), &rule.operation)
            && is(self.permission.as_ref(), &rule.permission)
    }

    fn matches_name(&self, pattern: &ResourcePattern) -> bool {
        let of_type = match self.name_match {
            NameMatch::Exactly(wanted) => wanted == pattern.pattern_type,
            NameMatch::Any | NameMatch::Applies => true,
        };
        let Some(name) = &self.name else { return of_type };
        of_type
            && match (self.name_match, pattern.pattern_type) {
                (NameMatch::Applies, PatternType::Prefixed) => name.starts_with(&pattern.name),
                (NameMatch::Applies, PatternType::Literal) => *name == pattern.name || pattern.name == WILDCARD,
                (NameMatch::Any | NameMatch::Exactly(_), _) => *name == pattern.name,
            }
    }
}

/// Formats an address as Java does: an IPv4 address as IPv4 even if it arrived through an IPv6 socket, and an IPv6
/// address with all its groups.
pub fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

/// Parses a CIDR range such as `10.0.0.0/8` into its first address and its prefix length.
fn range(host: &str) -> Option<(IpAddr, u32)> {
    let (first, bits) = host.split_once('/')?;
    let first: IpAddr = first.parse().ok()?;
    let bits = bits.parse().ok()?;
    (bits <= if first.is_ipv4() { 32 } else { 128 }).then_some((first, bits))
}

/// True if this is a valid ACL host (KIP-1276 for ranges).
pub fn is_host(host: &str) -> bool {
    !host.is_empty() && (!host.contains('/') || range(host).is_some())
}

/// True if an ACL for `host` applies to a client with this address.
pub fn covers(host: &str, address: IpAddr) -> bool {
    let address = address.to_canonical();
    match (range(host), address) {
        (None, _) => host == WILDCARD || host == java_address(address),
        (Some((IpAddr::V4(first), bits)), IpAddr::V4(address)) => {
            (first.to_bits() ^ address.to_bits()).checked_shr(32 - bits).unwrap_or(0) == 0
        }
        (Some((IpAddr::V6(first), bits)), IpAddr::V6(address)) => {
            (first.to_bits() ^ address.to_bits()).checked_shr(128 - bits).unwrap_or(0) == 0
        }
        _ => false,
    }
}

/// An operation that an API requires on every resource of a type that a request names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclRequirement {
    pub operation: Operation,
    pub resource_type: ResourceType,
    /// An operation on the cluster resource that is accepted instead.
    pub or_on_cluster: Option<Operation>,
}

impl Operation {
    /// Requires this operation on resources of a type.
    pub const fn on(self, resource_type: ResourceType) -> AclRequirement {
        AclRequirement { operation: self, resource_type, or_on_cluster: None }
    }
}

impl AclRequirement {
    /// Also accepts `operation` on the cluster resource as an alternative.
    pub const fn or_on_cluster(mut self, operation: Operation) -> AclRequirement {
        self.or_on_cluster = Some(operation);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(pattern_type: PatternType, name: &str) -> Acl {
        let pattern = ResourcePattern { resource_type: ResourceType::Topic, pattern_type, name: name.into() };
        let principal = "User:alice".into();
        let host = WILDCARD.into();
        Acl { pattern, rule: AclRule { principal, host, operation: Operation::Read, permission: Permission::Allow } }
    }

    fn filter(name: Option<&str>, name_match: NameMatch) -> AclFilter {
        let name = name.map(str::to_owned);
        let principal = None;
        let host = None;
        let operation = None;
        let permission = None;
        AclFilter { resource_type: None, name, name_match, principal, host, operation, permission }
    }

    #[test]
    fn names_are_compared_as_the_filter_says() {
        let acls = [
            acl(PatternType::Literal, "foo"),
            acl(PatternType::Literal, "*"),
            acl(PatternType::Prefixed, "fo"),
            acl(PatternType::Prefixed, "foo"),
            acl(PatternType::Literal, "bar"),
        ];
        let found = |filter: AclFilter| acls.each_ref().map(|acl| filter.matches(&acl.pattern, &acl.rule));
        assert_eq!(found(filter(Some("foo"), NameMatch::Any)), [true, false, false, true, false]);
        assert_eq!(found(filter(Some("foo"), NameMatch::Applies)), [true, true, true, true, false]);
        let prefixed = NameMatch::Exactly(PatternType::Prefixed);
        assert_eq!(found(filter(Some("foo"), prefixed)), [false, false, false, true, false]);
        assert_eq!(found(filter(None, prefixed)), [false, false, true, true, false]);
        assert_eq!(found(filter(None, NameMatch::Applies)), [true; 5]);
        let everybody = AclFilter { principal: Some(EVERYBODY.into()), ..filter(None, NameMatch::Any) };
        assert_eq!(found(everybody), [false; 5], "a filter knows no wildcards");
    }

    #[test]
    fn hosts_are_addresses_as_java_writes_them_or_ranges() {
        let covered = |host: &str, address: &str| covers(host, address.parse().unwrap());
        assert!(covered("*", "10.0.0.1") && covered("10.0.0.1", "10.0.0.1") && covered("10.0.0.1", "::ffff:10.0.0.1"));
        assert!(covered("0:0:0:0:0:0:0:1", "::1") && !covered("::1", "::1") && !covered("localhost", "127.0.0.1"));
        assert!(covered("10.0.0.0/8", "10.255.0.1") && !covered("10.0.0.0/8", "11.0.0.1"));
        assert!(
            covered("0.0.0.0/0", "11.0.0.1")
                && covered("10.0.0.1/32", "10.0.0.1")
                && !covered("10.0.0.1/32", "10.0.0.2")
        );
        assert!(
            covered("2001:db8::/32", "2001:db8:1::1")
                && !covered("2001:db8::/32", "2001:db9::")
                && covered("::/0", "::1")
        );
        assert!(!covered("0.0.0.0/0", "::1"));
        assert!(["*", "host", "10.0.0.0/8", "::/128"].iter().all(|host| is_host(host)));
        assert!(!["", "10.0.0.0/33", "10.0.0/8", "a/8", "10.0.0.0/"].iter().any(|host| is_host(host)));
    }

    #[test]
    fn addresses_are_printed_as_java_does() {
        let printed = |text: &str| java_address(text.parse().unwrap());
        assert_eq!(printed("127.0.0.1"), "127.0.0.1");
        assert_eq!(printed("::ffff:127.0.0.1"), "127.0.0.1");
        assert_eq!(printed("::1"), "0:0:0:0:0:0:0:1");
        assert_eq!(printed("2001:db8::a:0"), "2001:db8:0:0:0:0:a:0");
    }

    #[test]
    fn only_kafkas_implications_hold() {
        let implied = |wanted: Operation| {
            let all = Operation::ALL_VALUES.iter().copied();
            all.filter(|operation| operation.implies(wanted)).collect::<Vec<_>>()
        };
        use Operation::*;
        assert_eq!(implied(Describe), [All, Read, Write, Delete, Alter, Describe]);
        assert_eq!(implied(DescribeConfigs), [All, DescribeConfigs, AlterConfigs]);
        assert_eq!(implied(Create), [All, Create]);
        assert_eq!(Operation::from_code(15), Some(TwoPhaseCommit));
        assert_eq!((Operation::from_code(1), ResourceType::from_code(0)), (None, None));
    }

    #[test]
    fn an_acl_reads_as_in_kafkas_log() {
        let text = "StandardAcl[resourceType=TOPIC, resourceName=foo, patternType=PREFIXED, principal=User:alice, \
                    host=*, operation=READ, permissionType=ALLOW]";
        assert_eq!(acl(PatternType::Prefixed, "foo").to_string(), text);
    }
}
