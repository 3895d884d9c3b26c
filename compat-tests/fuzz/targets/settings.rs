//! The values of settings: a broker's at startup, and the dynamic ones of brokers, topics, groups and client metrics.
//!
//! Input: `key=value` lines. An unknown key selects a setting by its checksum, because mutations rarely produce a
//! setting's name, and the search for a similar name would take most of the time.

#![no_main]

use std::collections::BTreeMap;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_config::{
    BROKER_ROWS, ClientSubscription, Config, DynamicScope, GROUP_ROWS, SUBSCRIPTION_ROWS, SettingRow, Sources,
    TOPIC_ROWS, broker_row, group_row, subscription_row, topic_row,
};

type Values = BTreeMap<String, String>;

static DEFAULTS: LazyLock<Config> = LazyLock::new(|| Config::load(Sources::default()).expect("valid defaults").config);

fuzz_target!(|text: &str| {
    let broker = values(text, BROKER_ROWS, broker_row);
    match Config::load(Sources { overrides: broker.clone().into_iter().collect(), ..Sources::default() }) {
        Ok(loaded) => inspect(&loaded.config),
        Err(refused) => assert!(!refused.problems.is_empty()),
    }
    if DEFAULTS.check_broker_dynamic(DynamicScope::Broker, &broker).is_ok() {
        inspect(&DEFAULTS.with_dynamic(&Values::new(), &broker));
    }
    let topic = values(text, TOPIC_ROWS, topic_row);
    if DEFAULTS.check_topic(&topic).is_ok() {
        drop((DEFAULTS.topic(&topic), DEFAULTS.describe_topic(&topic)));
    }
    let group = values(text, GROUP_ROWS, group_row);
    if DEFAULTS.check_group(&group).is_ok() {
        drop((DEFAULTS.group(&group).share_offset_reset(), DEFAULTS.describe_group(&group)));
    }
    let subscription = values(text, SUBSCRIPTION_ROWS, subscription_row);
    if Config::check_subscription("metrics", &subscription).is_ok() {
        drop((ClientSubscription::read(&subscription), DEFAULTS.describe_subscription(&subscription)));
    }
});

fn values(text: &str, rows: &[SettingRow], find: fn(&str) -> Option<&'static SettingRow>) -> Values {
    let known = |key: &str| match find(key) {
        Some(_) => key.to_owned(),
        None => rows[crc32c::crc32c(key.as_bytes()) as usize % rows.len()].name.to_owned(),
    };
    text.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| (known(key), value.to_owned())).collect()
}

/// Reads what is parsed only on demand.
fn inspect(config: &Config) {
    drop((config.voters(), config.initial_controllers(), config.bootstrap_controllers()));
    drop((config.inter_broker_listener(), config.topic(&Values::new()), config.group(&Values::new())));
}
