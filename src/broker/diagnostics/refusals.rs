//! The table of refusals: the requests that this node has rejected.
//!
//! A repeated refusal costs only a hash and a counter increment; its explanation is rebuilt at most ten times a second.
//! A full table evicts rows from the principal with the most rows, then within that from the host and the client ID
//! with the most, so that a flood evicts its own rows.
//!
//! Invariants: there are at most `ROWS_MAX` rows, and their strings are truncated. No explanation is built under the
//! lock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use parking_lot::Mutex;

use super::remedies::{NAME_BYTES_MAX, clipped};
use crate::audit_limit::AuditLimit;
use crate::authorizer::Requester;
use crate::principal::Principal;
use ottla_admin::refusals::{RefusalRemedy, RejectedRequest};
use ottla_base::env::Env;
use ottla_base::ids::WallMillis;
use ottla_security::acl::{AclRequirement, ResourceType};

const ROWS_MAX: usize = 1000;
/// The rows that are kept when the table is full. The freed space amortizes the cost of choosing them.
const ROWS_RETAINED: usize = 875;
const REASON_BYTES_MAX: usize = 1000;
const EXPLANATION_TTL_MS: i64 = 100;

/// The placeholder API name for rejections that happen before any request.
pub const NO_API: &str = "Connection";

/// The refusals of one node.
pub struct Refusals {
    env: Env,
    since_ms: WallMillis,
    table: Mutex<RefusalTable>,
}

/// Identifies a refusal: the client, the request and the error.
#[derive(Clone, Copy)]
pub struct RefusalKey<'a> {
    /// `None` before authentication.
    pub principal: Option<&'a Principal>,
    pub client_id: &'a str,
    pub host: IpAddr,
    pub api: &'static str,
    pub resource: Option<(ResourceType, &'a str)>,
    pub error: &'static str,
}

/// Why a request was rejected, and how to fix that.
#[derive(Default)]
pub struct RefusalExplanation {
    /// Without a final full stop.
    pub reason: String,
    pub remedies: Vec<RefusalRemedy>,
    /// What the authorizer denied, and on which resource name, so that the check can be repeated.
    pub denied: Option<(Requester, AclRequirement, String)>,
    /// True if the client specified the topic by ID, and so may not know its name.
    pub is_by_id: bool,
}

/// One row.
#[derive(Clone)]
pub struct RefusalEntry {
    pub refused: RejectedRequest,
    pub denied: Option<(Requester, AclRequirement, String)>,
    pub is_by_id: bool,
    explained_ms: WallMillis,
}

#[derive(Default)]
struct RefusalTable {
    rows: BTreeMap<HashedRefusalKey, RefusalEntry>,
    left_out: u64,
}

/// A key with its strings hashed, so that a row can be found without allocating.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct HashedRefusalKey {
    principal: u64,
    host: IpAddr,
    client_id: u64,
    rest: u64,
}

impl From<String> for RefusalExplanation {
    fn from(reason: String) -> RefusalExplanation {
        RefusalExplanation { reason, ..RefusalExplanation::default() }
    }
}

impl Refusals {
    pub fn new(env: &Env) -> Refusals {
        Refusals { env: env.clone(), since_ms: env.wall_ms(), table: Mutex::default() }
    }

    /// Counts a refusal. `explain` is called only if the row is new or its explanation is stale, and `limit` allows it,
    /// because one request can name thousands of topics.
    pub fn note(&self, key: RefusalKey<'_>, limit: Option<&AuditLimit>, explain: impl FnOnce() -> RefusalExplanation) {
        let place = HashedRefusalKey::of(&key);
        let now_ms = self.env.wall_ms();
        let is_admitted = || limit.is_none_or(|limit| limit.admit(self.env.now()).is_some());
        let is_counted = {
            let mut table = self.table.lock();
            match table.rows.get_mut(&place) {
                Some(row) => {
                    row.refused.count += 1;
                    row.refused.last_ms = now_ms;
                    if (0..EXPLANATION_TTL_MS).contains(&(now_ms - row.explained_ms)) || !is_admitted() {
                        return;
                    }
                    true
                }
                None if is_admitted() => false,
                None => return table.left_out += 1,
            }
        };
        let mut row = RefusalEntry::new(&key, explain(), now_ms);
        let mut table = self.table.lock();
        if let Some(earlier) = table.rows.get(&place) {
            row.refused.count = earlier.refused.count + u64::from(!is_counted);
            row.refused.first_ms = earlier.refused.first_ms;
        }
        table.rows.insert(place, row);
        if table.rows.len() > ROWS_MAX {
            table.shrink();
        }
    }

