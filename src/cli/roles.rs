//! `ottla roles`: manages roles, their permissions and their members.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::acls::print_acls;
use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json, print_table};
use super::{print_error, print_line};
use ottla_base::phrases::{counted, printable};
use ottla_client::KafkaClient;
use ottla_security::acl::ResourceType;
use ottla_tools::access::{
    AclRecord, ClusterAccess, PRESETS, RoleDescription, RolePreset, RoleScope, member_principal,
};

/// Create roles from presets, and assign them to users and groups.
///
/// A role's permissions are the ACLs of the principal Role:NAME, which you can also edit with `ottla acls`. A role's
/// members are users, or groups from your identity provider.
///
/// Listing roles requires the Describe permission on the cluster. Changing them requires the Alter permission.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla roles presets
  ottla roles create analyst --preset reader --prefix sales-
  ottla roles create billing --preset reader --topic orders --group billing
  ottla roles create billing --preset writer --topic invoices --extend
  ottla roles assign analyst alice Group:finance
  ottla roles describe analyst")]
pub(super) struct RolesArgs {
    #[command(subcommand)]
    action: Option<RolesAction>,

    /// Print the output as JSON. After a change, print the updated role.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum RolesAction {
    /// List the roles with their members (the default).
    List,
    /// Show a role's members and permissions.
    Describe { role: String },
    /// Create a role with the permissions of a preset.
    Create(NewRoleArgs),
    /// Assign a role to users or groups. The role takes effect with their next request.
    Assign(RoleMembersArgs),
    /// Remove a role from users or groups.
    Unassign(RoleMembersArgs),
    /// Delete a role, including its allow and deny ACLs and its memberships.
    Delete {
        /// The role name.
        role: String,

        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// List the presets. Does not connect to a cluster.
    Presets,
}

#[derive(Args)]
struct NewRoleArgs {
    /// The role name.
    role: String,

    /// The predefined set of permissions. For specific resources: reader, writer, manager or owner. For the whole
    /// cluster: viewer, operator, security-admin or admin.
    #[arg(long, value_parser = RolePreset::named)]
    preset: &'static RolePreset,

    /// Grant access to topics, groups and transactional IDs with this prefix; can be repeated.
    #[arg(long)]
    prefix: Vec<String>,

    /// Grant access to this topic, or * for all; can be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// Grant access to this consumer group, or * for all; can be repeated.
    #[arg(long, value_name = "ID")]
    group: Vec<String>,

    /// Grant access to this transactional ID, or * for all; can be repeated.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,

    /// Add the permissions to the role if it already exists.
    #[arg(long)]
    extend: bool,

    /// Do not ask for confirmation. Confirmation is needed only on clusters that set allow.everyone.if.no.acl.found.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Args)]
struct RoleMembersArgs {
    /// The role name.
    role: String,

    /// The members, as User:name or Group:name. A name without a type is treated as a user.
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
}

impl RolesArgs {
    pub(super) fn run(&self) -> ExitCode {
        if let Some(RolesAction::Presets) = self.action {
            self.print_presets();
            return ExitCode::SUCCESS;
        }
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let mut access = ClusterAccess::read(&client, None).await?;
            match &self.action {
                None | Some(RolesAction::List | RolesAction::Presets) => self.print_list(&access),
                Some(RolesAction::Describe { role }) => self.print_role(access.role(role)?),
                Some(RolesAction::Delete { role, yes }) => return self.delete(&client, &access, role, *yes).await,
                Some(RolesAction::Create(new)) => {
                    let acls = new.preset.acls(&new.role, &new.scope())?;
                    if let Some(warning) = access.lockout_warning() {
                        confirm(&format!("{warning}. Create the role in {}?", self.client.cluster_name()), new.yes)?;
                    }
                    access.create_role(&client, &new.role, &acls, new.extend).await?;
                    access = self.print_changed(&client, &new.role).await?;
                }
                Some(RolesAction::Assign(named)) => {
                    access.assign(&client, &named.role, &named.principals()).await?;
                    access = self.print_changed(&client, &named.role).await?;
                }
                Some(RolesAction::Unassign(named)) => {
                    access.unassign(&client, &named.role, &named.principals()).await?;
                    access = self.print_changed(&client, &named.role).await?;
                }
            }
            access.warnings().iter().for_each(|warning| print_error(&format!("ottla: warning: {warning}.")));
            Ok(())
        })
    }

