//! `ottla acls`: list, add and remove ACLs.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{ArgGroup, Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json, print_table};
use super::{print_error, print_line};
use ottla_base::phrases::counted;
use ottla_client::KafkaClient;
use ottla_security::acl::Operation::{self, Create, Describe, Read, Write};
use ottla_security::acl::{
    Acl, AclFilter, AclRule, CLUSTER_NAME, NameMatch, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD,
};
use ottla_tools::access::{
    ALL_ACLS, AccessError, AclRecord, add_acls, check_new_acl, describe_resource, grants_of, parse_host,
    parse_operation, remove_acls, resource_type_name,
};

/// List, add and remove ACLs.
///
/// An ACL specifies whether a principal may perform an operation on a resource. Deny ACLs take precedence over allow
/// ACLs.
///
/// Listing ACLs requires the Describe permission on the cluster. Changing them requires the Alter permission.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla acls list --topic orders                 # includes prefixed and wildcard ACLs
  ottla acls add --principal User:alice --operation read --operation write --topic orders
  ottla acls add --principal Role:billing --consumer --topic sales- --group billing- --prefixed
  ottla acls add --principal Group:interns --deny --operation all --topic salaries
  ottla acls remove --principal User:alice --operation write --topic orders")]
pub(super) struct AclsArgs {
    #[command(subcommand)]
    action: Option<AclsAction>,

    /// Print the listed, added or removed ACLs as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum AclsAction {
    /// List ACLs, optionally filtered by principal or resource (the default).
    List {
        /// Show only this principal's ACLs. `ottla users describe` also shows ACLs inherited from roles.
        #[arg(long)]
        principal: Option<String>,

        #[command(flatten)]
        resources: AclResourceArgs,
    },
    /// Add ACLs. Existing ACLs are left unchanged.
    #[command(group(ArgGroup::new("what").required(true).multiple(true).args(["operation", "producer", "consumer"])))]
    Add(AclSelectionArgs),
    /// Remove ACLs. Use the same flags as for `add`, or --all to remove all of a principal's ACLs.
    #[command(group(
        ArgGroup::new("what").required(true).multiple(true).args(["operation", "producer", "consumer", "all"])
    ))]
    Remove {
        #[command(flatten)]
        choice: AclSelectionArgs,

        /// Remove all ACLs of the principal, including deny ACLs.
        #[arg(long, conflicts_with_all = ["operation", "producer", "consumer", "resource", "prefixed", "deny", "host"])]
        all: bool,

        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Args, Default)]
#[group(id = "resource")]
struct AclResourceArgs {
    /// A topic, or * for all; can be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// A consumer group, or * for all; can be repeated.
    #[arg(long, value_name = "ID")]
    group: Vec<String>,

    /// A transactional ID, or * for all; can be repeated.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,

    /// The cluster resource.
    #[arg(long)]
    cluster: bool,

    /// A delegation token, or * for all.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,

    /// A user as the resource of the ACL, not as its principal. Such an ACL governs access to that user's delegation
    /// tokens and role membership.
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
}

#[derive(Args)]
struct AclSelectionArgs {
    /// The principal: User:name, Role:name, Group:name, or User:* for all users; can be repeated.
    #[arg(long, required = true)]
    principal: Vec<String>,

    /// The operation: read, write, create, delete, alter, describe, describe-configs, alter-configs, all, …; can be
    /// repeated.
    #[arg(long, value_parser = parse_operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,

    /// Producer permissions: Write, Describe and Create on the topics; Write and Describe on the transactional IDs.
    #[arg(long, requires = "topic", conflicts_with = "deny")]
    producer: bool,

    /// Consumer permissions: Read and Describe on the topics; Read on the groups.
    #[arg(long, requires_all = ["topic", "group"], conflicts_with = "deny")]
    consumer: bool,

    #[command(flatten)]
    resources: AclResourceArgs,

    /// Treat the resource names as prefixes.
    #[arg(long, conflicts_with = "cluster")]
    prefixed: bool,

    /// Deny the operations instead of allowing them.
    #[arg(long)]
    deny: bool,

    /// The client IP address, or a CIDR range such as 10.0.0.0/8 [default: *]
    #[arg(long)]
    host: Option<String>,
}

