//! Presets for common roles, defined by the ACLs that they need. Pure.
//!
//! A preset only writes ACLs; the role does not record which preset created it. Schema registry subjects use the ACLs
//! of their topics. No preset grants `ClusterAction` or a permission on delegation tokens, because those let a client
//! impersonate another.

use std::collections::BTreeSet;

use super::acls::{allow_acl, check_new_acl, cluster_pattern, resource_type_name};
use crate::error::ToolError;
use ottla_security::acl::Operation::{
    self, All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use ottla_security::acl::{Acl, PatternType, ResourcePattern, ResourceType, WILDCARD};
use ottla_security::roles::{ROLE, check_role_name};

/// The permissions of one kind of role.
#[derive(Debug)]
pub struct RolePreset {
    pub name: &'static str,
    /// Alternative names. The capitalized ones are Confluent's role names.
    pub aliases: &'static [&'static str],
    pub summary: &'static str,
    /// The resource types that a role must specify. If empty, its permissions apply to all resources.
    needs: &'static [ResourceType],
    topics: &'static [Operation],
    groups: &'static [Operation],
    transactional_ids: &'static [Operation],
    cluster: &'static [Operation],
}

/// The resources that a role applies to.
#[derive(Default, Debug)]
pub struct RoleScope {
    /// Each prefix matches the topics, groups and transactional IDs that start with it.
    pub prefixes: Vec<String>,
    /// Literal resource names. `*` matches all resources of a type.
    pub names: Vec<(ResourceType, String)>,
}

