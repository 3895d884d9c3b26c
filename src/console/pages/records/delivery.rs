//! When the records of a delay topic are due, and whether they are still waiting.
//!
//! Invariant: "Delivered" and "Waiting" come from the cursor of the partition's leader, and never from the clock.

use std::time::Duration;

use maud::{Markup, html};

use super::values::clock;
use super::window::ScannedRecord;
use crate::kit::PageContext;
use crate::kit::parts::{Tone, badge, name};
use ottla_admin::delays::{DelayedPartition, DelaysRequest};
use ottla_base::ids::WallMillis;
use ottla_base::phrases::printable;
use ottla_client::{ConfigResource, KafkaClient};
use ottla_config::queues::DELAY_TARGET;
use ottla_records::Record;
use ottla_records::due::due_ms;
use ottla_web::{Operation, ResourceType};

/// After this time, records are shown without their delivery state instead of delaying the page.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A healthy partition delivers at least once per second.
const OVERDUE_MS: i64 = 5000;

/// A delay topic, as its leaders have reported it.
pub(super) struct DelayTopic {
    target: String,
    partitions: Vec<DelayedPartition>,
    now_ms: WallMillis,
}

impl DelayTopic {
    /// Loads the state of a delay topic, or returns `None` for any other topic. The leaders are not contacted if the
    /// topic's settings show that it is not a delay topic.
    pub(super) async fn load(visit: &PageContext, client: &KafkaClient) -> Option<DelayTopic> {
        let topic = &visit.parameters[0];
        let mut target = None;
        if visit.caller.may_see(Operation::DescribeConfigs, ResourceType::Topic, topic)
            && let Ok(Some(settings)) = client.describe_configs(&ConfigResource::Topic(topic.clone())).await
        {
            let setting = settings.into_iter().find(|setting| setting.effective.name == DELAY_TARGET)?;
            target = Some(setting.effective.value.filter(|value| !value.trim().is_empty())?);
        }
        let request = DelaysRequest { topic: topic.clone() };
        let responses = client.env().timeout(TIMEOUT, client.ask_all(&request)).await.and_then(Result::ok);
        let partitions = Vec::from_iter(responses.into_iter().flat_map(|it| it.answers).flat_map(|(_, led)| led));
        let target = target.or_else(|| Some(partitions.first()?.target.clone()))?;
        Some(DelayTopic { target: target.trim().to_owned(), partitions, now_ms: visit.now_ms() })
    }

    /// The line above a list of records.
    pub(super) fn notice(&self, visit: &PageContext) -> Markup {
        html! {
            p {
                (badge(Tone::Plain, "Delay topic")) " Due records are delivered to "
                a href=(visit.first_tab_link(&self.target)) { (name(&self.target)) } "."
                @if self.partitions.iter().any(|partition| partition.paused) { " The delivery is paused." }
                @if let Some(problem) = self.partitions.iter().find_map(|partition| partition.problem.as_ref()) {
                    " " strong { "Problem:" } " " (printable(problem)) "."
                }
            }
        }
    }

    /// The state of a record, and its due time if that is known.
    pub(super) fn state_of(&self, record: &ScannedRecord, content: &Record) -> Markup {
        let leader = self.partitions.iter().find(|it| it.partition == record.partition);
        let progress = leader.and_then(|leader| leader.progress.as_ref());
        let delay_ms = progress.and_then(|progress| progress.span_of(record.offset)?.delay_ms);
        let due = due_ms(&record.batch, content, delay_ms.unwrap_or(0));
        // The delay makes no difference to a record with a valid header.
        let is_due_known = delay_ms.is_some() || due == due_ms(&record.batch, content, WallMillis::MAX);
        let state = match progress.map(|progress| progress.is_delivered(record.offset, due)) {
            Some(true) => badge(Tone::Good, "Delivered"),
            Some(false) if due < self.now_ms - OVERDUE_MS => badge(Tone::Warn, "Waiting, overdue"),
            Some(false) => badge(Tone::Plain, "Waiting"),
            None => badge(Tone::Warn, "Delivery state unknown"),
        };
        html! { span.delivery { (state) @if is_due_known { " " span.nowrap { "due " (clock(due)) } } } }
    }
}
