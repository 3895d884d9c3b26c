//! The tab Activity: what holds a topic back, who writes and reads it, and which keys are hot.

use futures_util::future::join4;
use maud::html;

use super::shared::{named_topic, topic_page};
use crate::kit::{PageOutcome, Visit};
use crate::pages::{clients, groups, hot_keys, transactions};

/// It does not refresh itself, because the keys are sampled by reading records.
pub(super) async fn show(visit: Visit) -> PageOutcome {
    let topic = named_topic(&visit).await?.name;
    let (held, clients, groups, keys) = join4(
        transactions::holding(&visit, &[&topic]),
        clients::of_topic(&visit, &topic),
        groups::of_topic(&visit, &topic),
        hot_keys::of_topic(&visit, &topic),
    )
    .await;
    topic_page(&visit, &topic, "activity")
        .summary(html! { "Clients and consumer groups that use this topic, and its key distribution." })
        .body(html! { (held) (clients) (groups) (keys) })
        .show()
}
