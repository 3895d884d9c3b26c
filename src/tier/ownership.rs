//! The keeper's claim to the prefix of its cluster in the bucket.
//!
//! Each keeper claims the next generation: first in the manifest, then by creating its object. Of two clusters with the
//! same metadata, as after a cloned disk, one loses, and no longer uploads or deletes.

use crate::tier_parts::TierParts;
use ottla_base::ids::KafkaUuid;
use ottla_metadata::TierChange;
use ottla_metadata::tier::TierOwner;
use ottla_packs::{RestorePointName, TierError};

/// What the keeper does about the owner that the bucket names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ClaimStep {
    /// It is this keeper.
    Keep,
    /// Create the object of the claim in the manifest.
    Create,
    /// Claim the next generation.
    Claim,
    /// It is another cluster, or this is another bucket.
    Stop,
}

/// The token of this keeper's claim.
#[derive(Default)]
pub struct Ownership(Option<KafkaUuid>);

impl Ownership {
    /// Makes sure that this keeper owns the prefix now. Returns its generation.
    pub async fn confirm(&mut self, parts: &TierParts) -> Result<i64, TierError> {
        // An earlier keeper's claim is completed, then this one's is made, completed and found.
        for _ in 0..4 {
            let (before, (generation, token)) = (parts.metadata.image().tier.owner, parts.packs().owner().await?);
            match next_step(&before, (generation, token), self.0, parts.config.load().broker().ottla_tier_take_over) {
                ClaimStep::Keep => {
                    if before.previous != token {
                        // Else a keeper with a wrong URL would take the claim for unfinished, and create it there too.
                        let after = TierOwner { previous: token, ..before };
                        parts.change(TierChange::Owner { before, after }).await?;
                    }
                    return Ok(generation);
                }
                ClaimStep::Create => parts.packs().claim(before.generation, before.token).await?,
                ClaimStep::Claim if token == before.token && is_copy(parts, before).await? => {
                    // No object has this token, so the bucket has another owner from now on.
                    let after = TierOwner { token: parts.env.random_uuid(), other: Some(generation), ..before };
                    parts.change(TierChange::Owner { before, after }).await?;
                }
                ClaimStep::Claim => {
                    let (own, generation) =
                        (parts.env.random_uuid(), before.generation.max(generation).saturating_add(1));
                    let after = TierOwner { generation, token: own, previous: token, other: None };
                    parts.change(TierChange::Owner { before, after }).await?;
                    self.0 = Some(own);
                }
                ClaimStep::Stop => {
                    if before.other != Some(generation) {
                        let after = TierOwner { other: Some(generation), ..before };
                        parts.change(TierChange::Owner { before, after }).await?;
                    }
                    return Err(TierError::Unavailable(lost(parts, before.generation, generation)));
                }
            }
        }
        Err(TierError::Unavailable("the claim to the bucket keeps changing".to_owned()))
    }
}

/// True if the bucket has a restore point of this claim from a later time than this cluster's metadata: this cluster
/// was copied from one that went on, and that may still be running.
async fn is_copy(parts: &TierParts, claim: TierOwner) -> Result<bool, TierError> {
    let points = parts.packs().restore_points().await?;
    let is_later = || {
        let own = RestorePointName { generation: claim.generation, offset: parts.metadata.image().index.next_offset };
        points.iter().any(|point| point.generation == own.generation && *point > own)
    };
    if is_later() {
        // This broker's image may just be behind.
        parts.change(TierChange::Abandon(Vec::new())).await?;
    }
    Ok(is_later())
}

/// Fails unless this broker's bucket has the claim of the manifest, and so is the place that the other brokers use.
/// False while the keeper has not claimed it yet.
pub async fn check_place(parts: &TierParts, claim: &TierOwner) -> Result<bool, TierError> {
    let (generation, token) = parts.packs().owner().await?;
    if generation > 0 && token == claim.token {
        return Ok(true);
    }
    // A new claim of the keeper is on its way to the bucket, or to this broker.
    if token == claim.previous || generation > claim.generation {
        return Ok(false);
    }
    Err(TierError::Unavailable(format!(
        "{} lacks this cluster's owner/{:010}: ottla.tier.url must name the same place on every node",
        parts.tier.bucket(),
        claim.generation
    )))
}

fn next_step(
    claim: &TierOwner,
    (generation, token): (i64, KafkaUuid),
    own: Option<KafkaUuid>,
    take_over: i64,
) -> ClaimStep {
    if (generation, token) == (claim.generation, claim.token) {
        if own == Some(token) && claim.other.is_none() { ClaimStep::Keep } else { ClaimStep::Claim }
    } else if generation < claim.generation && token == claim.previous {
        ClaimStep::Create
    } else if generation == take_over {
        ClaimStep::Claim
    } else {
        ClaimStep::Stop
    }
}

fn lost(parts: &TierParts, claimed: i64, found: i64) -> String {
    let place = parts.tier.bucket();
    let cause = match found < claimed {
        true => format!("{place} lacks owner/{claimed:010}: check ottla.tier.url. To use this place from now on"),
        false => format!("another cluster, or a later state of this one, owns {place}. If that is gone for good"),
    };
    format!("nothing is uploaded or deleted, because {cause}, set ottla.tier.take.over={found}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_claim_counts() {
        let claim = TierOwner { generation: 5, token: KafkaUuid(50), previous: KafkaUuid(40), other: None };
        for (found, own, take_over, expected) in [
            ((5, 50), Some(50), -1, ClaimStep::Keep),
            ((5, 50), None, -1, ClaimStep::Claim),
            ((4, 40), None, -1, ClaimStep::Create),
            ((5, 51), Some(50), -1, ClaimStep::Stop),
            ((6, 60), Some(50), 5, ClaimStep::Stop),
            ((6, 60), Some(50), 6, ClaimStep::Claim),
            ((0, 0), Some(50), -1, ClaimStep::Stop),
        ] {
            let step = next_step(&claim, (found.0, KafkaUuid(found.1)), own.map(KafkaUuid), take_over);
            assert_eq!(step, expected, "{found:?}");
        }
        assert_eq!(next_step(&TierOwner::default(), (0, KafkaUuid(0)), None, -1), ClaimStep::Claim);
        assert_eq!(next_step(&TierOwner::default(), (3, KafkaUuid(30)), None, -1), ClaimStep::Stop);
    }
}
