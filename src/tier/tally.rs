//! Counts what rewrites have done for the open orders, for their receipts.

use std::collections::BTreeMap;

use crate::search::PackSearch;
use crate::tier_parts::TierParts;
use ottla_metadata::ManifestChange;
use ottla_records::RemovedRecords;

/// The removed records and the rewritten packs, by order.
#[derive(Default)]
pub struct OrderTally(BTreeMap<u32, (u64, u64)>);

impl OrderTally {
    pub fn add_records(&mut self, removed: &RemovedRecords) {
        removed.iter().for_each(|(order, count)| self.0.entry(*order).or_default().0 += count);
    }

    /// Counts a pack with a match, which was clean up to `order` and has the topics in `topics`.
    pub fn add_pack(&mut self, search: &PackSearch, order: u32, topics: u64) {
        search.orders_for(order, topics).for_each(|order| self.0.entry(order).or_default().1 += 1);
    }

    /// Gives the counts to the controller. If that fails, they count only if this broker reports the order.
    pub async fn submit(self, parts: &TierParts) {
        let counts: Vec<_> = self.0.iter().map(|(order, (records, packs))| (*order, *records, *packs)).collect();
        if !counts.is_empty() && parts.change_manifest(ManifestChange::Tally(counts)).await.is_err() {
            let untallied = &mut parts.findings.lock().untallied;
            for (order, (records, packs)) in self.0 {
                let sum = untallied.entry(order).or_default();
                *sum = (sum.0 + records, sum.1 + packs);
            }
        }
    }
}
