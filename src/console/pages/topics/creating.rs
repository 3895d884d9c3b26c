//! Creating a topic, and adding partitions to one.

use std::collections::BTreeMap;

use maud::html;

use super::shared::{action_page, partitions_of, requested_topic, wait_until_visible};
use super::warnings::{confirm_button, preview_field, unconfirmed, warnings_banner};
use crate::kit::forms::field;
use crate::kit::parts::{Tone, banner};
use crate::kit::{ConsolePage, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::phrases::counted;
use ottla_client::{NewPartitions, RetryPolicy, TopicDescription, TopicPlan};
use ottla_tools::change_warnings::{ChangeWarning, PlannedChange};
use ottla_tools::quantities::setting_value;

const DEFAULT: &str = "Cluster default";
const POLICIES: [(&str, &str); 4] = [
    ("", DEFAULT),
    ("delete", "Delete (remove old records)"),
    ("compact", "Compact (keep the latest record per key)"),
    ("compact,delete", "Compact and delete"),
];
const RETENTIONS_MS: [(&str, &str); 7] = [
    ("", DEFAULT),
    ("3600000", "1 hour"),
    ("86400000", "1 day"),
    ("604800000", "7 days"),
    ("2592000000", "30 days"),
    ("31536000000", "365 days"),
    ("-1", "Unlimited"),
];

pub(super) async fn new_topic(visit: PageContext) -> PageOutcome {
    topic_form(&visit, &[]).show()
}

pub(super) async fn create_topic(visit: PageContext) -> PageOutcome {
    let plan = match plan(&visit) {
        Ok(plan) => plan,
        Err(failure) => return topic_form(&visit, &[]).failed(&failure).show(),
    };
    let warnings = unconfirmed(&visit, PlannedChange::CreateTopic(plan.clone())).await;
    // Do not retry: a second attempt would be rejected if the first one had created the topic.
    let client = visit.client().with_retries(RetryPolicy::NEVER);
    if let Err(error) = client.propose_topic(&plan, !warnings.is_empty()).await {
        return topic_form(&visit, &[]).failed(&error.into()).show();
    }
    if !warnings.is_empty() {
        return topic_form(&visit, &warnings).show();
    }
    let topic = plan.name;
    wait_until_visible(&visit, || async { Ok(partitions_of(&visit, &topic).await? > 0) }).await;
    PageResponse::done(visit.topic_link(&topic), format!("Created topic {topic}"))
}

pub(super) async fn new_partitions(visit: PageContext) -> PageOutcome {
    partitions_form(&visit, &requested_topic(&visit).await?, &[]).show()
}

pub(super) async fn add_partitions(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?;
    let total: i32 = match visit.number("total", "Total partitions") {
        Ok(total) => total.unwrap_or_default(),
        Err(failure) => return partitions_form(&visit, &topic, &[]).failed(&failure).show(),
    };
    if usize::try_from(total).is_ok_and(|total| total > topic.partitions.len()) {
        let warnings = unconfirmed(&visit, PlannedChange::AddPartitions { topic: topic.name.clone(), total }).await;
        if !warnings.is_empty() {
            return partitions_form(&visit, &topic, &warnings).show();
        }
    }
    let new = NewPartitions { topic: topic.name.clone(), total, assignment: None };
    if let Err(error) = visit.client().with_retries(RetryPolicy::NEVER).create_partitions(&[new]).await {
        return partitions_form(&visit, &topic, &[]).failed(&error.into()).show();
    }
    let total = total.unsigned_abs() as usize;
    wait_until_visible(&visit, || async { Ok(partitions_of(&visit, &topic.name).await? >= total) }).await;
    PageResponse::done(visit.topic_link(&topic.name), format!("The topic now has {}", counted(total, "partition")))
}

fn topic_form(visit: &PageContext, warnings: &[ChangeWarning]) -> ConsolePage {
    let name = field(visit, "name", "Name").hint("Letters, digits, dots, hyphens and underscores.");
    let partitions = field(visit, "partitions", "Partitions")
        .hint("A consumer group can have at most one active consumer per partition.");
    let replicas = field(visit, "replicas", "Replication factor").hint("Cannot exceed the number of brokers.");
    let more = field(visit, "settings", "Additional settings").hint("One KEY=VALUE per line.");
    ConsolePage::new(MenuEntry::TOPICS, "Create topic").body(html! {
        (warnings_banner("The topic has not been created yet", warnings))
        section.card { div.padded { form.stack method="post" action=(visit.link(&["new-topic"])) {
            (preview_field())
            (name.required().text())
            div.row { (partitions.placeholder(DEFAULT).number()) (replicas.placeholder(DEFAULT).number()) }
            div.row {
                (field(visit, "policy", "Cleanup policy").select(POLICIES))
                (field(visit, "retention", "Retention time").select(RETENTIONS_MS))
            }
            (more.placeholder("max.message.bytes=2 MiB").area(3))
            div.row {
                button.primary { "Create topic" }
                (confirm_button(warnings, "Create anyway"))
                a.button href=(visit.link(&["topics"])) { "Cancel" }
            }
        } } }
    })
}

fn plan(visit: &PageContext) -> Result<TopicPlan, PageFailure> {
    let chosen = [("cleanup.policy", visit.text("policy")), ("retention.ms", visit.text("retention"))];
    let mut settings: BTreeMap<_, _> = chosen.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    let lines = visit.exact("settings").unwrap_or_default().lines().zip(1..);
    for (line, number) in lines.filter(|(line, _)| !line.trim().is_empty()) {
        let wrong = |why: &str| PageFailure::invalid(format!("Additional settings, line {number}: {why}"));
        let (key, value) = line.split_once('=').ok_or_else(|| wrong("expected KEY=VALUE"))?;
        if settings.insert(key.trim(), value.trim()).is_some() {
            return Err(wrong(&format!("{} is set more than once", key.trim())));
        }
    }
    Ok(TopicPlan {
        name: visit.text("name").to_owned(),
        partitions: visit.number("partitions", "Partitions")?,
        replicas: visit.number("replicas", "Replication factor")?,
        assignment: Vec::new(),
        settings: settings.into_iter().map(|(key, value)| (key.to_owned(), setting_value(key, value))).collect(),
    })
}

fn partitions_form(visit: &PageContext, topic: &TopicDescription, warnings: &[ChangeWarning]) -> ConsolePage {
    let next = (topic.partitions.len() + 1).to_string();
    let effect = "Most keys will map to a different partition, but existing records stay where they are. As a result, \
        consumers may read a key's new records before its older ones.";
    action_page(visit, &topic.name, "Add partitions")
        .summary(html! { "The topic has " (counted(topic.partitions.len(), "partition")) "." })
        .body(html! {
            (warnings_banner("No partitions have been added yet", warnings))
            (banner(Tone::Warn, "The partition count cannot be reduced later", html! { p { (effect) } }))
            section.card { div.padded { form.stack method="post" action=(visit.here()) {
                (preview_field())
                (field(visit, "total", "Total partitions").initial(&next).required().number())
                div.row {
                    button.primary { "Add partitions" }
                    (confirm_button(warnings, "Add anyway"))
                    a.button href=(visit.topic_link(&topic.name)) { "Cancel" }
                }
            } } }
        })
}
