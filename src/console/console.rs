//! Dispatches an HTTP request to a static asset, the login page, or the handler of a route.
//!
//! Invariants: a route in `pages` is reached only by an authenticated caller. Every response carries the security
//! policy in [`HEADERS`]. Every form that a caller submits is logged.

use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use maud::{Markup, html};

use crate::kit::forms::read_form;
use crate::kit::frame::PageLayout;
use crate::kit::{
    ConsolePage, ConsoleState, Link, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse, UPDATES,
};
use crate::{assets, login, pages};
use ottla_base::env::{BoxFuture, Env};
use ottla_base::memory::FairPermit;
use ottla_registry::SchemaRegistry;
use ottla_web::{Caller, Method, SiteRequest, WebError, WebResponse, WebRoute, WebSite, route_of};

/// Large enough for the offsets of about 40,000 partitions. A page needs many times this size to parse them.
const FORM_BYTES_MAX: usize = 4 << 20;
/// Large enough for the largest record that a form may produce, after percent-encoding.
const RECORD_FORM_BYTES_MAX: usize = 32 << 20;

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
         trusted-types fragment",
    ),
    // With no-referrer, the Origin header of a form submission would be null.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-frame-options", "DENY"),
    ("cache-control", "no-store"),
];

/// The dependencies that the node provides to the console.
pub struct ConsoleDependencies {
    pub env: Env,
    pub node: i32,
    pub cluster_id: String,
    /// Returns this node's schema registry, which is created on first use.
    pub registry: Box<dyn Fn() -> SchemaRegistry + Send + Sync>,
}

/// The console of one node.
pub struct Console {
    state: Arc<ConsoleState>,
    routes: OnceLock<Vec<WebRoute<pages::PageHandler>>>,
}

impl Console {
    pub fn new(parts: ConsoleDependencies) -> Arc<Console> {
        let ConsoleDependencies { env, node, cluster_id, registry } = parts;
        Arc::new(Console {
            state: Arc::new(ConsoleState::new(env, node, cluster_id, registry)),
            routes: OnceLock::new(),
        })
    }

    async fn handle(&self, mut request: SiteRequest) -> WebResponse {
        if request.method == Method::HEAD {
            // hyper omits the body from the response.
            request.method = Method::GET;
        }
        let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
        if let (["assets", name] | [name @ "favicon.ico"], &Method::GET) = (&path[..], &request.method) {
            return assets::asset(name).unwrap_or_else(|| secured(WebResponse::empty(404)));
        }
        let response = match request.caller.caller.clone() {
            _ if login::has_route(&request) => login::respond(request).await,
            None => login::require_login(&request),
            Some(caller) => self.visit(request, caller).await,
        };
        secured(response)
    }

    async fn visit(&self, mut request: SiteRequest, caller: Caller) -> WebResponse {
        let outcome = match self.admit(&mut request, caller.clone()).await {
            Ok((handler, visit, _memory)) => self.state.env.aside(handler(visit)).await,
            Err(refused) => Err(refused.into()),
        };
        if request.method == Method::POST {
            log_form(&request, &caller, &outcome);
        }
        let frame = PageLayout { request: &request, caller: &caller, state: &self.state };
        match outcome.unwrap_or_else(|failure| failure_page(&request, &failure).into()) {
            PageResponse::Page(page) => frame.respond(*page),
            PageResponse::Done { to, notice } => frame.redirect(&to, &notice),
            PageResponse::Download { name, length, chunks } => {
                let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-._".contains(c), "_");
                let chunks = while_logged_in(caller, chunks).map(|chunk| chunk.map_err(|ended| ended.message)?);
                let response = WebResponse::fallible_stream("application/octet-stream", chunks)
                    .with_header("content-disposition", &format!("attachment; filename=\"{name}\""));
                length.into_iter().fold(response, |it, bytes| it.with_header("content-length", &bytes.to_string()))
            }
            PageResponse::Updates(updates) => {
                let lines =
                    while_logged_in(caller, updates).map(|it| it.map(|it| it.line()).map_err(|ended| ended.message));
                WebResponse::fallible_stream(UPDATES, lines).with_header("x-accel-buffering", "no")
            }
        }
    }

