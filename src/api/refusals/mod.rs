//! Records rejected requests as refusals, each with an explanation ([`ottla_broker::diagnostics::refusals`]).
//!
//! Errors that clients encounter and recover from in normal operation, such as a leader change, are not recorded.
//!
//! Invariants: no explanation contains a password, a token or a record. A forwarded request is recorded by the broker
//! that received it, because a controller-only node does not serve admin requests.

pub(crate) mod acls;
pub(crate) mod batches;
mod policies;
mod versions;

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;

use self::versions::UnsupportedApiVersion;
use crate::context::{Connection, Context, Services};
use crate::table::{self, Api};
use ottla_admin::refusals::RefusalRemedy;
use ottla_base::error::ErrorCode;
use ottla_base::phrases::{format_duration, grouped};
use ottla_broker::diagnostics::refusals::{NO_API, RefusalExplanation, RefusalKey, Refusals};
use ottla_broker::diagnostics::remedies::{NAME_BYTES_MAX, clipped, flag};
use ottla_broker::quotas::Resource;
use ottla_security::acl::ResourceType;
use ottla_security::listeners::EnabledMechanism;
use ottla_security::sasl::{SaslMechanism, WRONG_CREDENTIALS, WRONG_SCRAM_CREDENTIALS};
use ottla_wire::header::{self, WireRequestHeader};
use ottla_wire::reply::{Body, Response, ResponseContext};

impl Connection {
    /// Records a refusal for a frame that declares `size` bytes when the limit is `bytes_max`.
    pub fn note_refused_frame(&self, refusals: &Refusals, size: i32, bytes_max: usize, api_key: Option<i16>) {
        let principal = self.principal();
        let is_open = self.is_open();
        let [bytes, most] = [grouped(size), grouped(bytes_max as u64)];
        let proxied = ottla_config::unexpected_proxy_header(&size.to_be_bytes());
        let (error, reason) = match size.to_be_bytes() {
            _ if proxied.is_some() => (
                "WRONG_PROTOCOL",
                format!("Listener {} closed a connection: {}", self.listener, proxied.unwrap_or_default()),
            ),
            [0x16, 3, ..] => {
                ("WRONG_PROTOCOL", format!("The client uses TLS, but listener {} does not", self.listener))
            }
            _ if size < 0 || size.to_be_bytes().iter().all(|byte| byte.is_ascii_uppercase() || *byte == b' ') => {
                ("WRONG_PROTOCOL", format!("The client is not using the Kafka protocol on listener {}", self.listener))
            }
            // Before authentication, the size field may actually be the start of a password, so it is not shown.
            _ if !is_open => {
                ("REQUEST_TOO_LARGE", format!("A request sent before authentication exceeds {most} bytes"))
            }
            _ => (
                "REQUEST_TOO_LARGE",
                format!("A request of {bytes} bytes is too large: socket.request.max.bytes is {most}"),
            ),
        };
        let api = api_key.and_then(table::find).filter(|_| error != "WRONG_PROTOCOL").map_or(NO_API, |api| api.name);
        let key =
            RefusalKey { principal: is_open.then_some(&*principal), ..self.refusal(self.client_id(), api, error) };
        refusals.note(key, None, || reason.into());
    }

    /// The client ID of the connection's first request, or an empty string before that request.
    pub(crate) fn client_id(&self) -> &str {
        self.registered.get().and_then(Option::as_ref).map_or("", |client| client.client_id())
    }

    /// Returns the refusal key for this client. The caller adds the principal and the resource.
    pub(crate) fn refusal<'a>(&self, client_id: &'a str, api: &'static str, error: &'static str) -> RefusalKey<'a> {
        RefusalKey { principal: None, client_id, host: self.peer.ip(), api, resource: None, error }
    }
}

impl Services {
    /// Logs and records a refusal for a frame that closes its connection. `why` is the error message from `admit`.
    pub(crate) fn record_malformed(&self, connection: &Connection, frame: &Bytes, why: &str) {
        let head = header::parse(frame).ok().map(|(head, _)| head);
        let api = head.as_ref().and_then(|head| table::find(head.api_key));
        let unserved = head.as_ref().zip(api);
        let unserved =
            unserved.and_then(|(head, api)| UnsupportedApiVersion::of(api, head.version, self.serves_old_versions()));
        let error = if unserved.is_some() { ErrorCode::UnsupportedVersion } else { ErrorCode::InvalidRequest };
        let client_id = head.as_ref().filter(|_| api.is_some()).map_or("", |head| &head.client_id);
        let cure = unserved.and_then(UnsupportedApiVersion::cure).map_or(String::new(), |cure| format!(". {cure}"));
        let shown = clipped(client_id, NAME_BYTES_MAX);
        let peer = connection.peer;
        tracing::info!(connection = connection.id, %peer, client_id = ?shown, "connection closed: {why}{cure}");
        let key = connection.refusal(client_id, api.map_or(NO_API, |api| api.name), error.name());
        let explain = || match unserved {
            Some(unserved) => unserved.explanation(),
            None => format!("The broker could not parse a request and closed the connection: {why}").into(),
        };
        self.refusals.note(RefusalKey { principal: Some(&connection.principal()), ..key }, None, explain);
    }

