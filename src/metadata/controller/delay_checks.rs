//! Rejects a target that a delay topic could not deliver to. Pure.

use crate::delay_topics::{check_route, partition_mismatch};
use ottla_base::error::{ApiError, ErrorCode};
use ottla_config::queues::delay_target;
use ottla_image::ClusterImage;
use ottla_image::settings::SettingMap;

/// Checks the settings `next` of a topic with `partitions` partitions. While the target stays, a fault that `current`
/// already has is accepted, so that it does not prevent other changes.
pub(super) fn check_delay_settings(
    image: &ClusterImage,
    (name, partitions): (&str, usize),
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
