//! Client quotas (KIP-546), and the filter that finds them.
//!
//! Invariants: an entity without quotas is absent. A quota is greater than 0, and its key is valid for its entity.
//! Error messages match Kafka's (`ClientQuotaControlManager`), because the tools print them. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_base::error::{ApiError, ErrorCode};

/// A part of an entity, by its name on the wire (`ClientQuotaEntity`).
pub mod part {
    pub const USER: &str = "user";
    pub const CLIENT_ID: &str = "client-id";
    pub const IP: &str = "ip";
}

/// Bytes a second that a client may produce to one broker.
pub const PRODUCER_BYTE_RATE: &str = "producer_byte_rate";
/// Bytes a second that a client may fetch from one broker.
pub const CONSUMER_BYTE_RATE: &str = "consumer_byte_rate";
/// Share of one thread's time that the requests of a client may take on one broker, in percent.
pub const REQUEST_PERCENTAGE: &str = "request_percentage";
/// Partitions a second that a client may create and delete (KIP-599).
pub const CONTROLLER_MUTATION_RATE: &str = "controller_mutation_rate";
/// Connections a second that an address may open to one broker (KIP-612).
pub const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

/// The name of a user, client or address; `None` stands for every name without a quota of its own.
pub type QuotaName = Option<String>;

/// What a quota applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QuotaEntity {
    Client(QuotaName),
    User(QuotaName),
    UserClient { user: QuotaName, client: QuotaName },
    Ip(QuotaName),
}

impl QuotaEntity {
    /// Builds the entity from these parts. Rejects combinations that Kafka does not support.
    pub fn of(parts: &BTreeMap<String, QuotaName>) -> Result<QuotaEntity, ApiError> {
        let mut user = None;
        let mut client = None;
        let mut ip = None;
        for (kind, name) in parts {
            let place = match kind.as_str() {
                part::USER => &mut user,
                part::CLIENT_ID => &mut client,
                part::IP => &mut ip,
                _ => return Err(invalid_quota(format!("Unhandled client quota entity type: {kind}"))),
            };
            if name.as_ref().is_some_and(String::is_empty) {
                return Err(invalid_quota(format!("Empty {kind} not supported")));
            }
            *place = Some(name.clone());
        }
        match (user, client, ip) {
            (None, None, None) => Err(invalid_quota("Invalid empty client quota entity".into())),
            (None, None, Some(ip)) => Ok(QuotaEntity::Ip(ip)),
            (_, _, Some(_)) => {
                let why = "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId";
                Err(invalid_quota(why.into()))
            }
            (Some(user), None, None) => Ok(QuotaEntity::User(user)),
            (None, Some(client), None) => Ok(QuotaEntity::Client(client)),
            (Some(user), Some(client), None) => Ok(QuotaEntity::UserClient { user, client }),
        }
    }

    /// The parts of the entity, by their names on the wire.
    pub fn parts(&self) -> Vec<(&'static str, Option<&str>)> {
        match self {
            QuotaEntity::Client(client) => vec![(part::CLIENT_ID, client.as_deref())],
            QuotaEntity::User(user) => vec![(part::USER, user.as_deref())],
            QuotaEntity::UserClient { user, client } => {
                vec![(part::CLIENT_ID, client.as_deref()), (part::USER, user.as_deref())]
            }
            QuotaEntity::Ip(ip) => vec![(part::IP, ip.as_deref())],
        }
    }
}

/// The first byte of an entity.
mod entity_kind {
    pub const CLIENT: u8 = 0;
    pub const USER: u8 = 1;
    pub const USER_CLIENT: u8 = 2;
    pub const IP: u8 = 3;
}

impl QuotaEntity {
    pub(super) fn encode(&self, out: &mut FieldWriter) {
        let (kind, names) = match self {
            QuotaEntity::Client(client) => (entity_kind::CLIENT, vec![client]),
            QuotaEntity::User(user) => (entity_kind::USER, vec![user]),
            QuotaEntity::UserClient { user, client } => (entity_kind::USER_CLIENT, vec![user, client]),
            QuotaEntity::Ip(ip) => (entity_kind::IP, vec![ip]),
        };
        out.u8(kind);
        for name in names {
            out.optional(name.as_deref(), FieldWriter::str);
        }
    }

    pub(super) fn decode(body: &mut FieldReader<'_>) -> Result<QuotaEntity, MalformedMetadata> {
        let kind = body.u8()?;
        let mut name = || body.optional(FieldReader::string);
        Ok(match kind {
            entity_kind::CLIENT => QuotaEntity::Client(name()?),
            entity_kind::USER => QuotaEntity::User(name()?),
            entity_kind::USER_CLIENT => QuotaEntity::UserClient { user: name()?, client: name()? },
            entity_kind::IP => QuotaEntity::Ip(name()?),
            _ => return Err(MalformedMetadata("unknown quota entity type")),
        })
    }
}

/// Formats the entity as in Kafka's messages.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(kind, name): (&str, Option<&str>)| format!("{kind}={}", name.unwrap_or("null"));
        let parts: Vec<String> = self.parts().into_iter().map(part).collect();
        write!(f, "ClientQuotaEntity(entries={{{}}})", parts.join(", "))
    }
}

