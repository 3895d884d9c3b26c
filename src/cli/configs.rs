//! `ottla configs`: shows and changes topic, broker and group settings, and client quotas.
//!
//! Invariant: a value that the user supplied is never echoed, because it may be a secret. Warnings show only retention
//! limits and topic names.

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::client::{ClientArgs, run_command};
use super::output::{confirm_warnings, preview, print_json, print_table};
use super::{print_error, print_line, refuse};
use ottla_base::ids::BrokerId;
use ottla_base::phrases::printable;
use ottla_client::{
    ClientQuotaEntity, ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue, KafkaClient,
    QuotaEntityType,
};
use ottla_config::broker_row;
use ottla_tools::change_warnings::PlannedChange;
use ottla_tools::quantities::setting_value;

const OWNER: &str = "Entity";

const EXAMPLES: &str = "\
Examples:
  ottla configs --topic orders
  ottla configs get --topic orders retention.ms
  ottla configs set --topic orders retention.ms=7d cleanup.policy=compact,delete
  ottla configs delete --topic orders retention.ms
  ottla configs set --cluster min.insync.replicas=2
  ottla configs set --user alice producer_byte_rate=1048576
  ottla configs --quotas";

/// Show and change topic, broker and group settings, and client quotas.
///
/// Each value is shown with its source. From highest to lowest precedence, the sources are topic or group, broker,
/// cluster, static (the broker's startup configuration) and default. Sensitive values are hidden. Without a subcommand,
/// the settings are shown.
///
/// The quotas for users and client IDs are producer_byte_rate and consumer_byte_rate (bytes per second),
/// request_percentage (percent of one thread) and controller_mutation_rate (partitions per second). The quota for IP
/// addresses is connection_creation_rate.
#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ConfigsArgs {
    #[command(subcommand)]
    action: Option<ConfigsAction>,

    /// Show only settings that override the default.
    #[arg(long, global = true)]
    changed: bool,

    /// Print the output as JSON.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    owner: ConfigTargetArgs,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum ConfigsAction {
    /// Print settings with their values and sources.
    #[command(visible_aliases = ["get", "list", "ls"])]
    Describe {
        /// The settings to show [default: all]
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
    },
    /// Set one or more values atomically. Other settings are unchanged.
    ///
    /// If the change deletes records at once, or names a topic that is missing or unusable, the command prints a
    /// warning. On a terminal, it also asks for confirmation.
    Set {
        /// The settings and their new values. Durations and sizes can have a unit, such as 7d or 1GiB.
        #[arg(value_name = "KEY=VALUE", required = true, value_parser = key_and_value)]
        pairs: Vec<(String, String)>,

        /// Do not ask for confirmation after a warning.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Delete overrides, so that the inherited or default values apply.
    Delete {
        /// The settings to delete.
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,

        /// Do not ask for confirmation after a warning.
        #[arg(long, short = 'y')]
        yes: bool,
    },
}

#[derive(Args)]
struct ConfigTargetArgs {
    /// Show or change the settings of this topic.
    #[arg(long, global = true, help_heading = OWNER)]
    topic: Option<String>,

    /// Show or change the settings of the broker with this ID.
    #[arg(long, global = true, value_name = "ID", help_heading = OWNER)]
    broker: Option<i32>,

    /// Show or change the cluster-wide default settings for all brokers.
    #[arg(long, global = true, help_heading = OWNER)]
    cluster: bool,

    /// Show or change the settings of this consumer group, share group or streams group.
    #[arg(long, global = true, help_heading = OWNER)]
    group: Option<String>,

    /// Show or change the quotas of this user. Specify the name without the User: prefix.
    #[arg(long, global = true, value_name = "NAME", help_heading = OWNER)]
    user: Option<String>,

    /// Show or change the quotas of this client ID. With --user, the quotas apply to that combination of user and
    /// client ID.
    #[arg(long, global = true, value_name = "ID", help_heading = OWNER)]
    client_id: Option<String>,

    /// Show or change the connection rate quota of this IP address.
    #[arg(long, global = true, value_name = "ADDRESS", help_heading = OWNER)]
    ip: Option<String>,

