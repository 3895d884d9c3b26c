//! Removes drained nodes from the cluster.
//!
//! Invariants: a voter is removed only while a majority of the remaining voters is reachable. All voters are removed
//! before any broker, so that the next attempt can finish an interrupted removal.

use super::drain::DepartingNodes;
use super::error::BalancingError;
use super::words::named;
use ottla_admin::nodes::QuorumMemberStatus;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_client::{ClientError, Destination, KafkaClient, QuorumDescription};

/// Removes the voters and unregisters the brokers, which must be draining and empty. `tell` receives a message for each
/// completed step.
pub async fn remove_nodes(
    client: &KafkaClient,
    leavers: &DepartingNodes,
    mut tell: impl FnMut(String),
) -> Result<(), BalancingError> {
    for _ in &leavers.voters {
        // A new leader has not heard from every voter yet, so a rejection is retried.
        let chosen =
            client.retry(|| async { next_voter(&leavers.voters, &client.describe_quorum(Destination::Any).await?) });
        if let Some((id, directory)) = chosen.await? {
            client.remove_voter(BrokerId(id), directory).await?;
            tell(format!("Node {id} is no longer a voter"));
        }
    }
    for &id in &leavers.brokers {
        client.unregister_broker(BrokerId(id)).await?;
        tell(format!("Broker {id} was removed and can be shut down"));
    }
    Ok(())
}

/// Chooses which of the `leaving` voters to remove next: unreachable ones first, and the leader last to minimize
/// elections. Pure.
fn next_voter(leaving: &[i32], quorum: &QuorumDescription) -> Result<Option<(i32, KafkaUuid)>, ClientError> {
    let voters = quorum.facts.members.iter().filter(|member| member.is_voter);
    let (going, staying): (Vec<&QuorumMemberStatus>, Vec<_>) = voters.partition(|voter| leaving.contains(&voter.node));
    let Some(next) = going.iter().min_by_key(|voter| (voter.answers, voter.node == quorum.facts.leader)) else {
        return Ok(None);
    };
    let silent = Vec::from_iter(staying.iter().filter(|voter| !voter.answers).map(|voter| voter.node));
    if silent.len() * 2 >= staying.len() {
        let id = next.node;
        let silent = named("voter", &silent);
        let why = format!("Cannot remove voter {id}: the quorum would lose its majority with {silent} unreachable");
        return Err(ClientError::Unavailable { code: ErrorCode::BrokerNotAvailable, why });
    }
    Ok(Some((next.node, quorum.directories.get(&next.node).copied().unwrap_or_default())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_admin::nodes::QuorumDiagnostics;

    /// Of the voters 1 to 5, which 1 leads.
    fn next(leaving: &[i32], silent: &[i32]) -> Result<Option<i32>, String> {
        let voter =
            |node| QuorumMemberStatus { node, is_voter: true, answers: !silent.contains(&node), ..Default::default() };
        let facts =
            QuorumDiagnostics { leader: 1, members: (1..=5).map(voter).collect(), ..QuorumDiagnostics::default() };
        Ok(next_voter(leaving, &QuorumDescription { facts, ..Default::default() })?.map(|(id, _)| id))
    }

    #[test]
    fn voters_go_in_an_order_that_keeps_the_quorum() {
        assert_eq!(next(&[1, 4], &[]), Ok(Some(4)));
        assert_eq!(next(&[1, 4, 5], &[5]), Ok(Some(5)));
        assert_eq!(next(&[4, 5], &[2]), Ok(Some(4)));
        assert_eq!(next(&[9], &[2, 3]), Ok(None));
        let refusal = "Cannot remove voter 5: the quorum would lose its majority with voters 2 and 3 unreachable";
        assert_eq!(next(&[5], &[2, 3]), Err(refusal.into()));
    }
}
