//! Groups without members. Only such a group can be deleted or have its offsets reset.

use std::collections::BTreeMap;

use super::failure::GroupChangeError;
use ottla_base::error::ErrorCode;
use ottla_base::ids::Offset;
use ottla_client::{GroupListing, GroupMembership, KafkaClient, ListedGroupType, PartitionName};

/// A group that had no members when it was looked up.
pub struct IdleGroup {
    /// `None` if there is no such group.
    pub family: Option<ListedGroupType>,
    /// The group's offsets in the topics that the client may describe.
    pub offsets: BTreeMap<PartitionName, Offset>,
}

impl IdleGroup {
    /// Looks up a group, and rejects it if it has members.
    pub async fn find(client: &KafkaClient, id: &str) -> Result<IdleGroup, GroupChangeError> {
        let Some(GroupMembership { listing, state, members, .. }) = client.describe_any_group(id).await? else {
            return Ok(IdleGroup { family: None, offsets: BTreeMap::new() });
        };
        if !members.is_empty() {
            return Err(GroupChangeError::HasMembers { state, members: members.len() });
        }
        let offsets = client.offsets_of_group(&listing).await?.into_iter().map(|(name, kept)| (name, kept.offset));
        Ok(IdleGroup { family: Some(listing.family), offsets: offsets.collect() })
    }
}

/// Deletes a group of any type with its offsets.
pub async fn delete_group(client: &KafkaClient, id: &str) -> Result<(), GroupChangeError> {
    let Err(error) = client.delete_group(id).await else { return Ok(()) };
    Err(match error.code() {
        ErrorCode::GroupIdNotFound => GroupChangeError::NoSuchGroup,
        ErrorCode::NonEmptyGroup => IdleGroup::find(client, id).await.err().unwrap_or(error.into()),
        _ => error.into(),
    })
}

/// Deletes a group's offsets. Its members, if any, must not be consuming these topics. A share group must have no
/// members, and loses the offsets of all partitions of these topics.
pub async fn delete_offsets(
    client: &KafkaClient,
    group: &GroupListing,
    names: &[PartitionName],
) -> Result<(), GroupChangeError> {
    let deleted = match group.family {
        ListedGroupType::Share => client.delete_share_offsets(&group.id, names).await,
        _ => client.delete_offsets(&group.id, names).await,
    };
    match deleted {
        Err(error) if error.code() == ErrorCode::NonEmptyGroup => {
            Err(IdleGroup::find(client, &group.id).await.err().unwrap_or(error.into()))
        }
        deleted => GroupChangeError::check(deleted?),
    }
}
