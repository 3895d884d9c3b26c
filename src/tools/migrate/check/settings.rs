//! Checks the source's topic and broker settings against Ottla's settings table. Pure.
//!
//! Kafka hides the value of every key that is not in its own table, such as `super.users`, so only the names of those
//! are known.

use super::report::MigrationCheckReport;
use super::rules::{
    BROKER_SETTINGS, FUTURE_TIMESTAMPS, FindingRule, INHERITED, KERBEROS, LEFT_OUT, NO_EFFECT, OLD_FORMATS, PLUGIN,
    REFUSED_VALUE, SECURITY_PLUGIN, SUPER_USERS, TIERED,
};
use ottla_admin::mirror_settings::{is_cluster_dependent, is_source_only};
use ottla_client::{ConfigDescription, ConfigSource, ConfigValue};
use ottla_config::{SettingRow, SettingSupport, broker_row, topic_row};

/// Prefixes of the keys that configure a node's location and how it finds other nodes. The target has its own values.
const NODE_KEY_PREFIXES: [&str; 13] = [
    "advertised.",
    "broker.id",
    "broker.rack",
    "controller.listener.",
    "controller.quorum.",
    "inter.broker.",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "zookeeper.",
];
/// A key that contains one of these words refers to Java classes.
const CLASS_KEY_WORDS: [&str; 5] = ["class", "classes", "interceptor", "interceptors", "reporters"];
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Adds the findings about one topic.
pub(super) fn check_topic_config(report: &mut MigrationCheckReport, topic: &str, settings: &[ConfigDescription]) {
    for ConfigDescription { effective, .. } in settings {
        if let Some(rule) = topic_rule(effective) {
            report.find_at(rule, assignment(effective), topic);
        }
    }
    if value_of(settings, "message.timestamp.after.max.ms").is_none() {
        report.find(FUTURE_TIMESTAMPS, "the source does not have the setting message.timestamp.after.max.ms");
    }
}

/// Adds the findings about one broker. `of_target` are the settings of a broker of the target, if there is one.
pub(super) fn check_broker_config(
    report: &mut MigrationCheckReport,
    broker: &str,
    settings: &[ConfigDescription],
    of_target: &[ConfigDescription],
) {
    let set = || settings.iter().map(|setting| &setting.effective).filter(|it| it.source != ConfigSource::Default);
    for setting in set() {
        if let Some(rule) = broker_rule(setting, value_of(of_target, &setting.name)) {
            report.find_at(rule, assignment(setting), broker);
        }
    }
    let lists = set().filter(|setting| setting.name.ends_with("sasl.enabled.mechanisms"));
    let mut mechanisms: Vec<_> = lists.flat_map(|it| it.value.as_deref().unwrap_or_default().split(',')).collect();
    // Kerberos is Kafka's default mechanism, but takes effect only on a SASL listener.
    if mechanisms.is_empty() && has_sasl_listener(settings) {
        mechanisms.push("GSSAPI");
    }
    if mechanisms.iter().any(|mechanism| mechanism.trim() == "GSSAPI") {
        report.find_at(KERBEROS, "GSSAPI", broker);
    }
}

/// The effective value of a key.
pub(super) fn value_of<'a>(settings: &'a [ConfigDescription], name: &str) -> Option<&'a str> {
    settings.iter().find(|setting| setting.effective.name == name)?.effective.value.as_deref()
}

fn topic_rule(ConfigValue { name, value, source }: &ConfigValue) -> Option<FindingRule> {
    let value = value.as_deref().unwrap_or_default();
    if name == "remote.storage.enable" {
        return (value == "true").then_some(TIERED);
    }
    if name == "message.format.version" && ["0.8", "0.9", "0.10"].iter().any(|old| value.starts_with(old)) {
        return Some(OLD_FORMATS);
    }
    // A value that is inherited from the brokers and not migrated is reported for the brokers, not for the topic.
    let is_own = *source == ConfigSource::Topic;
    let Some(row) = topic_row(name).filter(|_| !is_source_only(name)) else { return is_own.then_some(LEFT_OUT) };
    match row.honoured {
        _ if is_default(row, value) => None,
        SettingSupport::Ignored(_) => is_own.then_some(NO_EFFECT),
        _ if !row.accepts(value) => Some(REFUSED_VALUE),
        _ => (!is_own && !is_cluster_dependent(name)).then_some(INHERITED),
    }
}

