//! Explains why a request version is not supported, and suggests a remedy.

use kafka_protocol::messages::{FetchRequest, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest};
use kafka_protocol::protocol::Request;

use crate::context::Services;
use crate::table::{Api, OLD_VERSIONS};
use ottla_admin::refusals::RefusalRemedy;
use ottla_broker::diagnostics::refusals::RefusalExplanation;

/// The explanation for a version for which [`is_for_zookeeper`] returns true.
pub(super) const FOR_ZOOKEEPER: &str = "Version 0 of this request is not supported, because it stores offsets in \
    ZooKeeper. Configure the client to store offsets in Kafka";

/// A version of an API that the broker does not serve.
#[derive(Clone, Copy)]
pub(super) struct UnsupportedApiVersion {
    api: &'static Api,
    version: i16,
    served_min: i16,
}

impl Services {
    /// Whether [`OLD_VERSIONS`] is on.
    pub(crate) fn serves_old_versions(&self) -> bool {
        self.config.load().broker().ottla_old_request_versions_enable
    }
}

impl UnsupportedApiVersion {
    /// `None` if the version is served. `old`: [`OLD_VERSIONS`] is on.
    pub fn of(api: &'static Api, version: i16, old: bool) -> Option<UnsupportedApiVersion> {
        let served_min = api.served_min(old);
        (!(served_min..=*api.versions.end()).contains(&version)).then_some(UnsupportedApiVersion {
            api,
            version,
            served_min,
        })
    }

    /// Returns a sentence that describes the remedy, without the final period.
    pub fn cure(self) -> Option<String> {
        let has_records = [ProduceRequest::KEY, FetchRequest::KEY].contains(&self.api.key);
        if self.is_served_by_setting() {
            Some(format!("Set {OLD_VERSIONS}=true to enable this version"))
        } else if is_for_zookeeper(self.api.key, self.version) {
            Some(FOR_ZOOKEEPER.to_owned())
        } else if has_records && (0..self.served_min).contains(&self.version) {
            Some(
                "Its message format is not supported. The client must use the message format of Kafka 0.11 or later"
                    .to_owned(),
            )
        } else {
            None
        }
    }

    pub fn explanation(self) -> RefusalExplanation {
        let UnsupportedApiVersion { api: Api { name, versions, .. }, version, served_min } = self;
        let reason = format!(
            "The client sent {name} version {version}, but the broker supports versions {served_min} to {}, so it \
             closed the connection{}",
            versions.end(),
            self.cure().map_or(String::new(), |cure| format!(". {cure}"))
        );
        let remedy = self.is_served_by_setting().then(|| RefusalRemedy {
            purpose: "To enable the request versions that Kafka 3.9 supports".into(),
            commands: vec![format!("ottla configs set --cluster {OLD_VERSIONS}=true")],
        });
        RefusalExplanation { remedies: remedy.into_iter().collect(), ..reason.into() }
    }

    fn is_served_by_setting(self) -> bool {
        (self.api.served_min(true)..self.served_min).contains(&self.version)
            && !is_for_zookeeper(self.api.key, self.version)
    }
}

/// True for the versions that always get UNSUPPORTED_VERSION, even with [`OLD_VERSIONS`].
pub(super) fn is_for_zookeeper(api_key: i16, version: i16) -> bool {
    version == 0 && [OffsetCommitRequest::KEY, OffsetFetchRequest::KEY].contains(&api_key)
}
