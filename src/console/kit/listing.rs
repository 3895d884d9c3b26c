//! A table that the server filters, sorts and paginates according to the query parameters `q`, `sort` and `page`. Pure.
//!
//! Only one page of rows is rendered, so the cost of a long list is the cost of sorting it. A list that the brokers
//! filter and sort themselves is passed in as a single page; see [`Listing::paged`].

use std::cmp::Ordering;
use std::ops::Range;

use maud::{Markup, Render, html};

use super::forms::hidden;
use super::link::Link;
use super::parts::empty;
use super::visit::PageContext;
use ottla_base::phrases::grouped;

const ROWS_PER_PAGE: usize = 50;
/// The maximum number of words in a filter, since every row is searched for each word. Further words are ignored.
const FILTER_WORDS_MAX: usize = 16;

type RowOrder<'a, T> = Box<dyn Fn(&T, &T) -> Ordering + 'a>;
type RowText<'a, T> = Box<dyn Fn(&T) -> String + 'a>;

/// A table builder. Rows are shown in the given order until the user chooses a sort order.
pub(crate) struct Listing<'a, T> {
    title: &'a str,
    rows: Vec<&'a T>,
    columns: Vec<ListedColumn<'a, T>>,
    searched: Option<RowText<'a, T>>,
    /// The prefix of this list's query parameter names.
    prefix: String,
    is_titled: bool,
    tools: Markup,
    empty: Markup,
    /// Set if `rows` is a single page: the total number of rows, and the number that match the filter.
    totals: Option<(usize, usize)>,
}

/// The filter, sort order and page that the user requested.
pub(crate) struct ListQuery<'a> {
    pub filter: &'a str,
    /// The slug of a column heading, prefixed with `-` for descending order.
    pub sort: &'a str,
    page: usize,
}

impl<'a> ListQuery<'a> {
    /// Parses the query for the main list of a page, or for the list with the given title.
    pub(crate) fn new(visit: &'a PageContext, title: Option<&str>) -> Self {
        let prefix = title.map(prefix_of).unwrap_or_default();
        let [filter, sort, page] = ["q", "sort", "page"].map(|name| visit.query.get(&format!("{prefix}{name}")));
        let page = page.and_then(|page| page.parse().ok()).unwrap_or(1);
        ListQuery { filter: filter.unwrap_or_default(), sort: sort.unwrap_or_default(), page }
    }

    /// The range of rows to show, given the number of matching rows. A page number beyond the end selects the last
    /// page.
    pub(crate) fn rows(&self, matching: usize) -> Range<usize> {
        let start = (self.page.clamp(1, matching.div_ceil(ROWS_PER_PAGE).max(1)) - 1) * ROWS_PER_PAGE;
        start..matching.min(start.saturating_add(ROWS_PER_PAGE))
    }
}

struct ListedColumn<'a, T> {
    heading: &'a str,
    cell: Box<dyn Fn(&T) -> Markup + 'a>,
    order: Option<RowOrder<'a, T>>,
    is_number: bool,
}

impl<'a, T> Listing<'a, T> {
    /// Creates the main list of a page. Its title is for screen readers.
    pub(crate) fn new(title: &'a str, rows: impl IntoIterator<Item = &'a T>) -> Self {
        let (columns, prefix, tools) = Default::default();
        let rows = rows.into_iter().collect();
        let empty = empty("None", html! {});
        Listing { title, rows, columns, searched: None, prefix, is_titled: false, tools, empty, totals: None }
    }

    /// Creates one of several lists on a page. It shows its title and has its own query parameters.
    pub(crate) fn titled(title: &'a str, rows: impl IntoIterator<Item = &'a T>) -> Self {
        Listing { prefix: prefix_of(title), is_titled: true, ..Listing::new(title, rows) }
    }

    pub(crate) fn column<R: Render>(mut self, heading: &'a str, cell: impl Fn(&T) -> R + 'a) -> Self {
        let cell = Box::new(move |row: &T| cell(row).render());
        self.columns.push(ListedColumn { heading, cell, order: None, is_number: false });
        self
    }