/// A quota's value; equal if it has the same bits.
#[derive(Clone, Copy, Debug)]
pub struct QuotaValue(pub f64);

impl PartialEq for QuotaValue {
    fn eq(&self, other: &QuotaValue) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for QuotaValue {}

/// The quotas of one entity, by key.
pub type QuotaMap = BTreeMap<String, QuotaValue>;

/// Every client quota of the cluster.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct ClientQuotas {
    entities: OrdMap<QuotaEntity, Arc<QuotaMap>>,
}

impl ClientQuotas {
    /// Every entity that has quotas, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &QuotaMap)> {
        self.entities.iter().map(|(entity, quotas)| (entity, &**quotas))
    }

    /// One quota of one entity.
    pub fn value(&self, entity: &QuotaEntity, key: &str) -> Option<QuotaValue> {
        self.entities.get(entity)?.get(key).copied()
    }

    /// True if the quotas are unchanged between the two images.
    pub fn is_same(&self, other: &ClientQuotas) -> bool {
        self.entities.ptr_eq(&other.entities) || self == other
    }

    pub(super) fn set(&mut self, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
        let mut quotas = self.entities.get(entity).cloned().unwrap_or_default();
        let map = Arc::make_mut(&mut quotas);
        match value {
            Some(value) => map.insert(key.to_owned(), value),
            None => map.remove(key),
        };
        if quotas.is_empty() {
            self.entities.remove(entity);
        } else {
            self.entities.insert(entity.clone(), quotas);
        }
    }
}

/// What a filter requires of one part of an entity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaMatch {
    /// This name, or the default.
    Exact(QuotaName),
    /// Any name, or the default.
    Specified,
}

/// Selects entities, as DescribeClientQuotas does.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuotaFilter {
    /// By the name of the part; all must match.
    pub parts: BTreeMap<String, QuotaMatch>,
    /// The entity must have no other parts.
    pub strict: bool,
}

impl QuotaFilter {
    /// True if `entity` is selected.
    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let parts = entity.parts();
        let matches = |(kind, wanted): (&String, &QuotaMatch)| {
            let Some((_, name)) = parts.iter().find(|(part, _)| part == kind) else { return false };
            match wanted {
                QuotaMatch::Exact(wanted) => wanted.as_deref() == *name,
                QuotaMatch::Specified => true,
            }
        };
        (!self.strict || parts.len() == self.parts.len()) && self.parts.iter().all(matches)
    }
}

/// The error for an entity or a value that Kafka does not support.
pub fn invalid_quota(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(parts: &[(&str, Option<&str>)]) -> BTreeMap<String, QuotaName> {
        parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(str::to_owned))).collect()
    }

    #[test]
    fn entities_have_the_combinations_that_kafka_has() {
        let refusal = |given: &[(&str, Option<&str>)]| QuotaEntity::of(&parts(given)).unwrap_err().message;
        assert_eq!(refusal(&[]), "Invalid empty client quota entity");
        assert_eq!(refusal(&[("user", Some(""))]), "Empty user not supported");
        assert_eq!(refusal(&[("host", Some("a"))]), "Unhandled client quota entity type: host");
        assert!(refusal(&[("ip", None), ("user", Some("a"))]).starts_with("Invalid quota entity combination"));
        let both = QuotaEntity::of(&parts(&[("user", Some("u")), ("client-id", None)])).unwrap();
        assert_eq!(both.to_string(), "ClientQuotaEntity(entries={client-id=null, user=u})");
        let given: BTreeMap<String, QuotaName> =
            both.parts().into_iter().map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned))).collect();
        assert_eq!(QuotaEntity::of(&given), Ok(both));
    }

    #[test]
    fn filters_look_at_parts_and_strict_ones_at_their_number() {
        let of = |given: &[(&str, QuotaMatch)], strict| QuotaFilter {
            parts: given.iter().map(|(kind, wanted)| ((*kind).to_owned(), wanted.clone())).collect(),
            strict,
        };
        let name = |name: &str| Some(name.to_owned());
        let user = QuotaEntity::User(name("u"));
        let pair = QuotaEntity::UserClient { user: name("u"), client: None };
        let both = |filter: &QuotaFilter| [filter.matches(&user), filter.matches(&pair)];
        assert_eq!(both(&of(&[], false)), [true, true]);
        assert_eq!(both(&of(&[], true)), [false, false]);
        assert_eq!(both(&of(&[("user", QuotaMatch::Exact(name("u")))], false)), [true, true]);
        assert_eq!(both(&of(&[("user", QuotaMatch::Exact(name("u")))], true)), [true, false]);
        assert_eq!(both(&of(&[("user", QuotaMatch::Exact(None))], false)), [false, false]);
        assert_eq!(both(&of(&[("client-id", QuotaMatch::Exact(None))], false)), [false, true]);
        assert_eq!(
            both(&of(&[("user", QuotaMatch::Specified), ("client-id", QuotaMatch::Specified)], true)),
            [false, true]
        );
        assert_eq!(both(&of(&[("ip", QuotaMatch::Specified)], false)), [false, false]);
    }
}