    /// Records a failed authentication. `user` must be an existing user, because an unknown name may be a password
    /// entered in the wrong field.
    pub(crate) fn record_failed_login(&self, key: RefusalKey<'_>, user: Option<&str>, why: &str) {
        let is_mismatch = [WRONG_CREDENTIALS, WRONG_SCRAM_CREDENTIALS].iter().any(|words| why.contains(words));
        let explain = || match user {
            Some(user) if is_mismatch => format!("Authentication failed for user {user}: wrong password"),
            None if is_mismatch => {
                "Authentication failed: the user or token does not exist, the user has no credentials for this SASL \
                 mechanism, or the delegation token's HMAC is wrong"
                    .into()
            }
            Some(user) => format!("Authentication failed for user {user}: {why}"),
            None => format!("Authentication failed: {why}"),
        };
        let resource = user.map(|user| (ResourceType::User, user));
        self.refusals.note(RefusalKey { resource, ..key }, None, || explain().into());
    }

    /// Records a failed authentication to an HTTP service whose port offers the mechanisms in `offered`.
    pub fn note_failed_web_login(&self, host: IpAddr, offered: &[EnabledMechanism], user: Option<&str>, why: &str) {
        let error = ErrorCode::SaslAuthenticationFailed.name();
        let key = RefusalKey { principal: None, client_id: "", host, api: "HTTP", resource: None, error };
        self.record_failed_login(key, user.filter(|user| has_user(self, offered, user)), why);
    }
}

/// True if one of these mechanisms has a password for the user.
pub fn has_user(services: &Services, offered: &[EnabledMechanism], user: &str) -> bool {
    offered.iter().any(|offered| match offered.mechanism {
        SaslMechanism::Plain => offered.plain_users.contains_key(user),
        SaslMechanism::Scram(scram) => services.metadata.image().scram_credentials.get(user, scram).is_some(),
        SaslMechanism::OAuthBearer => false,
    })
}

impl Context {
    /// Records a refusal for this request.
    pub(crate) fn record_refusal(
        &self,
        resource: Option<(ResourceType, &str)>,
        error: &'static str,
        explain: impl FnOnce() -> RefusalExplanation,
    ) {
        if !self.connection.forwarded {
            let api = table::find(self.request.api_key).map_or(NO_API, |api| api.name);
            let key = self.connection.refusal(&self.request.client_id, api, error);
            let key = RefusalKey { principal: Some(&self.principal), resource, ..key };
            self.services.refusals.note(key, Some(&self.connection.explanations), explain);
        }
    }

    /// Records a refusal for an error in the response, if the error code alone explains it.
    pub(crate) fn record_error(&self, code: ErrorCode) {
        let WireRequestHeader { api_key, version, .. } = self.request;
        if code == ErrorCode::UnsupportedVersion && versions::is_for_zookeeper(api_key, version) {
            return self.record_refusal(None, code.name(), || versions::FOR_ZOOKEEPER.to_owned().into());
        }
        if code == ErrorCode::PolicyViolation {
            return self.record_policy_error();
        }
        // Inter-broker requests are skipped, because an error about a producer is also returned to that producer.
        let Some(((resource_type, reason), client)) = reason_of(code).zip(self.registered()) else { return };
        let name = resource_type.and_then(|resource_type| client.only_name(resource_type));
        self.record_refusal(resource_type.zip(name.as_deref()), code.name(), || reason.to_owned().into());
    }

