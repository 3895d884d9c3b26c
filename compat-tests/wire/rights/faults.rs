//! The error of a fault takes the way of a denial: every API that clients use has to show it, in every version.

use std::sync::Arc;

use ottla::api::faults::{FaultEffect, RequestFault, RequestFaults};
use ottla::api::table::APIS;
use ottla::error::ErrorCode;

use super::sweep::ask_sample;
use super::*;

/// No sample request gets this error for a reason of its own.
const ERROR: ErrorCode = ErrorCode::PolicyViolation;

#[test]
fn every_api_is_answered_with_the_error_of_a_fault() {
    let broker = Broker::start();
    let faults = Arc::new(RequestFaults::default());
    broker.services().faults.get_or_init(|| Arc::clone(&faults));
    let topic_id = broker.client().call(7, &asks::create_topic(OPEN, 1, &[])).topics[0].topic_id;
    let mut missed = Vec::new();
    for api in APIS.iter().filter(|api| api.scope.covers(false) && !api.name.starts_with("Sasl")) {
        for version in *api.versions.start()..=api.advertised_max(false) {
            // These answers have no field for an error of the whole request.
            if matches!((api.name, version), ("DescribeLogDirs", ..3) | ("ElectLeaders", 0)) {
                continue;
            }
            let mut client = broker.client();
            let effect = FaultEffect::Error { code: ERROR, topic: None };
            faults.add(RequestFault { api_key: api.key, effect, node: None, client_id: None, left: Some(1) });
            let response = match api.name {
                // The samples have acks=0, come from a follower, or name their topic in two ways.
                "Produce" => {
                    let topic = Topic { id: topic_id, ..named(OPEN) };
                    ask(
                        &mut client,
                        version,
                        asks::produce(version, &topic, -1, &[(0, Some(Batch::of(&["x"]).bytes()))]),
                    )
                }
                "Fetch" => {
                    ask(&mut client, version, asks::fetch(version, &Topic { id: topic_id, ..named(OPEN) }, &[(0, 0)]))
                }
                "Metadata" => ask(&mut client, version, asks::metadata(version, &[OPEN])),
                _ => ask_sample(&mut client, api, version, topic_id),
            };
            let is_shown = response.split([' ', ',', '[', ']']).any(|code| code == ERROR.code().to_string());
            if !is_shown || faults.list()[0].hits != 1 {
                missed.push(format!("{} v{version}: {response}", api.name));
            }
            faults.clear();
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
    let listed = broker.client().call(7, &asks::list_offsets(&named(OPEN), 0, -1));
    assert_eq!(listed.topics[0].partitions[0].offset, 0, "no request was carried out");
}

#[test]
fn errors_of_a_whole_answer_stand_at_its_top() {
    let broker = Broker::start();
    let faults = Arc::new(RequestFaults::default());
    broker.services().faults.get_or_init(|| Arc::clone(&faults));
    let mut client = broker.client();
    let order = |api_key, code: ErrorCode| {
        let effect = FaultEffect::Error { code, topic: None };
        faults.add(RequestFault { api_key, effect, node: None, client_id: None, left: Some(1) });
        code.code()
    };
    let code = order(FetchRequest::KEY, ErrorCode::FetchSessionIdNotFound);
    let fetched = client.call(12, &asks::fetch(12, &named(OPEN), &[(0, 0)]));
    assert_eq!((fetched.error_code, fetched.responses.len()), (code, 0));
    let code = order(MetadataRequest::KEY, ErrorCode::RebootstrapRequired);
    assert_eq!(client.call(13, &MetadataRequest::default().with_topics(None)).error_code, code);
    // Version 0 is the one that a client can read, whichever it has sent.
    let code = order(ApiVersionsRequest::KEY, ErrorCode::UnsupportedVersion);
    let frame = client.frame(3, &ApiVersionsRequest::default());
    assert_eq!(show_response(&mut client, &frame, ApiVersionsRequest::KEY, 0), code.to_string());
}
