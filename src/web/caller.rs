//! The sender of a request: its permissions, and a Kafka client that has those permissions.
//!
//! Invariant: a caller's requests share one client while the caller is active, so that its throttle time is enforced.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::logins::{Channel, LoginCredentials, WebAuthenticator};
use crate::memory::HttpMemory;
use crate::response::WebError;
use ottla_api::{ClusterList, Services, deny_hidden_topic, in_process_client};
use ottla_base::env::BoxFuture;
use ottla_base::memory::FairPermit;
use ottla_broker::authorizer::{AuthorizationAction, Requester};
use ottla_broker::principal::{Principal, owner_of};
use ottla_client::KafkaClient;
use ottla_security::acl::{Acl, Operation, Permission, ResourceType};

const CLIENTS_MAX: usize = 256;
const CLIENT_IDLE_MAX: Duration = Duration::from_secs(300);

/// Who sent a request. Cheap to clone.
#[derive(Clone)]
pub struct Caller {
    requester: Requester,
    callers: Arc<CallerRegistry>,
    owner: Arc<str>,
    /// `None` if the authentication cannot become invalid, because there is none or it uses a certificate.
    login: Option<LoginCheck>,
}

/// Checks whether an authentication is still valid.
pub(crate) type LoginCheck = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// State shared by the callers of one service.
pub(crate) struct CallerRegistry {
    services: Arc<Services>,
    /// The client id, and the name of the request in the audit log.
    service: &'static str,
    /// The cached clients, each with the time of its last use.
    clients: Mutex<BTreeMap<CallerKey, (KafkaClient, Instant)>>,
}

/// Everything that a client's permissions depend on: principal, groups and address.
type CallerKey = (String, Arc<[String]>, IpAddr);

impl CallerRegistry {
    pub(crate) fn new(services: &Arc<Services>, service: &'static str) -> Arc<CallerRegistry> {
        Arc::new(CallerRegistry { services: Arc::clone(services), service, clients: Mutex::default() })
    }

    /// Authenticates a request with this `Authorization` header, and returns its caller.
    pub(crate) async fn authenticate(
        self: &Arc<Self>,
        logins: &Arc<WebAuthenticator>,
        channel: &Channel,
        peer: SocketAddr,
        header: Option<&[u8]>,
    ) -> Result<Caller, WebError> {
        let Some(header) = header.filter(|_| logins.accepts_credentials(channel)) else {
            return Ok(self.admit(logins.principal_of(channel)?, peer, None));
        };
        let login = logins.verify_credentials(channel, peer, LoginCredentials::Header(header)).await?;
        let principal = login.principal.clone();
        let logins = Arc::clone(logins);
        let channel = channel.clone();
        let check = move || Box::pin(std::future::ready(logins.holds(&login, &channel))) as _;
        Ok(self.admit(principal, peer, Some(Arc::new(check))))
    }

    /// Creates the caller for a client that has authenticated as `principal`.
    pub(crate) fn admit(self: &Arc<Self>, principal: Principal, peer: SocketAddr, login: Option<LoginCheck>) -> Caller {
        let host = peer.ip().to_canonical();
        Caller {
            owner: owner_of(&principal).into(),
            requester: Requester { principal: principal.into(), host, request: self.service },
            callers: self.clone(),
            login,
        }
    }
}

impl Caller {
    /// The principal, such as `User:alice`.
    pub fn name(&self) -> String {
        self.requester.principal.to_string()
    }

    /// The owner whose share of a resource pool this caller uses.
    pub fn owner(&self) -> &Arc<str> {
        &self.owner
    }

    /// The caller's share of the HTTP memory pool.
    pub fn memory(&self) -> HttpMemory {
        HttpMemory::new(&self.callers.services.env, &self.owner)
    }

    /// Reserves the memory to build a list. The caller cannot make the cluster smaller, so a list that would never fit
    /// gets more than half of the caller's share instead. Such lists are therefore built one at a time.
    pub async fn reserve_list(&self, list: ClusterList) -> Result<FairPermit, WebError> {
        let most = self.callers.services.env.memory().http.amount_max(&self.owner) / 5 * 3;
        self.memory().reserve(list.bytes(&self.callers.services).min(most)).await
    }

    /// Fails once the authentication is no longer valid. A long-running request calls this before each step.
    pub async fn check_login(&self) -> Result<(), WebError> {
        const ENDED: &str = "Unauthorized: the session ended, the token expired, or the credentials changed";
        match &self.login {
            Some(is_valid) if !is_valid().await => Err(WebError::new(40101, ENDED)),
            _ => Ok(()),
        }
    }

    /// The groups listed in the caller's token.
    pub fn groups(&self) -> &Arc<[String]> {
        self.requester.principal.groups()
    }

    /// The address that the request came from.
    pub fn host(&self) -> IpAddr {
        self.requester.host
    }

    /// True if the authorizer allows the operation, or there is no authorizer. A denial is recorded in the audit log
    /// and as a refusal.
    pub fn may(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.authorize(AuthorizationAction { operation, resource_type, name, is_explicit: true })
    }

    /// Like [`Caller::may`], but for filtering what a response shows. A denial is not written to the audit log.
    pub fn may_see(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.authorize(AuthorizationAction { operation, resource_type, name, is_explicit: false })
    }

    /// Audits a denial on a topic that the caller did not name. The name is hidden in the caller's own list of
    /// refusals.
    pub fn audit_hidden_denial(&self, operation: Operation, topic: &str) {
        deny_hidden_topic(&self.callers.services, &self.requester, operation, topic);
    }

    /// True if an ACL explicitly denies the operation on a topic.
    pub fn is_denied(&self, operation: Operation, topic: &str) -> bool {
        let request =
            AuthorizationAction { operation, resource_type: ResourceType::Topic, name: topic, is_explicit: false };
        let Some(authorizer) = self.callers.services.authorizer.get() else { return false };
        let is_deny = |acl: &Acl| acl.rule.permission == Permission::Deny;
        // ACLs do not apply to super users.
        authorizer.matching_acls(&self.requester, request).iter().any(is_deny) && !self.authorize(request)
    }

    /// A client with this caller's permissions and quotas, shared with the caller's other requests.
    pub fn client(&self) -> KafkaClient {
        let now = self.callers.services.env.now();
        let key = (self.name(), Arc::clone(self.groups()), self.requester.host);
        let mut clients = self.callers.clients.lock();
        if let Some((client, used)) = clients.get_mut(&key) {
            *used = now;
            return client.clone();
        }
        clients.retain(|_, (_, used)| now < *used + CLIENT_IDLE_MAX);
        if clients.len() >= CLIENTS_MAX
            && let Some(oldest) = clients.iter().min_by_key(|(_, (_, used))| *used).map(|(key, _)| key.clone())
        {
            clients.remove(&oldest);
        }
        let client = self.own_client(self.callers.service);
        clients.insert(key, (client.clone(), now));
        client
    }

    /// The client id of [`Caller::client`], which determines its quotas.
    pub fn client_id(&self) -> &'static str {
        self.callers.service
    }

    /// Like [`Caller::client`], but not shared, so that its pending fetches and joins do not delay other requests.
    pub fn own_client(&self, client_id: &str) -> KafkaClient {
        let principal = Principal::clone(&self.requester.principal);
        let address = (self.requester.host, 0).into();
        in_process_client(&self.callers.services, principal, address, client_id)
    }

    fn authorize(&self, request: AuthorizationAction<'_>) -> bool {
        self.callers.services.authorize_caller(&self.requester, request)
    }
}
