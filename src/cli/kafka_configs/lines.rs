//! The requests that `kafka-configs` sends to the cluster, and its output in the format of Kafka's tool.

use std::collections::BTreeSet;

use super::{ConfigEntity, ConfigEntityType};
use crate::cli::configs::{configs_of, quota_change};
use crate::cli::output::{preview, print_warnings};
use crate::cli::print_line;
use ottla_base::error::ErrorCode;
use ottla_base::ids::{check_topic_name, quota_sort_key};
use ottla_base::phrases::printable;
use ottla_client::{
    ClientQuotaEntity, ConfigChange, ConfigDescription, ConfigResource, ConfigValue, KafkaClient, QuotaEntityType,
    QuotaRates, UserChange,
};
use ottla_security::Secret;
use ottla_security::scram::{ITERATIONS_MIN, ScramMechanism};
use ottla_tools::change_warnings::PlannedChange;

const TOPICS_PER_REQUEST: usize = 1000;

pub(super) async fn describe(client: &KafkaClient, entity: &ConfigEntity, all: bool) -> Result<(), String> {
    let kind = entity[0].0;
    let name = entity[0].1.as_deref();
    if kind.quota_kind().is_some() {
        return describe_clients(client, entity).await;
    }
    let names = match name {
        Some(name) if !all && !exists(client, kind, name).await? => {
            say(&format!("The {} '{name}' doesn't exist and doesn't have dynamic config.", kind.singular()));
            return Ok(());
        }
        Some(name) => vec![name.to_owned()],
        None => names_of(client, kind).await?,
    };
    let heading = |name: &str| match name {
        "" => format!("Default configs for {} in the cluster are:", kind.plural()),
        _ => format!("{} configs for {} {name} are:", if all { "All" } else { "Dynamic" }, kind.singular()),
    };
    if kind == ConfigEntityType::Topics && name.is_none() {
        for names in names.chunks(TOPICS_PER_REQUEST) {
            for (topic, configs) in client.describe_topic_configs(names).await? {
                say(&heading(&topic));
                print_configs(&ConfigResource::Topic(topic), &configs, all);
            }
        }
        return Ok(());
    }
    for name in names {
        let resource = kind.resource(&name)?;
        say(&heading(&name));
        print_configs(&resource, &configs_of(client, &resource).await?, all);
    }
    Ok(())
}

pub(super) async fn alter(client: &KafkaClient, entity: &ConfigEntity, changes: &[ConfigChange]) -> Result<(), String> {
    let kind = entity[0].0;
    let name = entity[0].1.as_deref().unwrap_or_default();
    let is_scram = |change: &ConfigChange| scram_mechanism(&change.name).is_some();
    if kind.quota_kind().is_none() {
        let resource = kind.resource(name)?;
        // Check first, because a change to a missing topic or broker would be retried for a minute.
        configs_of(client, &resource).await?;
        let warnings = preview(client, &[PlannedChange::AlterConfigs(resource.clone(), changes.to_vec())]).await;
        client.alter_configs(&resource, changes, false).await?;
        print_warnings(&warnings);
    } else if kind == ConfigEntityType::Users && entity.len() == 1 && !name.is_empty() && changes.iter().any(is_scram) {
        let changes = changes.iter().map(|change| credential_change(name, change));
        client.alter_users(&changes.collect::<Result<Vec<_>, _>>()?).await?;
    } else {
        alter_quotas(client, entity, changes).await?;
    }
    say(&match name {
        "" => format!("Completed updating default config for {} in the cluster.", kind.plural()),
        _ => format!("Completed updating config for {} {name}.", kind.singular()),
    });
    Ok(())
}

async fn exists(client: &KafkaClient, kind: ConfigEntityType, name: &str) -> Result<bool, String> {
    if let ConfigResource::Topic(topic) = kind.resource(name)? {
        check_topic_name(&topic).map_err(|why| format!("Topic name is invalid: {why}"))?;
    }
    Ok(names_of(client, kind).await?.iter().any(|other| other == name))
}

/// Returns the entity names of a type that has no quotas, in the order in which they are printed.
async fn names_of(client: &KafkaClient, kind: ConfigEntityType) -> Result<Vec<String>, String> {
    let mut names = BTreeSet::new();
    match kind {
        ConfigEntityType::Brokers | ConfigEntityType::BrokerLoggers => {
            let brokers = client.describe_cluster().await?.brokers;
            return Ok(brokers.iter().map(|broker| broker.id.to_string()).chain([String::new()]).collect());
        }
        ConfigEntityType::Groups => {
            names.extend(client.list_groups().await?.into_iter().map(|group| group.id));
            let optional = [ErrorCode::UnsupportedVersion, ErrorCode::ClusterAuthorizationFailed];
            match client.list_config_resources(&kind.resource("")?).await {
                Err(error) if optional.contains(&error.code()) => {}
                listed => names.extend(listed?),
            }
        }
        ConfigEntityType::ClientMetrics => names.extend(client.list_config_resources(&kind.resource("")?).await?),
        _ => names.extend(client.describe_topics(None, false).await?.into_iter().map(|topic| topic.name)),
    }
    Ok(names.into_iter().collect())
}

