//! Which cluster may write and delete below a prefix: `owner/<generation>` holds the token of the one that created it.
//!
//! Invariant: a generation is created only if it does not exist, so of two clusters that claim it, one loses.

use crate::packs::Packs;
use crate::tier_error::TierError;
use ottla_base::ids::KafkaUuid;
use ottla_tier_store::BucketError;

impl Packs {
    /// The highest generation and its token; 0 and zero if there is none.
    pub async fn owner(&self) -> Result<(i64, KafkaUuid), TierError> {
        let listed = self.bucket().list("owner").await.map_err(|error| TierError::of("owner", error))?;
        let Some(generation) = listed.iter().filter_map(|object| object.name.parse::<i64>().ok()).max() else {
            return Ok((0, KafkaUuid::default()));
        };
        let name = name_of(generation);
        let text = self.bucket().get(&name).await.map_err(|error| TierError::of(&name, error))?;
        // A token that was cut short or changed on its way must not pass for that of another cluster.
        let token = str::from_utf8(&text).ok().and_then(|text| u128::from_str_radix(text.get(..32)?, 16).ok());
        let token = token.map(KafkaUuid).filter(|token| text_of(generation, *token).as_bytes() == text);
        Ok((generation, token.ok_or_else(|| TierError::Unreadable(format!("{name} is damaged")))?))
    }

    /// Tries to create a generation. [`Packs::owner`] then says whose it is.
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
