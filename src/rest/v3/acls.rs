//! The handlers that search, create and delete ACLs. An ACL has no name, so its URL is the search that finds it.

use super::call::{CallOutcome, ClusterCall, bad_request, refused};
use super::fields::{ObjectFields, TEXT_BYTES_MAX, choose};
use super::resources::{ResourceJson, ResourceLink, ResourceList};
use ottla_base::memory::FairPermit;
use ottla_security::acl::{
    Acl, AclFilter, AclRule, NameMatch, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use ottla_web::{ClusterList, WebError, WebQuery, WebResponse, encode_segment};

const ACL: &str = "KafkaAcl";
const ANY: &str = "ANY";
/// The names of the body fields and search parameters, in the order in which they appear in links.
const FIELDS: [&str; 7] =
    ["resource_type", "resource_name", "pattern_type", "principal", "host", "operation", "permission"];
const NAME_MATCHES: &[NameMatch] =
    &[NameMatch::Applies, NameMatch::Exactly(PatternType::Literal), NameMatch::Exactly(PatternType::Prefixed)];

/// The query parameters that form an ACL filter.
struct FilterQuery<'a> {
    query: &'a WebQuery,
    /// True for a deletion, which must specify `ANY` where a search may omit the parameter.
    is_strict: bool,
}

pub(super) async fn search(call: ClusterCall) -> CallOutcome {
    let filter = FilterQuery { query: &call.request.query, is_strict: false }.filter()?;
    let memory = call.request.caller.reserve_list(ClusterList::Acls).await?;
    let found = call.client.describe_acls(&filter).await.map_err(refused)?;
    let values = [
        filter.resource_type.map_or(ANY, ResourceType::name),
        filter.name.as_deref().unwrap_or_default(),
        match_name(filter.name_match),
        filter.principal.as_deref().unwrap_or_default(),
        filter.host.as_deref().unwrap_or_default(),
        filter.operation.map_or(ANY, Operation::name),
        filter.permission.map_or(ANY, Permission::name),
    ];
    let list = ResourceList::new(ACL, &url(&call, values));
    Ok(listed(call, list, found, memory))
}

pub(super) async fn create(mut call: ClusterCall) -> CallOutcome {
    let wanted = [read_acl(call.fields(&FIELDS).await?)?];
    call.client.create_acls(&wanted).await.map_err(refused)?;
    Ok(WebResponse::empty(201).with_header("location", &url(&call, values(&wanted[0]))))
}

pub(super) async fn create_many(mut call: ClusterCall) -> CallOutcome {
    let entries = call.fields(&["data"]).await?.required("data", |fields, name| fields.objects(name, &FIELDS))?;
    let wanted = entries.into_iter().map(read_acl).collect::<Result<Vec<_>, _>>()?;
    call.client.create_acls(&wanted).await.map_err(refused)?;
    Ok(WebResponse::empty(204))
}

pub(super) async fn delete(call: ClusterCall) -> CallOutcome {
    let filter = FilterQuery { query: &call.request.query, is_strict: true }.filter()?;
    let memory = call.request.caller.reserve_list(ClusterList::Acls).await?;
    let deleted = call.client.delete_acls(&filter).await.map_err(refused)?;
    Ok(listed(call, ResourceList::bare(), deleted, memory))
}

