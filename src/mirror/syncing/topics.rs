//! Follows the topics of the source: creates the copies of new ones, adds partitions, and fails those that are gone.

use std::collections::{BTreeMap, BTreeSet};

use super::notices::{Area, Notices};
use super::topic_settings::wanted;
use crate::link::MirrorLink;
use crate::patterns::NameChoice;
use crate::source::{SourceView, ViewedTopic};
use ottla_base::error::ErrorCode;
use ottla_base::ids::internal_topics;
use ottla_facts::mirrors::MirrorNotice;
use ottla_metadata::{
    ClusterImage, MirrorChange, MirrorCure, MirrorDefinition, MirrorFailure, MirroredTopic, SourceTopic, WHOLE_TOPIC,
};

/// About the partitions that one change of the metadata creates.
const PARTITIONS_AT_ONCE: usize = 2000;

const DELETED: &str = "The topic was deleted at the source. --stop --force keeps the copy; else delete it.";
const REPLACED: &str = "The topic was deleted at the source and created again. --stop --force keeps the copy of the \
                        old one; delete it to copy the new one.";

/// What the last round has seen.
#[derive(Default)]
pub struct TopicAdopter {
    /// The topics that the source lacked. One broker that lags behind proves nothing.
    missing: BTreeSet<String>,
}

impl TopicAdopter {
    pub async fn follow(
        &mut self,
        link: &MirrorLink,
        view: &SourceView,
        definition: &MirrorDefinition,
    ) -> Result<(), MirrorNotice> {
        let (image, mut notices) = (link.parts.metadata.image(), Notices::of(Area::Topics));
        let grown = MirroredTopic::existing(&image, &link.name).filter_map(|(topic, note)| {
            let original = view.original(&topic.name, &note).ok().filter(|_| note.is_closed())?;
            let told = || SourceTopic { id: note.source_id, ..told(&topic.name, original, BTreeMap::new()) };
            (original.partitions.len() > topic.partitions.len()).then(told)
        });
        let mut adopted: Vec<SourceTopic> = grown.collect();
        let new = new_topics(link, &image, (view, definition), &mut notices);
        // A topic must not exist without its settings even for a moment.
        for (name, settings) in wanted(link, new.keys().copied(), &mut Notices::of(Area::Settings)).await {
            match settings {
                Ok(settings) => adopted.push(told(name, new[name], settings)),
                Err(why) => notices.fail(Some(name), format!("it is not copied, since its settings are not: {why}")),
            }
        }
        while !adopted.is_empty() {
            let sizes = adopted.iter().scan(0, |sum, it| Some(std::mem::replace(sum, *sum + it.epochs.len())));
            let count = sizes.take_while(|before| *before < PARTITIONS_AT_ONCE).count();
            match link.change(MirrorChange::Adopt(adopted.drain(..count).collect())).await {
                Ok(refused) => {
                    refused.iter().for_each(|(it, why)| notices.fail(Some(it), why.clone().unwrap_or_default()))
                }
                Err(why) => notices.fail(None, why),
            }
        }
        if let Err(why) = self.note_deletions(link, &image, view, &mut notices).await {
            notices.fail(None, why);
        }
        notices.publish(link)
    }

    /// Fails the topics that the source no longer has, and ends that failure for one that it has after all.
    async fn note_deletions(
        &mut self,
        link: &MirrorLink,
        image: &ClusterImage,
        view: &SourceView,
        notices: &mut Notices,
    ) -> Result<(), String> {
        let closed: Vec<_> = MirroredTopic::existing(image, &link.name).filter(|(_, note)| note.is_closed()).collect();
        // A list of all topics also lacks those that the login may not describe.
        let names: Vec<&str> =
            closed.iter().map(|(it, _)| &*it.name).filter(|it| !view.topics.contains_key(*it)).collect();
        let named = match names.is_empty() {
            true => SourceView::default(),
            false => SourceView::of(&link.source, &link.cluster_id, Some(&names)).await?,
        };
        let before = std::mem::take(&mut self.missing);
        for (topic, note) in &closed {
            let view = if named.topics.contains_key(&*topic.name) { &named } else { view };
            let why = match view.original(&topic.name, note) {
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
                        Area::Topics.error(Some(&topic.name), format!("the source answers {}", code.name())),
                        false,
                    );
                    continue;
                }
            };
            if note.failures.get(&WHOLE_TOPIC).map(|failure| failure.why.as_str()) != why {
                why.inspect(
                    |why| tracing::error!(mirror = link.name, topic = %topic.name, "mirroring has failed: {why}"),
                );
                let failure = why.map(|why| MirrorFailure { cure: MirrorCure::Retry, at: -1, why: why.to_owned() });
                link.change(MirrorChange::Fail { topic: note.id, failures: [(WHOLE_TOPIC, failure)].into() }).await?;
            }
        }
        Ok(())
    }
}

/// The topics of the source that are to be copied, and have no copy yet.
fn new_topics<'a>(
    link: &MirrorLink,
    image: &ClusterImage,
    (view, definition): (&'a SourceView, &MirrorDefinition),
    notices: &mut Notices,
) -> BTreeMap<&'a str, &'a ViewedTopic> {
    let started: Vec<NameChoice> = definition.started.iter().filter_map(|it| NameChoice::of_topics(it).ok()).collect();
    let is_chosen = |name: &str| link.settings.topics.has(name) && started.iter().any(|choice| choice.has(name));
    let mut new = BTreeMap::new();
    for (name, topic) in view.topics.iter().filter_map(|(name, topic)| Some((name.as_str(), topic.as_ref().ok()?))) {
        let is_known = || MirroredTopic::named(image, name).is_some_and(|note| note.mirror == link.name);
        if topic.is_internal || internal_topics::is_internal(name) || !is_chosen(name) || is_known() {
            continue;
        }
        if image.topics.by_name(name).is_some() {
            let why = "it is not copied, since this cluster has a topic of that name: delete that, or exclude it";
            notices.fail(Some(name), why);
        } else {
            new.insert(name, topic);
        }
    }
    new
}

fn told(name: &str, topic: &ViewedTopic, settings: BTreeMap<String, String>) -> SourceTopic {
    let epochs = topic.partitions.iter().map(|(_, epoch)| *epoch).collect();
    SourceTopic { name: name.to_owned(), id: topic.id.0, epochs, factor: topic.factor, settings }
}
