//! The pages that list, create and delete roles, and show one role with its members and permissions.

use maud::{Markup, html};

use super::acls::with_removal;
use super::{form_card, form_page, may_change, named, principal, role_link, with_permissions, without_authorizer};
use crate::kit::forms::field;
use crate::kit::parts::{Tone, badge, banner, command, empty, name, none};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{counted, grouped};
use ottla_security::acl::ResourceType;
use ottla_security::roles::ROLE;
use ottla_tools::access::{
    AccessError, ClusterAccess, PRESETS, RoleDescription, RolePreset, RoleScope, grants_of, member_principal,
};

/// The number of members shown for each role in the role list.
const MEMBERS_SHOWN: usize = 3;

pub(super) async fn list(visit: PageContext) -> PageOutcome {
    let access = match ClusterAccess::read(&visit.client(), None).await {
        Err(AccessError::NoAuthorizer) => return without_authorizer(MenuEntry::ROLES),
        access => access?,
    };
    let table = Listing::new("Roles", access.roles.values())
        .searched(|role| format!("{} {} {}", role.name, role.members.join(" "), role.dormant.join(" ")))
        .column("Name", |role| html! { a href=(role_link(&visit, "role", &role.name)) { (name(&role.name)) } })
        .sorted(|a, b| a.name.cmp(&b.name))
        .column("Members", member_summary)
        .number("ACLs", |role| Some(role.acls.len() as u64), grouped)
        .or_else(empty(
            "No roles yet",
            html! {
                p { "A role is a set of permissions that you assign to users or identity provider groups." }
                (command("ottla roles create analyst --preset reader --prefix sales-"))
            },
        ))
        .render(&visit);
    let new = visit.link(&["roles", "new"]);
    ConsolePage::new(MenuEntry::ROLES, "Roles")
        .summary(html! { (counted(access.roles.len(), "role")) })
        .actions(html! { @if may_change(&visit) { a.button.primary href=(new) { "Create role" } } })
        .body(html! { (warnings(&access)) (table) })
        .show()
}

pub(super) async fn show(visit: PageContext) -> PageOutcome {
    form_page(role_page(&visit, &ClusterAccess::read(&visit.client(), None).await?)?, None)
}

pub(super) async fn new(visit: PageContext) -> PageOutcome {
    form_page(new_page(&visit, &ClusterAccess::read(&visit.client(), None).await?), None)
}

pub(super) async fn create(visit: PageContext) -> PageOutcome {
    let role = visit.text("role");
    let client = visit.client();
    let access = ClusterAccess::read(&client, None).await?;
    let created = async {
        let given = |key| Some(visit.text(key).to_owned()).filter(|text| !text.is_empty());
        let keys =
            [(ResourceType::Topic, "topic"), (ResourceType::Group, "group"), (ResourceType::TransactionalId, "id")];
        let names = keys.into_iter().filter_map(|(resource_type, key)| Some((resource_type, given(key)?))).collect();
        let scope = RoleScope { prefixes: given("prefix").into_iter().collect(), names };
        let acls = RolePreset::named(visit.text("preset")).and_then(|preset| preset.acls(role, &scope));
        let acls = acls.map_err(PageFailure::invalid)?;
        access.create_role(&client, role, &acls, visit.flag("extend")).await?;
        let verb = if access.roles.contains_key(role) { "Updated" } else { "Created" };
        PageResponse::done(role_link(&visit, "role", role), format!("{verb} role {role}"))
    };
    created.await.or_else(|failure| form_page(new_page(&visit, &access), Some(failure)))
}

pub(super) async fn assign(visit: PageContext) -> PageOutcome {
    let role = named(&visit)?;
    let client = visit.client();
    // The button for an inactive member passes the principal exactly as it is stored.
    let member = visit.query.get("stored").map_or_else(|| member_principal(visit.text("member")), String::from);
    let access = ClusterAccess::read(&client, None).await?;
    match access.assign(&client, role, std::slice::from_ref(&member)).await {
        Ok(()) => PageResponse::done(role_link(&visit, "role", role), format!("Assigned role {role} to {member}")),
        Err(error) => form_page(role_page(&visit, &access)?, Some(error.into())),
    }
}

