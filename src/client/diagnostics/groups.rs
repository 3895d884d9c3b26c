//! Queries group coordinators for the lag and the rebalances of groups.

use std::ops::Range;

use serde::Serialize;

use super::asking::encode_request;
use crate::client::KafkaClient;
use crate::error::ClientError;
use crate::routes::{CoordinatorType, Destination};
use ottla_admin::group_pages::{GroupCounts, GroupPage, GroupPageRequest};
use ottla_admin::groups::{GroupDetails, GroupOverview, InspectGroup, LagHistoryRequest, ListGroupOverviews};
use ottla_admin::{BrokerResponses, UnresponsiveNode};
use ottla_base::ids::BrokerId;

/// The most rows that are requested from one broker at a time.
const ROWS_PER_REQUEST: usize = 20_000;
const LOADING: &str = "the coordinator is still loading some groups";

/// The groups of a cluster.
#[derive(Clone, Default, Debug, Serialize)]
pub struct GroupOverviews {
    /// Sorted by group ID.
    pub groups: Vec<GroupOverview>,
    /// The brokers whose groups are missing, entirely or in part.
    pub silent: Vec<UnresponsiveNode>,
}

impl KafkaClient {
    /// Returns every group that the client may describe. With a `topic`, returns only the groups that read it, with
    /// their lag in that topic alone.
    pub async fn group_overviews(&self, topic: Option<&str>) -> Result<GroupOverviews, ClientError> {
        let request = GroupPageRequest { topic: topic.map(str::to_owned), ..GroupPageRequest::default() };
        Ok(group_rows(self, request, 0..usize::MAX).await?.0)
    }

    /// The lag of a group in each partition, and its last rebalances; `None` if there is no such group.
    pub async fn group_facts(&self, group: &str) -> Result<Option<GroupDetails>, ClientError> {
        let coordinator = Destination::Coordinator(CoordinatorType::Group, group);
        let response = self.ask(coordinator, &InspectGroup { group: group.to_owned() }).await;
        response.map_err(|error| error.about(format_args!("group {group}")))
    }
}

/// Returns a group's lag over the last hour, as pairs of timestamp and lag in offsets, oldest first.
pub async fn lag_history(client: &KafkaClient, group: &str) -> Result<Vec<(i64, i64)>, ClientError> {
    let coordinator = Destination::Coordinator(CoordinatorType::Group, group);
    client.ask(coordinator, &LagHistoryRequest { group: group.to_owned() }).await
}

/// Returns the range `rows` of the list that `request` selects and sorts. The brokers send no rows beyond the range,
/// and send earlier rows in pages.
pub async fn group_rows(
    client: &KafkaClient,
    mut request: GroupPageRequest,
    rows: Range<usize>,
) -> Result<(GroupOverviews, GroupCounts), ClientError> {
    let mut found = GroupOverviews::default();
    let mut passed = 0;
    loop {
        request.limit = ROWS_PER_REQUEST.min(rows.end - passed);
        let BrokerResponses { answers: responses, silent } =
            client.gather(|node| fetch_page(client, node, &request)).await?;
        let loading = responses.iter().filter(|(_, page)| page.is_loading);
        let loading = loading.map(|(node, _)| UnresponsiveNode { node: *node, why: LOADING.into() });
        found.silent.extend(silent.into_iter().chain(loading));
        let page = GroupPage::join(&request, responses.into_iter().map(|(_, page)| page).collect());
        let count = page.groups.len();
        request.after = page.groups.last().cloned();
        found.groups.extend(page.groups.into_iter().take(rows.end - passed).skip(rows.start.saturating_sub(passed)));
        passed += count;
        if !page.has_more || passed >= rows.end || rows.start >= page.counts.matching {
            found.silent.sort_by_key(|silent| silent.node);
            found.silent.dedup_by_key(|silent| silent.node);
            return Ok((found, page.counts));
        }
    }
}

/// Requests one page from a broker. A broker that predates pagination sends its whole list.
async fn fetch_page(
    client: &KafkaClient,
    node: BrokerId,
    request: &GroupPageRequest,
) -> Result<GroupPage, ClientError> {
    match client.query_with_short_timeout::<GroupPageRequest>(node, encode_request(request)?).await {
        Err(error) if error.lacks_facts() => {
            let all = encode_request(&ListGroupOverviews { topic: request.topic.clone() })?;
            let all = client.query_with_short_timeout::<ListGroupOverviews>(node, all).await?;
            let mut page = GroupPage { is_loading: all.is_loading || all.left_out > 0, ..GroupPage::default() };
            page.add(request, all.groups);
            Ok(page)
        }
        page => page,
    }
}
