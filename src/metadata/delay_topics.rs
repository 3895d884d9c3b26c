//! The rules that a delay topic and its target must satisfy. Pure.
//!
//! The controller checks them when a target is set. The leaders check them again before they deliver, because the
//! target may be created or changed later.

use crate::gate::capabilities::{flag, inherits_encryption};
use crate::gate::features::ENCRYPT;
use ottla_base::ids::internal_topics;
use ottla_config::Config;
use ottla_config::queues::{DELAY_TARGET, delay_target};
use ottla_image::ClusterImage;
use ottla_image::settings::{ResourceKind, SettingMap};

/// A record passes through at most this many delay topics.
const CHAIN_MAX: usize = 16;
const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

ottla_base::message_error! {
    /// Why a topic cannot be the target of a delay topic.
    pub struct InvalidDelayTarget;
}

/// Returns `target`, followed by the topics that its records are delivered to in turn. The list is finite even if they
/// form a cycle.
pub fn delay_chain(image: &ClusterImage, target: &str) -> Vec<String> {
    let next = |topic: &String| delay_target(&image.settings.of(ResourceKind::Topic, topic)).map(str::to_owned);
    Vec::from_iter(std::iter::successors(Some(target.to_owned()), next).take(CHAIN_MAX + 1))
}

/// Checks the target of the topic `name`, which has or will have the settings `own`. The target need not exist.
pub fn check_target(
    image: &ClusterImage,
    config: &Config,
    name: &str,
    own: &SettingMap,
) -> Result<(), InvalidDelayTarget> {
    match delay_target(own) {
        Some(target) if config.is_own_topic(target) || config.is_own_topic(name) => {
            Err(format!("{DELAY_TARGET} cannot be used with an internal topic").into())
        }
        _ => Ok(check_route(image, name, own)?),
    }
}

/// The part of [`check_target`] that needs no broker settings.
pub(crate) fn check_route(image: &ClusterImage, name: &str, own: &SettingMap) -> Result<(), String> {
    let Some(target) = delay_target(own) else { return Ok(()) };
    if internal_topics::is_internal(name) {
        return Err(format!("{DELAY_TARGET} cannot be used with an internal topic"));
    }
    // A user with AlterConfigs on a share group can write to a dead-letter topic without the Write permission.
    if flag(own, DEAD_LETTERS) == Some(true) {
        return Err(format!("a topic cannot have both {DELAY_TARGET} and {DEAD_LETTERS}=true"));
    }
    let chain = delay_chain(image, target);
    if chain.len() > CHAIN_MAX || chain.iter().any(|topic| topic == name) {
        return Err(format!(
            "{DELAY_TARGET}={target} would deliver records in a cycle, or through more than {CHAIN_MAX} topics"
        ));
    }
    let is_encrypted = |topic: &str, settings: &SettingMap| {
        flag(settings, ENCRYPT) == Some(true) || inherits_encryption(image, topic, settings)
    };
    let is_plain = |_| !is_encrypted(target, &image.settings.of(ResourceKind::Topic, target));
    if is_encrypted(name, own) && image.topics.by_name(target).is_some_and(is_plain) {
        return Err(format!(
            "topic {name} is encrypted, but its target {target} is not. Set {ENCRYPT}=true on {target}"
        ));
    }
    Ok(())
}

/// A record keeps its partition number, so its key reaches the right partition only if the counts are equal.
pub fn partition_mismatch(image: &ClusterImage, (name, count): (&str, usize), target: &str) -> Option<String> {
    let of_target = image.topics.by_name(target).map(|topic| topic.partitions.len()).filter(|it| *it != count)?;
    Some(format!(
        "the partition count of topic {name} is {count}, but that of its target {target} is {of_target}. Make them \
         equal, so that each key is delivered to its partition"
    ))
}
