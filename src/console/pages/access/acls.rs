//! The pages that list, add and remove ACLs.

use maud::html;

use super::{
    authorizer_advice, form_card, form_page, may_change, principal, resource, with_permissions, without_authorizer,
};
use crate::kit::forms::field;
use crate::kit::parts::{command, empty, name, properties};
use crate::kit::{ConsolePage, Link, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::{counted, shell_quote};
use ottla_security::acl::{
    Acl, AclFilter, AclRule, NameMatch, Operation, PatternType, Permission, ResourcePattern, ResourceType, WILDCARD,
};
use ottla_tools::access::{
    ALL_ACLS, AccessError, AclGrant, add_acls, check_new_acl, cluster_pattern, describe_resource, grants_of,
    operation_word, parse_host, remove_acls, resource_type_name,
};

pub(super) async fn list(visit: PageContext) -> PageOutcome {
    let acls = match visit.client().describe_acls(&ALL_ACLS).await.map_err(AccessError::from) {
        Err(AccessError::NoAuthorizer) => return without_authorizer(MenuEntry::ACLS),
        acls => acls?,
    };
    let grants = grants_of(&acls);
    let may_change = may_change(&visit);
    let denials = acls.iter().filter(|acl| acl.rule.permission == Permission::Deny).count();
    let table = Listing::new("ACLs", &grants).column("Principal", |grant| principal(&visit, &grant.principal));
    let table = with_permissions(table)
        .searched(|grant| {
            let permission = if grant.permission == Permission::Deny { "deny denied" } else { "allow" };
            let resource = describe_resource(&grant.pattern);
            let operations = grant.operations_text();
            format!("{} {resource} {operations} {permission} {}", grant.principal, grant.host)
        })
        .or_else(empty(
            "No ACLs yet",
            html! {
                p { "Grant permissions with a " a href=(visit.link(&["roles"])) { "role" } ", or add individual ACLs:" }
                (command("ottla acls add --principal User:alice --producer --topic orders"))
            },
        ));
    let table = with_removal(table, &visit).render(&visit);
    ConsolePage::new(MenuEntry::ACLS, "ACLs")
        .summary(html! {
            (counted(acls.len(), "ACL"))
            @if denials > 0 { ", including " (counted(denials, "deny rule")) ". Deny rules override allow rules." }
        })
        .actions(html! { @if may_change { a.button.primary href=(visit.link(&["acls", "new"])) { "Add ACLs" } } })
        .body(table)
        .show()
}

/// Fills the ACLs tab of a topic with the ACLs that apply to it by name, by prefix or by wildcard.
pub(in crate::pages) async fn of_topic(visit: &PageContext, topic: &str, page: ConsolePage) -> PageOutcome {
    let resource_type = Some(ResourceType::Topic);
    let name = Some(topic.to_owned());
    let filter = AclFilter { resource_type, name, name_match: NameMatch::Applies, ..ALL_ACLS };
    let acls = match visit.client().describe_acls(&filter).await.map_err(AccessError::from) {
        Err(AccessError::NoAuthorizer) => return page.body(authorizer_advice()).show(),
        acls => acls?,
    };
    let grants = grants_of(&acls);
    let line = format!("ottla acls add --principal User:alice --producer --topic {}", shell_quote(topic));
    let table = Listing::new("ACLs", &grants).column("Principal", |grant| principal(visit, &grant.principal));
    let table = with_permissions(table).or_else(empty("No ACLs apply to this topic", command(&line)));
    let new = visit.link(&["acls", "new"]).with("type", ResourceType::Topic.name()).with("name", topic);
    page.summary(html! { "ACLs that apply to this topic by name, prefix or wildcard. Super users need no ACL." })
        .actions(html! { @if may_change(visit) { a.button.primary href=(new) { "Add ACLs" } } })
        .body(with_removal(table, visit).render(visit))
        .show()
}

/// Adds a column with a button that removes the grant, if the caller has permission to do so.
pub(super) fn with_removal<'a>(listing: Listing<'a, AclGrant>, visit: &'a PageContext) -> Listing<'a, AclGrant> {
    if !may_change(visit) {
        return listing;
    }
    listing.column("", move |grant| {
        let ticked = |link: Link, operation: &Operation| link.with(&operation_word(*operation), "true");
        let link = grant.operations.iter().fold(removal_link(visit, grant), ticked);
        html! { div.tools { a.button.small href=(link) { "Remove" } } }
    })
}

pub(super) async fn new(visit: PageContext) -> PageOutcome {
    form_page(new_page(&visit), None)
}

pub(super) async fn add(visit: PageContext) -> PageOutcome {
    let added = async {
        let host = Some(visit.text("host")).filter(|host| !host.is_empty()).unwrap_or(WILDCARD);
        let host = parse_host(host).map_err(PageFailure::invalid)?;
        let grant = read_grant(&visit, visit.text("principal"), visit.text("name"), &host)?;
        let acls = acls_of(&grant)?;
        acls.iter().try_for_each(check_new_acl).map_err(PageFailure::invalid)?;
        add_acls(&visit.client(), &acls).await?;
        let notice = format!("Added {} for {}", counted(acls.len(), "ACL"), grant.principal);
        PageResponse::done(visit.link(&["acls"]).with("q", &grant.principal), notice)
    };
    added.await.or_else(|failure| form_page(new_page(&visit), Some(failure)))
}

pub(super) async fn removal(visit: PageContext) -> PageOutcome {
    let grant = linked_grant(&visit)?;
    let is_denial = grant.permission == Permission::Deny;
    let fields = html! {
        (properties([
            ("Principal", name(&grant.principal)),
            ("Resource", resource(&grant.pattern)),
            ("Host", if grant.host == WILDCARD { html! { "any host" } } else { name(&grant.host) }),
        ]))
        fieldset {
            legend { @if is_denial { "Deny ACLs to remove" } @else { "Allow ACLs to remove" } }
            @for word in grant.operations.iter().map(|operation| operation_word(*operation)) {
                (field(&visit, &word, &word).checkbox())
            }
        }
        p.muted { "The change takes effect on each client's next request." }
    };
    let button = html! { button.primary.danger { "Remove ACLs" } };
    let form = form_card("ACLs to remove", &removal_link(&visit, &grant), fields, button, &visit.link(&["acls"]));
    ConsolePage::new(MenuEntry::ACLS, "Remove ACLs").body(form).show()
}

pub(super) async fn remove(visit: PageContext) -> PageOutcome {
    let grant = linked_grant(&visit)?;
    let removed = remove_acls(&visit.client(), &acls_of(&grant)?).await?;
    if removed.is_empty() {
        return Err(PageFailure::not_found("These ACLs do not exist"));
    }
    PageResponse::done(
        visit.link(&["acls"]),
        format!("Removed {} for {}", counted(removed.len(), "ACL"), grant.principal),
    )
}

fn new_page(visit: &PageContext) -> ConsolePage {
    let types = ResourceType::ALL_VALUES.iter().map(|kind| (kind.name(), resource_type_name(*kind)));
    let fields = html! {
        div.row {
            (field(visit, "principal", "Principal").required().placeholder("User:alice")
                .hint("User:name, Role:name or Group:name. User:* matches all users.").text())
            (field(visit, "permission", "Permission").select([("ALLOW", "Allow"), ("DENY", "Deny")]))
        }
        div.row {
            (field(visit, "type", "Resource type").select(types))
            (field(visit, "pattern", "Pattern type").select([("LITERAL", "Literal"), ("PREFIXED", "Prefixed")]))
            (field(visit, "name", "Resource name").hint("Use * for all. Leave empty if the resource type is \
                Cluster.").text())
        }
        fieldset.choices {
            legend { "Operations" }
            @for word in Operation::ALL_VALUES.iter().map(|operation| operation_word(*operation)) {
                (field(visit, &word, &word).checkbox())
            }
        }
        (field(visit, "host", "Host").placeholder("*").hint("An IP address or CIDR range, such as 10.0.0.0/8").text())
    };
    let action = visit.link(&["acls", "new"]);
    let button = html! { button.primary { "Add" } };
    let form = form_card("One ACL is created per operation", &action, fields, button, &visit.link(&["acls"]));
    ConsolePage::new(MenuEntry::ACLS, "Add ACLs").body(form)
}

/// A link to the page that removes a grant's ACLs. The link does not include the operations.
fn removal_link(visit: &PageContext, grant: &AclGrant) -> Link {
    visit
        .link(&["acls", "remove"])
        .with("principal", &grant.principal)
        .with("permission", grant.permission.name())
        .with("type", grant.pattern.resource_type.name())
        .with("pattern", grant.pattern.pattern_type.name())
        .with("name", &grant.pattern.name)
        .with("host", &grant.host)
}

/// Parses the grant from a [`removal_link`], keeping its strings exactly as they are stored.
fn linked_grant(visit: &PageContext) -> Result<AclGrant, PageFailure> {
    let [principal, name, host] = ["principal", "name", "host"].map(|key| visit.exact(key).unwrap_or_default());
    read_grant(visit, principal, name, host)
}

fn read_grant(visit: &PageContext, principal: &str, name: &str, host: &str) -> Result<AclGrant, PageFailure> {
    fn chosen<T: Copy>(
        visit: &PageContext,
        key: &str,
        all: &[T],
        name: fn(T) -> &'static str,
    ) -> Result<T, PageFailure> {
        let found = all.iter().copied().find(|value| name(*value) == visit.text(key));
        found.ok_or_else(|| PageFailure::invalid(format!("Missing or invalid value for the {key} field")))
    }
    let pattern = ResourcePattern {
        resource_type: chosen(visit, "type", ResourceType::ALL_VALUES, ResourceType::name)?,
        pattern_type: chosen(visit, "pattern", PatternType::ALL_VALUES, PatternType::name)?,
        name: name.to_owned(),
    };
    let ticked = Operation::ALL_VALUES.iter().filter(|operation| visit.flag(&operation_word(**operation)));
    Ok(AclGrant {
        principal: principal.to_owned(),
        pattern: if pattern.resource_type == ResourceType::Cluster && name.is_empty() {
            cluster_pattern()
        } else {
            pattern
        },
        permission: chosen(visit, "permission", Permission::ALL_VALUES, Permission::name)?,
        host: host.to_owned(),
        operations: ticked.copied().collect(),
    })
}

fn acls_of(AclGrant { principal, pattern, permission, host, operations }: &AclGrant) -> Result<Vec<Acl>, PageFailure> {
    let rule =
        |operation| AclRule { principal: principal.clone(), host: host.clone(), operation, permission: *permission };
    match operations.is_empty() {
        true => Err(PageFailure::invalid("Select at least one operation")),
        false => {
            Ok(operations.iter().map(|operation| Acl { pattern: pattern.clone(), rule: rule(*operation) }).collect())
        }
    }
}
