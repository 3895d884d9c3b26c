//! The pages that list and delete users, set passwords, and show one user with its roles and permissions.
//!
//! Invariant: no page contains a password, not even one that was just entered.

use maud::{Markup, html};

use super::{form_card, form_page, may_change, named, principal, role_link, user_link, with_permissions};
use crate::kit::forms::field;
use crate::kit::parts::{Tone, badge, banner, card, command, empty, name, none, properties};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{counted, grouped};
use ottla_security::Secret;
use ottla_security::roles::USER;
use ottla_tools::access::{UserOverview, UserPermissions, delete_user, grants_of, list_users, set_password};

pub(super) async fn list(visit: PageContext) -> PageOutcome {
    let users = list_users(&visit.client()).await?;
    let table = Listing::new("Users", &users)
        .searched(|user| format!("{} {}", user.name, user.roles.join(" ")))
        .column("Name", |user| html! { a href=(user_link(&visit, "user", &user.name)) { (name(&user.name)) } })
        .sorted(|a, b| a.name.cmp(&b.name))
        .column("Roles", |user| roles(&visit, user))
        .column("SCRAM credentials", mechanisms)
        .number("Direct ACLs", |user| Some(user.own_acls as u64), grouped)
        .or_else(empty(
            "No users yet",
            html! {
                p { "Users authenticate with a password on SASL/SCRAM listeners." }
                (command("ottla users create alice"))
            },
        ))
        .render(&visit);
    let new = visit.link(&["users", "new"]);
    ConsolePage::new(MenuEntry::USERS, "Users")
        .summary(html! { (counted(users.len(), "user")) " with SCRAM credentials, roles or ACLs" })
        .actions(html! { @if may_change(&visit) { a.button.primary href=(new) { "Create user" } } })
        .body(table)
        .show()
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let permissions = UserPermissions::read(&visit.client(), named(&visit)?).await?;
    let user = &permissions.user;
    let grants = grants_of(&permissions.acls);
    let may_change = may_change(&visit);
    let add = visit.link(&["acls", "new"]).with("principal", format!("{USER}:{}", user.name));
    let table = with_permissions(Listing::titled("Permissions", &grants))
        .column("Source", |grant| principal(&visit, &grant.principal))
        .tools(html! { @if may_change { a.button.small href=(add) { "Add ACLs" } } })
        .or_else(empty(
            "No ACLs apply to this user",
            html! { p { "Assign a " a href=(visit.link(&["roles"])) { "role" } ", or add ACLs for this user." } },
        ))
        .render(&visit);
    let body = html! {
        @if !permissions.has_authorizer {
            (banner(Tone::Plain, "The cluster has no authorizer, so all clients have full access", html! {}))
        } @else if permissions.is_super_user {
            (banner(Tone::Plain, "This user is listed in super.users and has full access", html! {}))
        }
        (card("Details", properties([("SCRAM credentials", mechanisms(user)), ("Roles", roles(&visit, user))])))
        @if permissions.has_authorizer && !permissions.is_super_user {
            (table)
            p.muted { "If the user authenticates with a token, the ACLs of the groups listed in the token also apply." }
        }
    };
    let actions = html! {
        @if may_change {
            a.button href=(user_link(&visit, "password", &user.name)) { "Set password" }
            @if !user.mechanisms.is_empty() || !permissions.inherited_acls.is_empty() {
                a.button.danger href=(user_link(&visit, "delete", &user.name)) { "Delete" }
            }
        }
    };
    let summary = html! { (counted(user.roles.len(), "role")) ", " (counted(user.own_acls, "direct ACL")) };
    ConsolePage::new(MenuEntry::USERS, &user.name).summary(summary).actions(actions).body(body).show()
}

pub(super) async fn new(visit: PageContext) -> PageOutcome {
    form_page(new_page(&visit), None)
}

pub(super) async fn create(visit: PageContext) -> PageOutcome {
    let user = visit.text("user");
    match save_password(&visit, user, true).await {
        Ok(()) => PageResponse::done(user_link(&visit, "user", user), format!("Created user {user}")),
        Err(failure) => form_page(new_page(&visit), Some(failure)),
    }
}

pub(super) async fn password(visit: PageContext) -> PageOutcome {
    form_page(password_page(&visit, named(&visit)?), None)
}

