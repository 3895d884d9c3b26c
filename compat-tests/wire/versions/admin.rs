//! Cases of the APIs that describe the broker itself.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClusterRequest,
    DescribeUserScramCredentialsRequest,
};
use ottla::api::table;
use ottla::wire::bridge;

use super::{Lab, hello};
use crate::asks::{code, text};

const RESOURCE_NOT_FOUND: i16 = 91;
const DUPLICATE_RESOURCE: i16 = 92;
const SECURITY_DISABLED: i16 = 54;
const NO_AUTHORIZER: (i16, Option<&str>) = (SECURITY_DISABLED, Some("No Authorizer is configured."));

/// ApiVersions 18: the table, and the features as the version may see them.
pub fn api_versions(lab: &mut Lab, version: i16) {
    let response = lab.client.call(version, &hello(version));
    assert_eq!((response.error_code, response.throttle_time_ms), (code::NONE, 0));
    let listed = response.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version));
    let served = table::advertised(false, false);
    let rows = served.map(|api| (api.key, api.advertised_min, api.advertised_max(false)));
    assert!(listed.eq(rows), "{:?}", response.api_keys);
    assert!(!response.zk_migration_ready);
    let level = |name: &str| {
        let found = response.finalized_features.iter().find(|feature| feature.name.as_str() == name);
        found.map(|feature| (feature.min_version_level, feature.max_version_level))
    };
    let supported = |name: &str| {
        let found = response.supported_features.iter().find(|feature| feature.name.as_str() == name);
        found.map(|feature| (feature.min_version, feature.max_version))
    };
    if version < 3 {
        assert!(response.supported_features.is_empty() && response.finalized_features.is_empty());
        return;
    }
    assert_eq!(supported("metadata.version"), Some((7, 33)));
    assert_eq!(level("metadata.version"), Some((33, 33)));
    assert!(response.finalized_features_epoch >= 0);
    let from_zero = response.supported_features.iter().any(|feature| feature.min_version == 0);
    assert!(version >= 4 || !from_zero, "a feature that starts at level 0 is hidden before v4 (KAFKA-17492)");
    for feature in &response.finalized_features {
        assert!(feature.max_version_level > 0, "a feature at level 0 is not finalized");
    }
    if version >= 5 {
        let cluster = lab.broker.services().metadata.image().cluster_id.to_string();
        let node = lab.broker.node();
        let mut ask = |cluster: &str, node: i32| {
            let mut request = hello(version);
            let length = u8::try_from(cluster.len() + 1).expect("a short name");
            let name = [&[length][..], cluster.as_bytes()].concat();
            request.unknown_tagged_fields.insert(bridge::CLUSTER_ID as i32, name.into());
            request.unknown_tagged_fields.insert(bridge::NODE_ID as i32, node.to_be_bytes().to_vec().into());
            lab.client.call(version, &request).error_code
        };
        assert_eq!(ask(&cluster, node), code::NONE);
        assert_eq!((ask(&cluster, node + 1), ask("another", node)), (129, 129), "the connection leads elsewhere");
        assert_eq!(ask(&cluster, -1), code::INVALID_REQUEST, "a cluster without a node of it");
    }
}

/// DescribeUserScramCredentials 50: nobody has any.
pub fn describe_user_scram_credentials(lab: &mut Lab, version: i16) {
    let user = |name: &str| UserName::default().with_name(text(name));
    let mut ask = |users: Option<Vec<UserName>>| {
        let response = lab.client.call(version, &DescribeUserScramCredentialsRequest::default().with_users(users));
        assert_eq!((response.throttle_time_ms, response.error_code), (0, code::NONE));
        response.results.iter().map(|result| (result.user.to_string(), result.error_code)).collect::<Vec<_>>()
    };
    assert_eq!(ask(None), []);
    assert_eq!(ask(Some(vec![])), []);
    let named = ask(Some(vec![user("a"), user("b"), user("b")]));
    assert_eq!(named, [("a".to_owned(), RESOURCE_NOT_FOUND), ("b".to_owned(), DUPLICATE_RESOURCE)]);
}

/// DescribeAcls 29: there is no authorizer, which tools read as "no ACLs".
pub fn describe_acls(lab: &mut Lab, version: i16) {
    const ANY: i8 = 1;
    let any = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = lab.client.call(version, &any);
    assert_eq!((response.throttle_time_ms, response.error_code), (0, SECURITY_DISABLED));
    assert_eq!(response.error_message.as_deref(), Some("No Authorizer is configured on the broker"));
    assert!(response.resources.is_empty());
}

/// CreateAcls 30: one refusal for each that was to be made.
pub fn create_acls(lab: &mut Lab, version: i16) {
    let read = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("topic"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:a"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    for count in [0, 1, 3] {
        let request = CreateAclsRequest::default().with_creations(vec![read.clone(); count]);
        let response = lab.client.call(version, &request);
        let refused = response.results.iter().map(|result| (result.error_code, result.error_message.as_deref()));
        assert_eq!(refused.collect::<Vec<_>>(), vec![NO_AUTHORIZER; count]);
    }
}

/// DeleteAcls 31: one refusal for each filter.
pub fn delete_acls(lab: &mut Lab, version: i16) {
    let all = DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_pattern_type_filter(3)
        .with_operation(3)
        .with_permission_type(3);
    for count in [0, 1, 3] {
        let request = DeleteAclsRequest::default().with_filters(vec![all.clone(); count]);
        let response = lab.client.call(version, &request);
        assert!(response.filter_results.iter().all(|result| result.matching_acls.is_empty()));
        let refused = response.filter_results.iter();
        let refused = refused.map(|result| (result.error_code, result.error_message.as_deref()));
        assert_eq!(refused.collect::<Vec<_>>(), vec![NO_AUTHORIZER; count]);
    }
}

/// DescribeCluster 60: the one broker, where the client can reach it.
pub fn describe_cluster(lab: &mut Lab, version: i16) {
    for requested in [false, true] {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(requested);
        let response = lab.client.call(version, &request);
        assert_eq!((response.error_code, response.error_message.as_ref()), (code::NONE, None));
        assert_eq!(response.endpoint_type, 1);
        assert_eq!(response.cluster_id.len(), 22, "{:?}", response.cluster_id);
        assert_eq!(response.controller_id.0, lab.broker.node());
        assert_eq!(response.cluster_authorized_operations, if requested { 8096 } else { i32::MIN });
        let [broker] = &response.brokers[..] else { panic!("one broker") };
        assert_eq!(broker.broker_id.0, lab.broker.node());
        assert_eq!((broker.host.as_str(), broker.port), ("127.0.0.1", i32::from(lab.broker.address().port())));
        assert_eq!((broker.rack.as_ref(), broker.is_fenced), (None, false));
    }
    if version >= 1 {
        for (endpoint, expected) in [(2, 114), (3, 115)] {
            let request = DescribeClusterRequest::default().with_endpoint_type(endpoint);
            let response = lab.client.call(version, &request);
            assert_eq!((response.error_code, response.brokers.len()), (expected, 0));
        }
    }
    if version >= 2 {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        assert_eq!(lab.client.call(version, &request).brokers.len(), 1);
    }
}
