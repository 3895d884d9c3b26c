//! The controls of the Records tab: its buttons, the form that selects records and decoders, and the column picker.

use maud::{Markup, html};

use super::columns::{COLUMNS_MAX, FieldColumns};
use super::filter::{CONDITIONS, FILTER_TARGETS, OPERATORS, is_condition};
use super::formats::PartFormat;
use super::protobuf;
use super::selection::{MERGED_MAX, records_link, selection_link};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, banner, icon, name};
use crate::kit::{ConsolePage, PageContext};
use crate::pages::topics::topic_page;
use ottla_base::phrases::printable;
use ottla_tools::records::KeyOrValue;
use ottla_web::{Operation, ResourceType};

const CALENDAR: &str = "M4 4.5h12v12H4zm0 4h12M7 2.5v3.5m6-3.5v3.5";
/// The number of column chips shown. Further suggestions are collapsed under "More".
const CHIPS_SHOWN_MAX: usize = 12;

/// The layout of the tab, with the buttons that lead to its other pages.
pub(super) fn records_page(visit: &PageContext) -> ConsolePage {
    let topic = &*visit.parameters[0];
    let may = |operation| visit.caller.may_see(operation, ResourceType::Topic, topic);
    let live =
        ["from", "until", "order"].iter().fold(selection_link(visit, &["live"]), |link, name| link.with(name, ""));
    let download = selection_link(visit, &["download"]);
    topic_page(visit, topic, "records").actions(html! {
        @if may(Operation::Read) {
            a.button href=(live) { "Live tail" }
            details.dropdown {
                summary.button { "Download" }
                div.card {
                    a href=(download.clone().with("format", "csv")) aria-describedby="hint-csv" { "CSV" }
                    small #hint-csv { "For a spreadsheet, with the columns that are selected here" }
                    a href=(download.clone().with("decode", true)) aria-describedby="hint-decoded" { "Decoded" }
                    small #hint-decoded {
                        "Matching records of the selected partitions as JSON Lines, decoded as shown here"
                    }
                    a href=(download) aria-describedby="hint-raw" { "Raw" }
                    small #hint-raw { "The stored bytes, in the format that " code { "ottla produce --json" } " reads" }
                }
            }
        }
        @if may(Operation::Write) { a.button.primary href=(records_link(visit, topic, &["new"])) { "Produce record" } }
    })
}

/// The form that selects records from a topic with `count` partitions and controls how they are displayed.
pub(super) async fn selection_form(visit: &PageContext, count: usize) -> Markup {
    let topic = &*visit.parameters[0];
    let cause = visit.text("cause");
    let unfiltered = records_link(visit, topic, &[]);
    let partitions = (0..count).map(|partition| (partition.to_string(), partition.to_string()));
    let partition = field(visit, "partition", "Partition");
    let mut protobuf_fields = Vec::new();
    for part in KeyOrValue::BOTH {
        protobuf_fields.push(protobuf::fields(visit, part).await);
    }
    let secondary = ["partition", "from", "until", "zone"].into_iter().chain(PartFormat::PARAMETERS);
    let used_count = secondary.filter(|name| !visit.text(name).is_empty()).count();
    html! {
        form.card.padded.choice role="search" aria-label="Records" action=(visit.link(&["topics", topic, "records"])) {
            (conditions(visit, 0))
            div.filters.options {
                @if count > MERGED_MAX {
                    (partition.initial("0").number())
                } @else if count > 1 {
                    (partition.select([(String::new(), "All".to_owned())].into_iter().chain(partitions)))
                }
                (time_field(visit, "from", "From", "offset, time, -2h"))
                (time_field(visit, "until", "Before", "now"))
                (field(visit, "zone", "Time zone").select([("", "UTC"), ("local", "Local")]))
                @for part in KeyOrValue::BOTH {
                    @let label = format!("{} decoder", part.label());
                    @let options = PartFormat::ALL.map(|(_, value, label)| (value, label));
                    (field(visit, PartFormat::PARAMETERS[part as usize], &label).select(options))
                }
                @for kept in ["cause", "columns"] {
                    @if !visit.text(kept).is_empty() { (hidden(kept, visit.text(kept))) }
                }
                @for fields in protobuf_fields { (fields) }
                div.row {
                    button { "Apply" }
                    @if selection_link(visit, &[]).with("order", "").parameters() != unfiltered.parameters() {
                        a.button.quiet href=(unfiltered) { "Clear" }
                    }
                    // On a phone, the style sheet hides the other fields until this is checked.
                    label.check.more-filters {
                        input type="checkbox";
                        span { "More filters" @if used_count > 0 { " (" (used_count) " in use)" } }
                    }
                }
            }
        }
        @if !cause.is_empty() {
            (banner(Tone::Plain, "Showing dead-letter records for the selected cause, including redriven \
                records", html! {
                p { a href=(visit.link(&["dead-letters", "topic"]).with("name", topic)) { "All causes" } }
            }))
        }
    }
}

