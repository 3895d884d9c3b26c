//! Follows the source's topics: creates copies of new topics, adds partitions, and fails the copies of deleted topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::notices::{NoticeCategory, Notices};
use super::topic_settings::wanted;
use crate::link::MirrorLink;
use crate::source::{SourceTopicView, SourceView};
use crate::survey::SourceSurvey;
use ottla_admin::mirrors::{MirrorNotice, MirrorState};
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics;
use ottla_client::migration::NameSelector;
use ottla_client::migration::{denied_topics, stored_topics};
use ottla_metadata::{
    ClusterImage, MirrorChange, MirrorDefinition, MirrorFailure, MirrorRemedy, MirroredTopic, SourceTopic, WHOLE_TOPIC,
    mirror_factor_max,
};

/// The approximate maximum number of partitions that one metadata change creates.
const PARTITIONS_PER_REQUEST: usize = 2000;
/// How often to look for hidden topics. Each search lists every replica of the source.
const HIDDEN_INTERVAL: Duration = Duration::from_secs(300);

const EXCLUDE: &str = "use --alter to add it to topics.exclude";
const DELETED: &str = "The topic was deleted at the source. Use --stop --force to keep the copy, or delete the topic \
                       in this cluster too.";
const REPLACED: &str = "The topic was deleted and recreated at the source. Use --stop --force to keep the copy of the \
                        old topic. To mirror the new topic instead, delete the copy.";
const UNCONFIRMED: &str = "one source broker reports the topic as deleted, but the others have not confirmed this";

/// The state that topic discovery keeps from the previous round.
#[derive(Default)]
pub struct TopicDiscovery {
    /// The topics that were missing at the source. A single report proves nothing, because that broker may be lagging.
    missing: BTreeSet<String>,
    /// The topics that the source stores but hides from the mirror's principal, and when they were last queried.
    hidden: Option<(Vec<String>, Instant)>,
}

impl TopicDiscovery {
    pub async fn follow(
        &mut self,
        link: &MirrorLink,
        view: &SourceView,
        definition: &MirrorDefinition,
    ) -> Result<(), MirrorNotice> {
        let image = link.parts.metadata.image();
        let mut notices = Notices::of(NoticeCategory::Topics);
        let grown = MirroredTopic::existing(&image, &link.name).filter_map(|(topic, note)| {
            let original = view.original(&topic.name, &note).ok().filter(|_| note.is_closed())?;
            // During a failback, the topic must keep exactly the partitions that the source took over.
            let original = Some(original).filter(|_| ottla_metadata::Failback::running(&image, topic).is_none())?;
            let describe =
                || SourceTopic { id: note.source_id, ..source_topic(link, &topic.name, original, BTreeMap::new()) };
            (original.partitions.len() > topic.partitions.len()).then(describe)
        });
        let mut adopted: Vec<SourceTopic> = grown.collect();
        let is_chosen = topic_filter(link, definition);
        let mut new =
            new_topics(link, &image, SelectedTopics { view, is_chosen: &is_chosen }, definition, &mut notices);
        if !new.is_empty()
            && let Err(why) = Box::pin(super::origins::record_before_start(link)).await
        {
            notices.fail(None, why);
            new.clear();
        }
        for name in self.hidden(link, view, &is_chosen).await {
            notices.fail(
                Some(name),
                format!(
                    "cannot mirror the topic because the mirror's principal is not authorized to describe it. Grant \
                     Describe permission on the topic, or {EXCLUDE}"
                ),
            );
        }
        // A topic must not exist without its settings even for a moment.
        for (name, settings) in wanted(link, new.keys().copied(), &mut Notices::of(NoticeCategory::Settings)).await {
            match settings {
                Ok(settings) => adopted.push(source_topic(link, name, new[name], settings)),
                Err(why) => notices.fail(
                    Some(name),
                    format!("the topic is not mirrored because its settings cannot be copied: {why}"),
                ),
            }
        }
        while !adopted.is_empty() {
            let sizes = adopted.iter().scan(0, |sum, it| Some(std::mem::replace(sum, *sum + it.epochs.len())));
            let count = sizes.take_while(|before| *before < PARTITIONS_PER_REQUEST).count();
            match link.change(MirrorChange::Adopt(adopted.drain(..count).collect())).await {
                Ok(refused) => {
                    refused.iter().for_each(|(it, why)| notices.fail(Some(it), why.clone().unwrap_or_default()))
                }
                Err(why) => notices.fail(None, why),
            }
        }
        if let Err(why) = self.record_deletions(link, &image, view, &mut notices).await {
            notices.fail(None, why);
        }
        notices.publish(link)
    }

