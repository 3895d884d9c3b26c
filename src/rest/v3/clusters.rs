//! The cluster and its brokers.

use super::call::{CallOutcome, ClusterCall, refused};
use super::resources::{ResourceJson, ResourceList};
use ottla_base::ids::BrokerId;
use ottla_client::BrokerDescription;
use ottla_web::WebError;

const CLUSTER: &str = "KafkaCluster";
const BROKER: &str = "KafkaBroker";

pub(super) async fn list(call: ClusterCall) -> CallOutcome {
    let url = format!("{}/v3/clusters", call.request.base_url());
    Ok(ResourceList::new(CLUSTER, &url).into_response([cluster(&call).await?]))
}

pub(super) async fn describe(call: ClusterCall) -> CallOutcome {
    Ok(cluster(&call).await?.into_response())
}

pub(super) async fn list_brokers(call: ClusterCall) -> CallOutcome {
    let brokers = call.client.describe_cluster().await.map_err(refused)?.brokers;
    Ok(ResourceList::new(BROKER, &call.cluster.below("brokers"))
        .into_response(brokers.iter().map(|it| broker(&call, it))))
}

pub(super) async fn describe_broker(call: ClusterCall) -> CallOutcome {
    Ok(broker(&call, &live_broker(&call).await?).into_response())
}

/// The broker in the path. A broker that is down cannot be distinguished from one that never existed.
pub(super) async fn live_broker(call: &ClusterCall) -> Result<BrokerDescription, WebError> {
    let id = BrokerId(call.number("broker")?);
    let brokers = call.client.describe_cluster().await.map_err(refused)?.brokers;
    let found = brokers.into_iter().find(|broker| broker.id == id);
    found.ok_or_else(|| WebError::new(404, format!("Broker {id} cannot be found.")))
}

async fn cluster(call: &ClusterCall) -> Result<ResourceJson, WebError> {
    let link = &call.cluster;
    let controller = call.client.describe_cluster().await.map_err(refused)?.controller;
    Ok(call
        .resource(CLUSTER, link)
        .link("controller", controller.map(|id| link.broker(id).url))
        .link("acls", link.below("acls"))
        .link("brokers", link.below("brokers"))
        .link("broker_configs", link.below("broker-configs"))
        .link("consumer_groups", link.below("consumer-groups"))
        .link("topics", link.below("topics"))
        .link("partition_reassignments", link.below("topics/-/partitions/-/reassignment")))
}

fn broker(call: &ClusterCall, broker: &BrokerDescription) -> ResourceJson {
    let link = call.cluster.broker(broker.id);
    call.resource(BROKER, &link)
        .with("broker_id", broker.id.0)
        .with("host", &broker.host)
        .with("port", broker.port)
        .with("rack", &broker.rack)
        .link("configs", link.below("configs"))
        .link("partition_replicas", link.below("partition-replicas"))
}
