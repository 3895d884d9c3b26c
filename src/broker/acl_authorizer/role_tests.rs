//! Table-driven tests of roles and groups in authorization decisions.

use std::sync::Arc;

use super::*;
use ottla_metadata::MetadataRecord;
use ottla_security::roles::RoleMembership;

/// ACLs, the client, and whether it may write to the topic.
///
/// `ALLOW Role:a` and `DENY Role:a` are about that topic. `MEMBER a User:b` is a membership as this release stores it,
/// `OLDER a User:b` one without its mark. The client is a user and its groups, or `token OWNER`.
const TABLE: &[(&str, &str, bool)] = &[
    ("ALLOW Role:a; MEMBER a User:alice", "alice", true),
    ("ALLOW Role:a; MEMBER a User:alice", "bob", false),
    ("ALLOW Role:a; MEMBER b User:alice", "alice", false),
    ("ALLOW RedpandaRole:a; MEMBER a User:alice", "alice", true),
    ("ALLOW role:a; MEMBER a User:alice", "alice", false),
    ("ALLOW Role:a; MEMBER a User:ANONYMOUS", "ANONYMOUS", true),
    // Groups.
    ("ALLOW Group:g", "alice f g h", true),
    ("ALLOW Group:g", "alice G", false),
    ("ALLOW Role:a; MEMBER a Group:g", "alice f g h", true),
    ("ALLOW Role:a; MEMBER a Group:f; MEMBER a Group:g", "alice g", true),
    // A name stands for one type only.
    ("ALLOW Group:g", "g", false),
    ("ALLOW User:g", "alice g", false),
    ("ALLOW Role:g", "alice g", false),
    ("ALLOW Role:a; MEMBER a Group:g", "g", false),
    ("ALLOW Role:a; MEMBER a User:g", "alice g", false),
    ("ALLOW Members:a; MEMBER a User:alice", "alice", false),
    // A denial beats everything, whichever principal it names.
    ("ALLOW User:alice; DENY Role:a; MEMBER a User:alice", "alice", false),
    ("ALLOW Role:a; DENY User:alice; MEMBER a User:alice", "alice", false),
    ("ALLOW Role:a; DENY Group:g; MEMBER a User:alice", "alice g", false),
    ("ALLOW Group:g; DENY RedpandaRole:a; MEMBER a Group:h", "alice g h", false),
    ("ALLOW Role:a; DENY User:*; MEMBER a User:alice", "alice", false),
    ("ALLOW User:*; DENY Role:a; MEMBER a User:alice", "bob", true),
    // What an older release has stored changes nothing.
    ("ALLOW Role:a; OLDER a User:alice", "alice", false),
    ("ALLOW Role:a; OLDER a Group:g", "alice g", false),
    ("ALLOW Role:a; OLDER a User:alice; MEMBER a User:bob", "alice", false),
    ("ALLOW User:alice; DENY Role:a; OLDER a User:alice", "alice", true),
    ("ALLOW Role:*; ALLOW Group:*; MEMBER a User:alice", "alice g", false),
    // A delegation token has the roles of its owner. One of another type keeps just the ACLs that name it.
    ("ALLOW Role:a; MEMBER a User:alice", "token User:alice", true),
    ("ALLOW Role:a", "token Role:a", true),
    ("ALLOW RedpandaRole:a", "token Role:a", false),
    ("ALLOW Role:a; MEMBER a Group:g", "token Group:g", false),
    ("ALLOW Role:a; MEMBER a User:alice", "token Robot:alice", false),
    // `super.users` has Role:root and Group:root.
    ("MEMBER root User:alice; DENY User:bob", "alice root", false),
];

fn image(acls: &str) -> ClusterImage {
    let on_topic = |principal: &str, permission| Acl {
        pattern: ResourcePattern {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: "orders".into(),
        },
        rule: AclRule { principal: principal.into(), host: WILDCARD.into(), operation: Operation::Write, permission },
    };
    let acls = acls.split("; ").flat_map(|text| match text.split(' ').collect::<Vec<_>>()[..] {
        ["ALLOW", principal] => vec![on_topic(principal, Permission::Allow)],
        ["DENY", principal] => vec![on_topic(principal, Permission::Deny)],
        ["OLDER", role, member] => vec![RoleMembership::new(role, member).unwrap().acl()],
        ["MEMBER", role, member] => RoleMembership::new(role, member).map(|it| vec![it.acl(), it.mark()]).unwrap(),
        _ => panic!("{text}"),
    });
    let records: Vec<_> = acls.map(|acl| MetadataRecord::AccessControl { acl, exists: true }).collect();
    ClusterImage::default().replay(&records)
}

fn requester(client: &str) -> Requester {
    let words: Vec<String> = client.split(' ').map(String::from).collect();
    let principal = match &words[..] {
        [token, owner] if token == "token" => Principal::by_token(owner),
        _ => Principal::user(&words[0]).in_groups(words[1..].to_vec()),
    };
    Requester { principal: Arc::new(principal), host: "10.0.0.1".parse().unwrap(), request: "Produce" }
}

#[test]
fn a_client_has_the_acls_of_its_roles_and_groups() {
    let operation = Operation::Write;
    let resource_type = ResourceType::Topic;
    let request = AuthorizationAction { operation, resource_type, name: "orders", is_explicit: true };
    let super_users = ["Role:root", "Group:root"].map(String::from);
    for (acls, client, expected) in TABLE {
        let image = image(acls);
        let requester = requester(client);
        // The topic has ACLs, so this setting opens nothing, and it gives no role.
        for allows_without_acl in [false, true] {
            let settings = AuthorizerSettings {
                super_users: super_users.clone().into(),
                allows_without_acl,
                denials_per_second: 1,
            };
            assert_eq!(decide(&settings, &image.acls, &requester, &request).allows(), *expected, "{client}: {acls}");
        }
        assert_eq!(has_any(&image.acls, &requester, operation, resource_type), *expected, "any for {client}: {acls}");
    }
}
