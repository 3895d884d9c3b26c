//! Bucket ownership, which determines the cluster that may write and delete under a prefix. The object
//! `owner/<generation>` holds the token of the cluster that created it.
//!
//! Invariant: a generation is created only if it does not exist, so if two clusters claim the same one, only one
//! succeeds.

use crate::packs::Packs;
use crate::tier_error::TierError;
use ottla_base::ids::KafkaUuid;
use ottla_tier_store::BucketError;

impl Packs {
    /// The highest generation and its token. Both are zero if there is no owner.
    pub async fn owner(&self) -> Result<(i64, KafkaUuid), TierError> {
        let listed = self.bucket().list("owner").await.map_err(|error| TierError::of("owner", error))?;
        let Some(generation) = listed.iter().filter_map(|object| object.name.parse::<i64>().ok()).max() else {
            return Ok((0, KafkaUuid::default()));
        };
        let name = name_of(generation);
        let text = self.bucket().get(&name).await.map_err(|error| TierError::of(&name, error))?;
        // A token that was truncated or corrupted in transit must not be mistaken for another cluster's token.
        let token = str::from_utf8(&text).ok().and_then(|text| u128::from_str_radix(text.get(..32)?, 16).ok());
        let token = token.map(KafkaUuid).filter(|token| text_of(generation, *token).as_bytes() == text);
        Ok((generation, token.ok_or_else(|| TierError::Unreadable(format!("{name} is damaged")))?))
    }

    /// Tries to create a generation. Call [`Packs::owner`] afterwards to find out who owns it.
    pub async fn claim(&self, generation: i64, token: KafkaUuid) -> Result<(), TierError> {
        let name = name_of(generation);
        match self.bucket().create(&name, text_of(generation, token).into()).await {
            Ok(()) | Err(BucketError::Exists) => Ok(()),
            Err(error) => Err(TierError::of(&name, error)),
        }
    }
}

fn name_of(generation: i64) -> String {
    format!("owner/{generation:010}")
}

fn text_of(generation: i64, token: KafkaUuid) -> String {
    let token = format!("{:032x}", { token.0 });
    format!("{token} {:08x}\n", crc32c::crc32c_append(generation as u32, token.as_bytes()))
}