    /// Records the refusals in the controller's response to the forwarded request in `body`. To explain a denial, the
    /// same ACLs are evaluated locally.
    pub(crate) fn record_forwarded(&self, api: &Api, body: Bytes, response: &Response) {
        let to = ResponseContext::from(&self.request);
        let parsed = header::parse_response(&response.without_size(), to.api_key, to.version);
        let Some(response) = parsed.ok().and_then(|(_, it)| Response::with_body(to, Body::from_parts(vec![it])).ok())
        else {
            return;
        };
        let mut codes = BTreeSet::new();
        response.errors(to, &mut |code| codes.extend([ErrorCode::from_code(code)]));
        let denials = [ErrorCode::TopicAuthorizationFailed, ErrorCode::ClusterAuthorizationFailed];
        if let Some(access) = self.access().filter(|_| denials.iter().any(|code| codes.contains(code))) {
            (api.authorizes)(&access.unaudited(), body);
        }
        if codes.contains(&ErrorCode::DelegationTokenAuthorizationFailed) {
            let reason = "No ACL grants the client CreateTokens permission on the user who would own the token";
            self.record_refusal(None, ErrorCode::DelegationTokenAuthorizationFailed.name(), || {
                reason.to_owned().into()
            });
        }
        codes.into_iter().for_each(|code| self.record_error(code));
        if let Ok(wait_ms @ 1..) = u64::try_from(response.throttle_time(to)) {
            self.record_throttle(Resource::ControllerMutation, wait_ms);
        }
    }

    /// Records that the client was throttled by a quota.
    pub(crate) fn record_throttle(&self, resource: Resource, wait_ms: u64) {
        self.registered().inspect(|client| client.throttled(wait_ms));
        let key = resource.key();
        let quotas = &self.services.quotas;
        let Some((account, bound)) = quotas.bound_of(resource, &self.principal.name, &self.request.client_id) else {
            return;
        };
        self.record_refusal(None, "THROTTLED", || {
            let parts = [("user", "--user", &account.user), ("client ID", "--client-id", &account.client)];
            let parts = || parts.iter().filter(|(_, _, name)| !name.is_empty());
            let whose: Vec<String> = parts().map(|(noun, _, name)| format!("{noun} {name}")).collect();
            let shown = if bound.fract() == 0.0 { grouped(bound as i64) } else { bound.to_string() };
            let reason = format!(
                "The {key} quota for {} is {shown} per broker. The client exceeded it and was throttled for {}",
                if whose.is_empty() { "clients without a client ID".into() } else { whose.join(" with ") },
                format_duration(i64::try_from(wait_ms).unwrap_or(i64::MAX))
            );
            let flags: Option<Vec<String>> = parts().map(|(_, option, name)| flag(option, name)).collect();
            let remedy = flags.filter(|flags| !flags.is_empty()).map(|flags| RefusalRemedy {
                purpose: "To double the quota".into(),
                commands: vec![format!("ottla configs set {} {key}={}", flags.join(" "), bound * 2.0)],
            });
            RefusalExplanation { remedies: remedy.into_iter().collect(), ..reason.into() }
        });
    }
}

/// Returns the explanation that an error code implies, and the type of resource that it concerns.
fn reason_of(code: ErrorCode) -> Option<(Option<ResourceType>, &'static str)> {
    let group = Some(ResourceType::Group);
    let transaction = Some(ResourceType::TransactionalId);
    Some(match code {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => (
            transaction,
            "The producer was fenced: another producer started with the same transactional ID, or the transaction \
             exceeded transaction.timeout.ms",
        ),
        ErrorCode::InvalidProducerIdMapping => (
            transaction,
            "The producer ID does not match the transactional ID. The transactional ID may have expired (see \
             transactional.id.expiration.ms)",
        ),
        ErrorCode::InvalidTxnState => (transaction, "The request is not valid in the current transaction state"),
        ErrorCode::InvalidTransactionTimeout => (
            transaction,
            "The producer's transaction.timeout.ms must be between 1 and the broker's transaction.max.timeout.ms",
        ),
        ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => {
            (group, "Another member of the group has the same group.instance.id")
        }
        ErrorCode::GroupMaxSizeReached => (group, "The group has reached the maximum size that the broker allows"),
        ErrorCode::InconsistentGroupProtocol => {
            (group, "The member's protocol does not match the group's. Check partition.assignment.strategy")
        }
        ErrorCode::InvalidSessionTimeout => (
            group,
            "The member's session.timeout.ms must be between the broker's group.min.session.timeout.ms and \
             group.max.session.timeout.ms",
        ),
        ErrorCode::UnsupportedAssignor => (group, "The broker does not support the member's group.remote.assignor"),
        ErrorCode::OffsetMetadataTooLarge => (group, "The offset commit metadata exceeds offset.metadata.max.bytes"),
        ErrorCode::IllegalSaslState => {
            (None, "The client sent an unexpected SASL request. Check that its security.protocol matches the listener")
        }
        ErrorCode::UnsupportedVersion => (None, "The request requires a feature that is not enabled on this cluster"),
        _ => return None,
    })
}