fn print_configs(of: &ConfigResource, configs: &[ConfigDescription], all: bool) {
    let pair = |it: &ConfigValue| format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"));
    for config in configs.iter().filter(|config| all || config.effective.source == of.own_source()) {
        let synonyms = config.synonyms.iter().map(|it| format!("{}:{}", it.source.name(), pair(it)));
        let synonyms = synonyms.collect::<Vec<_>>().join(", ");
        say(&format!("  {} sensitive={} synonyms={{{synonyms}}}", pair(&config.effective), config.is_sensitive));
    }
}

async fn describe_clients(client: &KafkaClient, entity: &ConfigEntity) -> Result<(), String> {
    let is_named = |owner: &ClientQuotaEntity| {
        owner.0.len() == entity.len()
            && entity.iter().all(|(kind, wanted)| {
                let name = kind.quota_kind().and_then(|kind| owner.0.get(&kind));
                name.is_some_and(|name| wanted.as_ref().is_none_or(|wanted| *name == named(wanted)))
            })
    };
    for (owner, limits) in client.describe_quotas().await?.iter().filter(|(owner, _)| is_named(owner)) {
        say(&quota_line(owner, limits));
    }
    let users = match &entity[..] {
        [(ConfigEntityType::Users, None)] => client.describe_users(None).await?,
        [(ConfigEntityType::Users, Some(name))] if !name.is_empty() => client.describe_users(Some(&[name])).await?,
        _ => Vec::new(),
    };
    for user in users {
        let credentials = user.credentials.iter().map(|(it, count)| format!("{}=iterations={count}", it.name()));
        let credentials = credentials.collect::<Vec<_>>().join(", ");
        say(&format!("SCRAM credential configs for user-principal '{}' are {credentials}", user.name));
    }
    Ok(())
}

fn quota_line(owner: &ClientQuotaEntity, limits: &QuotaRates) -> String {
    let parts = owner.0.iter().map(|(kind, name)| {
        let kind = if *kind == QuotaEntityType::User { "user-principal" } else { kind.name() };
        name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
    });
    let count = limits.len();
    let mut limits: Vec<_> = limits.iter().collect();
    limits.sort_by_key(|(key, _)| quota_sort_key(key, count));
    let limits: Vec<_> = limits.iter().map(|(key, limit)| format!("{key}={}", java_double(**limit))).collect();
    format!("Quota configs for {} are {}", parts.collect::<Vec<_>>().join(", "), limits.join(", "))
}

async fn alter_quotas(client: &KafkaClient, entity: &ConfigEntity, changes: &[ConfigChange]) -> Result<(), String> {
    let parts = entity.iter().filter_map(|(kind, name)| Some((kind.quota_kind()?, named(name.as_ref()?))));
    let owner = ClientQuotaEntity(parts.collect());
    let limits = changes.iter().map(|change| quota_change(&owner, change)).collect::<Result<Vec<_>, _>>()?;
    let before = client.describe_quotas().await?.remove(&owner).unwrap_or_default();
    if let Some((key, _)) = limits.iter().find(|(key, limit)| limit.is_none() && !before.contains_key(*key)) {
        return Err(format!("--delete-config {key}: not set for {owner}"));
    }
    Ok(client.alter_quotas(&owner, &limits).await?)
}

fn credential_change(user: &str, ConfigChange { name, value }: &ConfigChange) -> Result<UserChange, String> {
    let mechanism = scram_mechanism(name)
        .ok_or_else(|| format!("cannot change {name} and SCRAM credentials in the same command"))?;
    let user = user.to_owned();
    let Some(value) = value else { return Ok(UserChange::Delete { user, mechanism }) };
    let wrong = || format!("{name}: expected [password=SECRET] or [iterations=N,password=SECRET]");
    let (iterations, rest) = match value.strip_prefix("iterations=").and_then(|rest| rest.split_once(',')) {
        Some(("-1", rest)) => (ITERATIONS_MIN, rest),
        Some((iterations, rest)) => (iterations.parse().map_err(|_| wrong())?, rest),
        None => (ITERATIONS_MIN, value.as_str()),
    };
    if iterations < ITERATIONS_MIN {
        return Err(format!("{name}: at least {ITERATIONS_MIN} iterations are required"));
    }
    let password = rest.strip_prefix("password=").filter(|password| !password.is_empty()).ok_or_else(wrong)?;
    Ok(UserChange::Set { user, mechanism, iterations, password: Secret(password.into()) })
}

fn scram_mechanism(key: &str) -> Option<ScramMechanism> {
    [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().find(|mechanism| mechanism.name() == key)
}

/// Returns the name of a quota entity, or `None` for the default entity.
fn named(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}

/// Formats a number like Java's `Double.toString`, for example `1024.0` or `1.048576E7`.
fn java_double(number: f64) -> String {
    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let text = if is_plain { number.to_string() } else { format!("{number:E}") };
    let (digits, exponent) = text.split_at(text.find('E').unwrap_or(text.len()));
    format!("{digits}{}{exponent}", if digits.contains('.') { "" } else { ".0" })
}

fn say(line: &str) {
    print_line(printable(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_java_writes_them() {
        let written = [5.0, 250.5, 9_999_999.0, 1e7, 10_485_760.0, 0.001, 0.0005].map(java_double);
        assert_eq!(written, ["5.0", "250.5", "9999999.0", "1.0E7", "1.048576E7", "0.001", "5.0E-4"]);
    }
}
