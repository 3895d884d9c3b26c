//! Logins by SASL, byte by byte, and ACLs on a broker that has an authorizer.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use crate::asks::{code, metadata, text};
use crate::broker::Broker;
use crate::client::{Client, framed};
use crate::versions::hello;

const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;
const SASL_AUTHENTICATION_FAILED: i16 = 58;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=secret \
                    user_admin=secret user_alice=other;";

/// A broker whose clients log in.
fn secured(more: &[(&str, &str)]) -> Broker {
    let settings = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", JAAS),
    ];
    Broker::with(&[&settings[..], more].concat())
}

fn handshake(client: &mut Client, version: i16, mechanism: &str) -> i16 {
    let response = client.call(version, &SaslHandshakeRequest::default().with_mechanism(text(mechanism)));
    assert_eq!(response.mechanisms, [text("PLAIN")]);
    response.error_code
}

/// The error and the lifetime in the answer to a token.
fn authenticate(client: &mut Client, version: i16, token: &'static [u8]) -> (i16, i64) {
    let response = client.call(version, &SaslAuthenticateRequest::default().with_auth_bytes(token.into()));
    assert_eq!(response.error_message.is_some(), response.error_code != 0);
    (response.error_code, response.session_lifetime_ms)
}

#[test]
fn a_client_logs_in_and_is_served() {
    let broker = secured(&[]);
    for version in 0..=2 {
        let mut client = broker.client();
        assert_eq!(client.call(3, &hello(3)).error_code, code::NONE);
        assert_eq!(handshake(&mut client, 1, "PLAIN"), code::NONE);
        assert_eq!(authenticate(&mut client, version, b"\0alice\0other"), (code::NONE, 0));
        assert_eq!(client.call(3, &hello(3)).error_code, code::NONE, "a request like any other now");
        assert!(!client.call(12, &metadata(12, &[])).brokers.is_empty());
        assert_eq!(authenticate(&mut client, version, b"\0alice\0other"), (ILLEGAL_SASL_STATE, 0));
    }
}

#[test]
fn old_clients_send_bare_tokens() {
    let broker = secured(&[]);
    let mut client = broker.client();
    assert_eq!(handshake(&mut client, 0, "PLAIN"), code::NONE);
    client.write(&framed(b"\0alice\0other")).expect("a socket");
    assert_eq!(client.read_frame().as_deref(), Some(&b""[..]));
    assert!(!client.call(12, &metadata(12, &[])).brokers.is_empty());
    let mut refused = broker.client();
    assert_eq!(handshake(&mut refused, 0, "PLAIN"), code::NONE);
    refused.write(&framed(b"\0alice\0wrong")).expect("a socket");
    refused.assert_closed("there is no place for an error");
}

#[test]
fn a_refused_client_is_told_why_and_closed() {
    let broker = secured(&[]);
    for token in [&b"\0alice\0wrong"[..], b"\0nobody\0other", b"alice\0other", b"admin\0alice\0other", b""] {
        let mut client = broker.client();
        assert_eq!(handshake(&mut client, 1, "PLAIN"), code::NONE);
        assert_eq!(authenticate(&mut client, 2, token), (SASL_AUTHENTICATION_FAILED, 0));
        client.assert_closed("the login has failed");
    }
    let mut client = broker.client();
    assert_eq!(handshake(&mut client, 1, "GSSAPI"), UNSUPPORTED_SASL_MECHANISM);
    client.assert_closed("no common mechanism");
}

#[test]
fn before_a_login_nothing_else_is_answered() {
    let broker = secured(&[]);
    let mut curious = broker.client();
    curious.send(12, &metadata(12, &[]));
    curious.assert_closed("a request before the login");
    let mut twice = broker.client();
    assert_eq!(twice.call(3, &hello(3)).error_code, code::NONE);
    twice.send(3, &hello(3));
    twice.assert_closed("ApiVersions a second time");
    let mut hasty = broker.client();
    assert_eq!(handshake(&mut hasty, 1, "PLAIN"), code::NONE);
    assert_eq!(hasty.call(3, &hello(3)).error_code, ILLEGAL_SASL_STATE);
    hasty.assert_closed("a request in the middle of a login");
    let mut noisy = broker.client();
    noisy.write(&framed(b"\x60\x82\x01")).expect("a socket");
    noisy.assert_closed("no request at all");
    let mut large = broker.client();
    large.write(&(600_000u32).to_be_bytes()).expect("a socket");
    large.assert_closed("more than sasl.server.max.receive.size");
}

#[test]
fn a_login_with_an_end_is_renewed_by_the_same_user() {
    let broker = secured(&[("connections.max.reauth.ms", "3600000")]);
    let mut client = broker.client();
    for _ in ["the login", "its first renewal, which may come at once"] {
        assert_eq!(handshake(&mut client, 1, "PLAIN"), code::NONE);
        assert_eq!(authenticate(&mut client, 2, b"\0alice\0other"), (code::NONE, 3_600_000));
    }
    let early = client.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
    assert_eq!(early.error_code, ILLEGAL_SASL_STATE, "within a second of the last renewal");
    assert!(!client.call(12, &metadata(12, &[])).brokers.is_empty(), "and the client is still served");
}

fn acl(name: &str, principal: &str) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text(principal))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3)
}

#[test]
fn acls_are_created_found_and_deleted_in_every_version() {
    let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::with(&[class, ("super.users", "User:ANONYMOUS")]);
    let mut client = broker.client();
    const ANY: i8 = 1;
    for version in 1..=3 {
        let nameless = acl("t", "alice");
        let cluster = acl("other", "User:a").with_resource_type(4);
        let creations = vec![acl("t", "User:alice"), nameless, cluster, acl("t", "User:bob"), acl("t", "User:bob")];
        let created = client.call(version, &CreateAclsRequest::default().with_creations(creations));
        let codes: Vec<i16> = created.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, 42, 42, 0, 0]);
        let describe = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let mut found = || {
            let described = client.call(version, &describe);
            assert_eq!((described.error_code, described.error_message), (0, None));
            let principals = described.resources.iter().flat_map(|resource| &resource.acls);
            principals.map(|acl| acl.principal.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(found(), ["User:alice", "User:bob"]);
        let filter = |principal: &str| {
            let filter = DeleteAclsFilter::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
            let filter = filter.with_resource_name_filter(None).with_host_filter(None);
            filter.with_operation(ANY).with_permission_type(ANY).with_principal_filter(Some(text(principal)))
        };
        let filters = vec![filter("User:bob"), filter("User:*")];
        let deleted = client.call(version, &DeleteAclsRequest::default().with_filters(filters));
        let counts: Vec<usize> = deleted.filter_results.iter().map(|result| result.matching_acls.len()).collect();
        assert_eq!(counts, [1, 0], "a filter knows no wildcards");
        let rest = DeleteAclsRequest::default().with_filters(vec![filter("User:alice")]);
        assert_eq!(client.call(version, &rest).filter_results[0].matching_acls[0].principal, text("User:alice"));
    }
}
