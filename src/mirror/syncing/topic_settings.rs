//! Applies the settings of the source topics to their copies.
//!
//! A setting that a topic inherits from the source's brokers is set explicitly on the copy if this cluster's default
//! differs. Otherwise, a topic with unlimited retention could start deleting records at the cutover. The copy of an
//! encrypted topic is also encrypted.

use std::collections::{BTreeMap, BTreeSet};

use super::access::{made, note};
use super::notices::{NoticeCategory, Notices};
use super::protection;
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::jobs::EncryptionStatusRequest;
use ottla_admin::mirror_settings::{is_cluster_dependent, is_source_only, is_tier_setting};
use ottla_admin::mirrors::MirrorNotice;
use ottla_base::error::ErrorCode;
use ottla_client::{
    ClientError, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, Destination, KafkaClient, is_retriable,
};
use ottla_config::queues::{DELAY_PAUSED, DELAY_TARGET, delay_target};
use ottla_config::{SettingSupport, topic_row};
use ottla_metadata::{ClusterImage, Failback, MirroredTopic, ResourceKind, SettingMap};

const ENCRYPT: &str = "ottla.encrypt";
/// The note prefix for topics that had no `ottla.delay.target` at their failback, although the source topic had one.
const ENDED: &str = "Ended ";

/// Updates the settings of the copies that differ from the source.
pub async fn copy(link: &MirrorLink, local: &KafkaClient, view: &SourceView) -> Result<(), MirrorNotice> {
    let image = link.parts.metadata.image();
    let mut notices = Notices::of(NoticeCategory::Settings);
    let topics = MirroredTopic::existing(&image, &link.name);
    let topics: Vec<_> =
        topics.filter(|(it, note)| note.is_closed() && view.original(&it.name, note).is_ok()).collect();
    let names = Vec::from_iter(topics.iter().map(|(topic, _)| &*topic.name));
    protection::check(link, view, &names, &mut notices).await;
    let mut all_wanted = wanted(link, names.iter().copied(), &mut notices).await;
    if let Err(why) = withhold_ended_routes(link, &mut all_wanted, &mut notices).await {
        notices.fail(None, why);
        return notices.publish(link);
    }
    for (name, wanted) in all_wanted {
        let mut has = (*image.settings.of(ResourceKind::Topic, name)).clone();
        // A delay target outside the mirror was never copied in either direction.
        let has_own_route = delay_target(&has).is_some_and(|target| !belongs_to_mirror(link, target));
        has.retain(|key, _| match key.as_str() {
            // A delivery pause from before a switchover must not remain after switching back.
            DELAY_PAUSED => is_failing_back(&image, name),
            _ if may_be_own(link, key, has_own_route) => wanted.iter().any(|it| it.contains_key(key)),
            _ => is_copied(link, key),
        });
        let altered = match wanted {
            Ok(wanted) => alter(local, ConfigResource::Topic(name.to_owned()), &has, &wanted).await,
            Err(why) => Err(why),
        };
        altered.unwrap_or_else(|why| notices.fail(Some(name), why));
    }
    notices.publish(link)
}

/// Keeps a failback from restarting a delivery that this cluster may have ended just before it failed. Such a topic is
/// noted until it has a target on both clusters or on neither.
async fn withhold_ended_routes(
    link: &MirrorLink,
    all_wanted: &mut [(&str, Result<SettingMap, String>)],
    notices: &mut Notices,
) -> Result<(), String> {
    let image = link.parts.metadata.image();
    let mut ended = made(link, ENDED);
    for (name, wanted) in all_wanted {
        let Ok(wanted) = wanted else { continue };
        let is_noted = ended.remove(&format!("{ENDED}{name}"));
        let is_new =
            delay_target(wanted).is_some() && delay_target(&image.settings.of(ResourceKind::Topic, name)).is_none();
        if is_new && (is_noted || is_failing_back(&image, name)) {
            wanted.remove(DELAY_TARGET);
            ended.insert(format!("{ENDED}{name}"));
            let why =
                format!("{DELAY_TARGET} is not copied back: this cluster may have removed it before the failover");
            notices.fail(Some(name), format!("{why}. Remove it at the source, or set it here"));
        }
    }
    note(link, ENDED, ended.into_iter()).await
}