pub(super) async fn unassign_role(visit: PageContext) -> PageOutcome {
    let access = ClusterAccess::read(&visit.client(), None).await?;
    let role = access.role(named(&visit)?)?;
    let member = visit.exact("member").unwrap_or_default();
    if !role.lists(member) {
        return Err(PageFailure::not_found(format!("{member} is not a member of role '{}'", role.name)));
    }
    let effect = html! {
        strong { (name(member)) }
        " will be removed from the role. The ACLs below will no longer apply to this member, starting with their next \
         request."
    };
    confirmation(&visit, role, "Remove member", effect)
}

pub(super) async fn unassign(visit: PageContext) -> PageOutcome {
    let role = named(&visit)?;
    let client = visit.client();
    let member = visit.exact("member").unwrap_or_default();
    let access = ClusterAccess::read(&client, None).await?;
    access.unassign(&client, role, &[member.to_owned()]).await?;
    // A role without permissions ceases to exist when its last member is removed.
    let next =
        if access.role(role)?.acls.is_empty() { visit.link(&["roles"]) } else { role_link(&visit, "role", role) };
    PageResponse::done(next, format!("Removed {member} from role {role}"))
}

pub(super) async fn deletion(visit: PageContext) -> PageOutcome {
    let access = ClusterAccess::read(&visit.client(), None).await?;
    let role = access.role(named(&visit)?)?;
    let effect = html! {
        "The role has " (counted(role.members.len(), "member"))
        ". The allow and deny rules below will no longer apply to its members. The change takes effect on each \
         member's next request."
    };
    confirmation(&visit, role, "Delete role", effect)
}

pub(super) async fn delete(visit: PageContext) -> PageOutcome {
    let role = named(&visit)?;
    let client = visit.client();
    ClusterAccess::read(&client, None).await?.delete_role(&client, role).await?;
    PageResponse::done(visit.link(&["roles"]), format!("Deleted role {role}"))
}

fn role_page(visit: &PageContext, access: &ClusterAccess) -> Result<ConsolePage, PageFailure> {
    let role = access.role(named(visit)?)?;
    let grants = grants_of(&role.acls);
    let may_change = may_change(visit);
    let add = visit.link(&["acls", "new"]).with("principal", format!("{ROLE}:{}", role.name));
    let extend = visit.link(&["roles", "new"]).with("role", &role.name).with("extend", "true");
    let permissions = with_removal(with_permissions(Listing::titled("Permissions", &grants)), visit)
        .tools(html! {
            @if may_change {
                a.button.small href=(extend) { "Add preset" }
                a.button.small href=(add) { "Add ACLs" }
            }
        })
        .or_else(empty("No permissions", html! { p { "This role does not grant any access." } }))
        .render(visit);
    let delete = role_link(visit, "delete", &role.name);
    Ok(ConsolePage::new(MenuEntry::ROLES, &role.name)
        .summary(html! { (counted(role.members.len(), "member")) ", " (counted(role.acls.len(), "ACL")) })
        .actions(html! { @if may_change { a.button.danger href=(delete) { "Delete" } } })
        .body(html! { (warnings(access)) (members(visit, role)) (permissions) }))
}

