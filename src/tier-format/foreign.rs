//! Lists of *foreign* packs, stored as `foreign/<generation>`: packs that one history of the cluster found in its
//! bucket but does not know.
//!
//! They were uploaded by another history of the cluster; for example, they may hold the records written after the point
//! to which the cluster was restored. Their offsets have since been assigned to other records, so an adoption must not
//! mistake them for later uploads.

use std::collections::BTreeSet;

use crate::packs::{Packs, id_of};
use crate::rereading::read_confirmed;
use crate::tier_error::TierError;
use ottla_image::tier::PackId;

const FOLDER: &str = "foreign";

impl Packs {
    /// Replaces the list of foreign packs for the history that began with `generation`.
    pub async fn put_foreign(&self, generation: i64, packs: impl Iterator<Item = PackId>) -> Result<(), TierError> {
        let name = name_of(generation);
        let text = packs.map(|id| format!("{:032x}\n", { id.0 })).collect::<String>();
        self.bucket().put(&name, vec![text.into()]).await.map_err(|error| TierError::of(&name, error))
    }

    /// The foreign packs of the history that began with `generation`, or else of the latest earlier history that has a
    /// list.
    pub async fn foreign(&self, generation: i64) -> Result<BTreeSet<PackId>, TierError> {
        let listed = self.bucket().list(FOLDER).await.map_err(|error| TierError::of(FOLDER, error))?;
        let generations = listed.iter().filter_map(|object| object.name.parse::<i64>().ok());
        let Some(name) = generations.filter(|it| *it <= generation).max().map(name_of) else {
            return Ok(BTreeSet::new());
        };
        let text = read_confirmed(&name, || self.bucket().get(&name)).await?;
        let packs = String::from_utf8_lossy(&text).lines().map(id_of).collect::<Option<_>>();
        packs.ok_or_else(|| {
            TierError::Unreadable(format!("{name} is damaged: each line must be the name of an object under packs/"))
        })
    }
}

fn name_of(generation: i64) -> String {
    format!("{FOLDER}/{generation:010}")
}
