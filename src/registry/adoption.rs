//! Adoption: adds the schemas from a newer copy of the registry's topic, after the cluster was restored to an earlier
//! point in time.
//!
//! Invariants: a schema keeps its ID. Nothing is deleted or replaced, because the restore may be meant to undo such a
//! change. An interrupted adoption can be repeated.

use std::sync::Arc;

use bytes::Bytes;

use crate::call::RegistryDecision;
use crate::changes::max_id_record;
use crate::content::SchemaVersion;
use crate::record::{RawRecord, RegistryKey, RegistryValue};
use crate::registry::SchemaRegistry;
use crate::state::{IdGap, RegistryState, Stored};
use crate::subject::{beside, context_of};
use ottla_base::env::BoxFuture;
use ottla_records::BatchHeader;
use ottla_web::WebError;

/// Versions are added to a write while it stays below this size. The whole write must fit into one batch.
const WRITE_BYTES: usize = 256 << 10;

impl SchemaRegistry {
    /// Adds the versions in `batches` that this registry lacks, and returns how many there were.
    pub fn adopt(&self, batches: Vec<Bytes>) -> BoxFuture<'static, Result<usize, String>> {
        let registry = self.clone();
        Box::pin(async move { registry.adopt_batches(batches).await.map_err(|error| error.message) })
    }

    async fn adopt_batches(&self, batches: Vec<Bytes>) -> Result<usize, WebError> {
        let follower = Arc::clone(&self.0.follower);
        if follower.is_mirror() {
            // The mirror copies them from its source again.
            return Ok(0);
        }
        let mut state = RegistryState::new(self.caught_up().await?.settings.clone());
        let replay = move || {
            for batch in &batches {
                let Some(header) = BatchHeader::parse(batch).ok().filter(|it| !it.is_control()) else { continue };
                // After an earlier restore, two histories use the same offsets.
                state.end = header.base_offset;
                follower.replay(&mut state, &header, batch);
            }
            let mut by_id = Vec::from_iter(state.with_prefix("").cloned());
            by_id.sort_by_key(|one| one.id);
            Arc::new(NewerCopy { state, by_id })
        };
        let copy = self.0.follower.parts.env.blocking(replay).await;
        let for_ids = Arc::clone(&copy);
        self.write_adopted(move |state, _| Ok(for_ids.skip_ids(state))).await?;
        let mut position = 0;
        let mut versions = 0;
        while position < copy.by_id.len() {
            let copy = Arc::clone(&copy);
            let (next, added) = self.write_adopted(move |state, _| Ok(copy.next_write(state, position))).await?;
            position = next;
            versions += added;
        }
        Ok(versions)
    }
}

struct NewerCopy {
    state: RegistryState,
    /// The copy's versions, sorted by ID. A referenced version precedes those that reference it.
    by_id: Vec<Stored>,
}

impl NewerCopy {
    /// Skips the IDs that were assigned after the copy was made. An adopted ID would otherwise be mistaken for the end
    /// of that gap.
    fn skip_ids(&self, state: &RegistryState) -> RegistryDecision<()> {
        let gap = state.id_gap.map_or(0, IdGap::size);
        let higher = self.state.max_ids().filter(|(context, id)| *id > state.max_id(context));
        let records = higher.map(|(context, id)| max_id_record(context, id.saturating_add(gap))).collect();
        RegistryDecision { response: (), records }
    }

    /// Builds a write of the next versions, starting at `position`, that `state` lacks. Returns the next position and
    /// the number of versions.
    fn next_write(&self, state: &RegistryState, mut position: usize) -> RegistryDecision<(usize, usize)> {
        let mut records: Vec<RawRecord> = Vec::new();
        let mut bytes = 0;
        while let Some(one) = self.by_id.get(position) {
            let is_id_taken = || {
                let holder = state.with_id(context_of(&one.subject), one.id).next();
                holder.is_some_and(|holder| holder.content.schema != one.content.schema)
            };
            if state.with_id_in(&one.subject, one.id).is_some() || is_id_taken() {
                position += 1;
                continue;
            }
            let adopted = self.renumbered(state, one);
            let version = adopted.version;
            let record = RegistryKey::Schema(one.subject.to_string(), version).with(&RegistryValue::Schema(adopted));
            bytes += record.value.as_ref().map_or(0, Bytes::len);
            if bytes > WRITE_BYTES && !records.is_empty() {
                break;
            }
            records.push(record);
            position += 1;
            // The next decision must see the new version number.
            if version != one.version {
                break;
            }
        }
        RegistryDecision { response: (position, records.len()), records }
    }

    /// Renumbers a version whose number is already in use. If a subject was deleted and registered again, its later
    /// schemas are numbered after the versions of both histories.
    fn renumbered(&self, state: &RegistryState, one: &SchemaVersion) -> SchemaVersion {
        let mut adopted = one.clone();
        if state.version(&one.subject, one.version, true).is_some() {
            let last = [state, &self.state].map(|it| it.versions(&one.subject).next_back().map_or(0, |it| it.version));
            adopted.version = last[0].max(last[1]).saturating_add(1);
        }
        for (index, reference) in one.content.references.iter().enumerate() {
            let subject = beside(&one.subject, &reference.subject);
            let meant = self.state.version(&subject, reference.version, true);
            if let Some(own) = meant.and_then(|meant| state.with_id_in(&subject, meant.id)) {
                Arc::make_mut(&mut adopted.content).references[index].version = own.version;
            }
        }
        adopted
    }
}
