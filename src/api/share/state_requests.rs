//! The part that the five requests to a share coordinator have in common. The protocol crate gives each of them types
//! of its own with the same fields, so this is a macro.

/// Builds the reply to a share partition state request.
///
/// The first closure builds the coordinator request for one partition. The three names are the types of the response,
/// of a topic in it and of a partition in it. The optional last closure adds the coordinator's response to the result
/// of a partition.
macro_rules! coordinate {
    (
        $ctx:ident, $request:ident, |$key:ident, $asked:pat_param| $call:expr,
        $response:ident, $topic:ident, $partition:ident
    ) => {
        coordinate!($ctx, $request, |$key, $asked| $call, $response, $topic, $partition, |result, ()| result)
    };
    (
        $ctx:ident, $request:ident, |$key:ident, $asked:pat_param| $call:expr,
        $response:ident, $topic:ident, $partition:ident, |$result:ident, $answer:pat_param| $filled:expr
    ) => {{
        let group = std::sync::Arc::<str>::from($request.group_id.as_str());
        let topics = $request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let id = ottla_base::ids::TopicIdPartition { topic: topic.topic_id.into(), partition: asked.partition };
                let $key = ottla_coordinator::share::SharePartitionKey::new(&group, id);
                let $asked = asked;
                (asked.partition, $call)
            });
            (topic.topic_id, partitions.collect())
        });
        let answers = $ctx.services.share_state.coordinate(topics.collect());
        $crate::reply::Reply::Later(Box::pin(async move {
            let results = answers.await.into_iter().map(|(topic, partitions)| {
                let partitions = partitions.into_iter().map(|(partition, answer)| {
                    let $result = $partition::default().with_partition(partition).with_error_message(None);
                    match answer {
                        Ok($answer) => $filled,
                        Err(code) => $result.with_error_code(code.code()),
                    }
                });
                $topic::default().with_topic_id(topic).with_partitions(partitions.collect())
            });
            $response::default().with_results(results.collect())
        }))
    }};
}

pub(crate) use coordinate;
