//! The pages for users, roles and ACLs, and their shared code. Names are passed in the query string, because they can
//! contain any text.

mod acls;
mod roles;
mod users;

use maud::{Markup, html};

use super::PageRoutes;
use crate::kit::parts::{Tone, badge, card, command, empty, name};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageFailure, PageOutcome};
use ottla_security::acl::{
    CLUSTER_NAME, EVERYBODY, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD,
};
use ottla_security::roles::{MEMBERS, USER, role_of};
use ottla_tools::access::{AccessError, AclGrant, describe_resource};

pub(super) use acls::of_topic;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/users" => users::list,
        GET "/users/new" => users::new,
        POST "/users/new" => users::create,
        GET "/users/user" => users::show,
        GET "/users/password" => users::password,
        POST "/users/password" => users::change_password,
        GET "/users/delete" => users::deletion,
        POST "/users/delete" => users::delete,
        GET "/roles" => roles::list,
        GET "/roles/new" => roles::new,
        POST "/roles/new" => roles::create,
        GET "/roles/role" => roles::show,
        POST "/roles/assign" => roles::assign,
        GET "/roles/unassign" => roles::unassign_role,
        POST "/roles/unassign" => roles::unassign,
        GET "/roles/delete" => roles::deletion,
        POST "/roles/delete" => roles::delete,
        GET "/acls" => acls::list,
        GET "/acls/new" => acls::new,
        POST "/acls/new" => acls::add,
        GET "/acls/remove" => acls::removal,
        POST "/acls/remove" => acls::remove,
    ]
}

impl From<AccessError> for PageFailure {
    fn from(error: AccessError) -> PageFailure {
        match error {
            AccessError::Client(error) => error.into(),
            AccessError::NotFound(why) => PageFailure::not_found(why),
            other => PageFailure::invalid(other),
        }
    }
}

/// True if the caller may change users, roles and ACLs.
fn may_change(visit: &PageContext) -> bool {
    visit.caller.may_see(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)
}

/// Returns the `name` query parameter, which identifies the user or role that a page is about.
fn named(visit: &PageContext) -> Result<&str, PageFailure> {
    let name = visit.query.get("name").filter(|name| !name.is_empty());
    name.ok_or_else(|| PageFailure::invalid("The URL is missing the 'name' parameter"))
}

fn user_link(visit: &PageContext, page: &str, user: &str) -> Link {
    visit.link(&["users", page]).with("name", user)
}

fn role_link(visit: &PageContext, page: &str, role: &str) -> Link {
    visit.link(&["roles", page]).with("name", role)
}

/// A principal, as a link to its page if it has one.
fn principal(visit: &PageContext, text: &str) -> Markup {
    let link = match text.split_once(':') {
        _ if text == EVERYBODY => return html! { (name(text)) small { "all users" } },
        Some((USER, user)) => Some(user_link(visit, "user", user)),
        Some((MEMBERS, role)) => Some(role_link(visit, "role", role)),
        _ => role_of(text).map(|role| role_link(visit, "role", role)),
    };
    html! { @if let Some(link) = link { a href=(link) { (name(text)) } } @else { (name(text)) } }
}

/// Adds the columns that show which operations a grant allows or denies, and on which resource.
fn with_permissions<'a>(listing: Listing<'a, AclGrant>) -> Listing<'a, AclGrant> {
    listing.column("Resource", |grant| html! { span.prose { (resource(&grant.pattern)) } }).column(
        "Operations",
        |grant| {
            html! {
                span.prose {
                    @if grant.permission == Permission::Deny { (badge(Tone::Bad, "denied")) " " }
                    (grant.operations_text())
                }
                @if grant.host != WILDCARD { small { "from " (name(&grant.host)) } }
            }
        },
    )
}

/// Like `describe_resource`, but with the resource name highlighted.
fn resource(pattern: &ResourcePattern) -> Markup {
    let phrase = describe_resource(pattern);
    let is_every = pattern.pattern_type == PatternType::Literal && pattern.name == WILDCARD;
    let has_name = !is_every && pattern.resource_type != ResourceType::Cluster;
    html! {
        @match phrase.strip_suffix(&pattern.name).filter(|_| has_name) {
            Some(before) => { span.muted { (before) } strong { (name(&pattern.name)) } }
            None => (phrase),
        }
    }
}

/// A form in a card. It is submitted to `action`, and its Cancel button links to `back`.
fn form_card(title: &str, action: &Link, fields: Markup, button: Markup, back: &Link) -> Markup {
    card(
        title,
        html! {
            form.stack method="post" action=(action) {
                (fields)
                div.row { (button) a.button href=(back) { "Cancel" } }
            }
        },
    )
}

/// Shows a form, with the error above it if the submission was rejected.
fn form_page(page: ConsolePage, failure: Option<PageFailure>) -> PageOutcome {
    match failure {
        Some(failure) => page.failed(&failure).show(),
        None => page.show(),
    }
}

/// The page shown instead of roles or ACLs when the cluster has no authorizer.
fn without_authorizer(entry: MenuEntry) -> PageOutcome {
    ConsolePage::new(entry, entry.name).body(authorizer_advice()).show()
}

fn authorizer_advice() -> Markup {
    let advice = html! {
        p {
            "All clients have full access. To use ACLs and roles, first add an administrator and every node's \
             principal to "
            code { "super.users" } ". Then add this setting on every node:"
        }
        (command("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
    };
    html! { section.card { (empty("This cluster has no authorizer", advice)) } }
}