impl FilterQuery<'_> {
    fn filter(&self) -> Result<AclFilter, WebError> {
        Ok(AclFilter {
            resource_type: self.choice("resource_type", ResourceType::ALL_VALUES, ResourceType::name)?,
            name: self.text("resource_name")?,
            name_match: self.choice("pattern_type", NAME_MATCHES, match_name)?.unwrap_or(NameMatch::Any),
            principal: self.text("principal")?,
            host: self.text("host")?,
            operation: self.choice("operation", Operation::ALL_VALUES, Operation::name)?,
            permission: self.choice("permission", Permission::ALL_VALUES, Permission::name)?,
        })
    }

    fn text(&self, name: &str) -> Result<Option<String>, WebError> {
        match self.query.get(name).filter(|text| !text.is_empty()) {
            Some(text) if text.len() > TEXT_BYTES_MAX => {
                Err(bad_request(format_args!("{name} is longer than {TEXT_BYTES_MAX} bytes")))
            }
            text => Ok(text.map(str::to_owned)),
        }
    }

    /// `None` for `ANY`.
    fn choice<T: Copy>(&self, name: &str, all: &[T], name_of: fn(T) -> &'static str) -> Result<Option<T>, WebError> {
        match self.text(name)? {
            None if self.is_strict => Err(bad_request(format_args!("{name} cannot be unspecified or UNKNOWN"))),
            Some(given) if !given.eq_ignore_ascii_case(ANY) => {
                choose(&given, all, name_of).map(Some).map_err(|why| bad_request(format_args!("{name} {why}, {ANY}")))
            }
            _ => Ok(None),
        }
    }
}

fn read_acl(mut fields: ObjectFields) -> Result<Acl, WebError> {
    fn choice<T: Copy>(
        of: &mut ObjectFields,
        name: &str,
        all: &[T],
        name_of: fn(T) -> &'static str,
    ) -> Result<T, WebError> {
        of.required(name, |fields, name| fields.choice(name, all, name_of))
    }
    let pattern = ResourcePattern {
        resource_type: choice(&mut fields, "resource_type", ResourceType::ALL_VALUES, ResourceType::name)?,
        pattern_type: choice(&mut fields, "pattern_type", PatternType::ALL_VALUES, PatternType::name)?,
        name: fields.required("resource_name", ObjectFields::text)?,
    };
    let rule = AclRule {
        principal: fields.required("principal", ObjectFields::text)?,
        host: fields.required("host", ObjectFields::text)?,
        operation: choice(&mut fields, "operation", Operation::ALL_VALUES, Operation::name)?,
        permission: choice(&mut fields, "permission", Permission::ALL_VALUES, Permission::name)?,
    };
    Ok(Acl { pattern, rule })
}

fn match_name(name_match: NameMatch) -> &'static str {
    match name_match {
        NameMatch::Any => ANY,
        NameMatch::Applies => "MATCH",
        NameMatch::Exactly(pattern_type) => pattern_type.name(),
    }
}

/// The response that lists these ACLs, sorted by their fields.
fn listed(call: ClusterCall, list: ResourceList, mut acls: Vec<Acl>, memory: FairPermit) -> WebResponse {
    fn order(Acl { pattern, rule }: &Acl) -> (ResourceType, &str, PatternType, &AclRule) {
        (pattern.resource_type, &pattern.name, pattern.pattern_type, rule)
    }
    acls.sort_by(|a, b| order(a).cmp(&order(b)));
    list.stream(acls.into_iter().map(move |it| acl(&call, &it)), memory)
}

fn acl(call: &ClusterCall, acl: &Acl) -> ResourceJson {
    let json = call.resource(ACL, &ResourceLink { url: url(call, values(acl)), crn: String::new() });
    FIELDS.iter().zip(values(acl)).fold(json, |json, (name, value)| json.with(name, value))
}

/// The values of [`FIELDS`].
fn values(Acl { pattern, rule }: &Acl) -> [&str; 7] {
    let resource_type = pattern.resource_type.name();
    let pattern_type = pattern.pattern_type.name();
    [
        resource_type,
        &pattern.name,
        pattern_type,
        &rule.principal,
        &rule.host,
        rule.operation.name(),
        rule.permission.name(),
    ]
}

/// The URL of a search for these values of [`FIELDS`], using Java's form encoding.
fn url(call: &ClusterCall, values: [&str; 7]) -> String {
    let encoded = |value| encode_segment(value).replace("%20", "+").replace("%2A", "*").replace('~', "%7E");
    let pairs: Vec<_> = FIELDS.iter().zip(values).map(|(name, value)| format!("{name}={}", encoded(value))).collect();
    call.cluster.below(&format!("acls?{}", pairs.join("&")))
}