    /// Adds a right-aligned column that sorts by its value, largest first. `None` is shown as a dash.
    pub(crate) fn number<N: PartialOrd + 'a, R: Render>(
        self,
        heading: &'a str,
        value: impl Fn(&T) -> Option<N> + Copy + 'a,
        shown: impl Fn(N) -> R + 'a,
    ) -> Self {
        let cell = move |row: &T| value(row).map_or_else(super::parts::none, |value| shown(value).render());
        let mut listing =
            self.column(heading, cell).sorted(move |a, b| value(a).partial_cmp(&value(b)).unwrap_or(Ordering::Equal));
        listing.columns.last_mut().into_iter().for_each(|column| column.is_number = true);
        listing
    }

    /// Makes the most recently added column sortable.
    pub(crate) fn sorted(mut self, order: impl Fn(&T, &T) -> Ordering + 'a) -> Self {
        if let Some(column) = self.columns.last_mut() {
            column.order = Some(Box::new(order));
        }
        self
    }

    /// Adds a filter. A row matches if its `text` contains all words of the filter, ignoring case.
    pub(crate) fn searched(self, text: impl Fn(&T) -> String + 'a) -> Self {
        Listing { searched: Some(Box::new(text)), ..self }
    }

    /// Declares that the rows are already filtered, sorted and limited to the range from [`ListQuery::rows`].
    pub(crate) fn paged(self, all: usize, matching: usize) -> Self {
        Listing { totals: Some((all, matching)), ..self }
    }

    /// Links or small buttons above the table, to the right.
    pub(crate) fn tools(self, tools: Markup) -> Self {
        Listing { tools, ..self }
    }

    /// Sets what to show instead of a table that has no rows, as built by `parts::empty`.
    pub(crate) fn or_else(self, empty: Markup) -> Self {
        Listing { empty, ..self }
    }

    /// Returns the rows that [`Listing::render`] would show, so that an expensive column can be loaded for those rows
    /// only.
    pub(crate) fn shown(mut self, visit: &PageContext) -> Vec<&'a T> {
        self.paginate(&ListQuery::new(visit, self.is_titled.then_some(self.title)));
        self.rows
    }

    pub(crate) fn render(mut self, visit: &PageContext) -> Markup {
        let query = ListQuery::new(visit, self.is_titled.then_some(self.title));
        let (all, matching) = self.totals.unwrap_or_else(|| self.paginate(&query));
        let had_rows = all > 0;
        let ListQuery { filter, sort, .. } = &query;
        let first_page = visit.here().with(&self.parameter("page"), "");
        let is_searched = self.searched.is_some() && had_rows;
        html! {
            section.card {
                @if self.is_titled || is_searched || !self.tools.0.is_empty() {
                    header {
                        @if self.is_titled { h2 { (self.title) } }
                        @if is_searched { (self.filter_form(&first_page, filter)) }
                        div.tools { (self.tools) }
                    }
                }
                @if !had_rows {
                    (self.empty)
                } @else if self.rows.is_empty() {
                    (empty("No results match the filter", html! {
                        a href=(first_page.clone().with(&self.parameter("q"), "")) { "Clear filter" }
                    }))
                } @else {
                    (self.table(&first_page, sort))
                    @if matching > ROWS_PER_PAGE { (self.pager(&first_page, &query.rows(matching), matching)) }
                }
            }
        }
    }

    fn parameter(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Filters and sorts the rows, and keeps only the requested page. Returns the total and the matching row count.
    fn paginate(&mut self, query: &ListQuery<'_>) -> (usize, usize) {
        let all = self.rows.len();
        self.arrange(query.filter, query.sort);
        let matching = self.rows.len();
        self.rows = self.rows[query.rows(matching)].to_vec();
        (all, matching)
    }

    fn arrange(&mut self, filter: &str, sort: &str) {
        let filter = filter.to_lowercase();
        let words: Vec<&str> = filter.split_whitespace().take(FILTER_WORDS_MAX).collect();
        if let Some(text) = self.searched.as_ref().filter(|_| !words.is_empty()) {
            self.rows.retain(|row| {
                let text = text(row).to_lowercase();
                words.iter().all(|word| text.contains(word))
            });
        }
        let column = self.columns.iter().find(|column| slug(column.heading) == sort.trim_start_matches('-'));
        if let Some(order) = column.and_then(|column| column.order.as_ref()) {
            let rows = &self.rows;
            let positions = sorted_positions(rows.len(), sort.starts_with('-'), &|a, b| order(rows[a], rows[b]));
            self.rows = positions.into_iter().map(|position| rows[position]).collect();
        }
    }

    fn filter_form(&self, first_page: &Link, filter: &str) -> Markup {
        let name = self.parameter("q");
        // An acronym keeps its capitals.
        let is_acronym = self.title.chars().nth(1).is_some_and(char::is_uppercase);
        let label = format!("Filter {}", if is_acronym { self.title.to_string() } else { self.title.to_lowercase() });
        html! {
            form.search role="search" aria-label=(self.title) {
                @for (other, value) in first_page.parameters() { @if *other != name { (hidden(other, value)) } }
                input type="search" name=(name) value=(filter) aria-label=(label) placeholder=(label)
                    autocomplete="off";
            }
        }
    }

    fn table(&self, first_page: &Link, sort: &str) -> Markup {
        html! {
            div.scroll role="region" aria-label=(self.title) tabindex="0" { table {
                thead { tr { @for column in &self.columns { (self.heading(column, first_page, sort)) } } }
                tbody {
                    @for row in &self.rows {
                        tr { @for column in &self.columns { td.number[column.is_number] { ((column.cell)(row)) } } }
                    }
                }
            } }
        }
    }

    /// An empty heading is for a column of buttons.
    fn heading(&self, column: &ListedColumn<'a, T>, first_page: &Link, sort: &str) -> Markup {
        let ascending = slug(column.heading);
        let descending = format!("-{}", slug(column.heading));
        let (state, next) = match sort {
            _ if column.order.is_none() => (None, None),
            _ if sort == ascending => (Some("ascending"), Some(descending)),
            _ if sort == descending => (Some("descending"), Some(ascending)),
            _ => (None, Some(if column.is_number { descending } else { ascending })),
        };
        html! {
            th.number[column.is_number] scope="col" aria-sort=[state] {
                @match next {
                    Some(next) => a href=(first_page.clone().with(&self.parameter("sort"), next)) { (column.heading) },
                    None if column.heading.is_empty() => span.unseen { "Actions" },
                    None => (column.heading),
                }
            }
        }
    }

    fn pager(&self, first_page: &Link, shown: &Range<usize>, matching: usize) -> Markup {
        let to = |page: usize| first_page.clone().with(&self.parameter("page"), page);
        let page = shown.start / ROWS_PER_PAGE + 1;
        let [first, last, all] = [shown.start + 1, shown.end, matching].map(|number| grouped(number as u64));
        html! {
            footer {
                span.muted { (first) "–" (last) " of " (all) }
                div.tools {
                    @if page > 1 { a.button.small href=(to(page - 1)) rel="prev" { "Previous" } }
                    @if shown.end < matching { a.button.small href=(to(page + 1)) rel="next" { "Next" } }
                }
            }
        }
    }
}