    /// Makes the next round search for hidden topics again.
    pub fn reset_hidden_search(&mut self) {
        self.hidden.take_if(|(names, _)| names.is_empty());
    }

    /// The selected topics that have no copy and that the source hides. They can be found only if the mirror's
    /// principal has Describe permission on the cluster.
    async fn hidden(
        &mut self,
        link: &MirrorLink,
        view: &SourceView,
        is_chosen: &(dyn Fn(&str) -> bool + Sync),
    ) -> Vec<&String> {
        let now = link.env().now();
        let image = link.parts.metadata.image();
        let is_lacking = |name: &str| {
            is_chosen(name) && !view.topics.contains_key(name) && MirroredTopic::named(&image, name).is_none()
        };
        let stored = match self.hidden.take().filter(|(_, at)| now < *at + HIDDEN_INTERVAL) {
            Some(known) => known,
            None => (stored_topics(&link.source).await.into_iter().flatten().collect(), now),
        };
        let unlisted: Vec<&str> = stored.0.iter().map(String::as_str).filter(|name| is_lacking(name)).collect();
        let denied = match unlisted.is_empty() {
            true => Vec::new(),
            false => (denied_topics(&link.source, &unlisted).await)
                .unwrap_or_else(|_| unlisted.iter().map(|name| (*name).to_owned()).collect()),
        };
        self.hidden.insert((denied, stored.1)).0.iter().collect()
    }

    /// Fails the topics that the source no longer has, and clears that failure if a topic turns out to exist after all.
    async fn record_deletions(
        &mut self,
        link: &MirrorLink,
        image: &ClusterImage,
        view: &SourceView,
        notices: &mut Notices,
    ) -> Result<(), String> {
        let closed: Vec<_> = MirroredTopic::existing(image, &link.name).filter(|(_, note)| note.is_closed()).collect();
        // A listing of all topics also omits those that the mirror's principal may not describe.
        let names: Vec<&str> =
            closed.iter().map(|(it, _)| &*it.name).filter(|it| !view.topics.contains_key(*it)).collect();
        let named = match names.is_empty() {
            true => SourceView::default(),
            false => SourceView::of(link, &link.source, Some(&names)).await?,
        };
        let before = std::mem::take(&mut self.missing);
        let view_of = |name: &str| if named.topics.contains_key(name) { &named } else { view };
        let is_gone = |name: &str, note: &MirroredTopic| match view_of(name).original(name, note) {
            Err(ErrorCode::UnknownTopicOrPartition) => before.contains(name),
            other => other.err() == Some(ErrorCode::InconsistentTopicId),
        };
        let gone = closed.iter().map(|(topic, note)| (&*topic.name, note));
        let gone = gone.filter(|(name, note)| !note.is_orphan() && is_gone(name, note)).collect();
        let unconfirmed = unconfirmed_deletions(link, view, gone).await;
        for (topic, note) in &closed {
            let why = match view_of(&topic.name).original(&topic.name, note) {
                // Without a topic ID, a topic that reappears after its deletion is treated as a different topic.
                Ok(_) if note.source_id == 0 && note.is_orphan() => Some(REPLACED),
                Ok(_) => None,
                Err(ErrorCode::InconsistentTopicId) => Some(REPLACED),
                Err(ErrorCode::UnknownTopicOrPartition) => {
                    self.missing.insert(topic.name.to_string());
                    if !before.contains(&*topic.name) {
                        continue;
                    }
                    Some(DELETED)
                }
                Err(code) => {
                    notices.add(
                        NoticeCategory::Topics.error(Some(&topic.name), format!("the source returned {}", code.name())),
                        false,
                    );
                    continue;
                }
            };
            if unconfirmed.contains(&*topic.name) {
                notices.fail(Some(&topic.name), UNCONFIRMED.to_owned());
            } else if note.failures.get(&WHOLE_TOPIC).map(|failure| failure.why.as_str()) != why {
                why.inspect(|why| tracing::error!(mirror = link.name, topic = %topic.name, "mirroring failed: {why}"));
                let failure = why.map(|why| MirrorFailure { cure: MirrorRemedy::Retry, at: -1, why: why.to_owned() });
                link.change(MirrorChange::Fail { topic: note.id, failures: [(WHOLE_TOPIC, failure)].into() }).await?;
            }
        }
        Ok(())
    }
}

/// Returns a predicate that is true for the names of the source topics to mirror.
pub fn topic_filter(link: &MirrorLink, definition: &MirrorDefinition) -> impl Fn(&str) -> bool {
    let started: Vec<_> = definition.started.iter().filter_map(|it| NameSelector::of_topics(it).ok()).collect();
    move |name| {
        !internal_topics::is_internal(name) && link.settings.topics.has(name) && started.iter().any(|it| it.has(name))
    }
}

