//! The parts of the overview and topic pages that show tiered storage and encryption. They are empty if neither is
//! used.

use maud::{Markup, html};

use crate::kit::parts::{Tone, badge, name, none, stat};
use ottla_admin::tier::{TierMode, TierSizes, TopicTierStatus};
use ottla_base::phrases::{byte_size, counted, format_duration};
use ottla_client::diagnostics::TierOverview;

/// Statistics for the whole bucket.
pub(super) fn of_cluster(tier: &TierOverview) -> Markup {
    let Some(bucket) = &tier.bucket else { return html! {} };
    let objects = format!("{}, {} reclaimable", counted(bucket.objects, "object"), byte_size(bucket.dead_bytes));
    let age = bucket.restore_point_age_ms.map_or_else(none, |ms| html! { (whole_seconds(ms)) " old" });
    html! {
        div.stats aria-label="Tiered storage" {
            (stat("Tiered storage", byte_size(bucket.bytes), objects))
            (to_upload(&tier.total))
            (stat("Restore point", age, html! { span.path title=(bucket.place) { (name(&bucket.place)) } }))
        }
    }
}

/// Statistics for a topic that uses tiered storage.
pub(super) fn of_topic(topic: &TopicTierStatus) -> Markup {
    let hint = match topic.mode {
        TierMode::Off => return html! {},
        TierMode::Tiered => "single copy",
        TierMode::ReadOnly => "uploads disabled",
        TierMode::FetchingBack => "copying back to local disk",
        TierMode::Copied => "backup copy",
    };
    html! {
        (stat("Tiered storage", byte_size(topic.sizes.tier_bytes), hint))
        @if topic.mode == TierMode::Tiered { (to_upload(&topic.sizes)) }
    }
}

/// The badges shown after a topic's name.
pub(super) fn badges(topic: Option<&TopicTierStatus>) -> Markup {
    html! {
        @if topic.is_some_and(|it| !matches!(it.mode, TierMode::Off | TierMode::Copied)) {
            " " (badge(Tone::Plain, "Tiered"))
        }
        @if topic.is_some_and(|it| it.is_encrypted) { " " (badge(Tone::Plain, "Encrypted")) }
    }
}

/// Formats a duration in whole seconds, because milliseconds would change at every refresh.
pub(super) fn whole_seconds(ms: i64) -> String {
    format_duration(ms / 1000 * 1000)
}

fn to_upload(sizes: &TierSizes) -> Markup {
    let hint =
        if sizes.lag_ms > 0 { format!("waiting for {}", whole_seconds(sizes.lag_ms)) } else { "up to date".into() };
    stat("Pending upload", byte_size(sizes.lag_bytes), hint)
}
