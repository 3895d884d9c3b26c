//! The line-by-line difference between two texts.

use std::time::Duration;

use maud::{Markup, html};
use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};
use tokio::time::Instant;

use crate::kit::parts::{Tone, banner};
use crate::pages::records::printable_lines;
use ottla_base::phrases::counted;

/// Comparing two unrelated schemas takes quadratic time.
pub(super) const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

/// The number of unchanged lines shown on each side of a change.
const CONTEXT_LINES: usize = 6;
const CHANGED_LINES_MAX: usize = 5000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LineChange {
    Kept,
    Removed,
    Added,
}

/// All lines of both texts. What has not been compared by the `deadline` is shown as replaced.
pub(super) fn line_changes<'a>(old: &'a str, new: &'a str, deadline: Instant) -> Vec<(LineChange, &'a str)> {
    let old = Vec::from_iter(old.lines());
    let new = Vec::from_iter(new.lines());
    let operations = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(deadline.into_std()));
    let changes = operations.iter().flat_map(|operation| operation.iter_changes(&old, &new));
    let kind = |tag| match tag {
        ChangeTag::Equal => LineChange::Kept,
        ChangeTag::Delete => LineChange::Removed,
        ChangeTag::Insert => LineChange::Added,
    };
    changes.map(|change| (kind(change.tag()), change.value())).collect()
}

/// Renders the changed lines with their context. Changes are marked with a sign as well as a colour.
pub(super) fn changed_lines(changes: &[(LineChange, &str)]) -> Markup {
    let is_near = |place: &usize| {
        let around = place.saturating_sub(CONTEXT_LINES)..changes.len().min(place + CONTEXT_LINES + 1);
        changes[around].iter().any(|(change, _)| *change != LineChange::Kept)
    };
    let mut near = (0..changes.len()).filter(is_near);
    let shown: Vec<usize> = near.by_ref().take(CHANGED_LINES_MAX).collect();
    let is_cut = near.next().is_some();
    let end = shown.last().map_or(0, |last| last + 1);
    let fold = |lines: usize| {
        let words = counted(lines, "unchanged line");
        html! { @if lines > 0 { span.muted { "  ⋯ " (words) "\n" } } }
    };
    html! {
        pre.code {
            @for (nth, place) in shown.iter().enumerate() {
                (fold(place - nth.checked_sub(1).map_or(0, |before| shown[before] + 1)))
                @let (change, line) = (changes[*place].0, printable_lines(changes[*place].1));
                @match change {
                    LineChange::Kept => { "  " (line) "\n" }
                    LineChange::Removed => del { "- " (line) },
                    LineChange::Added => ins { "+ " (line) },
                }
            }
            @if !is_cut { (fold(changes.len() - end)) }
        }
        @if is_cut {
            (banner(Tone::Warn, &format!("Only the first {} are shown", counted(CHANGED_LINES_MAX, "line")), html! {}))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LineChange::{Added, Kept, Removed};
    use super::*;
    use ottla_base::env::Env;

    #[test]
    fn a_removal_comes_before_its_replacement() {
        let expected = [(Kept, "a"), (Removed, "b"), (Added, "x"), (Kept, "c"), (Added, "d")];
        assert_eq!(line_changes("a\nb\nc", "a\nx\nc\nd\n", Env::real().now() + Duration::from_secs(3600)), expected);
    }

    #[test]
    fn a_longest_common_subsequence_is_kept() {
        // The example in Myers's paper, whose shortest edit script has five steps.
        let deadline = Env::real().now() + Duration::from_secs(3600);
        let changes = line_changes("a\nb\nc\na\nb\nb\na", "c\nb\na\nb\na\nc", deadline);
        assert_eq!(changes.iter().filter(|(change, _)| *change != Kept).count(), 5);
    }

    #[test]
    fn no_line_is_lost_after_the_deadline() {
        let [old, new] = [2, 3].map(|step| String::from_iter((0..20_000).map(|line| format!("{}\n", line * step))));
        let changes = line_changes(&old, &new, Env::real().now());
        for (text, other) in [(&old, Added), (&new, Removed)] {
            assert!(changes.iter().filter(|(change, _)| *change != other).map(|(_, line)| *line).eq(text.lines()));
        }
    }
}