fn is_failing_back(image: &ClusterImage, topic: &str) -> bool {
    image.topics.by_name(topic).is_some_and(|topic| Failback::running(image, topic).is_some())
}

/// The desired settings for the copies of these topics.
pub async fn wanted<'a>(
    link: &MirrorLink,
    topics: impl Iterator<Item = &'a str>,
    notices: &mut Notices,
) -> Vec<(&'a str, Result<SettingMap, String>)> {
    let topics: Vec<&str> = topics.collect();
    let config = link.parts.config.load_full();
    let resources: Vec<_> = topics.iter().map(|name| ConfigResource::Topic((*name).to_owned())).collect();
    if topics.is_empty() {
        return Vec::new();
    }
    let ask = async {
        Ok::<_, ClientError>((link.source.describe_many_configs(&resources).await?, encrypted_topics(link).await?))
    };
    let (described, encrypted) = match ask.await {
        Ok(responses) => responses,
        Err(why) if why.code() == ErrorCode::UnsupportedVersion => {
            notices.leave_out(
                None,
                "the source does not support describing topic settings, so this cluster's defaults apply",
            );
            return topics.into_iter().map(|name| (name, Ok(SettingMap::new()))).collect();
        }
        Err(why) => return topics.into_iter().map(|name| (name, Err(why.to_string()))).collect(),
    };
    let defaults = config.describe_topic(&BTreeMap::new()).into_iter().map(|it| (it.name, it.value)).collect();
    let translate = |(name, described): (&'a str, Result<Vec<ConfigDescription>, _>)| {
        let described = described.map_err(|why: ottla_client::Refusal| why.to_string());
        let wanted = described.map(|described| {
            let (mut wanted, mut left_out) = translate(&defaults, described, |key| is_copied(link, key));
            // Users of the source must not be able to write to a topic that belongs to this cluster.
            if delay_target(&wanted).is_some_and(|target| !belongs_to_mirror(link, target)) {
                left_out.extend(wanted.remove_entry(DELAY_TARGET).map(|(key, _)| key));
            }
            // A topic that the source does not tier may be tiered here.
            if wanted.get("remote.storage.enable").is_none_or(|is_on| !is_on.eq_ignore_ascii_case("true")) {
                wanted.retain(|key, _| !is_tier_setting(key));
            }
            if encrypted.contains(name) && !config.is_own_topic(name) {
                wanted.entry(ENCRYPT.to_owned()).or_insert_with(|| "true".to_owned());
            }
            if !left_out.is_empty() {
                notices.leave_out(Some(name), format!("these settings are not copied: {}", left_out.join(", ")));
            }
            wanted
        });
        (name, wanted)
    };
    topics.into_iter().zip(described).map(translate).collect()
}

/// Makes the changes from `has` to `wanted`, if there are any.
pub async fn alter(
    local: &KafkaClient,
    of: ConfigResource,
    has: &SettingMap,
    wanted: &SettingMap,
) -> Result<(), String> {
    let keys = wanted.keys().chain(has.keys().filter(|key| !wanted.contains_key(*key)));
    let changed = keys.filter(|key| has.get(*key) != wanted.get(*key));
    let changes: Vec<_> =
        changed.map(|key| ConfigChange { name: key.clone(), value: wanted.get(key).cloned() }).collect();
    if changes.is_empty() { Ok(()) } else { Ok(local.alter_configs(&of, &changes, false).await?) }
}

