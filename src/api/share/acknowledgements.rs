//! Acknowledgements from share group members, in ShareFetch and ShareAcknowledge requests.

use std::sync::Arc;

use futures_util::future::join_all;

use crate::authorizer::Permissions;
use crate::context::Context;
use ottla_base::env::BoxFuture;
use ottla_base::error::{ApiError, ErrorCode};
use ottla_base::ids::{Offset, TopicIdPartition};
use ottla_broker::share::ShareMemberId;
use ottla_metadata::ClusterImage;
use ottla_partitions::share::{AcknowledgeType, Acknowledgement};

/// The outcome for each partition.
pub type AcknowledgedPartitions = Vec<(TopicIdPartition, Result<(), ErrorCode>)>;

/// The acknowledgement of consecutive records, with one type for all of them or one for each.
#[derive(Clone, Debug)]
pub struct AcknowledgementBatch {
    pub first: Offset,
    pub last: Offset,
    pub types: Vec<i8>,
}

impl Context {
    /// Validates and returns the share group member that sent a request. The errors match Kafka's.
    pub fn share_member(&self, group: Option<&str>, member: Option<&str>) -> Result<ShareMemberId, ApiError> {
        if self.services.metadata.image().features.share_version() == 0 {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        let invalid =
            |what: &str| ApiError::new(ErrorCode::InvalidRequest, format!("Invalid {what} id in the request."));
        let group = group.ok_or_else(|| invalid("group"))?;
        self.access().map_or(Ok(()), |access| access.group(group))?;
        let member = member.filter(|member| !member.is_empty()).ok_or_else(|| invalid("member"))?;
        Ok(ShareMemberId { group: Arc::from(group), id: Arc::from(member) })
    }

    /// Applies a member's acknowledgements. All of them are applied when this returns, and the future resolves once
    /// they are persisted. `is_renewal` allows locks to be renewed.
    pub fn acknowledge_records(
        &self,
        member: &ShareMemberId,
        acknowledgements: Vec<(TopicIdPartition, Vec<AcknowledgementBatch>)>,
        is_renewal: bool,
    ) -> BoxFuture<'static, AcknowledgedPartitions> {
        let image = self.services.metadata.image();
        let permissions = self.rights();
        let written = acknowledgements.into_iter().map(|(id, batches)| {
            let acknowledgements = check_partition(&image, &permissions, id).and_then(|()| read(&batches, is_renewal));
            let written = acknowledgements
                .and_then(|acknowledgements| self.services.share_groups.acknowledge(member, id, &acknowledgements));
            async move {
                match written {
                    Ok(written) => (id, written.await),
                    Err(code) => (id, Err(code)),
                }
            }
        });
        Box::pin(join_all(written.collect::<Vec<_>>()))
    }
}

/// Rejects a partition that is unknown, or whose topic the member may not read.
pub fn check_partition(image: &ClusterImage, permissions: &Permissions, id: TopicIdPartition) -> Result<(), ErrorCode> {
    let topic = image.topics.by_id(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
    permissions.authorize_found_topic(&topic.name)?;
    topic.partition(id.partition).map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Validates and parses the acknowledgements for one partition.
fn read(batches: &[AcknowledgementBatch], is_renewal: bool) -> Result<Vec<Acknowledgement>, ErrorCode> {
    let mut read: Vec<Acknowledgement> = Vec::new();
    let mut next: Offset = 0;
    for AcknowledgementBatch { first, last, types } in batches {
        let count = last.checked_sub(*first).and_then(|length| usize::try_from(length).ok()).map(|length| length + 1);
        let is_sound = *first >= next && *last < Offset::MAX && (types.len() == 1 || Some(types.len()) == count);
        if !is_sound || count.is_none() {
            return Err(ErrorCode::InvalidRequest);
        }
        next = last + 1;
        let says = |code: &i8| {
            let says = AcknowledgeType::from_code(*code);
            says.filter(|says| is_renewal || *says != AcknowledgeType::Renew).ok_or(ErrorCode::InvalidRequest)
        };
        if let [code] = &types[..] {
            read.push(Acknowledgement { first: *first, last: *last, says: says(code)? });
            continue;
        }
        for (offset, code) in (*first..).zip(types) {
            let says = says(code)?;
            match read.last_mut().filter(|before| before.last + 1 == offset && before.says == says) {
                Some(before) => before.last = offset,
                None => read.push(Acknowledgement { first: offset, last: offset, says }),
            }
        }
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(batches: &[(Offset, Offset, &[i8])], expected: Option<&[(Offset, Offset, AcknowledgeType)]>) {
        let batches: Vec<_> = batches
            .iter()
            .map(|(first, last, types)| AcknowledgementBatch { first: *first, last: *last, types: types.to_vec() })
            .collect();
        let found = read(&batches, false).ok();
        let found = found.map(|acknowledgements| {
            acknowledgements.iter().map(|one| (one.first, one.last, one.says)).collect::<Vec<_>>()
        });
        assert_eq!(found.as_deref(), expected, "{batches:?}");
    }

    #[test]
    fn acknowledgements_are_read_and_checked() {
        use AcknowledgeType::{Accept, Gap, Reject};
        check(&[], Some(&[]));
        check(&[(0, 9, &[1]), (10, 12, &[1, 1, 3])], Some(&[(0, 11, Accept), (12, 12, Reject)]));
        check(&[(5, 5, &[0])], Some(&[(5, 5, Gap)]));
        check(&[(5, 4, &[1])], None);
        check(&[(0, 9, &[])], None);
        check(&[(0, 9, &[1, 1])], None);
        check(&[(0, 0, &[5])], None);
        check(&[(0, 0, &[4])], None);
        check(&[(0, 0, &[-1])], None);
        check(&[(-1, 0, &[1])], None);
        check(&[(0, Offset::MAX, &[1])], None);
        check(&[(0, 5, &[1]), (5, 6, &[1])], None);
        let renewal = [AcknowledgementBatch { first: 0, last: 0, types: vec![4] }];
        assert!(read(&renewal, true).is_ok());
    }
}
