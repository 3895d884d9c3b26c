//! The producers that were active before the cluster was restored from backups. Pure.
//!
//! Each node's backup is from a different point in time, so a coordinator and a partition may disagree about such a
//! producer's epoch and open transaction. Its ID is therefore never used for a transaction again, and any transaction
//! that it left open is aborted. The ID boundary is a setting stored next to the [`crate::history`], which every
//! release keeps.

use crate::ClusterImage;
use crate::history::RESOURCE;
use crate::record::MetadataRecord;
use crate::settings::ResourceKind;
use ottla_base::ids::ProducerId;

const KEY: &str = "restored.producers.below";

/// Returns `image` with all producer IDs allocated so far marked as restored.
pub fn with_restored_producers(image: &ClusterImage) -> ClusterImage {
    let value = Some(image.producer_ids.to_string());
    let record = MetadataRecord::Config { kind: ResourceKind::Broker, name: RESOURCE.into(), key: KEY.into(), value };
    ClusterImage { index: image.index, ..image.replay(&[record]) }
}

/// True if the producer got its ID before the latest restore.
pub fn is_restored_producer(image: &ClusterImage, producer: ProducerId) -> bool {
    let settings = image.settings.of(ResourceKind::Broker, RESOURCE);
    settings.get(KEY).and_then(|below| below.parse().ok()).is_some_and(|below| (0..below).contains(&producer))
}