const VIEW_OPERATIONS: &[Operation] = &[Describe, DescribeConfigs];
const MANAGE_TOPICS: &[Operation] = &[Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const MANAGE_GROUPS: &[Operation] = &[Delete, Describe, DescribeConfigs, AlterConfigs];

pub const PRESETS: &[RolePreset] = &[
    RolePreset {
        name: "reader",
        aliases: &["consumer", "DeveloperRead"],
        summary: "Allows consuming from the specified topics with the specified consumer groups, resetting offsets, \
             and reading the topics' schemas",
        needs: &[ResourceType::Topic, ResourceType::Group],
        topics: &[Read, Describe, DescribeConfigs],
        groups: &[Read, Describe, DescribeConfigs],
        transactional_ids: &[],
        cluster: &[],
    },
    RolePreset {
        name: "writer",
        aliases: &["producer", "DeveloperWrite"],
        summary: "Allows producing to the specified topics, with or without transactions, and registering their \
             schemas",
        needs: &[ResourceType::Topic],
        topics: &[Write, Describe, DescribeConfigs],
        groups: &[],
        transactional_ids: &[Write, Describe],
        cluster: &[],
    },
    RolePreset {
        name: "manager",
        aliases: &["DeveloperManage"],
        summary: "Allows creating, altering and deleting the specified topics and groups, but not reading records",
        needs: &[ResourceType::Topic],
        topics: MANAGE_TOPICS,
        groups: MANAGE_GROUPS,
        transactional_ids: &[Describe],
        cluster: &[],
    },
    RolePreset {
        name: "owner",
        aliases: &["developer", "ResourceOwner"],
        summary: "Grants full access to the specified resources. Allows running Kafka Streams applications whose \
             application.id starts with the specified prefix",
        needs: &[ResourceType::Topic],
        topics: &[All],
        groups: &[All],
        transactional_ids: &[All],
        cluster: &[],
    },
    RolePreset {
        name: "viewer",
        aliases: &["auditor"],
        summary: "Allows viewing the whole cluster, including settings, lag and ACLs, but not reading records or \
             making changes",
        needs: &[],
        topics: VIEW_OPERATIONS,
        groups: VIEW_OPERATIONS,
        transactional_ids: &[Describe],
        cluster: VIEW_OPERATIONS,
    },
    RolePreset {
        name: "operator",
        aliases: &["ClusterAdmin"],
        summary: "Allows managing all topics, groups, brokers and quotas. Includes the Alter permission on the \
             cluster, which is needed for reassignments but also allows changing ACLs",
        needs: &[],
        topics: MANAGE_TOPICS,
        groups: MANAGE_GROUPS,
        transactional_ids: &[Describe],
        cluster: &[Create, Alter, Describe, DescribeConfigs, AlterConfigs],
    },
    RolePreset {
        name: "security-admin",
        aliases: &["UserAdmin"],
        summary: "Allows managing users, roles and ACLs. Members can therefore grant themselves any permission",
        needs: &[],
        topics: &[Describe],
        groups: &[Describe],
        transactional_ids: &[Describe],
        cluster: &[Alter, Describe, DescribeConfigs],
    },
    RolePreset {
        name: "admin",
        aliases: &["SystemAdmin"],
        summary: "Grants full access with two exceptions: acting as a cluster node, and managing other users' \
             delegation tokens",
        needs: &[],
        topics: &[All],
        groups: &[All],
        transactional_ids: &[All],
        cluster: &[Create, Alter, Describe, DescribeConfigs, AlterConfigs, IdempotentWrite],
    },
];

impl RolePreset {
    /// The preset with this name or alias. Case-sensitive, because Confluent's `Operator` has far fewer permissions
    /// than `operator`.
    pub fn named(name: &str) -> Result<&'static RolePreset, ToolError> {
        Ok(PRESETS.iter().find(|preset| preset.name == name || preset.aliases.contains(&name)).ok_or_else(|| {
            let names: Vec<&str> = PRESETS.iter().map(|preset| preset.name).collect();
            format!("Unknown preset '{name}': expected one of {}", names.join(", "))
        })?)
    }

    /// True if a role of this preset applies to the whole cluster and takes no resource names.
    pub fn is_cluster_wide(&self) -> bool {
        self.needs.is_empty()
    }

    /// The operations that the preset allows, by resource type.
    pub fn rights(&self) -> [(ResourceType, &'static [Operation]); 4] {
        [
            (ResourceType::Topic, self.topics),
            (ResourceType::Group, self.groups),
            (ResourceType::TransactionalId, self.transactional_ids),
            (ResourceType::Cluster, self.cluster),
        ]
    }

    /// The ACLs of a role. Rejects a scope that lacks a required resource, or has one that would be ignored.
    pub fn acls(&self, role: &str, scope: &RoleScope) -> Result<BTreeSet<Acl>, ToolError> {
        check_role_name(role)?;
        let preset = self.name;
        let principal = format!("{ROLE}:{role}");
        if self.is_cluster_wide() && !(scope.prefixes.is_empty() && scope.names.is_empty()) {
            return Err(format!(
                "The {preset} preset applies to the whole cluster and does not accept prefixes or resource names"
            )
            .into());
        }
        let mut acls = BTreeSet::new();
        for (resource_type, operations) in self.rights() {
            let patterns = self.patterns(resource_type, scope);
            let word = resource_type_name(resource_type);
            if patterns.is_empty() && self.needs.contains(&resource_type) {
                return Err(format!(
                    "The {preset} preset requires a prefix or a {word} name. Use * to match all names"
                )
                .into());
            }
            if operations.is_empty() && scope.names.iter().any(|(named, _)| *named == resource_type) {
                return Err(format!("Remove the {word} name: the {preset} preset grants no {word} permissions").into());
            }
            for pattern in &patterns {
                acls.extend(operations.iter().map(|operation| allow_acl(&principal, *operation, pattern)));
            }
        }
        acls.iter().try_for_each(check_new_acl)?;
        Ok(acls)
    }

    fn patterns(&self, resource_type: ResourceType, scope: &RoleScope) -> Vec<ResourcePattern> {
        let pattern = |pattern_type, name: &str| ResourcePattern { resource_type, pattern_type, name: name.into() };
        if resource_type == ResourceType::Cluster {
            return vec![cluster_pattern()];
        }
        if self.is_cluster_wide() {
            return vec![pattern(PatternType::Literal, WILDCARD)];
        }
        let names = scope.names.iter().filter(|(named, _)| *named == resource_type);
        let prefixes = scope.prefixes.iter().map(|prefix| pattern(PatternType::Prefixed, prefix));
        prefixes.chain(names.map(|(_, name)| pattern(PatternType::Literal, name))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acls(preset: &str, prefixes: &[&str], names: &[(ResourceType, &str)]) -> Result<BTreeSet<Acl>, String> {
        let prefixes = prefixes.iter().map(|prefix| prefix.to_string()).collect();
        let names = names.iter().map(|(resource_type, name)| (*resource_type, name.to_string())).collect();
        Ok(RolePreset::named(preset)?.acls("r", &RoleScope { prefixes, names })?)
    }

    #[test]
    fn every_preset_gives_valid_acls_and_stays_within_its_scope() {
        for preset in PRESETS {
            let prefixes: &[&str] = if preset.is_cluster_wide() { &[] } else { &["p-"] };
            for Acl { pattern, rule } in acls(preset.name, prefixes, &[]).unwrap() {
                assert!(preset.is_cluster_wide() || pattern.name == "p-", "{}", preset.name);
                let is_node =
                    pattern.resource_type == ResourceType::Cluster && rule.operation.implies(Operation::ClusterAction);
                assert!(!is_node, "{}", preset.name);
            }
        }
    }

    #[test]
    fn a_scope_that_does_not_fit_is_refused() {
        let topic = (ResourceType::Topic, "t");
        let group = (ResourceType::Group, "g");
        assert_eq!(acls("DeveloperRead", &[], &[topic, group]).unwrap().len(), 6);
        assert!(acls("reader", &[], &[topic]).unwrap_err().contains("or a group name"));
        assert!(acls("writer", &[], &[topic, group]).unwrap_err().contains("no group permissions"));
        assert!(acls("admin", &["p-"], &[]).unwrap_err().contains("whole cluster"));
        assert!(acls("owner", &[""], &[]).is_err() && acls("owner", &["p*"], &[]).is_err());
        assert!(acls("Operator", &[], &[]).unwrap_err().contains("Unknown preset"));
    }
}