/// The topics that the source encrypts. In version 0.1, a topic's settings do not show encryption that a broker default
/// enables.
async fn encrypted_topics(link: &MirrorLink) -> Result<BTreeSet<String>, ClientError> {
    if !is_copied(link, ENCRYPT) {
        return Ok(BTreeSet::new());
    }
    // Query one broker first, to avoid connecting to every broker of a Kafka cluster.
    match link.source.ask(Destination::Any, &EncryptionStatusRequest {}).await {
        Err(error) if error.lacks_facts() || !is_retriable(error.code()) => return Ok(BTreeSet::new()),
        response => response?,
    };
    let responses = link.source.keys().await?.answers;
    Ok(responses.into_iter().flat_map(|(_, keys)| keys.topics).map(|topic| topic.name).collect())
}

/// True for a setting that is kept if the source lacks it.
fn may_be_own(link: &MirrorLink, key: &str, has_own_route: bool) -> bool {
    let is_of_the_route = has_own_route && key.starts_with("ottla.delay.");
    is_copied(link, key) && (key == ENCRYPT || is_tier_setting(key) || is_of_the_route)
}

fn belongs_to_mirror(link: &MirrorLink, topic: &str) -> bool {
    let image = link.parts.metadata.image();
    image
        .topics
        .by_name(topic)
        .and_then(|it| MirroredTopic::of(&image, it))
        .is_some_and(|note| note.mirror == link.name)
}

fn is_copied(link: &MirrorLink, key: &str) -> bool {
    let is_for_this_tier = is_tier_setting(key) && link.parts.config.load().has_tier();
    link.settings.properties.has(key) && (!is_source_only(key) || is_for_this_tier)
}

/// Returns the settings for the copy of a topic, and the keys that are set on the source topic but not copied.
fn translate(
    defaults: &BTreeMap<String, Option<String>>,
    described: Vec<ConfigDescription>,
    is_copied: impl Fn(&str) -> bool,
) -> (SettingMap, Vec<String>) {
    let mut wanted = SettingMap::new();
    let mut left_out = Vec::new();
    for setting in described.into_iter().map(|described| described.effective) {
        let key = setting.name;
        let is_own = setting.source == ConfigSource::Topic;
        let Some(value) = setting.value else { continue };
        let has_effect = topic_row(&key).is_some_and(|row| !matches!(row.honoured, SettingSupport::Ignored(_)));
        let differs = defaults.get(&key).is_some_and(|default| default.as_ref() != Some(&value));
        let is_inherited = differs && has_effect && !is_cluster_dependent(&key);
        if !is_own && !is_inherited {
            continue;
        }
        let is_valid = || topic_row(&key).is_some_and(|row| row.accepts(&value));
        if is_copied(&key) && is_valid() {
            wanted.insert(key, value);
        } else if is_own {
            left_out.push(key);
        }
    }
    (wanted, left_out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::ConfigValue;

    #[test]
    fn a_default_of_the_source_is_set_where_ours_differs() {
        let told = [
            ("retention.ms", "-1", ConfigSource::Static),
            ("cleanup.policy", "delete", ConfigSource::Default),
            ("compression.type", "producer", ConfigSource::Topic),
            ("min.insync.replicas", "1", ConfigSource::Default),
            ("segment.bytes", "100", ConfigSource::Topic),
            ("confluent.tier.enable", "true", ConfigSource::Topic),
            ("message.format.version", "3.0-IV1", ConfigSource::Default),
        ];
        let described = told.map(|(name, value, source)| ConfigDescription {
            effective: ConfigValue { name: name.into(), value: Some(value.into()), source },
            is_read_only: false,
            is_sensitive: false,
            synonyms: Vec::new(),
        });
        let ours = [("retention.ms", "604800000"), ("cleanup.policy", "delete"), ("min.insync.replicas", "2")];
        let ours = ours.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
        let (wanted, left_out) = translate(&ours, described.into(), |key| !key.starts_with("confluent."));
        assert_eq!(wanted.keys().collect::<Vec<_>>(), ["compression.type", "retention.ms"]);
        assert_eq!(left_out, ["segment.bytes", "confluent.tier.enable"]);
    }
}
