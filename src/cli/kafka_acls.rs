//! `kafka-acls`, with the flags, the output and the exit codes of Kafka 4.4's tool.
//!
//! Where Kafka's tool prints in hash map order, this command sorts by name. It prints no stack traces.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};

use super::acls::client_operations;
use super::client::{connect_with, run_client};
use super::{print_error, print_line, refuse};
use ottla_base::error::ErrorCode;
use ottla_base::phrases::printable;
use ottla_client::{ClientError, KafkaClient};
use ottla_security::acl::{
    Acl, AclFilter, AclRule, CLUSTER_NAME, NameMatch, Operation, PatternType, Permission, ResourcePattern,
    ResourceType, WILDCARD,
};
use ottla_tools::access::{ALL_ACLS, parse_operation, pattern_filter};

/// Add, remove and list ACLs on any Kafka cluster, like kafka-acls.sh.
///
/// Example: kafka-acls --bootstrap-server localhost:9092 --add --allow-principal User:alice --producer --topic orders
#[derive(Args)]
#[command(infer_long_args = true, args_override_self = true)]
#[command(group(ArgGroup::new("action").required(true).args(["add", "remove", "list"])))]
pub(super) struct KafkaAclsArgs {
    /// The bootstrap servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: String,
    /// A client properties file: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// Add ACLs.
    #[arg(long)]
    add: bool,
    /// Remove ACLs. If you specify no principal, all ACLs on the specified resources are removed.
    #[arg(long)]
    remove: bool,
    /// List the ACLs of the given resources, or all ACLs.
    #[arg(long, conflicts_with_all = [
        "producer", "consumer", "allow_principal", "allow_host", "deny_principal", "deny_host"
    ])]
    list: bool,

    /// A topic, or * for all.
    #[arg(long)]
    topic: Vec<String>,
    /// A group, or * for all.
    #[arg(long)]
    group: Vec<String>,
    /// A transactional ID, or * for all.
    #[arg(long)]
    transactional_id: Vec<String>,
    /// A delegation token, or * for all.
    #[arg(long)]
    delegation_token: Vec<String>,
    /// The user whose delegation tokens and role membership the ACL protects. This user is the ACL's resource, not its
    /// principal.
    #[arg(long)]
    user_principal: Vec<String>,
    /// The cluster resource. A cluster name after the flag is accepted but ignored.
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    cluster: Option<String>,
    /// The resource pattern type. `any` and `match` are valid only with --list and --remove.
    #[arg(long, default_value = "literal", ignore_case = true, value_parser = ["literal", "prefixed", "any", "match"])]
    resource_pattern_type: String,

    /// The operation: Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, … [default: All]
    #[arg(long, value_parser = parse_operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,
    /// The permissions that a producer needs: Write, Describe and Create on the topics, and Write and Describe on the
    /// transactional IDs.
    #[arg(long, requires = "topic")]
    producer: bool,
    /// With --producer: also include the IdempotentWrite permission on the cluster.
    #[arg(long, requires = "producer")]
    idempotent: bool,
    /// The permissions that a consumer needs: Read and Describe on the topics, and Read on the groups.
    #[arg(long, requires_all = ["topic", "group"])]
    consumer: bool,

    /// The principal to allow: User:name, Role:name, Group:name or User:*.
    #[arg(long)]
    allow_principal: Vec<String>,
    /// The host to allow access from [default: *]
    #[arg(long)]
    allow_host: Vec<String>,
    /// The principal to deny.
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    deny_principal: Vec<String>,
    /// The host to deny access from [default: *]
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    deny_host: Vec<String>,
    /// List only the ACLs of this principal.
    #[arg(long, conflicts_with_all = ["add", "remove"])]
    principal: Vec<String>,

    /// Do not ask for confirmation before removing.
    #[arg(long)]
    force: bool,
}

/// The resources on the command line, by type and name, each with its rules. An empty set means all of its rules.
type AclTargets = BTreeMap<(ResourceType, String), BTreeSet<AclRule>>;

impl KafkaAclsArgs {
    pub(super) fn run(&self) -> ExitCode {
        let targets = match self.targets() {
            Ok(targets) => targets,
            Err(why) => return refuse(&why, 1),
        };
        run_client(async |env| {
            let done = async {
                let principals = [&self.allow_principal, &self.deny_principal, &self.principal];
                if let Some(wrong) = principals.into_iter().flatten().find(|principal| !principal.contains(':')) {
                    return Err(format!("expected a string in format principalType:principalName but got {wrong}"));
                }
                let file = self.command_config.as_deref();
                let (client, _) = connect_with(&env, Some(&self.bootstrap_server), file, &[]).await?;
                match (self.add, self.remove) {
                    (true, _) => self.add(&client, targets).await.map_err(exception),
                    (_, true) => self.remove(&client, targets).await,
                    _ => self.list(&client, targets).await.map_err(exception),
                }
            };
            let Err(why) = Box::pin(done).await else { return ExitCode::SUCCESS };
            print_line(format_args!("Error while executing ACL command: {}", printable(&why.replace('\n', " "))));
            ExitCode::FAILURE
        })
    }

