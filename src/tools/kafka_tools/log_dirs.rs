//! `kafka-log-dirs --describe`: the replicas in the log directories of brokers, as one line of JSON.

use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde_json::Value;

use crate::error::ToolError;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_client::{Destination, KafkaClient, Refusal};

/// The JSON that describes the log directories of `brokers`. If `topics` is empty, it lists the replicas of all topics.
pub async fn describe_log_dirs(client: &KafkaClient, brokers: &[i32], topics: &[&str]) -> Result<String, ToolError> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut described = Vec::new();
    for &broker in brokers {
        let directories = client.call(Destination::Node(BrokerId(broker)), 1..=4, &request, |response| {
            // Before version 3, a broker denies the request by listing no directory.
            let is_denied = response.error_code == 0 && response.results.is_empty();
            let code = if is_denied { ErrorCode::ClusterAuthorizationFailed.code() } else { response.error_code };
            Refusal::check(code, format_args!("the log directories of broker {broker}")).map(|()| response.results)
        });
        let directories: Vec<String> = directories.await?.iter().map(|it| directory_json(it, topics)).collect();
        described.push(format!(r#"{{"broker":{broker},"logDirs":[{}]}}"#, directories.join(",")));
    }
    Ok(format!(r#"{{"brokers":[{}],"version":1}}"#, described.join(",")))
}

/// Scripts search this text with `grep`, so the fields are in the order in which Kafka's tool prints them.
fn directory_json(directory: &DescribeLogDirsResult, topics: &[&str]) -> String {
    let mut replicas = Vec::new();
    for topic in directory.topics.iter().filter(|topic| topics.is_empty() || topics.contains(&topic.name.as_str())) {
        for replica in &topic.partitions {
            let name = Value::from(format!("{}-{}", topic.name.as_str(), replica.partition_index));
            let size = replica.partition_size;
            let lag = replica.offset_lag;
            let is_future = replica.is_future_key;
            replicas.push(format!(r#"{{"partition":{name},"size":{size},"offsetLag":{lag},"isFuture":{is_future}}}"#));
        }
    }
    replicas.sort();
    let error = match ErrorCode::from_code(directory.error_code) {
        _ if directory.error_code == 0 => "null",
        ErrorCode::KafkaStorageError => r#""org.apache.kafka.common.errors.KafkaStorageException""#,
        _ => r#""org.apache.kafka.common.errors.UnknownServerException""#,
    };
    let path = Value::from(directory.log_dir.as_str());
    format!(r#"{{"partitions":[{}],"error":{error},"logDir":{path}}}"#, replicas.join(","))
}