/// A link for each chosen or suggested field, which removes or adds its column. The page keeps its position.
pub(super) fn column_picker(visit: &PageContext, columns: &FieldColumns) -> Markup {
    let chosen = columns.names();
    let suggested = columns.suggested();
    let offered: Vec<_> = suggested.iter().filter(|field| !chosen.contains(&field.as_str())).collect();
    let offered = if chosen.len() < COLUMNS_MAX { &offered[..] } else { &[] };
    let (first, more) = offered.split_at(offered.len().min(CHIPS_SHOWN_MAX.saturating_sub(chosen.len())));
    let link = |fields: &[&str]| visit.here().with("columns", fields.join(","));
    let add = |field: &str| {
        let link = link(&[&chosen[..], &[field]].concat());
        html! { a.chip href=(link) aria-label={ "Add column " (printable(field)) } { (name(field)) } }
    };
    html! {
        @if !chosen.is_empty() || !suggested.is_empty() {
            div.chips role="group" aria-label="Columns" {
                span.muted { "Columns" }
                @for field in &chosen {
                    @let others: Vec<_> = chosen.iter().copied().filter(|other| other != field).collect();
                    a.chip.chosen href=(link(&others)) aria-label={ "Remove column " (printable(field)) } {
                        (name(field))
                    }
                }
                @for field in first { (add(field)) }
                details {
                    summary { "More" }
                    div.row { @for field in more { (add(field)) } }
                    form.filters {
                        @for (other, value) in link(&[]).parameters() { (hidden(other, value)) }
                        (field(visit, "columns", "Column list").placeholder("customer.id, items.0.sku").text())
                        button { "Set columns" }
                        small { "Up to " (COLUMNS_MAX) " field names or JSON pointers, separated by commas." }
                    }
                }
            }
            datalist #fields { @for field in &suggested { option value=(field) {} } }
        }
    }
}

/// Renders the search conditions from index `at` onwards. Each one after the last condition in use is collapsed under
/// "Add condition".
fn conditions(visit: &PageContext, at: usize) -> Markup {
    let Some(&[text, place, named, test]) = CONDITIONS.get(at) else { return html! {} };
    let [text_label, place_label, name_label, test_label] = ["Search", "Search in", "Name", "Operator"]
        .map(|label| if at == 0 { label.to_owned() } else { format!("{label} (condition {})", at + 1) });
    let rows = html! {
        div.filters.condition.further-condition[at > 0] {
            @if at > 0 { span.muted { "and" } }
            (field(visit, place, &place_label).select(FILTER_TARGETS))
            (field(visit, named, &name_label).placeholder("Field or header name").suggestions("fields").text())
            (field(visit, test, &test_label).select(OPERATORS))
            (field(visit, text, &text_label).placeholder("Text, number or time").search())
        }
        (conditions(visit, at + 1))
    };
    let is_used = at == 0 || CONDITIONS[at..].iter().any(|names| is_condition(names.map(|name| visit.text(name))));
    html! { @if is_used { (rows) } @else { details { summary { "Add condition" } (rows) } } }
}

/// A text field with a button that opens the browser's date picker. The script copies the choice into the field.
fn time_field(visit: &PageContext, name: &str, label: &str, placeholder: &str) -> Markup {
    html! {
        div.time-field {
            (field(visit, name, label).placeholder(placeholder).text())
            button.quiet type="button" data-pick aria-label={ "Pick a date for " (label) } { (icon(CALENDAR)) }
            input type="datetime-local" step="1" tabindex="-1" aria-hidden="true";
        }
    }
}
