//! The summary of a delay topic's waiting records, shown above its partitions.

use maud::{Markup, html};

use crate::kit::PageContext;
use crate::kit::parts::{Tone, banner, name, none, stat};
use ottla_base::phrases::{format_duration, grouped};
use ottla_base::timestamps::timestamp_text;
use ottla_client::TopicDescription;
use ottla_client::diagnostics::delay_overview;

/// Renders the summary, or nothing if the topic has no delivery target.
pub(super) async fn section(visit: &PageContext, topic: &TopicDescription) -> Markup {
    let Ok(Some(delay)) = delay_overview(&visit.client(), &topic.name, topic.partitions.len()).await else {
        return html! {};
    };
    let shown = |value: Option<String>| value.map_or_else(none, |value| html! { (value) });
    let target = html! { a href=(visit.first_tab_link(&delay.target)) { (name(&delay.target)) } };
    let hint = |known| if delay.waiting.is_some() { known } else { "unknown while a partition is loading or offline" };
    let until_due = delay.next_due_ms.map(|at_ms| match at_ms.saturating_sub(visit.now_ms()) {
        left_ms @ 1000.. => format!("in {}", format_duration(left_ms - left_ms % 1000)),
        _ => "now".to_owned(),
    });
    let due_at = delay.next_due_ms.map_or_else(|| hint("no record is waiting").to_owned(), timestamp_text);
    html! {
        @for problem in delay.problems.iter().take(3) {
            (banner(Tone::Bad, "Delayed delivery has a problem", html! { p { "Cause: " (name(problem)) "." } }))
        }
        div.stats {
            (stat("Delivers to", target, if delay.paused { "the delivery is paused" } else { "when a record is due" }))
            (stat("Waiting", shown(delay.waiting.map(grouped)), hint("records that are not delivered yet")))
            (stat("Next due", shown(until_due), due_at))
            (stat("Lateness", shown(delay.lateness_ms.map(format_duration)), hint("of the most overdue record")))
        }
    }
}
