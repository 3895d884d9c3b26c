//! The context of one page request from a logged-in caller.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use super::link::Link;
use super::response::{PageFailure, UPDATES};
use super::uploads::Uploads;
use ottla_base::env::Env;
use ottla_base::ids::WallMillis;
use ottla_base::memory::{FairPermit, FairPool, http_record_bytes};
use ottla_client::{KafkaClient, RetryPolicy};
use ottla_registry::SchemaRegistry;
use ottla_web::{Caller, Operation, ResourceType, SiteRequest, WebQuery};

/// The timeout is short because a user is waiting and can try again.
const RETRIES: RetryPolicy = RetryPolicy { timeout: Duration::from_secs(5), ..RetryPolicy::DEFAULT };
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of concurrent searches, downloads, redrives and live tails on one node. One principal may use 32.
const READERS_MAX: usize = 40;
/// The maximum number of record pages that one node builds concurrently.
const RECORD_PAGES_MAX: usize = 8;

/// The state shared by all console requests on a node.
pub(crate) struct ConsoleState {
    pub env: Env,
    pub node: i32,
    pub cluster_id: String,
    pub uploads: Uploads,
    registry: Box<dyn Fn() -> SchemaRegistry + Send + Sync>,
    readers: FairPool,
    record_pages: FairPool,
}

/// The context of one page request. It is cheap enough to clone into a stream.
#[derive(Clone)]
pub(crate) struct PageContext {
    pub caller: Caller,
    pub state: Arc<ConsoleState>,
    /// The route's path parameters, in path order.
    pub parameters: Vec<String>,
    pub query: WebQuery,
    /// The fields of a POST.
    pub form: Option<Arc<WebQuery>>,
    /// True if the request comes from the console's script, which accepts [`super::PageResponse::Updates`].
    pub wants_updates: bool,
    /// False for HTTP/1.0, where only the content length shows that a download is complete.
    pub has_chunks: bool,
    root: String,
    here: Link,
}

impl ConsoleState {
    pub(crate) fn new(
        env: Env,
        node: i32,
        cluster_id: String,
        registry: Box<dyn Fn() -> SchemaRegistry + Send + Sync>,
    ) -> ConsoleState {
        let [readers, record_pages] = [READERS_MAX, RECORD_PAGES_MAX].map(FairPool::new);
        ConsoleState { env, node, cluster_id, uploads: Uploads::default(), registry, readers, record_pages }
    }
}

impl PageContext {
    pub(crate) fn new(
        state: &Arc<ConsoleState>,
        request: &SiteRequest,
        caller: Caller,
        parameters: Vec<String>,
        form: Option<WebQuery>,
    ) -> PageContext {
        PageContext {
            caller,
            state: Arc::clone(state),
            parameters,
            query: request.query.clone(),
            form: form.map(Arc::new),
            wants_updates: request.header("accept") == Some(UPDATES),
            has_chunks: request.has_chunks,
            root: request.caller.root.clone(),
            here: Link::from_request(&request.caller.root, request),
        }
    }

    /// The caller's shared client. The caller's other pages queue behind each request, so do not use it for requests
    /// that are expected to be slow.
    pub(crate) fn client(&self) -> KafkaClient {
        self.caller.client().with_retries(RETRIES).with_request_timeout(REQUEST_TIMEOUT)
    }

    /// Returns a dedicated client for a long-running operation, such as a search. Hold the permit until the operation
    /// ends.
    pub(crate) fn reader(&self) -> Result<(KafkaClient, FairPermit), PageFailure> {
        let busy = "Too many searches, downloads and live tails are running on this node. Try again later";
        let permit = self.state.readers.try_take(self.caller.owner(), 1).ok_or_else(|| PageFailure::new(429, busy))?;
        let client = self.caller.own_client(self.caller.client_id());
        Ok((client.with_retries(RETRIES).with_request_timeout(REQUEST_TIMEOUT), permit))
    }

    /// Waits for a permit to hold records in memory. Records can be a thousand times larger than their batches.
    pub(crate) async fn acquire_record_permit(&self) -> FairPermit {
        self.state.record_pages.take(self.caller.owner(), 1).await
    }

    /// The maximum record size. A larger record is reported but not read.
    pub(crate) fn record_bytes_max(&self) -> usize {
        http_record_bytes(self.state.env.memory().shares().limit_bytes)
    }

    pub(crate) fn registry(&self) -> SchemaRegistry {
        (self.state.registry)().on_behalf_of(&self.caller)
    }

    pub(crate) fn now_ms(&self) -> WallMillis {
        self.state.env.wall_ms()
    }

    /// A link to a console page, such as `["topics", name]`.
    pub(crate) fn link(&self, segments: &[&str]) -> Link {
        Link::new(&self.root, segments)
    }

    /// A link to the current page, including its query string.
    pub(crate) fn here(&self) -> Link {
        self.here.clone()
    }

    /// The first tab of a topic that the caller may open.
    pub(crate) fn first_tab_link(&self, topic: &str) -> Link {
        let may_read = self.caller.may_see(Operation::Read, ResourceType::Topic, topic);
        if may_read { self.link(&["topics", topic, "records"]) } else { self.topic_link(topic) }
    }

    /// The Partitions tab of a topic.
    pub(crate) fn topic_link(&self, topic: &str) -> Link {
        self.link(&["topics", topic])
    }

    pub(crate) fn group_link(&self, group: &str) -> Link {
        self.link(&["groups", "group"]).with("id", group)
    }

    /// Returns the form field, or else the query parameter, exactly as it was sent.
    pub(crate) fn exact(&self, name: &str) -> Option<&str> {
        self.form.as_ref().and_then(|form| form.get(name)).or(self.query.get(name))
    }

    /// Like [`PageContext::exact`], but trims whitespace and returns an empty string if the value is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.exact(name).unwrap_or_default().trim()
    }

    /// Returns true if a checkbox is checked. For a POST, only the form is consulted: browsers send nothing for an
    /// unchecked box, and the query string may come from a link on another site.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.form.as_deref().unwrap_or(&self.query).get(name) == Some("true")
    }

    /// Parses a numeric field, or returns `None` if it is empty. The error message refers to the field by `label`.
    pub(crate) fn number<T: FromStr>(&self, name: &str, label: &str) -> Result<Option<T>, PageFailure> {
        let text = self.text(name);
        let wrong = |text| format!("{label}: '{text}' is not a valid number or is out of range");
        (!text.is_empty()).then(|| text.parse().map_err(|_| PageFailure::invalid(wrong(text)))).transpose()
    }
}
