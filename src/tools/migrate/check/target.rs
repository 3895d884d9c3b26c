//! Checks the target against the source for conflicting topics, too few brokers, and ACLs that would not be enforced.

use std::collections::BTreeMap;

use super::report::MigrationCheckReport;
use super::rules::{CLASH, FEWER_REPLICAS, LOST_ENCRYPTION, MIRRORED, NO_AUTHORIZER, UNCHECKED};
use crate::migrate::inventory::TopicInventory;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::counted;
use ottla_client::{ClientError, KafkaClient};
use ottla_security::acl::AclFilter;

/// Topic IDs by name. The ID is 0 if the topic has none.
type TopicIds = BTreeMap<String, u128>;

/// Adds the findings that prevent migrating the source's topics and ACLs to the target.
pub(super) async fn find(
    clients: [&KafkaClient; 2],
    [source, target]: [&TopicInventory; 2],
    report: &mut MigrationCheckReport,
) {
    let ours = report.ok_or_report("topic IDs", topic_ids(clients[0]).await);
    if let Some((mut ours, mut theirs)) =
        ours.zip(report.ok_or_report("topics on the target", topic_ids(clients[1]).await))
    {
        ours.retain(|name, _| source.topic(name).is_some());
        theirs.extend(target.hidden.iter().map(|name| (name.clone(), 0)));
        check_name_conflicts(&ours, &theirs, report);
    }
    if let Err(error) = &target.sizes {
        report.find_at(
            UNCHECKED,
            "whether the target has topics that this user is not authorized to describe",
            error.code(),
        );
    }
    let brokers = target.cluster.brokers.len();
    for topic in source.topics.iter().filter(|topic| topic.replication_factor() > brokers) {
        report.find_at(
            FEWER_REPLICAS,
            format!("replication factor {} will be reduced to {brokers}", topic.replication_factor()),
            &topic.name,
        );
    }
    if let Some(encrypted) = encrypted_topics(clients[0]).await.filter(|names| !names.is_empty())
        && clients[1].keys().await.is_ok_and(|keys| keys.answers.iter().any(|(_, it)| it.root.is_empty()))
    {
        encrypted
            .iter()
            .filter(|name| source.topic(name).is_some())
            .for_each(|name| _ = report.find(LOST_ENCRYPTION, name));
    }
    if let Some(acls) = report.acls.filter(|acls| *acls > 0) {
        match clients[1].describe_acls(&AclFilter::ALL).await {
            Err(error) if error.code() == ErrorCode::SecurityDisabled => {
                report.find(NO_AUTHORIZER, counted(acls, "ACL"));
            }
            other => drop(report.ok_or_report("authorizer on the target", other)),
        }
    }
}

/// The encrypted topics. `None` unless the cluster is Ottla and reports them.
async fn encrypted_topics(client: &KafkaClient) -> Option<Vec<String>> {
    let responses = client.keys().await.ok()?.answers;
    Some(responses.into_iter().flat_map(|(_, keys)| keys.topics).map(|topic| topic.name).collect())
}

async fn topic_ids(client: &KafkaClient) -> Result<TopicIds, ClientError> {
    let topics = client.metadata(None).await?.topics.into_iter();
    Ok(topics.filter_map(|topic| Some((topic.name?.to_string(), topic.topic_id.as_u128()))).collect())
}

/// Pure. Finds name conflicts. A cluster does not allow two topics whose names differ only in `.` and `_`.
fn check_name_conflicts(source: &TopicIds, target: &TopicIds, report: &mut MigrationCheckReport) {
    let taken: BTreeMap<_, _> = target.iter().map(|(name, id)| (name.replace('.', "_"), (name, id))).collect();
    for (name, id) in source {
        match taken.get(&name.replace('.', "_")) {
            None => {}
            Some((theirs, _)) if *theirs != name => report.find_at(CLASH, name, format_args!("collides with {theirs}")),
            Some((_, their_id)) => {
                report.find(if *their_id == id && *id != 0 { MIRRORED } else { CLASH }, name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_clashes_unless_the_id_is_the_same() {
        let ids = |topics: &[(&str, u128)]| topics.iter().map(|(name, id)| (name.to_string(), *id)).collect();
        let source = ids(&[("new", 1), ("same", 2), ("other", 3), ("a.b", 4), ("no-id", 0)]);
        let mut report = MigrationCheckReport::default();
        check_name_conflicts(
            &source,
            &ids(&[("same", 2), ("other", 9), ("a_b", 4), ("no-id", 0), ("own", 1)]),
            &mut report,
        );
        let found = report.findings.iter().map(|it| (it.rule, Vec::from_iter(it.items.keys().map(String::as_str))));
        assert_eq!(found.collect::<Vec<_>>(), [(CLASH, vec!["a.b", "no-id", "other"]), (MIRRORED, vec!["same"])]);
    }
}