    async fn delete(&self, client: &KafkaClient, access: &ClusterAccess, name: &str, yes: bool) -> Result<(), String> {
        let role = access.role(name)?;
        if !self.json {
            self.print_role(role);
        }
        confirm(&format!("Delete role {name} from {}?", self.client.cluster_name()), yes)?;
        let removed = access.delete_role(client, name).await?;
        match self.json {
            true => print_json(&role_json(role)),
            false => {
                print_line(format_args!("Deleted role {} and {}.", printable(name), counted(removed.len(), "ACL")))
            }
        }
        Ok(())
    }

    /// Prints a role's current state, and returns the access data that was read from the cluster.
    async fn print_changed(&self, client: &KafkaClient, name: &str) -> Result<ClusterAccess, String> {
        let access = ClusterAccess::read(client, None).await;
        let access = access.map_err(|why| {
            format!("the change succeeded, but the updated role could not be read: {}", String::from(why))
        })?;
        let empty = RoleDescription { name: name.to_owned(), ..RoleDescription::default() };
        self.print_role(access.roles.get(name).unwrap_or(&empty));
        Ok(access)
    }

    fn print_list(&self, access: &ClusterAccess) {
        let roles = access.roles.values();
        if self.json {
            print_json(&Vec::from_iter(roles.map(role_json)));
        } else if access.roles.is_empty() {
            print_error("No roles found. See `ottla roles presets` and `ottla roles create`.");
        } else {
            let row = |role: &RoleDescription| vec![role.name.clone(), role.acls.len().to_string(), members(role)];
            print_table(&["ROLE", "ACLS", "MEMBERS"], roles.map(row));
        }
    }

    fn print_role(&self, role: &RoleDescription) {
        if self.json {
            return print_json(&role_json(role));
        }
        print_line(format_args!("Role:     {}\nMembers:  {}\n", printable(&role.name), printable(&members(role))));
        match role.acls.is_empty() {
            true => print_line("This role has no permissions."),
            false => print_acls(&role.acls, false),
        }
    }

    fn print_presets(&self) {
        if !self.json {
            let row = |it: &RolePreset| vec![it.name.into(), it.aliases.join(", "), it.summary.into()];
            return print_table(&["PRESET", "ALIASES", "DESCRIPTION"], PRESETS.iter().map(row));
        }
        let described = PRESETS.iter().map(|preset| {
            let permissions = preset.rights().map(|(resource_type, operations)| {
                (resource_type.name(), Vec::from_iter(operations.iter().map(|operation| operation.name())))
            });
            json!({
                "name": preset.name, "aliases": preset.aliases, "summary": preset.summary,
                "cluster_wide": preset.is_cluster_wide(), "operations": Value::from_iter(permissions),
            })
        });
        print_json(&Vec::from_iter(described));
    }
}

impl NewRoleArgs {
    fn scope(&self) -> RoleScope {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let names = lists.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())));
        RoleScope { prefixes: self.prefix.clone(), names: names.collect() }
    }
}

impl RoleMembersArgs {
    fn principals(&self) -> Vec<String> {
        self.members.iter().map(|member| member_principal(member)).collect()
    }
}

fn members(role: &RoleDescription) -> String {
    let dormant = role.dormant.iter().map(|member| format!("{member} (no effect)"));
    let all: Vec<String> = role.members.iter().cloned().chain(dormant).collect();
    if all.is_empty() { "none".into() } else { all.join("; ") }
}

fn role_json(role: &RoleDescription) -> Value {
    let acls: Vec<AclRecord<'_>> = role.acls.iter().map(AclRecord::from).collect();
    json!({ "name": role.name, "members": role.members, "members_without_effect": role.dormant, "acls": acls })
}
