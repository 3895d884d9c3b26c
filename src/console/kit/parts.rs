//! Small HTML components for pages. Pure.
//!
//! CSS classes cover the rest: `.stack` (stacked vertically), `.columns` (side by side if they fit), `.row`, `.stats`,
//! `.muted`, `.mono`, `.clip` (truncated to one line), `.nowrap`, `.prose` (a sentence in a cell), `.unseen` (for
//! screen readers), `.padded`, `pre.code` with `ins` and `del` for lines, `a.button`, `.primary`, `.danger`, `.quiet`,
//! `.small`. No state is indicated by colour alone.

use maud::{Markup, Render, html};

use ottla_admin::UnresponsiveNode;
use ottla_base::ids::WallMillis;
use ottla_base::phrases::{format_duration, printable};
use ottla_base::timestamps::timestamp_text;

/// The severity with which a state is displayed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tone {
    Plain,
    Good,
    Warn,
    Bad,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        ["plain", "good", "warn", "bad"][self as usize]
    }
}

/// Renders client-supplied text. All such text goes through this function or through `printable`.
pub(crate) fn name(text: &str) -> Markup {
    html! { bdi { (printable(text)) } }
}

/// The placeholder for a missing value.
pub(crate) fn none() -> Markup {
    html! { span.muted { "–" } }
}

/// A relative time such as `5 min ago`, with the exact time as a tooltip.
pub(crate) fn moment(at_ms: WallMillis, now_ms: WallMillis) -> Markup {
    let exact = timestamp_text(at_ms.clamp(0, 253_402_300_799_999));
    let age_ms = now_ms.saturating_sub(at_ms);
    html! {
        time.nowrap datetime=(exact) title=(exact) {
            @if age_ms < 1000 { "just now" } @else { (format_duration(age_ms)) " ago" }
        }
    }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    html! { span class={ "badge " (tone.class()) } { (printable(text)) } }
}

/// A banner with one important sentence, followed by details.
pub(crate) fn banner(tone: Tone, sentence: &str, details: Markup) -> Markup {
    const CIRCLE: &str = "M10 2.5a7.5 7.5 0 1 0 0 15 7.5 7.5 0 0 0 0-15z";
    let sign = match tone {
        Tone::Plain => format!("{CIRCLE}M10 9.5v4m0-7v.1"),
        Tone::Good => format!("{CIRCLE}M6.8 10.2 9 12.4l4.2-4.6"),
        Tone::Warn => "M10 3 2.5 16.5h15zm0 5.5v3.5m0 2.2v.1".into(),
        Tone::Bad => format!("{CIRCLE}M10 6.5v4m0 3v.1"),
    };
    html! {
        div class={ "banner " (tone.class()) } role=(if tone == Tone::Bad { "alert" } else { "status" }) {
            (icon(&sign))
            div { strong { (printable(sentence)) } (details) }
        }
    }
}

/// Warns about each node whose data is missing from a page. Renders nothing if all nodes responded.
pub(crate) fn unresponsive_banner(silent: &[UnresponsiveNode]) -> Markup {
    html! {
        @for UnresponsiveNode { node, why } in silent {
            @let sentence = format!("Node {node} did not respond, so this page is incomplete");
            (banner(Tone::Warn, &sentence, html! { p { (name(why)) } }))
        }
    }
}

/// A single statistic. Group several in a `div.stats`.
pub(crate) fn stat(label: &str, value: impl Render, hint: impl Render) -> Markup {
    html! { div.stat { span { (label) } strong { (value) } small { (hint) } } }
}

/// A box with a title. A table has a box of its own: [`super::Listing`].
pub(crate) fn card(title: &str, body: Markup) -> Markup {
    html! { section.card { header { h2 { (printable(title)) } } div.padded.stack { (body) } } }
}

/// A list of name-value pairs.
pub(crate) fn properties<'a>(rows: impl IntoIterator<Item = (&'a str, Markup)>) -> Markup {
    html! { dl.properties { @for (label, value) in rows { dt { (label) } dd { (value) } } } }
}

/// The placeholder for a list without rows. `next` tells the user what to do.
pub(crate) fn empty(title: &str, next: Markup) -> Markup {
    html! { div.empty { strong { (title) } (next) } }
}

/// A shell command with a copy button. Client-supplied arguments must be quoted with `shell_word`.
pub(crate) fn command(line: &str) -> Markup {
    html! { div.command { code { (line) } button.small type="button" data-copy hidden { "Copy" } } }
}

pub(crate) fn icon(path: &str) -> Markup {
    html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { path d=(path) {} } }
}

pub(crate) fn logo() -> Markup {
    html! {
        svg.logo viewBox="0 0 32 32" aria-hidden="true" {
            rect width="32" height="32" rx="9" {}
            path d="M16 7a5.5 5.5 0 1 0 0 11 5.5 5.5 0 0 0 0-11zM6 23.5c3.3-3 6.7 3 10 0s6.7 3 10 0" {}
        }
    }
}
