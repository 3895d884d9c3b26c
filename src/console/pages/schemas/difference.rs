//! The line-by-line difference between two texts.

use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};
use tokio::time::Instant;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LineChange {
    Kept,
    Removed,
    Added,
}

/// All lines of both texts. What has not been compared by the `deadline` is shown as replaced.
pub(super) fn line_changes<'a>(old: &'a str, new: &'a str, deadline: Instant) -> Vec<(LineChange, &'a str)> {
    let (old, new) = (Vec::from_iter(old.lines()), Vec::from_iter(new.lines()));
    let operations = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(deadline.into_std()));
    let changes = operations.iter().flat_map(|operation| operation.iter_changes(&old, &new));
    let kind = |tag| match tag {
        ChangeTag::Equal => LineChange::Kept,
        ChangeTag::Delete => LineChange::Removed,
        ChangeTag::Insert => LineChange::Added,
    };
    changes.map(|change| (kind(change.tag()), change.value())).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