    /// Show or change the default quotas for users.
    #[arg(long, global = true, help_heading = OWNER)]
    default_user: bool,

    /// Show or change the default quotas for client IDs.
    #[arg(long, global = true, help_heading = OWNER)]
    default_client_id: bool,

    /// Show or change the default connection rate quota for IP addresses.
    #[arg(long, global = true, help_heading = OWNER)]
    default_ip: bool,

    /// Show all quotas.
    #[arg(long, global = true, help_heading = OWNER)]
    quotas: bool,
}

enum ConfigTarget {
    Resource(ConfigResource),
    Quota(ClientQuotaEntity),
    AllQuotas,
}

impl ConfigsArgs {
    pub(super) fn run(&self) -> ExitCode {
        let change = |name: &String, value: Option<&String>| ConfigChange { name: name.clone(), value: value.cloned() };
        let (keys, changes): (&[String], Vec<_>) = match &self.action {
            None => (&[], Vec::new()),
            Some(ConfigsAction::Describe { keys }) => (keys, Vec::new()),
            Some(ConfigsAction::Set { pairs, .. }) => {
                (&[], pairs.iter().map(|(key, to)| change(key, Some(to))).collect())
            }
            Some(ConfigsAction::Delete { keys, .. }) => (&[], keys.iter().map(|key| change(key, None)).collect()),
        };
        let owner = match self.owner.read() {
            Ok(ConfigTarget::AllQuotas) if !changes.is_empty() => {
                return refuse("--quotas only lists quotas. To change one, use --user, --client-id or --ip instead", 2);
            }
            Ok(owner) => owner,
            Err(why) => return refuse(&why, 2),
        };
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            match &owner {
                ConfigTarget::Resource(of) if changes.is_empty() => self.describe(&client, of, keys).await,
                ConfigTarget::Resource(of) => self.alter(&client, of, &changes).await,
                ConfigTarget::Quota(of) if changes.is_empty() => self.describe_quotas(&client, Some(of), keys).await,
                ConfigTarget::Quota(of) => self.alter_quotas(&client, of, &changes).await,
                ConfigTarget::AllQuotas => self.describe_quotas(&client, None, keys).await,
            }
        })
    }

    async fn describe(&self, client: &KafkaClient, of: &ConfigResource, keys: &[String]) -> Result<(), String> {
        let mut configs = configs_of(client, of).await?;
        if let Some(key) = keys.iter().find(|key| !configs.iter().any(|config| config.effective.name == **key)) {
            return Err(match of {
                ConfigResource::BrokerDefaults => {
                    format!("{key} has no cluster-wide value: use --broker ID to see a broker's value")
                }
                _ => format!("{of} has no setting {key}"),
            });
        }
        configs.retain(|config| keys.is_empty() || keys.contains(&config.effective.name));
        configs.retain(|config| !self.changed || config.effective.source != ConfigSource::Default);
        if self.json {
            print_json(&configs.iter().map(config_json).collect::<Vec<_>>());
        } else {
            print_table(&["KEY", "SOURCE", "VALUE"], configs.iter().map(config_row));
        }
        Ok(())
    }

    async fn alter(&self, client: &KafkaClient, of: &ConfigResource, changes: &[ConfigChange]) -> Result<(), String> {
        // A broker accepts any key, so a misspelled key would be stored and have no effect. Describing the cluster
        // defaults returns only the keys that are set, so the other keys come from any one broker.
        let mut known = configs_of(client, of).await?;
        let own = known.iter().filter(|config| config.effective.source == of.own_source());
        let own: Vec<String> = own.map(|config| config.effective.name.clone()).collect();
        if *of == ConfigResource::BrokerDefaults
            && let Some(broker) = client.describe_cluster().await?.brokers.first()
        {
            known.extend(configs_of(client, &ConfigResource::Broker(broker.id)).await?);
        }
        let is_broker = matches!(of, ConfigResource::Broker(_) | ConfigResource::BrokerDefaults);
        let is_known = |key: &str| {
            known.iter().any(|config| config.effective.name == key)
                || is_broker && (broker_row(key).is_some() || key.starts_with("listener.name."))
        };
        if let Some(unknown) = changes.iter().find(|it| (is_broker || it.value.is_none()) && !is_known(&it.name)) {
            return Err(format!("unknown setting {} for {of}", unknown.name));
        }
        let warnings = preview(client, &[PlannedChange::AlterConfigs(of.clone(), changes.to_vec())]).await;
        if !warnings.is_empty() {
            // Validate first, so that the user is not asked to confirm a change that the broker would reject.
            client.alter_configs(of, changes, true).await?;
            let yes = matches!(
                self.action,
                Some(ConfigsAction::Set { yes: true, .. } | ConfigsAction::Delete { yes: true, .. })
            );
            confirm_warnings(&warnings, yes)?;
        }
        client.alter_configs(of, changes, false).await?;
        self.report(&of.to_string(), changes, |key| own.iter().any(|own| own == key));
        Ok(())
    }

    async fn describe_quotas(
        &self,
        client: &KafkaClient,
        of: Option<&ClientQuotaEntity>,
        keys: &[String],
    ) -> Result<(), String> {
        let quotas = client.describe_quotas().await?;
        let owners = quotas.iter().filter(|(owner, _)| of.is_none_or(|of| of == *owner));
        let limits = owners.flat_map(|(owner, limits)| limits.iter().map(move |(key, limit)| (owner, key, *limit)));
        let limits: Vec<_> = limits.filter(|(_, key, _)| keys.is_empty() || keys.contains(key)).collect();
        if self.json {
            let rows = limits.iter().map(|(owner, key, limit)| {
                let entity: BTreeMap<_, _> = owner.0.iter().map(|(kind, name)| (kind.name(), name)).collect();
                json!({"entity": entity, "key": key, "value": limit})
            });
            print_json(&rows.collect::<Vec<_>>());
        } else if limits.is_empty() {
            let whose = of.map_or("any client".into(), ClientQuotaEntity::to_string);
            print_error(&format!("No matching quota is set for {}.", printable(&whose)));
        } else {
            let rows =
                limits.iter().map(|(owner, key, limit)| vec![owner.to_string(), (*key).clone(), limit.to_string()]);
            print_table(&["ENTITY", "KEY", "VALUE"], rows);
        }
        Ok(())
    }

    async fn alter_quotas(
        &self,
        client: &KafkaClient,
        of: &ClientQuotaEntity,
        changes: &[ConfigChange],
    ) -> Result<(), String> {
        let limits = changes.iter().map(|change| quota_change(of, change)).collect::<Result<Vec<_>, _>>()?;
        let before = client.describe_quotas().await?.remove(of).unwrap_or_default();
        client.alter_quotas(of, &limits).await?;
        self.report(&of.to_string(), changes, |key| before.contains_key(key));
        Ok(())
    }

    fn report(&self, owner: &str, changes: &[ConfigChange], was_set: impl Fn(&str) -> bool) {
        let outcomes = changes.iter().map(|ConfigChange { name, value }| match value {
            Some(_) => (name, "set", format!("Set {name} for {owner}.")),
            None if was_set(name) => (name, "deleted", format!("Deleted {name} for {owner}.")),
            None => (name, "unchanged", format!("{name} was not set for {owner}.")),
        });
        if self.json {
            print_json(&Vec::from_iter(outcomes.map(|(key, outcome, _)| json!({"key": key, "outcome": outcome}))));
        } else {
            outcomes.for_each(|(_, _, sentence)| print_line(printable(&sentence)));
        }
    }
}

