//! Errors from changing a group, with messages that say what to do. Pure.

use std::fmt;

use ottla_base::error::ErrorCode;
use ottla_base::phrases::counted;
use ottla_client::{ClientError, PartitionCodes, PartitionName};

/// The maximum number of partitions listed in a message.
const NAMED_MAX: usize = 5;

/// Why resetting a group's offsets or deleting the group failed.
#[derive(Debug)]
pub enum GroupChangeError {
    NoSuchGroup,
    /// The group still has members. `state` is Kafka's name for the group's state.
    HasMembers {
        state: String,
        members: usize,
    },
    /// No topic was specified, and the group has no offsets.
    NoOffsets,
    /// The group to copy offsets from has none in the selected partitions.
    NothingToFollow(String),
    NoSuchTopic(String),
    NoSuchPartitions(Vec<PartitionName>),
    NoLeader(Vec<PartitionName>),
    /// A shift requires a committed offset to start from.
    NothingToShift(PartitionName),
    /// The group's committed offset has changed since the reset was planned.
    Moved(PartitionName),
    /// The coordinator rejected the change for these partitions, and applied it to `done` others.
    Refused {
        done: usize,
        refused: PartitionCodes,
    },
    Client(ClientError),
}

impl GroupChangeError {
    /// Returns an error if the change failed for any partition.
    pub(super) fn check(codes: PartitionCodes) -> Result<(), GroupChangeError> {
        let all = codes.len();
        let refused: PartitionCodes = codes.into_iter().filter(|(_, code)| code.is_error()).collect();
        if refused.is_empty() { Ok(()) } else { Err(GroupChangeError::Refused { done: all - refused.len(), refused }) }
    }
}

impl From<ClientError> for GroupChangeError {
    fn from(error: ClientError) -> GroupChangeError {
        GroupChangeError::Client(error)
    }
}

impl From<GroupChangeError> for String {
    fn from(error: GroupChangeError) -> String {
        error.to_string()
    }
}

impl fmt::Display for GroupChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchGroup => write!(f, "The group does not exist"),
            Self::HasMembers { members, .. } => write!(
                f,
                "The group has {}. Stop its consumers, then try again when the group's state is Empty",
                counted(*members, "member")
            ),
            Self::NoOffsets => write!(f, "The group does not exist or has no committed offsets. Specify a topic"),
            Self::NothingToFollow(other) => write!(f, "Group {other} has no committed offsets to copy"),
            Self::NoSuchTopic(topic) => write!(f, "Topic {topic} does not exist"),
            Self::NoSuchPartitions(names) => write!(f, "Partition not found: {}", named(names.iter())),
            Self::NoLeader(names) => write!(f, "No leader is available for {}. Try again later", named(names.iter())),
            Self::NothingToShift(name) => write!(f, "The group has no committed offset to shift in {name}"),
            Self::Moved(name) => {
                write!(f, "The group's offset in {name} has changed since the preview, so nothing was reset")
            }
            Self::Refused { done, refused } => {
                let code = refused.values().next().copied().unwrap_or(ErrorCode::UnknownServerError);
                write!(
                    f,
                    "The coordinator rejected the change for {}: {code}{}. ",
                    named(refused.keys()),
                    advice(code)
                )?;
                match done {
                    0 => write!(f, "Nothing was changed"),
                    _ => write!(f, "The offsets of {} were changed", counted(*done, "other partition")),
                }
            }
            Self::Client(error) => f.write_str(&String::from(error.clone())),
        }
    }
}

fn named<'a>(names: impl ExactSizeIterator<Item = &'a PartitionName>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let first = names.take(NAMED_MAX).map(PartitionName::to_string).collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{first} and {more} more") } else { first }
}

fn advice(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress => {
            " (a member has joined the group; stop that member first)"
        }
        ErrorCode::GroupSubscribedToTopic => " (a member is subscribed to the topic; stop that member first)",
        ErrorCode::GroupAuthorizationFailed => " (requires Read on the group)",
        ErrorCode::TopicAuthorizationFailed => " (requires Read on the topic)",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_was_made_in_part_says_so() {
        let code = |index| if index < 2 { ErrorCode::None } else { ErrorCode::TopicAuthorizationFailed };
        let codes = |count| (0..count).map(|index| (PartitionName::new("t", index), code(index))).collect();
        assert!(GroupChangeError::check(codes(2)).is_ok());
        assert_eq!(
            GroupChangeError::check(codes(9)).unwrap_err().to_string(),
            "The coordinator rejected the change for t-2, t-3, t-4, t-5, t-6 and 2 more: TOPIC_AUTHORIZATION_FAILED \
             (requires Read on the topic). The offsets of 2 other partitions were changed"
        );
    }
}
