//! The route table: each route's required permission, the state freshness that it needs, and its handler.
//!
//! Invariant: the permission on the subject in the path is checked before anything is read, including the request body.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::call::{RegistryCall, RegistryDecision, json};
use crate::content::{LATEST, schema_cost};
use crate::entry::SchemaEntry;
use crate::registering::{self, SubjectView, SubmittedSchema};
use crate::registry::Freshness::{self, Any, Needed, Preferred};
use crate::registry::SchemaRegistry;
use crate::schema_warnings::SchemaWarnings;
use crate::state::RegistryState;
use crate::subject::{self, ANY_CONTEXT, SubjectPermissions};
use crate::worker::SchemaWorker;
use crate::{changes, errors, reads};
use ottla_base::env::BoxFuture;
use ottla_schemas::SchemaType;
use ottla_web::Operation::{self, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use ottla_web::{Caller, ServedRequest, WebError, WebResponse, WebRoute, WebService, route};

const TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
const BODY_BYTES_MAX: usize = 8 << 20;
/// The Confluent Schema Registry release whose API this registry implements.
const VERSION: &str = "8.3.1";

type ReadHandler = fn(&RegistryCall, &RegistryState, &mut SchemaWorker) -> Result<Vec<u8>, WebError>;
type WriteHandler = fn(&RegistryCall, &RegistryState) -> Result<RegistryDecision<Vec<u8>>, WebError>;

/// A request to one of the registry's routes, without its body.
#[derive(Clone, Copy)]
pub struct RegistryRequest<'a> {
    pub method: &'a str,
    pub path: &'a [&'a str],
    pub query: &'a str,
}

#[derive(Clone, Copy)]
enum RegistryRouteHandler {
    /// Served from the cluster ID alone.
    Fixed(fn(&str) -> serde_json::Value),
    /// Served on the connection's thread, unless a `format` is requested.
    Quick(Freshness, ReadHandler),
    /// Served on a schema worker thread.
    Slow(Freshness, ReadHandler),
    Change(WriteHandler),
    Register,
}
use RegistryRouteHandler::{Change, Fixed, Quick, Register, Slow};

/// A route with the permission that it requires on the subject in the path, or on the cluster. The permission is `None`
/// where the response is filtered by authorization instead.
type RegistryRoute = WebRoute<(Option<Operation>, RegistryRouteHandler)>;

const fn row(
    method: &'static str,
    path: &'static str,
    right: Option<Operation>,
    handling: RegistryRouteHandler,
) -> RegistryRoute {
    WebRoute { method, path, handler: (right, handling) }
}

