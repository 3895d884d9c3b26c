//! Which topics are encrypted at rest. Pure.

use std::collections::BTreeMap;

use super::layers::Config;
use super::table::topic_row;

impl Config {
    /// True if this node must encrypt the records of topic `name`, given the topic's `overrides`.
    pub fn encrypts(&self, name: &str, overrides: &BTreeMap<String, String>) -> bool {
        let requested = || topic_row("ottla.encrypt").and_then(|row| self.override_or_inherited(row, overrides));
        (self.is_own_topic(name) && self.broker().root_key_source().is_some())
            || requested().is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{config, map};
    use crate::DynamicScope;
    use crate::startup::NO_ROOT_KEY;

    const ROOT: (&str, &str) = ("ottla.encryption.root.key", "command:fetch --token s3cret");

    #[test]
    fn a_topic_beats_the_default_and_internal_topics_follow_the_root_key() {
        let on = map(&[("ottla.encrypt", " TRUE ")]);
        let off = map(&[("ottla.encrypt", "false")]);
        let rootless = config(&[]);
        let rooted = config(&[ROOT]);
        let all = config(&[ROOT, ("ottla.encrypt", "true")]);
        assert!(!rooted.encrypts("t", &map(&[])) && rooted.encrypts("t", &on));
        assert!(all.encrypts("t", &map(&[])) && !all.encrypts("t", &off));
        assert!(rootless.encrypts("t", &on), "another node has accepted it");
        for internal in ["__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas"] {
            assert!(rooted.encrypts(internal, &off) && !rootless.encrypts(internal, &off), "{internal}");
        }
    }

    #[test]
    fn encryption_is_refused_without_a_root_key() {
        let on = map(&[("ottla.encrypt", "true")]);
        for rootless in [config(&[]), config(&[(ROOT.0, " ")])] {
            assert_eq!(rootless.check_topic(&on), Err(NO_ROOT_KEY.into()));
            assert!(rootless.check_broker_dynamic(DynamicScope::Cluster, &on).unwrap_err().contains(NO_ROOT_KEY));
        }
        assert_eq!(config(&[ROOT]).check_topic(&on), Ok(()));
    }

    #[test]
    fn the_source_of_the_root_key_is_never_dynamic() {
        for name in [ROOT.0, "listener.name.plaintext.ottla.encryption.root.key"] {
            let dynamic = map(&[(name, ROOT.1)]);
            assert_eq!(config(&[]).with_dynamic(&dynamic, &dynamic).broker().root_key_source(), None);
        }
        let refusal = config(&[]).check_broker_dynamic(DynamicScope::Broker, &map(&[ROOT])).unwrap_err();
        assert!(refusal.contains("Cannot update") && !refusal.contains("s3cret"), "{refusal}");
    }
}
