//! Validates delay topic settings: rejects a target that the topic could not deliver to, and keeps a target that a
//! request merely omits. Pure.

use crate::delay_topics::{check_route, partition_mismatch};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::queues::{DELAY_PAUSED, DELAY_PREFIX, DELAY_TARGET, delay_target};
use ottla_image::ClusterImage;
use ottla_image::settings::SettingMap;

/// Checks the new settings `next` of a topic with `partitions` partitions. If the target is unchanged, an error that
/// already exists in `current` is tolerated, so that it does not block other changes.
pub(super) fn check_delay_settings(
    image: &ClusterImage,
    name: &str,
    partitions: usize,
    current: &SettingMap,
    next: &SettingMap,
) -> Result<(), ApiError> {
    let Some(target) = delay_target(next) else { return Ok(()) };
    let fault = check_route(image, name, next).err();
    let why = match delay_target(current) == Some(target) {
        true => fault.filter(|_| check_route(image, name, current).is_ok()),
        false => fault.or_else(|| partition_mismatch(image, (name, partitions), target)),
    };
    why.map_or(Ok(()), |why| Err(ApiError::new(ErrorCode::InvalidConfig, format!("Invalid delay topic: {why}."))))
}

/// Clears the pause when the delivery target is removed. Otherwise the pause would silently block delivery to the next
/// target.
pub(super) fn end_pause(current: &SettingMap, next: &mut SettingMap) {
    if delay_target(current).is_some() && delay_target(next).is_none() {
        next.remove(DELAY_PAUSED);
    }
}

/// A client that replaces all settings often does not know those of delay topics. Omitting the target therefore keeps
/// all of them, and omitting the pause does not resume the delivery.
pub(super) fn retain_delay_settings(current: &SettingMap, next: &mut SettingMap) {
    if delay_target(current).is_none() {
        return;
    }
    let kept = if next.contains_key(DELAY_TARGET) { DELAY_PAUSED } else { DELAY_PREFIX };
    for (key, value) in current.iter().filter(|(key, _)| key.starts_with(kept)) {
        next.entry(key.clone()).or_insert_with(|| value.clone());
    }
}