#[rustfmt::skip]
const ROUTES: &[RegistryRoute] = &[
    row("GET", "/schemas/ids/{id}", None, Quick(Any, reads::schema)),
    row("GET", "/schemas/ids/{id}/schema", None, Quick(Any, reads::schema_text)),
    row("GET", "/schemas/ids/{id}/subjects", None, Slow(Needed, reads::subjects_of_id)),
    row("GET", "/schemas/ids/{id}/versions", None, Slow(Needed, reads::versions_of_id)),
    row("GET", "/schemas/guids/{guid}", None, Quick(Any, reads::schema_of_guid)),
    row("GET", "/schemas/guids/{guid}/ids", None, Slow(Needed, reads::ids_of_guid)),
    row("GET", "/schemas", None, Slow(Needed, reads::schemas)),
    row("GET", "/schemas/types", None, Fixed(|_| json!(SchemaType::ALL.map(SchemaType::name)))),
    row("GET", "/subjects", None, Slow(Needed, reads::subjects)),
    row("POST", "/subjects/{subject}", Some(Read), Slow(Preferred, registering::look_up)),
    row("DELETE", "/subjects/{subject}", Some(Delete), Change(changes::delete_subject)),
    row("GET", "/subjects/{subject}/metadata", Some(Read), Quick(Needed, reads::latest_with_metadata)),
    row("GET", "/subjects/{subject}/versions", Some(Describe), Quick(Needed, reads::versions)),
    row("POST", "/subjects/{subject}/versions", Some(Write), Register),
    row("GET", "/subjects/{subject}/versions/{version}", Some(Read), Quick(Preferred, reads::version)),
    row("DELETE", "/subjects/{subject}/versions/{version}", Some(Delete), Change(changes::delete_version)),
    row("GET", "/subjects/{subject}/versions/{version}/schema", Some(Read), Quick(Preferred, reads::version_text)),
    row("GET", "/subjects/{subject}/versions/{version}/referencedby", Some(Read), Slow(Needed, reads::referrers)),
    row("POST", "/compatibility/subjects/{subject}/versions", Some(Read), Slow(Needed, registering::check)),
    row("POST", "/compatibility/subjects/{subject}/versions/{version}", Some(Read), Slow(Needed, registering::check)),
    row("GET", "/config", Some(DescribeConfigs), Quick(Needed, reads::config)),
    row("PUT", "/config", Some(AlterConfigs), Change(changes::put_config)),
    row("DELETE", "/config", Some(AlterConfigs), Change(changes::delete_config)),
    row("GET", "/config/{subject}", Some(DescribeConfigs), Quick(Needed, reads::config)),
    row("PUT", "/config/{subject}", Some(AlterConfigs), Change(changes::put_config)),
    row("DELETE", "/config/{subject}", Some(AlterConfigs), Change(changes::delete_config)),
    row("GET", "/mode", Some(DescribeConfigs), Quick(Needed, reads::mode)),
    row("PUT", "/mode", Some(AlterConfigs), Change(changes::put_mode)),
    row("DELETE", "/mode", Some(AlterConfigs), Change(changes::delete_mode)),
    row("GET", "/mode/{subject}", Some(DescribeConfigs), Quick(Needed, reads::mode)),
    row("PUT", "/mode/{subject}", Some(AlterConfigs), Change(changes::put_mode)),
    row("DELETE", "/mode/{subject}", Some(AlterConfigs), Change(changes::delete_mode)),
    row("GET", "/contexts", None, Slow(Needed, reads::contexts)),
    row("DELETE", "/contexts/{context}", Some(AlterConfigs), Change(changes::delete_context)),
    row("GET", "/associations/resources/{namespace}/{name}", None, Fixed(|_| json!([]))),
    row("GET", "/", None, Fixed(|_| json!({}))),
    row("POST", "/", None, Fixed(|_| json!({}))),
    row("GET", "/v1/metadata/id", None, Fixed(scope)),
    row("GET", "/v1/metadata/version", None, Fixed(|_| json!({ "version": VERSION, "commitId": "ottla" }))),
];

impl WebService for SchemaRegistry {
    fn respond(self: Arc<Self>, mut request: ServedRequest) -> BoxFuture<'static, Result<WebResponse, WebError>> {
        Box::pin(async move {
            let context = take_context(&mut request.path)?;
            let (found, parameters) = route(ROUTES, &request)?;
            let content_type = request.accepted(&TYPES)?;
            let permissions = SubjectPermissions(Some(request.caller.clone()));
            let mut call = call_of(found, parameters, context, std::mem::take(&mut request.query), permissions);
            call.authorize()?;
            if call.query.all("findTags").any(|tags| !tags.is_empty()) {
                return Err(WebError::new(
                    422,
                    "The findTags parameter is not supported. Fetch the schema and look for the tags in its text",
                ));
            }
            if matches!(found.method, "POST" | "PUT") {
                let is_known = |sent: String| TYPES.contains(&sent.as_str()) || sent == "application/octet-stream";
                if !request.content_type().is_none_or(is_known) {
                    return Err(WebError::new(415, format!("HTTP 415 Unsupported Media Type: use {}", TYPES[0])));
                }
                request.body.limit(BODY_BYTES_MAX);
                call.body = request.body.whole(schema_cost).await?;
                self.check_size(&call.body)?;
            }
            let registry = self.on_behalf_of(&request.caller);
            if found.path == "/schemas" {
                return Ok(WebResponse::stream(content_type, registry.schema_stream(call).await?));
            }
            let body = registry.handle_logged(found, &request.caller, &request.path, call).await?;
            Ok(if body.is_empty() { WebResponse::empty(204) } else { WebResponse::new(200, content_type, body) })
        })
    }

    fn error_type(&self, _: &str) -> &'static str {
        TYPES[0]
    }
}

