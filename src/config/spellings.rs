//! Tests that every broker setting has the same effective value, regardless of its spelling and source.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::{
    BROKER_ROWS, BrokerSettings, Config, DynamicScope, SettingRow, SettingType, Sources, Valid, later_settings,
};

/// Valid non-default values for the keys for which none can be derived from the type or the table.
const SAMPLES: &[(&str, &str)] = &[
    ("process.roles", "controller,broker"),
    ("controller.quorum.voters", "1@localhost:9093"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("ottla.confirmed.directory.id", "none"),
    ("ottla.initial.controllers", "1@localhost:9093"),
    ("ottla.topic.policies", "[]"),
    ("listeners", "PLAINTEXT://:1"),
    ("advertised.listeners", "PLAINTEXT://a:1"),
    ("listener.security.protocol.map", "PLAINTEXT:SSL,CONTROLLER:SSL"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("max.connections.per.ip.overrides", "127.0.0.1:7"),
    ("cordoned.log.dirs", "*"),
    ("super.users", "User:a"),
    ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.mechanism.controller.protocol", "PLAIN"),
    (
        "sasl.server.callback.handler.class",
        "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
    ),
    (
        "sasl.login.callback.handler.class",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    ),
    ("sasl.client.callback.handler.class", "org.apache.kafka.common.security.authenticator.SaslClientCallbackHandler"),
    ("sasl.login.class", "org.apache.kafka.common.security.authenticator.DefaultLogin"),
    ("ssl.engine.factory.class", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"),
    ("ssl.protocol", "TLSv1.2"),
    ("ssl.enabled.protocols", "TLSv1.3"),
    ("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256"),
    ("ssl.keystore.type", "PEM"),
    ("ssl.truststore.type", "PEM"),
    ("ssl.provider", "SunJSSE"),
    ("ssl.secure.random.implementation", "DRBG"),
];

/// A static source, as a function that builds the sources that set a key to a value.
type SourcesBuilder = fn(&str, &str) -> Sources;

const SOURCES: [(&str, SourcesBuilder); 4] = [
    ("the command line", |key, text| Sources { overrides: vec![(key.into(), text.into())], ..Sources::default() }),
    ("a file", |key, text| {
        let line = format!("{key} = {}\r\n", text.replace('\r', r"\r").replace('\n', r"\n"));
        Sources { file: Some((PathBuf::from("f"), line)), ..Sources::default() }
    }),
    ("a variable", |key, text| {
        let name = format!("KAFKA_{}", key.to_uppercase().replace('.', "_"));
        // This variable also says where to listen, unless another one does.
        let listeners = (key == "advertised.listeners").then(|| ("KAFKA_LISTENERS".into(), "PLAINTEXT://:9092".into()));
        Sources { env: [(name, text.into())].into_iter().chain(listeners).collect(), ..Sources::default() }
    }),
    ("a provider", |key, text| {
        let class = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
        // The name of the file is its content.
        let hex: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        let settings =
            [("config.providers", "d"), ("config.providers.d.class", class), (key, &format!("${{d:/:x{hex}}}"))];
        let read = |path: &Path| {
            let hex = &path.to_str().unwrap()[2..];
            Ok((0..hex.len())
                .step_by(2)
                .map(|at| char::from(u8::from_str_radix(&hex[at..at + 2], 16).unwrap()))
                .collect())
        };
        Sources {
            overrides: settings.map(|(key, text)| (key.into(), text.into())).into(),
            read_text: Some(read),
            ..Sources::default()
        }
    }),
];

fn effective_config(sources: Sources) -> Result<Config, String> {
    Config::load(sources).map(|loaded| loaded.config).map_err(|why| why.to_string())
}

/// The typed settings, without the config provider that one of the sources needs.
fn typed(settings: &BrokerSettings) -> BrokerSettings {
    BrokerSettings { config_providers: Vec::new(), ..settings.clone() }
}

/// A value with which a broker starts, different from the default if possible.
fn sample(row: &SettingRow) -> String {
    let mut candidates: Vec<String> =
        SAMPLES.iter().filter(|(key, _)| *key == row.name).map(|(_, text)| (*text).to_owned()).collect();
    let number = row.default.and_then(|text| text.parse::<i64>().ok()).unwrap_or(10_000_000);
    match (row.valid, row.kind) {
        (Valid::OneOf(words) | Valid::OneOfAnyCase(words) | Valid::ListOf(words) | Valid::NonEmptyListOf(words), _) => {
            candidates.extend(words.iter().map(|word| (*word).to_owned()));
        }
        (_, SettingType::Boolean) => candidates.extend(["true".into(), "false".into()]),
        (_, SettingType::Int | SettingType::Short | SettingType::Long) => {
            candidates.extend([number.saturating_add(1), number - 1, 1].map(|number| number.to_string()));
        }
        (_, SettingType::Double) => candidates.push("0.75".into()),
        _ => candidates.push("some.Text".into()),
    }
    candidates.retain(|text| Some(text.as_str()) != row.default);
    candidates.push(row.default.unwrap_or_default().to_owned());
    let starts = |text: &String| effective_config(SOURCES[0].1(row.name, text)).is_ok();
    candidates.into_iter().find(starts).unwrap_or_else(|| panic!("{} needs a row in SAMPLES", row.name))
}

/// Variants of the text with surrounding whitespace, and in a different case where Kafka allows that.
fn spellings(row: &SettingRow, text: &str) -> Vec<String> {
    let mut spellings = vec![format!(
        " \t{} \t\r\n",
        if row.kind == SettingType::List { text.replace(',', " , ") } else { text.into() }
    )];
    if row.kind == SettingType::Boolean {
        spellings.push(text.to_uppercase());
    }
    spellings
}

#[test]
fn every_spelling_and_every_source_give_the_same_value() {
    let plain = effective_config(Sources::default()).unwrap();
    let mut defaults = Vec::new();
    for row in BROKER_ROWS.iter().filter(|row| row.name != "config.providers") {
        if let [refusal] = &super::startup::misplaced_requests(|key| key == row.name)[..] {
            let given = effective_config(SOURCES[0].1(row.name, row.default.unwrap_or_default()));
            assert!(given.is_err_and(|why| why.contains(refusal)), "{} is an order, and no start takes it", row.name);
            continue;
        }
        let text = sample(row);
        let sampled = effective_config(SOURCES[0].1(row.name, &text)).unwrap();
        let expected = typed(sampled.broker());
        if expected == typed(plain.broker()) && later_settings(&sampled) == later_settings(&plain) {
            defaults.push(row.name);
        }
        for spelling in spellings(row, &text) {
            for (source, sources) in SOURCES {
                let found =
                    effective_config(sources(row.name, &spelling)).unwrap_or_else(|why| panic!("{source}: {why}"));
                assert!(typed(found.broker()) == expected, "{}={spelling:?} in {source}", row.name);
            }
            let dynamic = |text: &str| {
                let values = BTreeMap::from([(row.name.to_owned(), text.to_owned())]);
                let is_accepted = plain.check_broker_dynamic(DynamicScope::Broker, &values).is_ok();
                is_accepted.then(|| typed(plain.with_dynamic(&BTreeMap::new(), &values).broker()))
            };
            let changed = dynamic(&spelling);
            assert!(changed == dynamic(&text), "{}={spelling:?} by kafka-configs", row.name);
            assert!(changed.is_none_or(|found| found == expected), "{} by kafka-configs", row.name);
        }
    }
    assert!(defaults.len() * 10 < BROKER_ROWS.len(), "only their defaults were tried: {defaults:?}");
}

#[test]
fn a_listener_has_the_same_value_as_the_broker() {
    let plain = effective_config(Sources::default()).unwrap();
    for row in BROKER_ROWS.iter().filter(|row| row.name.starts_with("ssl.") || row.name.starts_with("sasl.")) {
        let text = sample(row);
        let key = format!("listener.name.plaintext.{}", row.name);
        let expected = typed(effective_config(SOURCES[0].1(row.name, &text)).unwrap().broker());
        for spelling in spellings(row, &text) {
            let values = BTreeMap::from([(key.clone(), spelling.clone())]);
            let mut configs =
                SOURCES.map(|(source, sources)| (source, effective_config(sources(&key, &spelling)).unwrap())).to_vec();
            match plain.check_broker_dynamic(DynamicScope::Broker, &values) {
                Ok(()) => configs.push(("kafka-configs", plain.with_dynamic(&BTreeMap::new(), &values))),
                Err(why) => assert!(why.ends_with("it is read only at startup"), "{why}"),
            }
            for (source, config) in configs {
                let found = typed(&config.on_listener("PLAINTEXT", None));
                assert!(found == expected, "{key}={spelling:?} in {source}");
            }
        }
    }
}

#[test]
fn a_word_in_any_case_is_accepted_where_kafka_accepts_it() {
    for row in BROKER_ROWS {
        let Valid::OneOfAnyCase(words) = row.valid else { continue };
        for word in words {
            assert!(row.accepts(&word.to_uppercase()) && row.accepts(&word.to_lowercase()), "{}={word}", row.name);
        }
    }
}