pub(super) async fn change_password(visit: PageContext) -> PageOutcome {
    let user = named(&visit)?;
    match save_password(&visit, user, false).await {
        Ok(()) => PageResponse::done(user_link(&visit, "user", user), format!("Password set for {user}")),
        Err(failure) => form_page(password_page(&visit, user), Some(failure)),
    }
}

pub(super) async fn deletion(visit: PageContext) -> PageOutcome {
    let UserPermissions { user, inherited_acls, .. } = UserPermissions::read(&visit.client(), named(&visit)?).await?;
    let memberships = counted(inherited_acls.len() - user.own_acls, "role membership");
    let also = format!("Also remove the user's {} and {memberships}", counted(user.own_acls, "ACL"));
    let fields = html! {
        @if user.mechanisms.is_empty() {
            p { "This user has no SCRAM credentials. Deleting the user here does not disable other authentication \
                methods." }
        } @else {
            p { "The SCRAM credentials will be deleted. Existing connections stay open until their next \
                reauthentication." }
        }
        @if !inherited_acls.is_empty() {
            (field(&visit, "acls", &also).hint("If you keep these permissions, a user created later with the same name \
                inherits them.").checkbox())
        }
    };
    let action = user_link(&visit, "delete", &user.name);
    let back = user_link(&visit, "user", &user.name);
    let form = form_card("Confirm", &action, fields, html! { button.primary.danger { "Delete user" } }, &back);
    ConsolePage::new(MenuEntry::USERS, "Delete user").below(&user.name, back).body(form).show()
}

pub(super) async fn delete(visit: PageContext) -> PageOutcome {
    let user = named(&visit)?;
    let client = visit.client();
    let acls = if visit.flag("acls") { UserPermissions::read(&client, user).await?.inherited_acls } else { Vec::new() };
    delete_user(&client, user, &acls).await?;
    PageResponse::done(visit.link(&["users"]), format!("Deleted user {user}"))
}

async fn save_password(visit: &PageContext, user: &str, must_be_new: bool) -> Result<(), PageFailure> {
    // Never read passwords from the query string, which proxies log.
    let [password, again] = ["password", "again"].map(|key| visit.form.as_ref()?.get(key));
    if password != again {
        return Err(PageFailure::invalid("The passwords do not match"));
    }
    set_password(&visit.client(), user, &Secret(password.unwrap_or_default().into()), must_be_new).await?;
    Ok(())
}

fn new_page(visit: &PageContext) -> ConsolePage {
    let fields =
        html! { (field(visit, "user", "Username").required().placeholder("alice").text()) (password_fields(visit)) };
    let action = visit.link(&["users", "new"]);
    let button = html! { button.primary { "Create" } };
    let form =
        form_card("SCRAM-SHA-256 and SCRAM-SHA-512 credentials", &action, fields, button, &visit.link(&["users"]));
    ConsolePage::new(MenuEntry::USERS, "Create user").body(form)
}

fn password_page(visit: &PageContext, user: &str) -> ConsolePage {
    let fields = html! {
        (password_fields(visit))
        p.muted { "New connections must use the new password. The user will be logged out of the console." }
    };
    let action = user_link(visit, "password", user);
    let back = user_link(visit, "user", user);
    let form = form_card("SCRAM credentials", &action, fields, html! { button.primary { "Save" } }, &back);
    ConsolePage::new(MenuEntry::USERS, "Set password").below(user, back).body(form)
}

fn password_fields(visit: &PageContext) -> Markup {
    html! {
        div.row {
            (field(visit, "password", "Password").required().password())
            (field(visit, "again", "Confirm password").required().password())
        }
    }
}

fn mechanisms(user: &UserOverview) -> Markup {
    html! {
        @if user.mechanisms.is_empty() { span.muted { "none" } }
        @for mechanism in &user.mechanisms { (badge(Tone::Plain, mechanism)) " " }
    }
}

fn roles(visit: &PageContext, user: &UserOverview) -> Markup {
    html! {
        @if user.roles.is_empty() { (none()) }
        @for (place, role) in user.roles.iter().enumerate() {
            @if place > 0 { ", " }
            a href=(role_link(visit, "role", role)) { (name(role)) }
        }
    }
}