    async fn add(&self, client: &KafkaClient, targets: AclTargets) -> Result<(), ClientError> {
        for ((resource_type, name), mut rules) in targets {
            let NameMatch::Exactly(pattern_type) = self.name_match(resource_type) else { continue };
            let pattern = ResourcePattern { resource_type, pattern_type, name };
            let resource = pattern_text(&pattern);
            for existing in client.describe_acls(&pattern_filter(&pattern)).await? {
                if rules.remove(&existing.rule) {
                    let entry = rule_text(&existing.rule);
                    print_line(format_args!("Acl (pattern={resource}, entry={entry}) already exists."));
                }
            }
            if !rules.is_empty() {
                print_line(format_args!("Adding ACLs for resource `{resource}`: \n {}\n", rule_lines(&rules)));
                let acls = rules.into_iter().map(|rule| Acl { pattern: pattern.clone(), rule });
                client.create_acls(&Vec::from_iter(acls)).await?;
            }
        }
        Ok(())
    }

    async fn remove(&self, client: &KafkaClient, targets: AclTargets) -> Result<(), String> {
        for ((resource_type, name), rules) in targets {
            let whole = self.filter(resource_type, &name);
            let resource = self.filter_text(resource_type, &name);
            let request = match rules.is_empty() {
                true => format!("delete all ACLs for resource filter `{resource}`"),
                false => format!("remove ACLs: \n {}\n from resource filter `{resource}`", rule_lines(&rules)),
            };
            if !self.force && !prompt_confirm(&request)? {
                continue;
            }
            let of_rule = |AclRule { principal, host, operation, permission }| AclFilter {
                principal: Some(principal),
                host: Some(host),
                operation: Some(operation),
                permission: Some(permission),
                ..whole.clone()
            };
            let filters = if rules.is_empty() { vec![whole.clone()] } else { rules.into_iter().map(of_rule).collect() };
            client.delete_acls_of(&filters).await.map_err(exception)?;
        }
        Ok(())
    }

    async fn list(&self, client: &KafkaClient, targets: AclTargets) -> Result<(), ClientError> {
        let mut filters: Vec<AclFilter> = targets.keys().map(|(kind, name)| self.filter(*kind, name)).collect();
        filters.extend(targets.is_empty().then_some(ALL_ACLS));
        let mut acls = Vec::new();
        for filter in &filters {
            acls.extend(client.describe_acls(filter).await?);
        }
        if self.principal.is_empty() {
            print_by_resource(acls.iter());
        }
        for principal in BTreeSet::from_iter(self.principal.iter().map(|principal| principal.trim())) {
            print_line(format_args!("ACLs for principal `{}`", printable(principal)));
            print_by_resource(acls.iter().filter(|acl| acl.rule.principal == principal));
        }
        Ok(())
    }

