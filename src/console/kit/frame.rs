//! The layout shared by all pages: the document head, the menu, the title, and the notice about the last change.

use maud::{DOCTYPE, Markup, html};
use percent_encoding::percent_decode_str;

use super::link::Link;
use super::menu::MenuEntry;
use super::parts::{Tone, banner, icon, logo, name};
use super::response::ConsolePage;
use super::visit::ConsoleState;
use crate::assets::asset_url;
use ottla_base::phrases::printable;
use ottla_web::{Caller, Method, SiteRequest, WebResponse, encode_segment};

/// A notice must fit into a cookie, percent-encoded.
const NOTICE_CHARS_MAX: usize = 320;
const THEME_ICON: &str = "M10 3a7 7 0 1 0 7 7 5.5 5.5 0 0 1-7-7z";

/// The page layout for one request.
pub(crate) struct PageLayout<'a> {
    pub request: &'a SiteRequest,
    pub caller: &'a Caller,
    pub state: &'a ConsoleState,
}

impl PageLayout<'_> {
    pub(crate) fn respond(&self, page: ConsolePage) -> WebResponse {
        let visitor = &self.request.caller;
        let notice = self.request.cookie(&visitor.cookie_name("notice"));
        let is_live = page.is_live && self.request.method == Method::GET;
        let body = html! {
            a.skip href="#content" { "Skip to content" }
            header.side { (self.menu(page.entry)) (self.account()) }
            main #content tabindex="-1" {
                (self.heading(&page, is_live))
                @if let Some(notice) = notice {
                    (banner(Tone::Good, &percent_decode_str(notice).decode_utf8_lossy(), html! {}))
                }
                @if let Some(failure) = &page.failure { (banner(Tone::Bad, &failure.message, html! {})) }
                div #body .stack data-live[is_live] { (page.body) }
            }
        };
        let response = document(self.request, &format!("{} · Ottla", printable(&page.title)), html! {}, body);
        let response = response.with_status(page.status());
        match notice {
            Some(_) => response.with_header("set-cookie", &visitor.set_cookie("notice", "")),
            None => response,
        }
    }

    /// Redirects to `to`. The notice is passed in a cookie, so that a crafted link cannot make the console display
    /// arbitrary text.
    pub(crate) fn redirect(&self, to: &Link, notice: &str) -> WebResponse {
        let notice = encode_segment(&notice.chars().take(NOTICE_CHARS_MAX).collect::<String>());
        see_other(&to.to_string()).with_header("set-cookie", &self.request.caller.set_cookie("notice", &notice))
    }

    fn link(&self, path: &str) -> Link {
        Link::new(&self.request.caller.root, &[path])
    }

    fn menu(&self, current: MenuEntry) -> Markup {
        html! {
            a.brand href=(self.link("")) { (logo()) "Ottla" }
            nav.menu aria-label="Main" {
                @for (heading, entries) in MenuEntry::ALL {
                    @if !heading.is_empty() { p { (heading) } }
                    @for entry in entries {
                        a href=(self.link(entry.path)) aria-current=[(*entry == current).then_some("page")] {
                            (icon(entry.icon)) (entry.name)
                        }
                    }
                }
            }
        }
    }

    fn account(&self) -> Markup {
        html! {
            div.account {
                div.who {
                    strong { (name(&self.caller.name())) }
                    small title={ "Cluster " (self.state.cluster_id) } {
                        "node " (self.state.node) " · " (ottla_base::version::with_commit())
                    }
                }
                button.quiet type="button" data-theme-switch aria-label="Toggle dark mode" hidden {
                    (icon(THEME_ICON))
                }
                @if self.request.caller.has_session() {
                    form method="post" action=(self.link("logout")) { button { "Log out" } }
                }
            }
        }
    }

    fn heading(&self, page: &ConsolePage, is_live: bool) -> Markup {
        let is_entry =
            self.request.path.iter().all(|segment| segment == page.entry.path) && self.request.path.len() < 2;
        let title = html! {
            @if !is_entry {
                nav.way aria-label="Breadcrumb" {
                    a href=(self.link(page.entry.path)) { (page.entry.name) }
                    @for (above, link) in &page.above { a href=(link) { (name(above)) } }
                }
            }
            h1 { (name(&page.title)) }
        };
        let summary = html! { div #summary .summary data-live[is_live] { (page.summary) } };
        let actions = html! {
            div.actions {
                @if is_live { button.quiet.live type="button" data-pause hidden { "Pause updates" } }
                (page.actions)
            }
        };
        if page.tabs.is_empty() {
            return html! { div.heading { div { (title) (summary) } (actions) } };
        }
        // Content that differs between tabs comes after the tab bar, so that the tab bar does not move.
        html! {
            div.heading.tabbed {
                div { (title) }
                nav.tabs aria-label="Views" {
                    @for (tab, link, is_current) in &page.tabs {
                        a href=(link) aria-current=[is_current.then_some("page")] { (tab) }
                    }
                }
                (summary)
                (actions)
            }
        }
    }
}

/// A complete HTML document, with status 200.
pub(crate) fn document(request: &SiteRequest, title: &str, head: Markup, body: Markup) -> WebResponse {
    let asset = |name| asset_url(&request.caller.root, name);
    let theme = request.cookie("ottla_theme").filter(|theme| ["light", "dark"].contains(theme));
    let whole = html! {
        (DOCTYPE)
        html lang="en" data-theme=[theme] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                link rel="icon" href=(asset("icon.svg"));
                link rel="stylesheet" href=(asset("console.css"));
                script type="module" src=(asset("console.js")) {}
                (head)
            }
            body { (body) }
        }
    };
    WebResponse::new(200, "text/html; charset=utf-8", whole.into_string())
}

pub(crate) fn see_other(location: &str) -> WebResponse {
    WebResponse::empty(303).with_header("location", location)
}
