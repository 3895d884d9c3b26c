//! The quotas of users, client ids and IP addresses (KIP-546).

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_response::EntryData as DescribedEntry;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;

/// The entity type by which a quota identifies clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QuotaEntityType {
    User,
    ClientId,
    Ip,
}

/// The entity that quotas apply to: a user, a client ID, both, or an IP address. A name of `None` is the default
/// entity, which covers all clients without a quota of their own.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct ClientQuotaEntity(pub BTreeMap<QuotaEntityType, Option<String>>);

/// The limits that are set for one entity, by quota key.
pub type QuotaRates = BTreeMap<String, f64>;

impl KafkaClient {
    /// All quotas of the cluster.
    pub async fn describe_quotas(&self) -> Result<BTreeMap<ClientQuotaEntity, QuotaRates>, ClientError> {
        let request = DescribeClientQuotasRequest::default();
        let described = self.call(Destination::Any, 0..=1, &request, |response| {
            Refusal::check_with(response.error_code, "quotas", response.error_message.as_ref())?;
            Ok(response.entries.iter().flatten().filter_map(entry).collect())
        });
        described.await
    }

    /// Atomically sets the given limits and removes those that are `None`. Other limits are unchanged.
    pub async fn alter_quotas(
        &self,
        owner: &ClientQuotaEntity,
        changes: &[(&str, Option<f64>)],
    ) -> Result<(), ClientError> {
        let entity = owner.0.iter().map(|(kind, name)| {
            EntityData::default().with_entity_type(text(kind.name())).with_entity_name(name.as_deref().map(text))
        });
        let changes = changes.iter().map(|(key, limit)| {
            OpData::default().with_key(text(key)).with_value(limit.unwrap_or_default()).with_remove(limit.is_none())
        });
        let entry = EntryData::default().with_entity(entity.collect()).with_ops(changes.collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let altered = self.call(Destination::Any, 0..=1, &request, |response| {
            let result = response.entries.first().ok_or_else(|| Refusal::missing(owner))?;
            Refusal::check_with(result.error_code, owner, result.error_message.as_ref())
        });
        altered.await
    }
}

impl QuotaEntityType {
    pub const ALL: [QuotaEntityType; 3] = [QuotaEntityType::User, QuotaEntityType::ClientId, QuotaEntityType::Ip];

    /// The entity type as written in requests.
    pub fn name(self) -> &'static str {
        ["user", "client-id", "ip"][self as usize]
    }

    /// The entity type as written in messages for users.
    pub fn noun(self) -> &'static str {
        ["user", "client ID", "IP address"][self as usize]
    }
}

impl ClientQuotaEntity {
    /// The quota keys that are valid for this entity.
    pub fn keys(&self) -> &'static [&'static str] {
        match self.0.contains_key(&QuotaEntityType::Ip) {
            true => &["connection_creation_rate"],
            false => &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"],
        }
    }
}

/// Formats the entity as, for example, `user alice with the default client ID`.
impl fmt::Display for ClientQuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.0.iter().map(|(kind, name)| match name {
            Some(name) => format!("{} {name}", kind.noun()),
            None => format!("the default {}", kind.noun()),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" with "))
    }
}

/// Returns `None` for an entity type that Kafka does not define.
fn entry(found: &DescribedEntry) -> Option<(ClientQuotaEntity, QuotaRates)> {
    let parts = found.entity.iter().map(|part| {
        let kind = QuotaEntityType::ALL.into_iter().find(|kind| kind.name() == part.entity_type.as_str())?;
        Some((kind, part.entity_name.as_ref().map(|name| name.to_string())))
    });
    let limits = found.values.iter().map(|limit| (limit.key.to_string(), limit.value));
    Some((ClientQuotaEntity(parts.collect::<Option<_>>()?), limits.collect()))
}