/// The positions `0..count` after a stable sort. Not generic, because each copy of a sort is kilobytes of code.
fn sorted_positions(count: usize, is_descending: bool, order: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..count).collect();
    positions.sort_by(|&a, &b| if is_descending { order(b, a) } else { order(a, b) });
    positions
}

/// The prefix of a titled list's query parameter names.
fn prefix_of(title: &str) -> String {
    format!("{}.", slug(title))
}

fn slug(heading: &str) -> String {
    heading.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_rows_keep_their_order_in_both_directions() {
        let sorted = |sort: &str| {
            let listing = Listing::new("Rows", &["bb", "a", "cc", "d"]).column("Length", |row| html! { (row) });
            let mut listing = listing.sorted(|a, b| a.len().cmp(&b.len()));
            listing.arrange("", sort);
            listing.rows.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(sorted("length"), ["a", "d", "bb", "cc"]);
        assert_eq!(sorted("-length"), ["bb", "cc", "a", "d"]);
    }

    #[test]
    fn a_filter_has_a_bounded_number_of_words() {
        let left = |filter: String| {
            let mut listing = Listing::new("Rows", &["ab", "ac"]).searched(|row| (*row).to_owned());
            listing.arrange(&filter, "");
            listing.rows.len()
        };
        assert_eq!([FILTER_WORDS_MAX - 1, FILTER_WORDS_MAX].map(|count| left("A ".repeat(count) + "b")), [1, 2]);
    }
}
