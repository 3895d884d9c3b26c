//! Fails startup for a broker without `ottla.tier.url` in a cluster whose consumers need the tier.

use ottla_base::phrases::counted;
use ottla_config::Config;
use ottla_metadata::ClusterImage;

/// A broker that has no metadata yet passes this check, and reports the `tier_fails` condition once it has the
/// metadata.
pub(super) fn check(config: &Config, image: &ClusterImage) -> Result<(), String> {
    if config.has_tier() || config.broker().ottla_unclean_start_enable || !image.tier.is_used() {
        return Ok(());
    }
    let mut tiered = image.topics.iter().filter(|topic| image.tier.has_runs(topic.id));
    let Some(first) = tiered.next() else { return Ok(()) };
    let others = match tiered.count() {
        0 => String::new(),
        count => format!(" and {}", counted(count, "other topic")),
    };
    Err(format!(
        "ottla.tier.url is not set, but tiered storage holds records of {}{others}. Nothing was changed. Set \
         ottla.tier.url to its previous value. If the bucket is permanently lost, start with \
         ottla.unclean.start.enable=true, then set remote.storage.enable=false,remote.log.delete.on.disable=true on \
         each tiered topic. To disable tiered storage safely, see docs/operate/tiering.md#disabling-tiered-storage",
        first.name
    ))
}
