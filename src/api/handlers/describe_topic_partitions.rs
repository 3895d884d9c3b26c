//! DescribeTopicPartitions (75): paginated topic descriptions, including the eligible leader replicas (KIP-966).
//!
//! v0 only. Topics are sorted by name; an empty list means all topics. A page is limited to a number of partitions, and
//! the cursor marks where the next page starts. The topic in the cursor need not exist.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

use crate::authorizer::ResourceType;
use crate::context::Context;
use crate::reply::Reply;
use crate::topic_pages::{Page, PageStart};
use crate::translate::topic_name;
use ottla_base::error::ErrorCode;

/// Responds with one page from the metadata image.
pub async fn handle(ctx: &Context, request: DescribeTopicPartitionsRequest) -> Reply<DescribeTopicPartitionsResponse> {
    let image = ctx.services.metadata.image();
    let all = request.topics.is_empty();
    let mut names: BTreeSet<&str> = if all {
        image.topics.iter().map(|topic| &*topic.name).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.as_str()).collect()
    };
    let start = match start(&request, &names) {
        Ok(start) => start,
        Err(code) => return Reply::Now(refused(&request, code)),
    };
    let allowed = ctx.services.config.load().broker().max_request_partition_size_limit;
    let limit = usize::try_from(allowed.min(request.response_partition_limit)).unwrap_or(0).max(1);
    let page = Page { image: &image, listener: &ctx.connection.listener, all };
    let permissions = ctx.rights();
    let denial = |name: &str| match all {
        true => (!permissions.may_see_topic(name)).then_some(ErrorCode::TopicAuthorizationFailed),
        false => permissions.authorize_topic(name).err(),
    };
    let denied: Vec<(&str, ErrorCode)> = names.iter().filter_map(|name| Some((*name, denial(name)?))).collect();
    for (name, _) in &denied {
        names.remove(name);
    }
    let mut response = page.response(&names, start, limit);
    for topic in &mut response.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        topic.topic_authorized_operations = permissions.allowed_operations(ResourceType::Topic, name);
    }
    if !all {
        let denied = denied.into_iter().filter(|(name, _)| *name >= start.topic);
        response.topics.extend(denied.map(|(name, code)| refusal(name, code)));
    }
    Reply::Now(response)
}

fn start<'a>(request: &'a DescribeTopicPartitionsRequest, names: &BTreeSet<&str>) -> Result<PageStart<'a>, ErrorCode> {
    let Some(cursor) = &request.cursor else {
        return Ok(PageStart { topic: "", partition: 0 });
    };
    let topic = cursor.topic_name.as_str();
    if !request.topics.is_empty() && !names.contains(topic) {
        return Err(ErrorCode::InvalidRequest);
    }
    let partition = usize::try_from(cursor.partition_index).map_err(|_| ErrorCode::InvalidRequest)?;
    Ok(PageStart { topic, partition })
}

fn refused(request: &DescribeTopicPartitionsRequest, code: ErrorCode) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|requested| refusal(&requested.name, code)).collect();
    DescribeTopicPartitionsResponse::default().with_topics(topics)
}

fn refusal(name: &str, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default().with_error_code(code.code()).with_name(Some(topic_name(name)))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_topic_partitions_request::{Cursor as RequestedCursor, TopicRequest};

    use super::*;

    fn check(names: &[&str], cursor: (&str, i32)) -> Result<usize, ErrorCode> {
        let topics = names.iter().map(|name| TopicRequest::default().with_name(topic_name(name))).collect();
        let cursor = RequestedCursor::default().with_topic_name(topic_name(cursor.0)).with_partition_index(cursor.1);
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics).with_cursor(Some(cursor));
        start(&request, &names.iter().copied().collect()).map(|start| start.partition)
    }

    #[test]
    fn a_cursor_must_name_a_listed_topic_and_a_partition() {
        assert_eq!(check(&["a", "b"], ("b", 3)), Ok(3));
        assert_eq!(check(&["a"], ("b", 0)), Err(ErrorCode::InvalidRequest));
        assert_eq!(check(&["a"], ("a", -1)), Err(ErrorCode::InvalidRequest));
        // All topics: the cursor's own may have been deleted since the last page.
        assert_eq!(check(&[], ("gone", 7)), Ok(7));
    }
}
