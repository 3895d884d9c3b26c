//! `kafka-configs`: the flags of Kafka 4.4's tool, and the entities and changes that they specify.
//!
//! Standard output and exit codes match Kafka's tool, except that entities are sorted instead of printed in hash map
//! order.

mod lines;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches, ValueEnum};

use super::client::{connect_with, run_command};
use super::read_text;
use ottla_base::ids::BrokerId;
use ottla_client::{ConfigChange, ConfigResource, QuotaEntityType};
use ottla_config::parse_properties;

/// Describe and alter settings, quotas and SCRAM credentials, like kafka-configs.sh.
#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true).args(["describe", "alter"]))]
#[command(group = ArgGroup::new("changes").multiple(true).conflicts_with("describe"))]
#[command(after_help = "\
Examples:
  kafka-configs --bootstrap-server kafka:9092 --describe --entity-type topics --entity-name orders
  kafka-configs --bootstrap-server kafka:9092 --alter --topic orders --add-config 'cleanup.policy=[compact,delete]'
  kafka-configs --bootstrap-server kafka:9092 --alter --user alice --add-config 'SCRAM-SHA-256=[password=secret]'")]
pub(super) struct KafkaConfigsArgs {
    /// The bootstrap servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,

    /// A client properties file: security.protocol, sasl.*, ssl.*
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// List the settings of the given entities.
    #[arg(long)]
    describe: bool,

    /// With --describe: include inherited and default settings.
    #[arg(long)]
    all: bool,

    /// Alter the settings of one entity.
    #[arg(long, requires = "changes")]
    alter: bool,

    /// The settings to add. Use brackets for values that contain commas: `k1=v1,k2=[a,b]`
    #[arg(long, group = "changes", value_name = "KEY=VALUE,...")]
    add_config: Option<String>,

    /// A properties file of settings to add.
    #[arg(long, group = "changes", value_name = "FILE", conflicts_with = "add_config")]
    add_config_file: Option<PathBuf>,

    /// The settings to delete.
    #[arg(long, group = "changes", value_name = "KEY,...", value_delimiter = ',')]
    delete_config: Vec<String>,

    /// The entity type. Only users and clients can be combined.
    #[arg(long, value_name = "TYPE")]
    entity_type: Vec<ConfigEntityType>,

    #[command(flatten)]
    names: ConfigEntityNames,

    #[command(flatten)]
    short: ShortEntityFlags,
}

#[derive(Args)]
#[command(next_help_heading = "Shorthands for --entity-type with --entity-name or --entity-default")]
struct ShortEntityFlags {
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    client: Option<String>,
    #[arg(long)]
    user: Option<String>,
    #[arg(long)]
    broker: Option<String>,
    #[arg(long, value_name = "BROKER")]
    broker_logger: Option<String>,
    #[arg(long)]
    ip: Option<String>,
    #[arg(long, value_name = "NAME")]
    client_metrics: Option<String>,
    #[arg(long)]
    group: Option<String>,
    #[arg(long)]
    client_defaults: bool,
    #[arg(long)]
    user_defaults: bool,
    #[arg(long)]
    broker_defaults: bool,
    #[arg(long)]
    ip_defaults: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum ConfigEntityType {
    Topics,
    Clients,
    Users,
    Brokers,
    BrokerLoggers,
    Ips,
    ClientMetrics,
    Groups,
}

/// The values of `--entity-name` and `--entity-default` (an empty name), in the order in which they were given.
struct ConfigEntityNames(Vec<String>);

/// A single entity type, or users and clients combined. A missing name means all entities of the type, and an empty
/// name means the default entity.
type ConfigEntity = Vec<(ConfigEntityType, Option<String>)>;

impl KafkaConfigsArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let entity = self.entity()?;
            let changes = self.changes()?;
            let bootstrap = self.bootstrap_server.as_deref();
            let file = self.command_config.as_deref();
            let (client, _) = connect_with(&env, bootstrap, file, &[]).await?;
            match self.alter {
                true => lines::alter(&client, &entity, &changes).await,
                false => lines::describe(&client, &entity, self.all).await,
            }
        })
    }

    /// Returns the entity that the flags select. The result is never empty.
    fn entity(&self) -> Result<ConfigEntity, String> {
        use ConfigEntityType::*;
        let mut entity = self.short.entity();
        let names = &self.names.0;
        if !entity.is_empty() && self.entity_type.len() + names.len() > 0 {
            return Err(
                "--entity-type, --entity-name and --entity-default cannot be used with shorthands such as --topic"
                    .into(),
            );
        }
        if names.len() > self.entity_type.len() {
            return Err("each --entity-name or --entity-default requires an --entity-type".into());
        }
        entity.extend(self.entity_type.iter().enumerate().map(|(place, kind)| (*kind, names.get(place).cloned())));
        match entity[..] {
            [] => return Err("--entity-type is missing".into()),
            [_] | [(Users, _), (Clients, _)] | [(Clients, _), (Users, _)] => {}
            _ => return Err("--entity-type: only users and clients can be combined".into()),
        }
        for (kind, name) in &entity {
            let has_default = matches!(kind, Users | Clients | Brokers | Ips);
            match name.as_deref() {
                None if self.alter || *kind == BrokerLoggers => {
                    return Err(format!("--entity-name is missing for {}", kind.plural()));
                }
                Some("") if !has_default => {
                    return Err(format!("--entity-default is not supported for {}", kind.plural()));
                }
                _ => {}
            }
        }
        Ok(entity)
    }

    /// Returns the requested changes: first the deletions, then the values to set.
    fn changes(&self) -> Result<Vec<ConfigChange>, String> {
        let added = match (&self.add_config, &self.add_config_file) {
            (Some(list), _) => added_configs(list)?,
            (None, Some(file)) => {
                let entries =
                    parse_properties(&read_text(file)?).map_err(|why| format!("{}: {why}", file.display()))?;
                entries.into_iter().map(|(key, entry)| (key, entry.value)).collect()
            }
            (None, None) => BTreeMap::new(),
        };
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "$._-".contains(c);
        if let Some(key) = added.keys().find(|key| !key.chars().all(is_legal)) {
            return Err(format!("the key {key} contains an invalid character: expected letters, digits, $, ., _ or -"));
        }
        let deleted = self.delete_config.iter().map(|key| ConfigChange { name: key.trim().to_owned(), value: None });
        let added = added.into_iter().map(|(name, value)| ConfigChange { name, value: Some(value) });
        Ok(deleted.filter(|change| !change.name.is_empty()).chain(added).collect())
    }
}