    /// Counts a connection that is closed before any request is read.
    pub fn note_connection(&self, host: IpAddr, error: &'static str, reason: impl FnOnce() -> String) {
        let key = RefusalKey { principal: None, client_id: "", host, api: NO_API, resource: None, error };
        self.note(key, None, || reason().into());
    }

    /// The most recently denied topic that the client of `key` requested by name.
    pub fn denied_topic(&self, key: &RefusalKey<'_>) -> Option<String> {
        let place = HashedRefusalKey::of(key);
        let table = self.table.lock();
        let rows =
            table.rows.range(HashedRefusalKey { rest: 0, ..place }..=HashedRefusalKey { rest: u64::MAX, ..place });
        let is_of_topic =
            |row: &&RefusalEntry| row.refused.resource_type == ResourceType::Topic.name() && !row.is_by_id;
        let rows = rows.map(|(_, row)| row).filter(is_of_topic).filter(|row| row.denied.is_some());
        rows.max_by_key(|row| row.refused.last_ms).map(|row| row.refused.resource.clone())
    }

    /// The rows of one principal, or all.
    pub fn rows(&self, of: Option<&Principal>) -> Vec<RefusalEntry> {
        let wanted = of.map(|principal| hash_of_principal(Some(principal)));
        let table = self.table.lock();
        let rows = table.rows.iter().filter(|(place, _)| wanted.is_none_or(|wanted| wanted == place.principal));
        rows.map(|(_, row)| row.clone()).collect()
    }

    /// The number of refusals that no row accounts for.
    pub fn left_out(&self) -> u64 {
        self.table.lock().left_out
    }

    pub fn since_ms(&self) -> WallMillis {
        self.since_ms
    }
}

impl RefusalEntry {
    fn new(key: &RefusalKey<'_>, explanation: RefusalExplanation, now_ms: WallMillis) -> RefusalEntry {
        let name = |text: &str| clipped(text, NAME_BYTES_MAX);
        let refused = RejectedRequest {
            principal: key.principal.map(|principal| name(&principal.to_string())).unwrap_or_default(),
            client_id: name(key.client_id),
            api: key.api.into(),
            resource_type: key.resource.map_or("", |(resource_type, _)| resource_type.name()).into(),
            resource: name(key.resource.map_or("", |(_, name)| name)),
            error: key.error.into(),
            count: 1,
            first_ms: now_ms,
            last_ms: now_ms,
            hosts: vec![key.host.to_canonical().to_string()],
            reason: clipped(&explanation.reason, REASON_BYTES_MAX),
            remedies: explanation.remedies,
            ..RejectedRequest::default()
        };
        let is_small = |(requester, _, name): &(Requester, _, String)| {
            requester.principal.name.len().max(name.len()) <= NAME_BYTES_MAX
        };
        let denied = explanation.denied.filter(is_small);
        RefusalEntry { refused, denied, is_by_id: explanation.is_by_id, explained_ms: now_ms }
    }
}

impl RefusalTable {
    /// Chooses the rows to keep round-robin across client IDs, then hosts, then principals, newest row first.
    fn shrink(&mut self) {
        let mut turns: Vec<_> =
            self.rows.iter().map(|(place, row)| (0, Reverse(row.refused.last_ms), *place)).collect();
        let shares: [fn(&HashedRefusalKey, &HashedRefusalKey) -> bool; 3] = [
            |a, b| (a.principal, a.host, a.client_id) == (b.principal, b.host, b.client_id),
            |a, b| (a.principal, a.host) == (b.principal, b.host),
            |a, b| a.principal == b.principal,
        ];
        for is_shared in shares {
            for group in turns.chunk_by_mut(|a, b| is_shared(&a.2, &b.2)) {
                group.sort_unstable();
                group.iter_mut().enumerate().for_each(|(turn, row)| row.0 = turn);
            }
        }
        turns.sort_unstable();
        for (_, _, place) in turns.iter().skip(ROWS_RETAINED) {
            self.left_out += self.rows.remove(place).map_or(0, |row| row.refused.count);
        }
    }
}

