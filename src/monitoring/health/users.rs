//! Checks whether any user can authenticate with SCRAM, and whether the users from `--add-scram` were created in the
//! cluster.

use parking_lot::Mutex;

use crate::health::finding::HealthFinding;
use ottla_api::Services;
use ottla_metadata::{ClusterImage, MetadataRecord};
use ottla_metrics::Condition;

/// The users that this node's directory was formatted with.
pub struct FormattedUsers {
    were_given: bool,
    /// The users not seen in the cluster yet. They are checked only on the first startup, because they may be deleted
    /// later.
    awaited: Mutex<Vec<MetadataRecord>>,
}

impl FormattedUsers {
    /// `formatted` holds the directory's bootstrap records. `is_first_start` is true for a controller that has no
    /// metadata yet.
    pub fn new(mut formatted: Vec<MetadataRecord>, is_first_start: bool) -> FormattedUsers {
        formatted.retain(|record| matches!(record, MetadataRecord::ScramCredential { .. }));
        let were_given = !formatted.is_empty();
        formatted.retain(|_| is_first_start);
        FormattedUsers { were_given, awaited: Mutex::new(formatted) }
    }

    /// The conditions that prevent users from authenticating; empty while this node has no metadata.
    pub fn findings(&self, services: &Services, image: &ClusterImage) -> Vec<HealthFinding> {
        if image.cluster_id.is_none() {
            return Vec::new();
        }
        let listeners = services.logins.settings.listeners.keys();
        let mut found: Vec<_> =
            listeners.filter_map(|listener| self.without_users(services, image, listener)).collect();
        let mut missing = Vec::new();
        self.awaited.lock().retain(|record| match record {
            MetadataRecord::ScramCredential { user, mechanism, .. }
                if image.scram_credentials.get(user, *mechanism).is_none() =>
            {
                missing.push(format!("{user:?} ({})", mechanism.name()));
                true
            }
            _ => false,
        });
        if !missing.is_empty() {
            let details = format!("--add-scram for {} did not take effect", missing.join(", "));
            found.push(HealthFinding { condition: &Condition::SCRAM_UNUSED, details });
        }
        found
    }

    /// Reports a SCRAM listener without users. A listener that also offers other mechanisms may not need SCRAM, unless
    /// this node was formatted with users.
    fn without_users(&self, services: &Services, image: &ClusterImage, listener: &str) -> Option<HealthFinding> {
        let offered = services.logins.settings.mechanisms(listener)?;
        let names = offered.iter().map(|offered| offered.mechanism.name());
        let scram: Vec<&str> = names.filter(|name| name.starts_with("SCRAM-")).collect();
        let is_only = scram.len() == offered.len() && !services.logins.offers_kerberos(listener);
        let is_needed = !scram.is_empty() && (self.were_given || is_only);
        let has_users = || {
            image.scram_credentials.iter().any(|(_, mechanism, _)| scram.contains(&mechanism.name()))
                || image.delegation_tokens.iter().next().is_some()
        };
        (is_needed && !has_users()).then(|| HealthFinding {
            condition: &Condition::NO_SCRAM_USER,
            details: format!(
                "listener {listener} enables {}, but no user has matching credentials",
                scram.join(" and ")
            ),
        })
    }
}