impl ShortEntityFlags {
    /// Returns the entity that the shorthand flags select, in the same order as Kafka's tool, whose completion message
    /// names the first part.
    fn entity(&self) -> ConfigEntity {
        use ConfigEntityType::*;
        let default = |is_given: bool| is_given.then(String::new);
        let flags = [
            (Topics, self.topic.clone()),
            (Clients, self.client.clone()),
            (Users, self.user.clone()),
            (Brokers, self.broker.clone()),
            (BrokerLoggers, self.broker_logger.clone()),
            (Ips, self.ip.clone()),
            (ClientMetrics, self.client_metrics.clone()),
            (Groups, self.group.clone()),
            (Clients, default(self.client_defaults)),
            (Users, default(self.user_defaults)),
            (Brokers, default(self.broker_defaults)),
            (Ips, default(self.ip_defaults)),
        ];
        flags.into_iter().filter(|(_, name)| name.is_some()).collect()
    }
}

impl ConfigEntityType {
    fn plural(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    fn singular(self) -> String {
        self.plural().trim_end_matches('s').to_owned()
    }

    fn quota_kind(self) -> Option<QuotaEntityType> {
        match self {
            ConfigEntityType::Users => Some(QuotaEntityType::User),
            ConfigEntityType::Clients => Some(QuotaEntityType::ClientId),
            ConfigEntityType::Ips => Some(QuotaEntityType::Ip),
            _ => None,
        }
    }

    /// Returns the config resource with this name. Valid only for an entity type that has no quotas.
    fn resource(self, name: &str) -> Result<ConfigResource, String> {
        let id = || name.parse().map(BrokerId).map_err(|_| format!("{name} is not a valid broker ID"));
        Ok(match self {
            ConfigEntityType::Brokers if name.is_empty() => ConfigResource::BrokerDefaults,
            ConfigEntityType::Brokers => ConfigResource::Broker(id()?),
            ConfigEntityType::BrokerLoggers => ConfigResource::BrokerLoggers(id()?),
            ConfigEntityType::ClientMetrics => ConfigResource::ClientMetrics(name.to_owned()),
            ConfigEntityType::Groups => ConfigResource::Group(name.to_owned()),
            _ => ConfigResource::Topic(name.to_owned()),
        })
    }
}

// Implemented by hand, because a derived parser loses the relative order of two different flags.
impl Args for ConfigEntityNames {
    fn augment_args(command: Command) -> Command {
        let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::Append);
        let default = flag("entity-default").num_args(0).default_missing_value("");
        command.arg(flag("entity-name").value_name("NAME").help("The entity name")).arg(
            default.help("Select the defaults for all brokers, users, clients or IPs, instead of one --entity-name"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ConfigEntityNames {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = ["entity-name", "entity-default"].into_iter().flat_map(|flag| {
            matches.indices_of(flag).into_iter().flatten().zip(matches.get_many::<String>(flag).into_iter().flatten())
        });
        Ok(ConfigEntityNames(given.collect::<BTreeMap<_, _>>().into_values().cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|names| *self = names)
    }
}

/// Parses the pairs of `--add-config`. As in Kafka, all brackets are removed from a value. Errors never show a value.
fn added_configs(list: &str) -> Result<BTreeMap<String, String>, String> {
    let pair = |(place, text): (usize, &str)| match split_outside_brackets(text, '=')[..] {
        [key, value] => Ok((key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned())),
        _ => Err(format!("--add-config: entry {} is neither KEY=VALUE nor KEY=[A,B]", place + 1)),
    };
    split_outside_brackets(list.trim_end_matches(','), ',').into_iter().enumerate().map(pair).collect()
}

/// Splits `text` at each separator outside brackets. A separator is inside brackets if the next bracket is a closing
/// one.
fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut is_inside = false;
    let parts = text.rsplit(|c: char| {
        is_inside = c == ']' || is_inside && c != '[';
        c == separator && !is_inside
    });
    parts.collect::<Vec<_>>().into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_hold_commas_and_equals_signs() {
        let added = added_configs("a = 1,b=[x,y],c=[iterations=1,password=p=],d=,").unwrap();
        assert_eq!(Vec::from_iter(added.values()), ["1", "x,y", "iterations=1,password=p=", ""]);
        for wrong in ["", "a", "a=x,y", "a=b=c"] {
            assert!(added_configs(wrong).is_err(), "{wrong}");
        }
    }
}