impl HashedRefusalKey {
    fn of(key: &RefusalKey<'_>) -> HashedRefusalKey {
        let resource = key.resource.map(|(resource_type, name)| (resource_type.code(), name));
        HashedRefusalKey {
            principal: hash_of_principal(key.principal),
            host: key.host.to_canonical(),
            client_id: hash_of(key.client_id),
            rest: hash_of((key.api, resource, key.error)),
        }
    }
}

fn hash_of_principal(principal: Option<&Principal>) -> u64 {
    hash_of(principal.map(|principal| (&principal.principal_type, &principal.name)))
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn refuse(
        refusals: &Refusals,
        (user, host, client_id): (&str, u16, &str),
        topic: &str,
        limit: Option<&AuditLimit>,
    ) {
        let principal = Principal::user(user);
        let host = IpAddr::from([1, 0, 0, 0, 0, 0, 0, host]);
        let resource = Some((ResourceType::Topic, topic));
        let key = RefusalKey { principal: Some(&principal), client_id, host, api: "Produce", resource, error: "E" };
        refusals.note(key, limit, || format!("because of {topic}").into());
    }

    fn counted(refusals: &Refusals) -> u64 {
        refusals.rows(None).iter().map(|row| row.refused.count).sum::<u64>() + refusals.left_out()
    }

    #[tokio::test]
    async fn a_flood_pushes_out_only_its_own_rows() {
        // Its names vary at each level: topics, client ids, hosts. The quiet client is its nearest neighbour.
        for (quiet, varies) in [(("a", 1, "quiet"), 0), (("a", 0, "quiet"), 1), (("b", 1, "quiet"), 2)] {
            let refusals = Refusals::new(&Env::real());
            (0..50).for_each(|topic| refuse(&refusals, quiet, &topic.to_string(), None));
            for number in 1..=5000 {
                let name = number.to_string();
                let flooder = [("a", 1, "flood"), ("a", 1, &name), ("a", number, &name)][varies];
                refuse(&refusals, flooder, &name, None);
            }
            let rows = refusals.rows(None);
            assert_eq!(rows.iter().filter(|row| row.refused.client_id == "quiet").count(), 50, "{varies}");
            assert!((ROWS_RETAINED..=ROWS_MAX).contains(&rows.len()));
            assert_eq!(counted(&refusals), 5050);
        }
    }

    #[tokio::test]
    async fn beyond_its_limit_a_connection_only_counts() {
        let refusals = Refusals::new(&Env::real());
        let limit = AuditLimit::one_in(Duration::from_secs(3600));
        ["t", "u", "t", "t"].into_iter().for_each(|topic| refuse(&refusals, ("a", 1, "c"), topic, Some(&limit)));
        let rows: Vec<_> = refusals.rows(None).into_iter().map(|row| (row.refused.reason, row.refused.count)).collect();
        assert_eq!((rows, refusals.left_out()), (vec![("because of t".to_owned(), 3)], 1));
    }

    #[tokio::test]
    async fn long_names_are_cut_and_still_tell_principals_apart() {
        let refusals = Refusals::new(&Env::real());
        let long = "é".repeat(16_000);
        refuse(&refusals, (&long, 1, &long), &long, None);
        let own = refusals.rows(Some(&Principal::user(&long)));
        let RejectedRequest { principal, client_id, resource, reason, .. } = &own[0].refused;
        assert!([principal, client_id, resource].iter().all(|name| name.len() <= NAME_BYTES_MAX + 3));
        assert!(reason.len() <= REASON_BYTES_MAX + 3);
        assert!(refusals.rows(Some(&Principal::user(&format!("{long}x")))).is_empty());
    }
}
