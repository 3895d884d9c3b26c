//! The responses of a route: a page, a redirect after a change, a download, or updates to the displayed page. Pure.

use bytes::Bytes;
use futures_util::stream::BoxStream;
use maud::Markup;
use serde::Serialize;

use super::link::Link;
use super::menu::MenuEntry;
use ottla_base::error::ErrorCode;
use ottla_client::{ClientError, is_retriable};
use ottla_web::WebError;

/// The content type of a stream of [`PageUpdate`]s.
pub(crate) const UPDATES: &str = "application/x-ndjson";

pub(crate) type PageOutcome = Result<PageResponse, PageFailure>;

pub(crate) enum PageResponse {
    Page(Box<ConsolePage>),
    /// A change was applied. The browser is redirected to a page that shows the notice once.
    Done {
        to: Link,
        notice: String,
    },
    /// A file download. An error in `chunks` makes the download fail in the browser.
    Download {
        name: String,
        length: Option<usize>,
        chunks: BoxStream<'static, Result<Bytes, String>>,
    },
    /// Updates for the console's script. The script requests them when a page has an element with `data-updates="URL"`,
    /// and instead of submitting a form that has `data-updates`.
    Updates(BoxStream<'static, PageUpdate>),
}

/// A page, which is rendered inside the common layout.
pub(crate) struct ConsolePage {
    pub(super) entry: MenuEntry,
    pub(super) title: String,
    /// The breadcrumbs between the menu entry and this page.
    pub(super) above: Vec<(String, Link)>,
    pub(super) summary: Markup,
    pub(super) actions: Markup,
    /// The label and link of each tab, and whether it is the current one.
    pub(super) tabs: Vec<(&'static str, Link, bool)>,
    pub(super) body: Markup,
    pub(super) failure: Option<PageFailure>,
    pub(super) is_live: bool,
}

/// The reason a request failed: an HTTP status, and a message without a trailing period.
#[derive(Clone, Debug)]
pub(crate) struct PageFailure {
    pub status: u16,
    pub message: String,
}

/// An update to the element with the ID `into`. An element with `data-rows-max` keeps only that many of its first
/// children.
#[derive(Serialize)]
pub(crate) struct PageUpdate {
    into: &'static str,
    how: &'static str,
    html: String,
}

impl PageResponse {
    pub(crate) fn done(to: Link, notice: impl Into<String>) -> PageOutcome {
        Ok(PageResponse::Done { to, notice: notice.into() })
    }
}

impl From<ConsolePage> for PageResponse {
    fn from(page: ConsolePage) -> PageResponse {
        PageResponse::Page(Box::new(page))
    }
}

impl ConsolePage {
    /// Creates an empty page. The title may be client-supplied text.
    pub(crate) fn new(entry: MenuEntry, title: impl Into<String>) -> ConsolePage {
        let (above, summary, actions, tabs, body) = Default::default();
        ConsolePage { entry, title: title.into(), above, summary, actions, tabs, body, failure: None, is_live: false }
    }

    /// Adds a breadcrumb between the menu entry and this page.
    pub(crate) fn below(mut self, name: &str, link: Link) -> ConsolePage {
        self.above.push((name.to_owned(), link));
        self
    }

    /// Sets the line below the title.
    pub(crate) fn summary(self, summary: Markup) -> ConsolePage {
        ConsolePage { summary, ..self }
    }

    /// Buttons beside the title: `a.button`, at most one of them `.primary`.
    pub(crate) fn actions(self, actions: Markup) -> ConsolePage {
        ConsolePage { actions, ..self }
    }

    pub(crate) fn tab(mut self, name: &'static str, link: Link, is_current: bool) -> ConsolePage {
        self.tabs.push((name, link, is_current));
        self
    }

    pub(crate) fn body(self, body: Markup) -> ConsolePage {
        ConsolePage { body, ..self }
    }

    /// Makes the script fetch this page every few seconds and update the parts that changed.
    pub(crate) fn live(self) -> ConsolePage {
        ConsolePage { is_live: true, ..self }
    }

    /// Shows the failure above the body and uses its HTTP status. A form keeps the user's input.
    pub(crate) fn failed(self, failure: &PageFailure) -> ConsolePage {
        ConsolePage { failure: Some(failure.clone()), ..self }
    }

    pub(crate) fn status(&self) -> u16 {
        self.failure.as_ref().map_or(200, |failure| failure.status)
    }

    pub(crate) fn show(self) -> PageOutcome {
        Ok(self.into())
    }
}

impl PageFailure {
    pub(crate) fn new(status: u16, message: impl Into<String>) -> PageFailure {
        PageFailure { status, message: message.into() }
    }

    /// An input error that the user can fix.
    pub(crate) fn invalid(message: impl Into<String>) -> PageFailure {
        PageFailure::new(400, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> PageFailure {
        PageFailure::new(404, message)
    }
}

impl From<ClientError> for PageFailure {
    fn from(error: ClientError) -> PageFailure {
        use ErrorCode::*;
        let status = match error.code() {
            TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | ClusterAuthorizationFailed
            | TransactionalIdAuthorizationFailed => 403,
            UnknownTopicOrPartition | GroupIdNotFound => 404,
            code if is_retriable(code) => 503,
            _ => 400,
        };
        match error {
            // The form that shows the message already gives the context.
            ClientError::Refused { refusal, .. } if status == 400 && !refusal.message.is_empty() => {
                PageFailure::new(status, refusal.message)
            }
            other => PageFailure::new(status, other),
        }
    }
}

impl From<WebError> for PageFailure {
    fn from(error: WebError) -> PageFailure {
        PageFailure::new(error.status, error.message)
    }
}

impl PageUpdate {
    pub(crate) fn append(into: &'static str, html: Markup) -> PageUpdate {
        PageUpdate { into, how: "append", html: html.into_string() }
    }

    pub(crate) fn prepend(into: &'static str, html: Markup) -> PageUpdate {
        PageUpdate { into, how: "prepend", html: html.into_string() }
    }

    /// Replaces the element's children.
    pub(crate) fn replace(into: &'static str, html: Markup) -> PageUpdate {
        PageUpdate { into, how: "replace", html: html.into_string() }
    }

    pub(crate) fn line(&self) -> Bytes {
        (serde_json::to_string(self).expect("texts are JSON") + "\n").into()
    }
}
