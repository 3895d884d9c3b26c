//! `ottla users`: manages users with SCRAM credentials, and shows any user's permissions.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::json;

use super::acls::print_acls;
use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json, print_table};
use super::password::read_password;
use super::{print_error, print_line};
use ottla_base::phrases::{counted, printable};
use ottla_client::KafkaClient;
use ottla_security::Secret;
use ottla_tools::access::{AclRecord, UserOverview, UserPermissions, delete_user, list_users, set_password};

/// Manage SCRAM users and passwords, and show any user's permissions.
///
/// Passwords apply to listeners that use SCRAM-SHA-256 or SCRAM-SHA-512. Users who authenticate with PLAIN,
/// certificates or tokens are listed only if they have a role or an ACL.
///
/// Listing users requires the Describe permission on the cluster. Changing them requires the Alter permission.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla users create alice                       # prompts for the password
  ottla users set billing --password-file /run/secrets/billing
  printenv BILLING_PASSWORD | ottla users set billing
  ottla users describe alice")]
pub(super) struct UsersArgs {
    #[command(subcommand)]
    action: Option<UsersAction>,

    /// Print the output as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum UsersAction {
    /// List the users with their roles (the default).
    List,
    /// Show a user's roles and all ACLs that apply to the user.
    Describe { user: String },
    /// Create a user. Prompts for the password, or reads it from standard input.
    Create(UserPasswordArgs),
    /// Change a user's password, creating the user if necessary.
    Set(UserPasswordArgs),
    /// Delete a user's SCRAM credentials. Existing connections stay open until they reauthenticate.
    Delete {
        /// The user name.
        user: String,

        /// Also remove the user's ACLs and roles. Otherwise, a new user with the same name inherits them.
        #[arg(long)]
        with_acls: bool,

        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Args)]
struct UserPasswordArgs {
    /// The user name.
    user: String,

    /// Read the password from this single-line file.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// The password. It is visible to other users of this machine in the process list.
    #[arg(long, conflicts_with = "password_file", allow_hyphen_values = true)]
    password: Option<String>,
}

impl UsersArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            match &self.action {
                None | Some(UsersAction::List) => self.print_list(&list_users(&client).await?),
                Some(UsersAction::Describe { user }) => {
                    self.print_permissions(&UserPermissions::read(&client, user).await?)
                }
                Some(UsersAction::Create(given)) => self.set(&client, given, true).await?,
                Some(UsersAction::Set(given)) => self.set(&client, given, false).await?,
                Some(UsersAction::Delete { user, with_acls, yes }) => {
                    self.delete(&client, user, *with_acls, *yes).await?
                }
            }
            Ok(())
        })
    }

    async fn set(&self, client: &KafkaClient, given: &UserPasswordArgs, must_be_new: bool) -> Result<(), String> {
        let password = match &given.password {
            Some(password) => password.clone(),
            None => read_password(given.password_file.as_deref())?,
        };
        let is_new = set_password(client, &given.user, &Secret(password.into()), must_be_new).await?;
        let user = printable(&given.user);
        match is_new {
            _ if self.json => print_json(&json!({ "name": given.user, "created": is_new })),
            true => print_line(format_args!("Created user {user}.")),
            false => print_line(format_args!("Changed the password of {user}.")),
        }
        Ok(())
    }

    async fn delete(&self, client: &KafkaClient, name: &str, with_acls: bool, yes: bool) -> Result<(), String> {
        let inherited_acls = UserPermissions::read(client, name).await?.inherited_acls;
        let (removed, kept) = if with_acls { (inherited_acls, Vec::new()) } else { (Vec::new(), inherited_acls) };
        let also = if removed.is_empty() { String::new() } else { format!(" and {}", counted(removed.len(), "ACL")) };
        confirm(&format!("Delete user {name}{also} from {}?", self.client.cluster_name()), yes)?;
        delete_user(client, name, &removed).await?;
        match self.json {
            true => print_json(&json!({ "name": name, "removed_acls": removed.len(), "kept_acls": kept.len() })),
            false => print_line(format_args!("Deleted user {}{also}.", printable(name))),
        }
        if !kept.is_empty() {
            print_error(
                "ottla: warning: the user's ACLs and roles were kept, and apply to any future user with this name. Use \
                 --with-acls to remove them.",
            );
        }
        Ok(())
    }

    fn print_list(&self, users: &[UserOverview]) {
        if self.json {
            print_json(&users);
        } else if users.is_empty() {
            print_error("No users found. Create one with: ottla users create NAME");
        } else {
            let row = |user: &UserOverview| {
                vec![user.name.clone(), listed(&user.mechanisms), user.own_acls.to_string(), listed(&user.roles)]
            };
            print_table(&["USER", "MECHANISMS", "DIRECT ACLS", "ROLES"], users.iter().map(row));
        }
    }

    fn print_permissions(&self, UserPermissions { user, has_authorizer, is_super_user, acls, .. }: &UserPermissions) {
        if self.json {
            return print_json(&json!({
                "name": user.name, "mechanisms": user.mechanisms, "roles": user.roles, "super_user": is_super_user,
                "authorizer": has_authorizer, "acls": Vec::from_iter(acls.iter().map(AclRecord::from)),
            }));
        }
        print_line(format_args!("User:          {}", printable(&user.name)));
        print_line(format_args!("Mechanisms:    {}", listed(&user.mechanisms)));
        print_line(format_args!("Roles:         {}\n", printable(&listed(&user.roles))));
        if !has_authorizer {
            print_line("The cluster has no authorizer, so all clients have full access.");
        } else if *is_super_user {
            print_line("This user is listed in super.users and has full access.");
        } else if acls.is_empty() {
            print_line("No ACLs apply to this user. Groups listed in the user's OAuth token may still grant access.");
        } else {
            print_acls(acls, false);
        }
    }
}

fn listed(names: &[impl AsRef<str>]) -> String {
    if names.is_empty() { "-".into() } else { Vec::from_iter(names.iter().map(AsRef::as_ref)).join(", ") }
}
