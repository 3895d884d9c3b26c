//! Sends what a leader proposed to the controller once more and late: a request may be under way for long, while the
//! leader has given up waiting, asked again, and gone on.

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{AlterPartitionRequest, BrokerId};
use rand::Rng;

use crate::client::{Client, TIMEOUT};
use crate::cluster::checker::Proposal;
use crate::cluster::plan::NODES;
use crate::connection::Connection;
use crate::requests::{code, version};
use crate::run_state::note;

/// Where controllers listen.
const PORT: u16 = 9093;

/// Runs until the load is over.
pub async fn run(mut client: Client) {
    while client.run.is_loading() {
        client.rest(1_500).await;
        let is_active =
            |node: &usize| client.cluster.nodes[*node].services().is_some_and(|services| services.metadata.is_active());
        let Some(node) = (0..client.cluster.nodes.len()).find(is_active) else { continue };
        let outdated = client.cluster.checker.borrow().outdated_proposals();
        if outdated.is_empty() {
            continue;
        }
        let proposal = &outdated[client.rng.random_range(0..outdated.len())];
        let mut controller = Connection::new(&client.name, &client.run, (NODES[node], PORT));
        let Some(response) = controller.ask(version::ALTER_PARTITION, request(proposal), TIMEOUT).await else {
            continue;
        };
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let code = partition.map_or(response.error_code, |partition| partition.error_code);
        note!(client, "{proposal:?} is late: {code}");
        if code == code::NONE {
            client.judge(Err(format!("an outdated proposal was accepted: {proposal:?}")));
        }
    }
}

fn request(proposal: &Proposal) -> AlterPartitionRequest {
    let Proposal { sender: (sender, epoch), partition, asked: requested } = proposal;
    let member = |(id, epoch): &(ottla::ids::BrokerId, i64)| {
        BrokerState::default().with_broker_id(BrokerId(id.0)).with_broker_epoch(*epoch)
    };
    let data = PartitionData::default()
        .with_partition_index(partition.partition)
        .with_leader_epoch(requested.leader_epoch)
        .with_new_isr_with_epochs(requested.isr.iter().map(member).collect())
        .with_partition_epoch(requested.partition_epoch);
    let topic = TopicData::default().with_topic_id(partition.topic.into()).with_partitions(vec![data]);
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(sender.0))
        .with_broker_epoch(*epoch)
        .with_topics(vec![topic])
}
