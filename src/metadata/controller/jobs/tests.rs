//! Tests a job from request to completion, on a synthetic cluster of three brokers.

use super::*;
use crate::controller::rules::ControllerRules;
use ottla_image::brokers::Broker;
use ottla_image::partitions::PartitionRegistration;

const TOPIC: KafkaUuid = KafkaUuid(5);

fn cluster() -> ClusterImage {
    let registration = PartitionRegistration { leader_epoch: 4, ..PartitionRegistration::default() };
    let image = ClusterImage::default().replay(&[1, 2, 3].map(|id| MetadataRecord::RegisterBroker(Broker::plain(id))));
    image.replay(&[
        MetadataRecord::Topic { id: TOPIC, name: "t".into() },
        MetadataRecord::Partition { topic: TOPIC, index: 0, registration },
    ])
}

fn decide(image: &mut ClusterImage, request: JobRequest) -> Result<u32, ErrorCode> {
    let mut round = Round::new(image.clone(), ControllerRules::plain());
    let response = ChangeJobs { request, now_ms: 9 }.decide(&mut round);
    image.absorb(round.records());
    assert_eq!(ClusterImage::decode_snapshot(&image.encode_snapshot()).unwrap().orders, image.orders);
    response.map_err(|error| error.code)
}

fn job(action: JobAction, salt: u128, ends: &[(Offset, LeaderEpoch)]) -> JobRequest {
    let hashes = if ends.is_empty() { Vec::new() } else { vec![8, 7, 8] };
    JobRequest::Give(NewJob { action, salt, topic: TOPIC.0, hashes, ends: ends.to_vec() })
}

fn report_of(node: i32, records_removed: u64) -> JobRequest {
    let work = JobWork { records_removed, keys_destroyed: vec![6], root: "r".into(), ..JobWork::default() };
    JobRequest::Report { id: 1, node: Some(BrokerId(node)), work }
}

#[test]
fn an_erasure_needs_the_ends_of_the_current_leaders_and_is_taken_once() {
    let image = &mut cluster();
    for stale in [&[][..], &[(10, 3)], &[(10, 4), (10, 4)]] {
        assert_eq!(decide(image, job(JobAction::Erase, 1, stale)), Err(ErrorCode::LeaderNotAvailable));
    }
    let ids = [1, 1, 2].map(|salt| decide(image, job(JobAction::Erase, salt, &[(10, 4)])));
    assert_eq!(ids, [Ok(1), Ok(1), Ok(2)]);
    let later = image.orders.erasures(TOPIC, 0, 1);
    assert_eq!(later.iter().map(|it| (it.order, &*it.hashes, it.end)).collect::<Vec<_>>(), [(2, &[7, 8][..], 10)]);
    assert!(image.orders.erasures(TOPIC, 1, 0).is_empty(), "a partition that was added later");
}

#[test]
fn rotating_raises_the_generation_and_retiring_also_its_floor() {
    let image = &mut cluster();
    let jobs = [(JobAction::Rotate, (1, 0)), (JobAction::Retire, (2, 2)), (JobAction::Rotate, (3, 2))];
    for (salt, (action, expected)) in (0..).zip(jobs) {
        decide(image, job(action, salt, &[])).unwrap();
        assert_eq!((image.orders.key_generation(TOPIC), image.orders.retired_below(TOPIC)), expected);
    }
}

#[test]
fn a_recovered_cluster_uses_no_id_of_the_jobs_that_it_has_lost() {
    let mut before = cluster().replay(&[MetadataRecord::ClusterId { id: KafkaUuid(7).into() }]);
    assert_eq!(decide(&mut before, job(JobAction::Rotate, 1, &[])), Ok(1));
    let node = BrokerId(1);
    let id = KafkaUuid(42);
    let recovery = crate::Recovery { node, directories: Vec::new(), kraft_version: 1, is_alone: false, id, now_ms: 0 };
    let image = &mut recovery.image(&before).unwrap();
    let [first, second] = [2, 3].map(|salt| decide(image, job(JobAction::Rotate, salt, &[])).unwrap());
    assert!(first > 900_000 && second == first + 1, "{first}, {second}");
    assert_eq!(image.orders.changed_since(&before.orders).collect::<Vec<_>>(), [TOPIC; 2]);
}

#[test]
fn a_job_waits_for_every_broker_until_it_has_left() {
    let image = &mut cluster();
    decide(image, job(JobAction::Erase, 1, &[(10, 4)])).unwrap();
    for report in [report_of(1, 5), report_of(2, 5), report_of(1, 0)] {
        decide(image, report).unwrap();
    }
    let state = image.orders.by_id(1).unwrap();
    assert_eq!((awaited_by(state, image), state.nodes[&BrokerId(1)].records_removed), ((vec![BrokerId(3)], false), 5));
    let epoch = image.brokers.by_id(BrokerId(3)).unwrap().epoch;
    let before = image.replay(&[MetadataRecord::UnregisterBroker { id: BrokerId(3), epoch }]);
    *image = before.clone();
    decide(image, report_of(2, 0)).unwrap();
    assert_eq!((image.orders.by_id(1).unwrap().completed_ms, image.orders.open().count()), (Some(9), 0));
    assert_eq!(image.orders.changed_since(&before.orders).collect::<Vec<_>>(), [TOPIC]);
}

#[test]
fn retiring_deleted_topics_names_those_that_are_deleted_by_then() {
    let image = &mut cluster().replay(&[MetadataRecord::RemoveTopic { id: TOPIC }]);
    let job = NewJob { action: JobAction::RetireDeleted, salt: 1, topic: 0, hashes: Vec::new(), ends: Vec::new() };
    assert_eq!(decide(image, JobRequest::Give(job.clone())), Ok(1));
    let id = KafkaUuid(6);
    image.absorb(&[MetadataRecord::Topic { id, name: "later".into() }, MetadataRecord::RemoveTopic { id }]);
    assert_eq!(decide(image, JobRequest::Give(job)), Ok(1));
    assert_eq!(*image.orders.by_id(1).unwrap().order.hashes, [TOPIC.0]);
}
