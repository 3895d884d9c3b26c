//! The warnings that a form shows before it saves a change. The CLI prints the same ones.

use maud::{Markup, html};

use crate::kit::Visit;
use crate::kit::forms::hidden;
use crate::kit::parts::{Tone, banner, name};
use ottla_base::phrases::counted;
use ottla_tools::change_warnings::{ChangeWarning, PlannedChange, WarningKind, change_warnings};

const SHOWN_MAX: usize = 20;

/// The warnings about a change that the user has yet to confirm.
///
/// A form sends the field of [`preview_field`] to request them, and the field of [`confirm_button`] once it has shown
/// them. A request without the first is a confirmation too, so scripts that post forms are not affected.
pub(super) async fn unconfirmed(visit: &Visit, change: PlannedChange) -> Vec<ChangeWarning> {
    if !visit.flag("preview") || visit.flag("confirmed") {
        return Vec::new();
    }
    change_warnings(&visit.client(), &[change]).await
}

pub(super) fn preview_field() -> Markup {
    hidden("preview", "true")
}

/// Nothing without warnings.
pub(super) fn confirm_button(warnings: &[ChangeWarning], label: &str) -> Markup {
    html! { @if !warnings.is_empty() { button.danger name="confirmed" value="true" { (label) } } }
}

pub(super) fn shortens_retention(warnings: &[ChangeWarning]) -> bool {
    warnings.iter().any(|it| matches!(it.kind, WarningKind::DeletesRecords | WarningKind::ShortensRetention))
}

/// Nothing without warnings.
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

fn sentences(warning: &ChangeWarning) -> String {
    let mut text = format!("{warning}.");
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}
