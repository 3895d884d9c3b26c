//! Turns the SCRAM users in Bitnami's variables into bootstrap records for a new cluster.
//!
//! As with that image, an existing cluster keeps its users: only `kafka-configs` changes them.

use std::io;
use std::sync::Arc;

use ottla_base::env::Env;
use ottla_config::{Config, InitialScramUser};
use ottla_metadata::{MetaStore, MetadataRecord};
use ottla_security::sasl::SaslMechanism;
use ottla_security::scram::{ITERATIONS_MIN, ScramCredential};

/// Adds the users to the bootstrap records in `store`. If it has none, they are first created from the levels in
/// `features`.
pub(super) async fn add(
    env: &Env,
    config: &Config,
    store: &Arc<dyn MetaStore>,
    features: &[(String, i16)],
) -> Result<(), String> {
    if config.first_users().is_empty() || !config.has_role("controller") {
        return Ok(());
    }
    let of_task = env.clone();
    let store = store.clone();
    let users = config.first_users().to_vec();
    let features = features.to_vec();
    let written = env.blocking(move || write(&of_task, &*store, &users, &features)).await;
    written.map_err(|why| format!("cannot store the users from KAFKA_CLIENT_USERS: {why}"))
}

fn write(env: &Env, store: &dyn MetaStore, users: &[InitialScramUser], features: &[(String, i16)]) -> io::Result<()> {
    let level = |(name, level): &(String, i16)| MetadataRecord::FeatureLevel { name: name.clone(), level: *level };
    let mut records = ottla_metadata::read_bootstrap(store)?.unwrap_or_else(|| features.iter().map(level).collect());
    let count = records.len();
    for InitialScramUser { name, password, mechanism } in users {
        let Some(SaslMechanism::Scram(mechanism)) = SaslMechanism::named(mechanism) else { continue };
        let is_same = |record: &MetadataRecord| match record {
            MetadataRecord::ScramCredential { user, mechanism: of, .. } => user == name && *of == mechanism,
            _ => false,
        };
        if !records.iter().any(is_same) {
            let salt = env.random_text().into_bytes();
            let salted = mechanism.salted_password(password.reveal().as_bytes(), &salt, ITERATIONS_MIN);
            let credential = Some(ScramCredential::new(mechanism, &salted, salt, ITERATIONS_MIN));
            records.push(MetadataRecord::ScramCredential { user: name.clone(), mechanism, credential });
        }
    }
    if records.len() == count { Ok(()) } else { ottla_metadata::write_bootstrap(store, &records) }
}
