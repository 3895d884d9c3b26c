//! The warnings that a form shows before it saves a change. The CLI prints the same ones.

use std::hash::{DefaultHasher, Hash, Hasher};

use maud::{Markup, html};

use crate::kit::PageContext;
use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, banner, name};
use ottla_base::phrases::counted;
use ottla_tools::change_warnings::{ChangeWarning, PlannedChange, WarningKind, change_warnings};

const SHOWN_MAX: usize = 20;

/// The warnings about a change that the user has yet to confirm.
///
/// A form sends the field of [`preview_field`] to request them. A request without it is a confirmation, so scripts
/// that post forms are not affected. [`confirm_button`] confirms only the warnings that the page showed, because the
/// form can still be edited.
pub(super) async fn unconfirmed(visit: &PageContext, change: PlannedChange) -> Vec<ChangeWarning> {
    if !visit.flag("preview") {
        return Vec::new();
    }
    let warnings = change_warnings(&visit.client(), &[change]).await;
    if visit.text("confirmed") == digest(&warnings) { Vec::new() } else { warnings }
}

pub(super) fn preview_field() -> Markup {
    hidden("preview", "true")
}

/// The button that confirms `warnings`. Renders nothing if there are none.
pub(super) fn confirm_button(warnings: &[ChangeWarning], label: &str) -> Markup {
    html! { @if !warnings.is_empty() { button.danger name="confirmed" value=(digest(warnings)) { (label) } } }
}

pub(super) fn shortens_retention(warnings: &[ChangeWarning]) -> bool {
    warnings.iter().any(|it| matches!(it.kind, WarningKind::DeletesRecords | WarningKind::ShortensRetention))
}

/// A banner that lists `warnings`. Renders nothing if there are none.
pub(super) fn warnings_banner(title: &str, warnings: &[ChangeWarning]) -> Markup {
    let details = html! {
        @for warning in warnings.iter().take(SHOWN_MAX) { p.prose { (name(&sentences(warning))) } }
        @if warnings.len() > SHOWN_MAX { p { "And " (counted(warnings.len() - SHOWN_MAX, "more warning")) "." } }
        @if shortens_retention(warnings) {
            p { "Deleted records cannot be recovered. Records are deleted even if consumers have not read them." }
        }
    };
    html! { @if !warnings.is_empty() { (banner(Tone::Warn, title, details)) } }
}

fn digest(warnings: &[ChangeWarning]) -> String {
    let mut hasher = DefaultHasher::new();
    warnings.iter().for_each(|warning| warning.problem.hash(&mut hasher));
    format!("{:x}", hasher.finish())
}

fn sentences(warning: &ChangeWarning) -> String {
    let mut text = format!("{warning}.");
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}
