//! Counts the records and packs that rewrites have handled for each open job, for the jobs' receipts.

use std::collections::BTreeMap;

use crate::search::PackSearch;
use crate::tier_parts::TierContext;
use ottla_metadata::ManifestChange;
use ottla_records::RemovedRecords;

/// The removed records and the rewritten packs, by job.
#[derive(Default)]
pub struct TierJobCounts(BTreeMap<u32, (u64, u64)>);

impl TierJobCounts {
    pub fn add_records(&mut self, removed: &RemovedRecords) {
        removed.iter().for_each(|(job, count)| self.0.entry(*job).or_default().0 += count);
    }

    /// Counts a pack with a match, which was clean up to `job` and holds the topics in `topics`.
    pub fn add_pack(&mut self, search: &PackSearch, job: u32, topics: u64) {
        search.jobs_for(job, topics).for_each(|job| self.0.entry(job).or_default().1 += 1);
    }

    /// Submits the counts to the controller. If that fails, they are included only if this broker later reports the
    /// job.
    pub async fn submit(self, parts: &TierContext) {
        let counts: Vec<_> = self.0.iter().map(|(job, (records, packs))| (*job, *records, *packs)).collect();
        if !counts.is_empty() && parts.change_manifest(ManifestChange::Tally(counts)).await.is_err() {
            let unreported_counts = &mut parts.findings.lock().unreported_counts;
            for (job, (records, packs)) in self.0 {
                let sum = unreported_counts.entry(job).or_default();
                *sum = (sum.0 + records, sum.1 + packs);
            }
        }
    }
}