fn members(visit: &PageContext, role: &RoleDescription) -> Markup {
    let all = role.members.iter().map(|member| (member, true)).chain(role.dormant.iter().map(|member| (member, false)));
    let all: Vec<_> = all.collect();
    let assign = role_link(visit, "assign", &role.name);
    let table = Listing::titled("Members", &all)
        .column("Member", |(member, counts)| {
            html! { (principal(visit, member)) @if !counts { " " (badge(Tone::Warn, "inactive")) } }
        })
        .or_else(empty("No members", html! { p { "Assign this role to a user or an identity provider group." } }));
    if !may_change(visit) {
        return table.render(visit);
    }
    let buttons = |(member, counts): &(&String, bool)| {
        html! {
            div.tools {
                @if !counts {
                    @let again = assign.clone().with("stored", member);
                    form method="post" action=(again) { button.small { "Assign again" } }
                }
                a.button.small href=(role_link(visit, "unassign", &role.name).with("member", member)) { "Remove" }
            }
        }
    };
    let form = html! {
        form.row method="post" action=(assign) {
            input type="text" name="member" value=(visit.text("member")) required aria-label="New member"
                placeholder="alice or Group:finance" autocomplete="off" autocapitalize="none" spellcheck="false";
            button.primary { "Assign" }
        }
    };
    table.column("", buttons).tools(form).render(visit)
}

fn member_summary(role: &RoleDescription) -> Markup {
    html! {
        span.prose {
            @for (place, member) in role.members.iter().take(MEMBERS_SHOWN).enumerate() {
                @if place > 0 { ", " }
                (name(member))
            }
            @let more = role.members.len().saturating_sub(MEMBERS_SHOWN);
            @if more > 0 { span.muted { " and " (more) " more" } }
            @if !role.dormant.is_empty() {
                " " (badge(Tone::Warn, &format!("{} inactive", role.dormant.len())))
            } @else if role.members.is_empty() {
                (none())
            }
        }
    }
}

fn new_page(visit: &PageContext, access: &ClusterAccess) -> ConsolePage {
    let chosen = visit.exact("preset").unwrap_or("reader");
    let presets = |legend: &str, is_cluster_wide: bool| {
        html! {
            fieldset {
                legend { (legend) }
                @for preset in PRESETS.iter().filter(|preset| preset.is_cluster_wide() == is_cluster_wide) {
                    label.check.explained {
                        input type="radio" name="preset" value=(preset.name) checked[preset.name == chosen];
                        span { (preset.name) " " small { (preset.summary) "." } }
                    }
                }
            }
        }
    };
    let fields = html! {
        (field(visit, "role", "Name").required().placeholder("analyst").text())
        (presets("Permissions on specific resources", false))
        (presets("Cluster-wide permissions", true))
        (field(visit, "prefix", "Prefix").placeholder("sales-")
            .hint("The role grants access to topics, groups and transactional IDs with this prefix. You can also enter \
                exact names below (* for all).")
            .text())
        div.row {
            (field(visit, "topic", "Topic").text())
            (field(visit, "group", "Group").text())
            (field(visit, "id", "Transactional ID").text())
        }
        (field(visit, "extend", "If the role already exists, add these permissions to it").checkbox())
    };
    let action = visit.link(&["roles", "new"]);
    let button = html! { button.primary { "Create" } };
    let form = form_card("Choose a preset", &action, fields, button, &visit.link(&["roles"]));
    let warning =
        html! { @if let Some(warning) = access.lockout_warning() { (banner(Tone::Warn, warning, html! {})) } };
    ConsolePage::new(MenuEntry::ROLES, "Create role").body(html! { (warning) (form) })
}

/// Shows a confirmation page for a change that revokes the role's permissions from clients.
fn confirmation(visit: &PageContext, role: &RoleDescription, deed: &str, effect: Markup) -> PageOutcome {
    let back = role_link(visit, "role", &role.name);
    let grants = grants_of(&role.acls);
    let form = form_card(
        "Confirm",
        &visit.here(),
        html! { p { (effect) } },
        html! { button.primary.danger { (deed) } },
        &back,
    );
    let permissions = with_permissions(Listing::titled("Permissions", &grants)).render(visit);
    ConsolePage::new(MenuEntry::ROLES, deed).below(&role.name, back).body(html! { (form) (permissions) }).show()
}

fn warnings(access: &ClusterAccess) -> Markup {
    html! { @for warning in access.warnings() { (banner(Tone::Warn, &warning, html! {})) } }
}