    /// Returns the resources and rules that the command line selects, or an error that explains why it is invalid.
    fn targets(&self) -> Result<AclTargets, String> {
        let name_match = self.name_match(ResourceType::Topic);
        if self.add && !matches!(name_match, NameMatch::Exactly(_)) {
            return Err("--add requires --resource-pattern-type literal or prefixed".into());
        }
        if self.consumer && !self.producer && (self.cluster.is_some() || !self.transactional_id.is_empty()) {
            return Err("--consumer accepts --topic and --group, but not --cluster or --transactional-id".into());
        }
        let is_literal = name_match == NameMatch::Exactly(PatternType::Literal);
        if self.cluster.is_some() && !is_literal {
            print_error("ottla: warning: ignoring --cluster: as in Kafka, it requires --resource-pattern-type literal");
        }
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let trimmed = lists.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.trim())));
        let ids = self.transactional_id.iter().map(|id| (ResourceType::TransactionalId, id.as_str()));
        let has_cluster = self.idempotent || self.cluster.is_some() && is_literal;
        let mut targets = AclTargets::new();
        for (resource_type, name) in
            trimmed.chain(ids).chain(has_cluster.then_some((ResourceType::Cluster, CLUSTER_NAME)))
        {
            let operations = self.operations(resource_type);
            if !operations.is_empty() {
                targets.insert((resource_type, name.to_owned()), self.rules(resource_type, &operations)?);
            }
        }
        if targets.is_empty() && !self.list {
            return Err("specify a resource with --topic, --group, --transactional-id or --cluster".into());
        }
        match self.add && targets.values().any(BTreeSet::is_empty) {
            true => Err("--add requires --allow-principal or --deny-principal".into()),
            false => Ok(targets),
        }
    }

    fn operations(&self, resource_type: ResourceType) -> Vec<Operation> {
        match resource_type {
            ResourceType::Cluster if self.idempotent => vec![Operation::IdempotentWrite],
            _ if self.producer || self.consumer => client_operations(resource_type, self.producer, self.consumer),
            _ if self.operation.is_empty() => vec![Operation::All],
            _ => self.operation.clone(),
        }
    }

    fn rules(&self, resource_type: ResourceType, operations: &[Operation]) -> Result<BTreeSet<AclRule>, String> {
        let mut rules = BTreeSet::new();
        let everywhere = vec![WILDCARD.to_owned()];
        let sides = [
            (Permission::Allow, &self.allow_principal, &self.allow_host),
            (Permission::Deny, &self.deny_principal, &self.deny_host),
        ];
        for (permission, principals, hosts) in sides {
            let hosts = if hosts.is_empty() { &everywhere } else { hosts };
            for (principal, host) in principals.iter().flat_map(|one| hosts.iter().map(move |host| (one, host))) {
                let principal = principal.trim();
                let host = host.trim();
                let rule =
                    |&operation| AclRule { principal: principal.into(), host: host.into(), operation, permission };
                rules.extend(operations.iter().map(rule));
            }
        }
        let possible = [resource_type.operations(), &[Operation::All]].concat();
        if rules.iter().all(|rule| possible.contains(&rule.operation)) {
            return Ok(rules);
        }
        let names: Vec<&str> = possible.iter().map(|operation| operation.name()).collect();
        Err(format!("ResourceType {} only supports operations [{}]", resource_type.name(), names.join(", ")))
    }

    fn name_match(&self, resource_type: ResourceType) -> NameMatch {
        match self.pattern_type_name(resource_type).as_str() {
            "ANY" => NameMatch::Any,
            "MATCH" => NameMatch::Applies,
            "PREFIXED" => NameMatch::Exactly(PatternType::Prefixed),
            _ => NameMatch::Exactly(PatternType::Literal),
        }
    }

    fn pattern_type_name(&self, resource_type: ResourceType) -> String {
        match resource_type {
            ResourceType::Cluster => PatternType::Literal.name().into(),
            _ => self.resource_pattern_type.to_ascii_uppercase(),
        }
    }

    fn filter(&self, resource_type: ResourceType, name: &str) -> AclFilter {
        let name_match = self.name_match(resource_type);
        AclFilter { resource_type: Some(resource_type), name: Some(name.to_owned()), name_match, ..ALL_ACLS }
    }

    fn filter_text(&self, resource_type: ResourceType, name: &str) -> String {
        resource_text(resource_type, name, &self.pattern_type_name(resource_type))
    }
}

fn prompt_confirm(request: &str) -> Result<bool, String> {
    print_line(format_args!("Are you sure you want to {request}? (y/n)"));
    if !std::io::stdin().is_terminal() {
        return Err("cannot ask for confirmation without a terminal; add --force".into());
    }
    let mut response = String::new();
    std::io::stdin().read_line(&mut response).map_err(|failure| format!("cannot read the confirmation: {failure}"))?;
    Ok(response.trim().eq_ignore_ascii_case("y"))
}

fn print_by_resource<'a>(acls: impl Iterator<Item = &'a Acl>) {
    let mut resources: BTreeMap<&ResourcePattern, BTreeSet<AclRule>> = BTreeMap::new();
    acls.for_each(|acl| _ = resources.entry(&acl.pattern).or_default().insert(acl.rule.clone()));
    for (pattern, rules) in resources {
        print_line(format_args!("Current ACLs for resource `{}`:\n{}\n", pattern_text(pattern), rule_lines(&rules)));
    }
}

fn pattern_text(pattern: &ResourcePattern) -> String {
    resource_text(pattern.resource_type, &pattern.name, pattern.pattern_type.name())
}

fn resource_text(resource_type: ResourceType, name: &str, pattern_type: &str) -> String {
    let resource_type = resource_type.name();
    let name = printable(name);
    format!("ResourcePattern(resourceType={resource_type}, name={name}, patternType={pattern_type})")
}

fn rule_text(AclRule { principal, host, operation, permission }: &AclRule) -> String {
    let principal = printable(principal);
    let host = printable(host);
    let operation = operation.name();
    format!("(principal={principal}, host={host}, operation={operation}, permissionType={})", permission.name())
}

fn rule_lines(rules: &BTreeSet<AclRule>) -> String {
    rules.iter().map(|rule| format!("\t{}", rule_text(rule))).collect::<Vec<_>>().join("\n")
}

/// Formats a broker's error as the Java client reports it.
fn exception(error: ClientError) -> String {
    let class = match error.code() {
        ErrorCode::ClusterAuthorizationFailed => "ClusterAuthorization",
        ErrorCode::SecurityDisabled => "SecurityDisabled",
        ErrorCode::InvalidRequest => "InvalidRequest",
        ErrorCode::UnsupportedVersion => "UnsupportedVersion",
        _ => return error.into(),
    };
    let message = match error {
        ClientError::Refused { refusal, .. } if !refusal.message.is_empty() => refusal.message,
        other if other.code() == ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.".into(),
        other => other.into(),
    };
    format!("org.apache.kafka.common.errors.{class}Exception: {message}")
}