/// The topics of `missing` that may still exist. An isolated broker does not know the topics that were created since.
async fn unconfirmed_deletions<'a>(
    link: &MirrorLink,
    view: &SourceView,
    mut missing: BTreeMap<&'a str, &MirroredTopic>,
) -> BTreeSet<&'a str> {
    if !missing.is_empty() {
        let survey = SourceSurvey::take(link, view, Some(&Vec::from_iter(missing.keys().copied()))).await;
        if survey.check_brokers(link, view).is_ok() && survey.is_confirmed() {
            missing.retain(|name, note| survey.views().any(|(_, other)| other.original(name, note).is_ok()));
        }
    }
    missing.into_keys().collect()
}

/// The source's topics, and the filter that selects those to copy.
#[derive(Clone, Copy)]
struct SelectedTopics<'a, 'f> {
    view: &'a SourceView,
    is_chosen: &'f dyn Fn(&str) -> bool,
}

/// The source topics that should be copied and have no copy yet. Reports any other selected topic that lacks a complete
/// copy.
fn new_topics<'a>(
    link: &MirrorLink,
    image: &ClusterImage,
    SelectedTopics { view, is_chosen }: SelectedTopics<'a, '_>,
    definition: &MirrorDefinition,
    notices: &mut Notices,
) -> BTreeMap<&'a str, &'a SourceTopicView> {
    let mut new = BTreeMap::new();
    let brokers = mirror_factor_max(image);
    for (name, topic) in view.topics.iter().filter(|(name, _)| is_chosen(name)) {
        let note = MirroredTopic::named(image, name).filter(|it| it.mirror == link.name);
        let here = image.topics.by_name(name);
        let why = match (topic, here, note) {
            (Ok(topic), ..) if topic.is_internal => continue,
            (_, Some(here), Some(note)) if here.id.0 == note.id && !note.is_closed() => {
                let is_replaced = matches!(view.original(name, &note), Err(ErrorCode::InconsistentTopicId));
                if (note.late.is_empty() && !is_replaced) || note.is_forced || definition.state != MirrorState::Stopping
                {
                    continue;
                }
                let what = if is_replaced { "the topic was deleted and recreated on" } else { "new records reached" };
                format!(
                    "{what} the source after cutover. To copy the topic again, delete it in this cluster and run \
                     `ottla cluster-mirrors --start`. To ignore the topic, {EXCLUDE}"
                )
            }
            (topic, Some(here), Some(note)) if here.id.0 == note.id => {
                let has = here.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
                if let Some(wanted) = topic.as_ref().ok().map(|it| factor(link, it)).filter(|wanted| *wanted > has) {
                    let remedy = format!("Run `ottla balance --replication-factor {wanted}` to raise it");
                    notices.leave_out(
                        Some(name),
                        format!(
                            "the topic has too few replicas: its replication factor is {has}, not {wanted}. {remedy}"
                        ),
                    );
                }
                continue;
            }
            (_, Some(_), _) if name == "_schemas" => {
                "not copied because this cluster already has its own schemas. Schema IDs in mirrored records would \
                 refer to the wrong schemas here, so exclude this topic and read them with the source's schema registry"
                    .into()
            }
            (_, Some(_), _) => {
                "not copied because a topic with this name already exists in this cluster: delete the existing topic, \
                 or exclude it from the mirror"
                    .into()
            }
            (_, None, Some(_)) => {
                format!(
                    "the topic was deleted in this cluster after cutover. Use --start to copy it again, or {EXCLUDE}"
                )
            }
            (Err(code), ..) => format!("not copied because the source returned {}", code.name()),
            (Ok(_), ..) if link.settings.replication_factor > Some(brokers) => {
                format!("not copied because replication.factor exceeds the number of eligible brokers ({brokers})")
            }
            (Ok(topic), ..) => {
                new.insert(name.as_str(), topic);
                continue;
            }
        };
        notices.fail(Some(name), why);
    }
    new
}

/// The replication factor for the copy of a topic. A diskless source reports a single replica.
fn factor(link: &MirrorLink, topic: &SourceTopicView) -> usize {
    let default = usize::try_from(link.parts.config.load().broker().default_replication_factor).unwrap_or(1);
    link.settings.replication_factor.unwrap_or(topic.factor.max(default))
}

fn source_topic(
    link: &MirrorLink,
    name: &str,
    topic: &SourceTopicView,
    settings: BTreeMap<String, String>,
) -> SourceTopic {
    let epochs = topic.partitions.iter().map(|(_, epoch)| *epoch).collect();
    SourceTopic { name: name.to_owned(), id: topic.id.0, epochs, factor: factor(link, topic), settings }
}