impl ConfigTargetArgs {
    // clap checks for conflicts only among flags on the same side of a subcommand, and these flags may appear on either
    // side.
    fn read(&self) -> Result<ConfigTarget, String> {
        let mut quota = ClientQuotaEntity::default();
        let parts = [
            (QuotaEntityType::User, &self.user, self.default_user),
            (QuotaEntityType::ClientId, &self.client_id, self.default_client_id),
            (QuotaEntityType::Ip, &self.ip, self.default_ip),
        ];
        for (kind, name, is_default) in parts {
            match (name, is_default) {
                (None, false) => {}
                (Some(_), true) => return Err(format!("specify --{0} or --default-{0}, not both", kind.name())),
                (Some(name), _) if name.is_empty() => return Err(format!("--{} must not be empty", kind.name())),
                (name, _) => drop(quota.0.insert(kind, name.clone())),
            }
        }
        let resources = [
            self.topic.clone().map(ConfigResource::Topic),
            self.broker.map(|id| ConfigResource::Broker(BrokerId(id))),
            self.cluster.then_some(ConfigResource::BrokerDefaults),
            self.group.clone().map(ConfigResource::Group),
        ];
        let is_mixed = quota.0.len() > 1 && quota.0.contains_key(&QuotaEntityType::Ip);
        let mut owners: Vec<_> = resources.into_iter().flatten().map(ConfigTarget::Resource).collect();
        owners.extend((!quota.0.is_empty()).then_some(ConfigTarget::Quota(quota)));
        owners.extend(self.quotas.then_some(ConfigTarget::AllQuotas));
        let flags = "--topic, --broker, --cluster, --group, --user, --client-id, --ip and --quotas";
        match owners.pop() {
            Some(owner) if owners.is_empty() && !is_mixed => Ok(owner),
            Some(_) => {
                Err(format!("only --user and --client-id can be combined. Otherwise, specify only one of {flags}"))
            }
            None => Err(format!("specify an entity with one of {flags}")),
        }
    }
}

