//! Client quota changes (AlterClientQuotas, KIP-546). Error messages match Kafka's (`ClientQuotaControlManager`),
//! because the tools print them.

use std::collections::BTreeMap;

use crate::controller::round::{ControllerRequest, Round};
use ottla_base::error::ApiError;
use ottla_image::client_quotas::{
    CONNECTION_CREATION_RATE, CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, PRODUCER_BYTE_RATE, QuotaEntity,
    QuotaValue, REQUEST_PERCENTAGE, invalid_quota,
};
use ottla_image::record::MetadataRecord;

/// The requested quota changes for one entity. A key without a value removes that quota.
#[derive(Clone, PartialEq, Debug)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    pub changes: Vec<(String, Option<f64>)>,
}

/// Alters client quotas, atomically for each entity.
pub struct AlterClientQuotas {
    pub alterations: Vec<QuotaAlteration>,
    /// Validate the request only, without changing anything.
    pub validate: bool,
}

impl ControllerRequest for AlterClientQuotas {
    /// The results, in request order.
    type Answer = Vec<Result<(), ApiError>>;

    fn decide(self, round: &mut Round) -> Self::Answer {
        round.each(self.alterations, self.validate, |round, request| alter(round, &request))
    }
}

fn alter(round: &mut Round, request: &QuotaAlteration) -> Result<(), ApiError> {
    let QuotaAlteration { entity, changes } = request;
    let by_key: BTreeMap<&str, Option<f64>> = changes.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    if by_key.len() < changes.len() {
        return Err(duplicate(entity));
    }
    let mut records = Vec::new();
    for (key, value) in by_key {
        if let Some(value) = value {
            check_value(entity, key, value)?;
        }
        let value = value.map(QuotaValue);
        if round.image().client_quotas.value(entity, key) != value {
            records.push(MetadataRecord::ClientQuota { entity: entity.clone(), key: key.to_owned(), value });
        }
    }
    round.accept(records);
    Ok(())
}

/// Returns the error for a request that names an entity twice, or a key twice for one entity.
pub fn duplicate(entity: &QuotaEntity) -> ApiError {
    invalid_quota(format!("Ignoring duplicate entity {entity}"))
}

/// Returns the maximum value and type name of an integer quota (`QuotaConfig`). The inner `None` means that any number
/// is allowed.
fn integer_limit(entity: &QuotaEntity, key: &str) -> Option<Option<(f64, &'static str)>> {
    match (entity, key) {
        (QuotaEntity::Ip(_), CONNECTION_CREATION_RATE) => Some(Some((f64::from(i32::MAX), "an INT"))),
        (QuotaEntity::Ip(_), _) => None,
        (_, PRODUCER_BYTE_RATE | CONSUMER_BYTE_RATE) => Some(Some((i64::MAX as f64, "a LONG"))),
        (_, REQUEST_PERCENTAGE | CONTROLLER_MUTATION_RATE) => Some(None),
        _ => None,
    }
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), ApiError> {
    let Some(whole) = integer_limit(entity, key) else {
        return Err(invalid_quota(format!("Invalid configuration key {key}")));
    };
    // Kafka accepts NaN here.
    if value.is_nan() || value <= 0.0 {
        return Err(invalid_quota(format!("Quota {key} must be greater than 0")));
    }
    match whole {
        Some((most, kind)) if value > most => {
            Err(invalid_quota(format!("Proposed value for {key} is too large for {kind}.")))
        }
        Some(_) if (value % 1.0).abs() > 1e-6 => Err(invalid_quota(format!("{key} cannot be a fractional value."))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_fit_their_keys() {
        let user = QuotaEntity::User(None);
        let ip = QuotaEntity::Ip(None);
        let refusal =
            |entity: &QuotaEntity, key: &str, value: f64| check_value(entity, key, value).unwrap_err().message;
        assert_eq!(refusal(&user, "nonsense", 1.0), "Invalid configuration key nonsense");
        assert_eq!(refusal(&ip, PRODUCER_BYTE_RATE, 1.0), "Invalid configuration key producer_byte_rate");
        assert_eq!(refusal(&user, CONNECTION_CREATION_RATE, 1.0), "Invalid configuration key connection_creation_rate");
        for value in [0.0, -1.0, f64::NAN] {
            assert_eq!(refusal(&user, REQUEST_PERCENTAGE, value), "Quota request_percentage must be greater than 0");
        }
        assert_eq!(refusal(&user, PRODUCER_BYTE_RATE, 1.5), "producer_byte_rate cannot be a fractional value.");
        let too_large = "Proposed value for connection_creation_rate is too large for an INT.";
        assert_eq!(refusal(&ip, CONNECTION_CREATION_RATE, 3e9), too_large);
        assert!(check_value(&user, CONTROLLER_MUTATION_RATE, 0.5).is_ok());
        assert!(check_value(&ip, CONNECTION_CREATION_RATE, 10.0).is_ok());
    }
}