fn broker_rule(ConfigValue { name, value, .. }: &ConfigValue, at_target: Option<&str>) -> Option<FindingRule> {
    let is_class = name.split('.').any(|word| CLASS_KEY_WORDS.contains(&word)) || name == "security.providers";
    match (name.as_str(), value.as_deref()) {
        ("super.users", _) => return Some(SUPER_USERS),
        ("remote.log.storage.system.enable", Some("true")) => return Some(TIERED),
        _ if NODE_KEY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => return None,
        _ => {}
    }
    let Some(row) = broker_row(name) else { return Some(if is_class { PLUGIN } else { NO_EFFECT }) };
    let is_ignored = matches!(row.honoured, SettingSupport::Ignored(_));
    let Some(value) = value.as_deref() else { return Some(if is_ignored { NO_EFFECT } else { BROKER_SETTINGS }) };
    let is_foreign_selector = name == "replica.selector.class" && value != RACK_AWARE;
    match row.accepts(value) {
        _ if at_target.map_or(is_default(row, value), |theirs| row.printed(theirs) == row.printed(value)) => None,
        false if is_class && !name.contains(".policy.") => Some(SECURITY_PLUGIN),
        is_accepted if is_class && (!is_accepted || is_ignored || is_foreign_selector) => {
            (!value.is_empty()).then_some(PLUGIN)
        }
        _ if is_ignored => Some(NO_EFFECT),
        false => Some(REFUSED_VALUE),
        true => Some(BROKER_SETTINGS),
    }
}

fn is_default(row: &SettingRow, value: &str) -> bool {
    row.printed(value) == row.printed(row.default.unwrap_or_default())
}

fn has_sasl_listener(settings: &[ConfigDescription]) -> bool {
    let list =
        |name| value_of(settings, name).unwrap_or_default().split(',').filter_map(|it| it.trim().split_once(':'));
    let mut secured = list("listener.security.protocol.map").filter(|(_, protocol)| protocol.starts_with("SASL_"));
    secured.any(|(name, _)| list("listeners").any(|(listener, _)| listener.eq_ignore_ascii_case(name)))
}

fn assignment(ConfigValue { name, value, .. }: &ConfigValue) -> String {
    value.as_ref().map_or_else(|| name.clone(), |value| format!("{name}={value}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ConfigSource::{Default as Unset, Static, Topic};

    /// Settings as `name=value` with blanks between them; without a value it is hidden.
    fn settings(text: &str, source: ConfigSource) -> Vec<ConfigDescription> {
        let setting = |text: &str| {
            let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.into())));
            let effective = ConfigValue { name: name.into(), value, source };
            ConfigDescription { effective, is_read_only: false, is_sensitive: false, synonyms: Vec::new() }
        };
        text.split_whitespace().map(setting).collect()
    }

    #[test]
    fn a_setting_of_a_topic_moves_or_says_why_not() {
        for (text, source, expected) in [
            ("retention.ms=5", Topic, ""),
            ("retention.ms=604800000", Static, ""),
            ("retention.ms=-1", Static, "inherited-settings"),
            ("message.timestamp.after.max.ms=9223372036854775807", Unset, "inherited-settings"),
            ("min.insync.replicas=2", Static, ""),
            ("local.retention.ms=5", Topic, "settings-left-out"),
            ("segment.bytes=1000", Topic, "refused-value"),
            ("flush.ms=1", Topic, "no-effect"),
            ("confluent.value.schema.validation=true", Topic, ""),
            ("leader.replication.throttled.replicas=*", Topic, "settings-left-out"),
            ("message.downconversion.enable=true", Unset, ""),
            ("message.format.version=2.8-IV1", Topic, "settings-left-out"),
            ("message.format.version=0.10.2-IV0", Topic, "old-formats"),
            ("remote.storage.enable=true", Topic, "tiered-storage"),
        ] {
            assert_eq!(
                topic_rule(&settings(text, source)[0].effective).map_or("", |rule| rule.code),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn a_setting_of_a_broker_is_a_plugin_a_task_or_nothing() {
        let sasl = "listeners=IN://:1 listener.security.protocol.map=IN:SASL_SSL";
        for (text, of_target, expected) in [
            ("node.id=1 log.dirs=/d zookeeper.connect=z num.partitions=1", "", ""),
            ("num.partitions=3", "", "broker-settings"),
            ("num.partitions=3", "num.partitions=3", ""),
            ("num.partitions=1", "num.partitions=3", "broker-settings"),
            ("super.users", "", "super-users"),
            ("authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "", "broker-settings"),
            ("authorizer.class.name=com.example.Ranger", "", "security-plugin"),
            ("listener.name.in.plain.sasl.server.callback.handler.class=com.example.Ldap", "", "security-plugin"),
            ("create.topic.policy.class.name=com.example.Policy", "", "plugin"),
            ("replica.selector.class=com.example.Near", "", "plugin"),
            ("metric.reporters=com.example.Reporter", "", "plugin"),
            ("confluent.interceptor.classes", "", "plugin"),
            ("vendor.classic.mode log.flush.interval.ms=5", "", "no-effect"),
            ("remote.log.storage.system.enable=true", "", "tiered-storage"),
            ("listeners=IN://:1 listener.security.protocol.map=IN:SSL,SASL_SSL:SASL_SSL", "", ""),
            (sasl, "", "kerberos"),
            ("sasl.enabled.mechanisms=PLAIN,GSSAPI", "", "broker-settings kerberos"),
        ] {
            let mut report = MigrationCheckReport::default();
            check_broker_config(&mut report, "1", &settings(text, Static), &settings(of_target, Static));
            assert_eq!(Vec::from_iter(report.findings.iter().map(|it| it.rule.code)).join(" "), expected, "{text}");
            assert_eq!(report.is_blocked(), expected == "security-plugin", "{text}");
        }
    }
}
