//! The tabs that show who uses a topic: its consumer groups, its clients and hot keys, and its ACLs.

use futures_util::future::{join, join3};
use maud::html;

use super::shared::{requested_topic, topic_page};
use crate::kit::{PageContext, PageOutcome};
use crate::pages::{access, clients, groups, hot_keys, transactions};

pub(super) async fn consumers(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?.name;
    let (held, groups) = join(transactions::holding(&visit, &[&topic]), groups::of_topic(&visit, &topic)).await;
    topic_page(&visit, &topic, "consumers")
        .summary(html! { "Consumer groups that read this topic, and their lag." })
        .body(html! { div { (held) } (groups) })
        .live()
        .show()
}

/// The Activity tab. It does not refresh automatically, because sampling the keys reads records.
pub(super) async fn show(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?.name;
    let (held, clients, keys) = join3(
        transactions::holding(&visit, &[&topic]),
        clients::of_topic(&visit, &topic),
        hot_keys::of_topic(&visit, &topic),
    )
    .await;
    topic_page(&visit, &topic, "activity")
        .summary(html! { "Clients that use this topic, and the distribution of record keys." })
        .body(html! { (held) (clients) (keys) })
        .show()
}

pub(super) async fn acls(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?.name;
    access::of_topic(&visit, &topic, topic_page(&visit, &topic, "acls")).await
}
