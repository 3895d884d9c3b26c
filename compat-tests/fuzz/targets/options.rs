//! The JAAS options of Strimzi's OAuth library, and topic policies.
//!
//! Input: a text that is read as each of them.

#![no_main]

use std::io;

use libfuzzer_sys::fuzz_target;
use ottla_config::topic_policies::{TopicPolicies, TopicPolicyInput};
use ottla_config::{Config, Sources};
use ottla_security::listeners::SecuritySettings;

fuzz_target!(|text: &str| {
    if text.contains("oauth.") {
        read_strimzi_options(text);
    }
    let Ok(policies) = TopicPolicies::parse(text) else { return };
    let settings = [("retention.ms", "-1"), ("cleanup.policy", "compact,delete"), ("segment.bytes", "1048576")];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let topic = TopicPolicyInput { partitions: 12, replication_factor: 3, settings };
    assert_eq!(policies.violations("orders", Some(&topic), &topic), [], "no change makes nothing worse");
    for violation in policies.violations("orders", None, &topic) {
        assert!(violation.to_string().contains(violation.rule));
    }
    let definitions = Vec::from_iter(policies.all().iter().map(|policy| policy.definition.clone()));
    let stored = TopicPolicies::parse(&serde_json::Value::from(definitions).to_string()).expect("stored policies");
    assert_eq!(stored.violations("orders", None, &topic), policies.violations("orders", None, &topic));
});

fn read_strimzi_options(options: &str) {
    let prefix = "listener.name.sasl_plaintext.oauthbearer.sasl";
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    let overrides = [
        ("listeners".to_owned(), "SASL_PLAINTEXT://:9092".to_owned()),
        ("security.inter.broker.protocol".into(), "SASL_PLAINTEXT".into()),
        ("sasl.enabled.mechanisms".into(), "OAUTHBEARER".into()),
        ("sasl.mechanism.inter.broker.protocol".into(), "OAUTHBEARER".into()),
        (format!("{prefix}.jaas.config"), format!("{module} required {options};")),
        (
            format!("{prefix}.server.callback.handler.class"),
            "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler".into(),
        ),
        (
            format!("{prefix}.login.callback.handler.class"),
            "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler".into(),
        ),
    ];
    if let Ok(loaded) = Config::load(Sources { overrides: overrides.into(), ..Sources::default() }) {
        drop(SecuritySettings::of(&loaded.config, &|_| Err(io::ErrorKind::NotFound.into())));
    }
}