impl SchemaRegistry {
    /// Serves a request from inside this process, with the caller's permissions, as the HTTP API would.
    pub async fn send<T: DeserializeOwned>(
        &self,
        caller: &Caller,
        RegistryRequest { method, path, query }: RegistryRequest<'_>,
        body: Option<&serde_json::Value>,
    ) -> Result<T, WebError> {
        let path: Vec<String> = path.iter().map(|segment| (*segment).to_owned()).collect();
        let (found, parameters) = ottla_web::route_of(ROUTES, method, &path)?;
        let permissions = SubjectPermissions(Some(caller.clone()));
        let mut call = call_of(found, parameters, None, ottla_web::WebQuery::parse(query), permissions);
        call.authorize()?;
        call.body = body.map(json).unwrap_or_default().into();
        self.check_size(&call.body)?;
        let _memory = caller.memory().reserve(schema_cost(&call.body)).await?;
        let response = Box::pin(self.on_behalf_of(caller).handle_logged(found, caller, &path, call)).await?;
        serde_json::from_slice(&response).map_err(|why| WebError::new(500, why.to_string()))
    }

    async fn handle_logged(
        &self,
        found: &RegistryRoute,
        caller: &Caller,
        path: &[String],
        call: RegistryCall,
    ) -> Result<Vec<u8>, WebError> {
        let change = matches!(found.handler.1, Change(_)).then(|| (call.subject.clone(), call.query.flag("permanent")));
        let body = self.handle(found.handler.1, call).await?;
        if let Some((subject, permanent)) = change {
            let principal = caller.name();
            let path = path.join("/");
            tracing::info!(?principal, ?subject, ?path, permanent, "schema registry changed: {}", found.method);
        }
        Ok(body)
    }

    async fn handle(&self, handling: RegistryRouteHandler, call: RegistryCall) -> Result<Vec<u8>, WebError> {
        let (freshness, reading) = match handling {
            Fixed(response) => return Ok(json(&response(&self.0.follower.parts.cluster_id))),
            Change(decide) => {
                return self.write(move |state: &RegistryState, _: &mut SchemaWorker| decide(&call, state)).await;
            }
            Register => return Box::pin(self.write_if_new(registration(call))).await,
            Quick(freshness, reading) | Slow(freshness, reading) => (self.freshness(freshness, &call), reading),
        };
        let is_quick = matches!(handling, Quick(..)) && call.format().is_none();
        let call = &Arc::new(call);
        let response = |state: Arc<RegistryState>| async move {
            if is_quick {
                return reading(call, &state, &mut self.worker());
            }
            let call = Arc::clone(call);
            self.work(move |worker| reading(&call, &state, worker)).await
        };
        self.read(freshness, response).await
    }

    /// Streams the response to `GET /schemas`, because a page of schemas can be as large as 64 MiB.
    async fn schema_stream(&self, call: RegistryCall) -> Result<impl Stream<Item = Bytes> + use<>, WebError> {
        let state = self.caught_up().await?;
        let pieces = self.work(move |_| reads::schema_list(&call, &state)).await?;
        // Yield between chunks, so that the other tasks on this worker can run.
        Ok(stream::iter(pieces).then(|piece| tokio::task::yield_now().map(|()| piece.into())))
    }

    /// The freshness that a request needs. Some parameters require a fresher state than their route does.
    fn freshness(&self, of_route: Freshness, call: &RegistryCall) -> Freshness {
        match of_route {
            Any if call.query.flag("fetchMaxId") => Preferred,
            Any => call.parameter.parse().map_or(Any, |id| self.freshness_of_id(&call.queried_subject(), id)),
            Preferred if call.version() == Ok(LATEST) => Needed,
            other => other,
        }
    }
}

/// Builds the call for `GET /path?query`, and returns it with the handler that serves it from a state.
pub(crate) fn reading_route(
    path: &[&str],
    query: &str,
    permissions: SubjectPermissions,
) -> Result<(RegistryCall, ReadHandler), WebError> {
    let path: Vec<String> = path.iter().map(|segment| (*segment).to_owned()).collect();
    let (found, parameters) = ottla_web::route_of(ROUTES, "GET", &path)?;
    let (Quick(_, reading) | Slow(_, reading)) = found.handler.1 else {
        return Err(WebError::new(404, "HTTP 404 Not Found"));
    };
    Ok((call_of(found, parameters, None, ottla_web::WebQuery::parse(query), permissions), reading))
}