/// Returns all settings of a resource. Fails immediately, instead of waiting, if the broker is not running.
pub(super) async fn configs_of(client: &KafkaClient, of: &ConfigResource) -> Result<Vec<ConfigDescription>, String> {
    if let ConfigResource::Broker(id) | ConfigResource::BrokerLoggers(id) = of
        && !client.describe_cluster().await?.brokers.iter().any(|broker| broker.id == *id)
    {
        return Err(format!("broker {id} is not among the live brokers"));
    }
    client.describe_configs(of).await?.ok_or_else(|| format!("{of} does not exist"))
}

/// Parses a change into a quota name and a numeric value. Fails if the quota is not valid for the owner.
pub(super) fn quota_change<'a>(
    of: &ClientQuotaEntity,
    change: &'a ConfigChange,
) -> Result<(&'a str, Option<f64>), String> {
    let ConfigChange { name, value } = change;
    if !of.keys().contains(&name.as_str()) {
        return Err(format!("{name} is not a valid quota for {of}: expected one of {}", of.keys().join(", ")));
    }
    let number = |text: &String| {
        let limit = text.trim().parse::<f64>().ok().filter(|limit| limit.is_finite());
        limit.ok_or_else(|| format!("{name}={text}: expected a number"))
    };
    Ok((name, value.as_ref().map(number).transpose()?))
}

/// Parses `KEY=VALUE`, where a duration or a size may have a unit.
pub(super) fn key_and_value(pair: &str) -> Result<(String, String), &'static str> {
    let (key, value) = pair.split_once('=').filter(|(key, _)| !key.trim().is_empty()).ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), setting_value(key.trim(), value)))
}

fn config_row(config: &ConfigDescription) -> Vec<String> {
    let value = match (&config.effective.value, config.effective.meaning()) {
        _ if config.is_sensitive && config.effective.source != ConfigSource::Default => "(hidden)".to_owned(),
        (Some(value), Some(meaning)) => format!("{value} ({meaning})"),
        (value, _) => value.clone().unwrap_or_else(|| "-".to_owned()),
    };
    vec![config.effective.name.clone(), config.effective.source.word().to_owned(), value]
}

fn config_json(config: &ConfigDescription) -> Value {
    let value = |it: &ConfigValue| json!({"key": it.name, "value": it.value, "source": it.source.word()});
    let mut json = value(&config.effective);
    json["sensitive"] = config.is_sensitive.into();
    json["read_only"] = config.is_read_only.into();
    json["synonyms"] = config.synonyms.iter().map(value).collect();
    json
}