impl AclsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let connect = async || self.client.connect(&env).await;
            match &self.action {
                None => self.list(&connect().await?, None, &AclResourceArgs::default()).await,
                Some(AclsAction::List { principal, resources }) => {
                    self.list(&connect().await?, principal.clone(), resources).await
                }
                Some(AclsAction::Add(choice)) => {
                    let host = parse_host(choice.host.as_deref().unwrap_or(WILDCARD))?;
                    let acls = choice.acls(&host)?;
                    acls.iter().try_for_each(check_new_acl)?;
                    add_acls(&connect().await?, &acls).await?;
                    print_acls(&acls, self.json);
                    Ok(())
                }
                Some(AclsAction::Remove { choice, all, yes }) => {
                    self.remove(&connect().await?, choice, *all, *yes).await
                }
            }
        })
    }

    async fn list(&self, client: &KafkaClient, principal: Option<String>, of: &AclResourceArgs) -> Result<(), String> {
        let mut acls = client.describe_acls(&AclFilter { principal, ..ALL_ACLS }).await.map_err(AccessError::from)?;
        let applying = |(resource_type, name): (ResourceType, &str)| {
            let resource_type = Some(resource_type);
            let name = Some(name.to_owned());
            AclFilter { resource_type, name, name_match: NameMatch::Applies, ..ALL_ACLS }
        };
        let filters: Vec<AclFilter> = of.named().map(applying).collect();
        acls.retain(|acl| filters.is_empty() || filters.iter().any(|filter| filter.matches(&acl.pattern, &acl.rule)));
        acls.sort_unstable();
        match acls.is_empty() && !self.json {
            true => print_error("No ACLs found. To add one, see `ottla acls add --help`."),
            false => print_acls(&acls, self.json),
        }
        Ok(())
    }

    async fn remove(
        &self,
        client: &KafkaClient,
        choice: &AclSelectionArgs,
        all: bool,
        yes: bool,
    ) -> Result<(), String> {
        let mut found = client.describe_acls(&ALL_ACLS).await.map_err(AccessError::from)?;
        if all {
            found.retain(|acl| choice.principal.contains(&acl.rule.principal));
        } else {
            // Kafka's tool stores the host exactly as it was typed, so match both that form and the parsed form.
            let typed = choice.host.as_deref().unwrap_or(WILDCARD);
            let named = [choice.acls(typed)?, choice.acls(parse_host(typed).as_deref().unwrap_or(typed))?].concat();
            found.retain(|acl| named.contains(acl));
        }
        if found.is_empty() {
            return Err("no matching ACL found, so nothing was removed. Run `ottla acls list` to see all ACLs".into());
        }
        found.sort_unstable();
        if !self.json {
            print_acls(&found, false);
        }
        confirm(&format!("Remove {} from {}?", counted(found.len(), "ACL"), self.client.cluster_name()), yes)?;
        let removed = remove_acls(client, &found).await?;
        match self.json {
            true => print_acls(&removed, true),
            false => print_line(format_args!("Removed {}.", counted(removed.len(), "ACL"))),
        }
        Ok(())
    }
}

impl AclResourceArgs {
    fn named(&self) -> impl Iterator<Item = (ResourceType, &str)> {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let names = lists.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        names.chain(self.cluster.then_some((ResourceType::Cluster, CLUSTER_NAME)))
    }
}

impl AclSelectionArgs {
    fn acls(&self, host: &str) -> Result<Vec<Acl>, String> {
        let pattern_type = if self.prefixed { PatternType::Prefixed } else { PatternType::Literal };
        let permission = if self.deny { Permission::Deny } else { Permission::Allow };
        let mut acls = BTreeSet::new();
        for (resource_type, name) in self.resources.named() {
            let pattern = ResourcePattern { resource_type, pattern_type, name: name.to_owned() };
            let operations = [client_operations(resource_type, self.producer, self.consumer), self.operation.clone()];
            if operations.iter().all(Vec::is_empty) {
                let flag = if self.consumer { "--consumer" } else { "--producer" };
                return Err(format!(
                    "{flag} does not apply to a {}: use --operation",
                    resource_type_name(resource_type)
                ));
            }
            for operation in operations.concat() {
                let rule =
                    |to: &String| AclRule { principal: to.clone(), host: host.to_owned(), operation, permission };
                acls.extend(self.principal.iter().map(|to| Acl { pattern: pattern.clone(), rule: rule(to) }));
            }
        }
        match acls.is_empty() {
            true => Err("specify a resource with --topic, --group, --transactional-id or --cluster".into()),
            false => Ok(acls.into_iter().collect()),
        }
    }
}

/// Returns the operations that `--producer` and `--consumer` imply for a resource type, as in Kafka's tool.
pub(super) fn client_operations(resource_type: ResourceType, produces: bool, consumes: bool) -> Vec<Operation> {
    let (of_producer, of_consumer): (&[Operation], &[Operation]) = match resource_type {
        ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
        ResourceType::Group => (&[], &[Read]),
        ResourceType::TransactionalId => (&[Write, Describe], &[]),
        _ => (&[], &[]),
    };
    of_producer.iter().filter(|_| produces).chain(of_consumer.iter().filter(|_| consumes)).copied().collect()
}

/// Prints ACLs as a JSON list, or as a table in which ACLs that differ only in their operation share a row.
pub(super) fn print_acls(acls: &[Acl], as_json: bool) {
    if as_json {
        return print_json(&Vec::from_iter(acls.iter().map(AclRecord::from)));
    }
    let rows = grants_of(acls).into_iter().map(|grant| {
        let operations = grant.operations_text();
        let permission = grant.permission.name().to_ascii_lowercase();
        vec![grant.principal, permission, operations, describe_resource(&grant.pattern), grant.host]
    });
    print_table(&["PRINCIPAL", "PERMISSION", "OPERATIONS", "RESOURCE", "HOST"], rows);
}