/// True if `permissions` include the permission that a route requires. The check is not written to the audit log.
pub(crate) fn is_allowed(method: &str, path: &[&str], permissions: SubjectPermissions) -> bool {
    let path: Vec<String> = path.iter().map(|segment| (*segment).to_owned()).collect();
    ottla_web::route_of(ROUTES, method, &path).is_ok_and(|(found, parameters)| {
        let call = call_of(found, parameters, None, ottla_web::WebQuery::default(), permissions);
        call.operation.is_none_or(|operation| call.permissions.allow(operation, &call.subject))
    })
}

/// Decides a registration and builds its response.
fn registration(call: RegistryCall) -> impl crate::writer::Decide<Vec<u8>> {
    let mut sent = None;
    let mut warnings = SchemaWarnings::default();
    move |state: &RegistryState, worker: &mut SchemaWorker| {
        let sent = match &mut sent {
            Some(sent) => sent,
            none => none.insert(SubmittedSchema::of(&call)?),
        };
        let decision = sent.register(&SubjectView::new(state, &call.target(state)?), worker)?;
        warnings.log(&decision);
        let RegistryDecision { records, response } = decision;
        let mut entry = SchemaEntry::requested(&call, state, worker, &response)?;
        entry.subject = None;
        entry.ts = None;
        entry.deleted = None;
        Ok(RegistryDecision { records, response: json(&entry) })
    }
}

/// Removes a leading `/contexts/{name}` from a longer path, and returns the context.
fn take_context(path: &mut Vec<String>) -> Result<Option<String>, WebError> {
    if path.len() < 3 || path[0] != "contexts" {
        return Ok(None);
    }
    let context =
        subject::context_named(&path[1]).map_err(|why| WebError::new(400, errors::truncated(&why.message)))?;
    path.drain(..2);
    Ok(Some(context))
}

/// Builds the call for a route. A context prefix in the path applies to every subject that does not specify a context.
fn call_of(
    found: &RegistryRoute,
    mut parameters: Vec<String>,
    context: Option<String>,
    mut query: ottla_web::WebQuery,
    permissions: SubjectPermissions,
) -> RegistryCall {
    let has_subject = found.path.contains("{subject}");
    let named = if has_subject { parameters.remove(0) } else { String::new() };
    if let Some(context) = &context {
        for name in ["subject", "subjectPrefix"] {
            let given = query.get(name).unwrap_or_default();
            query.set(name, subject::beside(context, given.strip_prefix(ANY_CONTEXT).unwrap_or(given)));
        }
    }
    let subject = subject::beside(&context.unwrap_or_default(), &named);
    let operation = found.handler.0;
    let parameter = parameters.pop().unwrap_or_default();
    RegistryCall { permissions, subject, operation, parameter, query, body: Bytes::new() }
}

fn scope(cluster_id: &str) -> serde_json::Value {
    let clusters = json!({ "kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry" });
    json!({ "scope": { "path": [], "clusters": clusters } })
}

/// Serves `METHOD /path?query` directly from a state, and returns the response and the records. For test scripts.
#[cfg(test)]
pub(crate) fn respond_from_state(
    state: &RegistryState,
    worker: &mut SchemaWorker,
    (method, target, body): (&str, &str, &str),
) -> Result<RegistryDecision<Vec<u8>>, WebError> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut path: Vec<String> = path.split('/').skip(1).map(str::to_owned).collect();
    let context = take_context(&mut path)?;
    let (found, parameters) = ottla_web::route_of(ROUTES, method, &path)?;
    let mut call = call_of(found, parameters, context, ottla_web::WebQuery::parse(query), SubjectPermissions(None));
    call.body = body.to_owned().into();
    match found.handler.1 {
        Fixed(response) => Ok(RegistryDecision::only(json(&response("cluster")))),
        Quick(_, reading) | Slow(_, reading) => reading(&call, state, worker).map(RegistryDecision::only),
        Change(decide) => decide(&call, state),
        Register => registration(call)(state, worker),
    }
}