    async fn admit(
        &self,
        request: &mut SiteRequest,
        caller: Caller,
    ) -> Result<(pages::PageHandler, PageContext, Option<FairPermit>), WebError> {
        let routes = self.routes.get_or_init(pages::routes);
        let (route, parameters) = route_of(routes, request.method.as_str(), &request.path)?;
        let bytes_max = if route.path.ends_with("/records/new") { RECORD_FORM_BYTES_MAX } else { FORM_BYTES_MAX };
        if bytes_max == RECORD_FORM_BYTES_MAX {
            request.body.require_write(&caller, &parameters[0]);
        }
        let form = match request.method == Method::POST {
            true => Some(read_form(request, bytes_max).await?),
            false => None,
        };
        let memory = match pages::list_of(route.path) {
            Some(list) => Some(caller.reserve_list(list).await?),
            None => None,
        };
        Ok((route.handler, PageContext::new(&self.state, request, caller, parameters, form), memory))
    }
}

impl WebSite for Console {
    fn respond(self: Arc<Self>, request: SiteRequest) -> BoxFuture<'static, WebResponse> {
        Box::pin(async move { self.handle(request).await })
    }

    /// Responds in plain text, because requests for an HTML page's assets would be rejected too.
    fn refusal(&self, error: &WebError) -> WebResponse {
        secured(WebResponse::new(error.status, "text/plain; charset=utf-8", format!("{}.\n", error.message)))
    }
}

/// Replaces every item that becomes ready after the login session has ended with an error.
fn while_logged_in<T: Send>(caller: Caller, items: impl Stream<Item = T>) -> impl Stream<Item = Result<T, WebError>> {
    items.then(move |item| {
        let caller = caller.clone();
        async move { caller.check_login().await.map(|()| item) }
    })
}

/// Logs a form submission. Failures are logged too, because the change may have been partly applied. A failure's
/// message is omitted, as it may quote user input.
fn log_form(request: &SiteRequest, caller: &Caller, outcome: &PageOutcome) {
    let principal = caller.name();
    let host = caller.host();
    let page = format!("{:.1000}", Link::from_request("/", request).to_string());
    let outcome = match outcome {
        Ok(PageResponse::Done { notice, .. }) => format!("{notice:.1000}"),
        Ok(PageResponse::Page(page)) => format!("status {}", page.status()),
        Ok(_) => "started".into(),
        Err(failure) => format!("status {}", failure.status),
    };
    tracing::info!(?principal, %host, page, outcome, "console form submitted");
}

fn secured(response: WebResponse) -> WebResponse {
    HEADERS.iter().fold(response, |response, (name, value)| response.with_header(name, value))
}

fn failure_page(request: &SiteRequest, failure: &PageFailure) -> ConsolePage {
    let (title, advice): (&str, Markup) = match failure.status {
        403 => (
            "Access denied",
            html! {
                "The console uses your own permissions. "
                a href={ (request.caller.root) "refusals" } { "Rejected requests" }
                " shows the command that an administrator can run to grant access."
            },
        ),
        429 => ("Too many requests", html! { "No changes were made. Try again in a moment." }),
        404 => ("Not found", html! { "The resource may have been deleted, or you may lack permission to see it." }),
        500.. => (
            "No response from the cluster",
            html! {
                "Try again. The " a href=(request.caller.root) { "overview" } " shows which nodes are down."
            },
        ),
        _ => ("Request failed", html! { "No changes were made. Go back and correct your input." }),
    };
    let entry = MenuEntry::of_path(request.path.first().map_or("", String::as_str));
    ConsolePage::new(entry, title).failed(failure).body(html! { p.muted { (advice) } })
}
