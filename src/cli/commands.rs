//! The table of client commands, which connect to a cluster.
//!
//! They are parsed as a separate command line, because the broker's flags either do not apply to them or have a
//! different meaning.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser};

use super::grammar::with_synonyms;
use super::signals::Signals;
use super::streaming::warn;
use super::unused_flags::warn_unused_flags;
use super::{explain, kafka_grammar, print_line};
use ottla_base::phrases::counted;
use ottla_schemas::SchemaType;

/// The release whose tools the `kafka-*` commands imitate. Scripts compare the first word of `--version` with it.
const KAFKA_VERSION: &str = "4.4.0";

/// In the order of `ottla --help`. A command `kafka-*` has the flags of Kafka's tool of that name.
#[derive(Parser)]
#[command(name = "ottla", version = super::VERSION, max_term_width = 100)]
pub(super) enum ClientCommand {
    Status(super::status::StatusArgs),
    Brokers(super::brokers::BrokersArgs),
    Topics(Box<super::topics::TopicsArgs>),
    Produce(Box<super::produce::ProduceArgs>),
    Consume(Box<super::consume::ConsumeArgs>),
    Get(Box<super::get::GetArgs>),
    Keys(super::keys::KeysArgs),
    Groups(Box<super::groups::GroupsArgs>),
    Configs(super::configs::ConfigsArgs),
    Apply(Box<super::apply::ApplyArgs>),
    ExportConfig(Box<super::export_config::ExportConfigArgs>),
    Policies(Box<super::policies::PoliciesArgs>),
    Acls(Box<super::acls::AclsArgs>),
    Users(Box<super::users::UsersArgs>),
    Roles(Box<super::roles::RolesArgs>),
    Clients(super::clients::ClientsArgs),
    Refusals(super::refusals::RefusalsArgs),
    Transactions(super::transactions::TransactionsArgs),
    Connect(super::connect::ConnectArgs),
    Drain(super::drain::DrainArgs),
    Balance(super::balance::BalanceArgs),
    Upgrade(super::upgrade::UpgradeArgs),
    SkipDamaged(super::skip_damaged::SkipDamagedArgs),
    Tier(super::tier::TierArgs),
    ClusterMirrors(Box<super::cluster_mirrors::ClusterMirrorsArgs>),
    Migrate(Box<super::migrate::MigrateArgs>),
    Erase(Box<super::erase::EraseArgs>),
    Encryption(Box<super::encryption::EncryptionArgs>),
    Fault(super::fault::FaultArgs),
    ApiVersions(super::topics::ApiVersionsArgs),
    ClusterId(super::topics::ClusterIdArgs),
    KafkaAcls(Box<super::kafka_acls::KafkaAclsArgs>),
    KafkaConfigs(Box<super::kafka_configs::KafkaConfigsArgs>),
    KafkaConsumerGroups(Box<super::kafka_consumer_groups::KafkaConsumerGroupsArgs>),
    KafkaFeatures(super::kafka_inspection::KafkaFeaturesArgs),
    KafkaGetOffsets(super::kafka_inspection::KafkaGetOffsetsArgs),
    KafkaLogDirs(super::kafka_inspection::KafkaLogDirsArgs),
    KafkaMetadataQuorum(super::kafka_inspection::KafkaMetadataQuorumArgs),
    KafkaConsoleProducer(Box<super::console_producer::ConsoleProducerArgs>),
    KafkaConsoleConsumer(Box<super::console_consumer::ConsoleConsumerArgs>),
    #[command(long_about = None, about = "Read JSON lines and produce them as Avro records")]
    KafkaAvroConsoleProducer(Box<super::console_producer::ConsoleProducerArgs>),
    #[command(long_about = None, about = "Consume Avro records and print them as JSON")]
    KafkaAvroConsoleConsumer(Box<super::console_consumer::ConsoleConsumerArgs>),
    #[command(long_about = None, about = "Read JSON lines and produce them as Protobuf records")]
    KafkaProtobufConsoleProducer(Box<super::console_producer::ConsoleProducerArgs>),
    #[command(long_about = None, about = "Consume Protobuf records and print them as JSON")]
    KafkaProtobufConsoleConsumer(Box<super::console_consumer::ConsoleConsumerArgs>),
    #[command(long_about = None, about = "Read JSON lines and produce them as JSON Schema records")]
    KafkaJsonSchemaConsoleProducer(Box<super::console_producer::ConsoleProducerArgs>),
    #[command(long_about = None, about = "Consume JSON Schema records and print them as JSON")]
    KafkaJsonSchemaConsoleConsumer(Box<super::console_consumer::ConsoleConsumerArgs>),
}

impl ClientCommand {
    fn run(self, signals: &Signals) -> ExitCode {
        match self {
            ClientCommand::Status(command) => command.run(),
            ClientCommand::Brokers(command) => command.run(),
            ClientCommand::Topics(command) => command.run(),
            ClientCommand::Groups(command) => command.run(),
            ClientCommand::KafkaConsumerGroups(command) => command.run(),
            ClientCommand::Configs(command) => command.run(),
            ClientCommand::Apply(command) => command.run(),
            ClientCommand::ExportConfig(command) => command.run(),
            ClientCommand::Policies(command) => command.run(),
            ClientCommand::KafkaConfigs(command) => command.run(),
            ClientCommand::Get(command) => command.run(),
            ClientCommand::Keys(command) => command.run(),
            ClientCommand::Clients(command) => command.run(),
            ClientCommand::Refusals(command) => command.run(),
            ClientCommand::Transactions(command) => command.run(),
            ClientCommand::Connect(command) => command.run(),
            ClientCommand::Drain(command) => command.run(signals),
            ClientCommand::Balance(command) => command.run(signals),
            ClientCommand::ClusterMirrors(command) => command.run(signals),
            ClientCommand::Upgrade(command) => command.run(),
            ClientCommand::SkipDamaged(command) => command.run(),
            ClientCommand::Tier(command) => command.run(),
            ClientCommand::Migrate(command) => command.run(),
            ClientCommand::Erase(command) => command.run(),
            ClientCommand::Encryption(command) => command.run(),
            ClientCommand::Fault(command) => command.run(),
            ClientCommand::Produce(command) => command.run(signals),
            ClientCommand::Consume(command) => command.run(signals),
            ClientCommand::Acls(command) => command.run(),
            ClientCommand::Users(command) => command.run(),
            ClientCommand::Roles(command) => command.run(),
            ClientCommand::KafkaAcls(command) => command.run(),
            ClientCommand::KafkaFeatures(command) => command.run(),
            ClientCommand::KafkaGetOffsets(command) => command.run(),
            ClientCommand::KafkaLogDirs(command) => command.run(),
            ClientCommand::KafkaMetadataQuorum(command) => command.run(),
            ClientCommand::ApiVersions(command) => command.run(),
            ClientCommand::ClusterId(command) => command.run(),
            ClientCommand::KafkaConsoleProducer(command) => command.run(signals, None),
            ClientCommand::KafkaConsoleConsumer(command) => command.run(signals, false),
            ClientCommand::KafkaAvroConsoleProducer(command) => command.run(signals, Some(SchemaType::Avro)),
            ClientCommand::KafkaProtobufConsoleProducer(command) => command.run(signals, Some(SchemaType::Protobuf)),
            ClientCommand::KafkaJsonSchemaConsoleProducer(command) => command.run(signals, Some(SchemaType::Json)),
            ClientCommand::KafkaAvroConsoleConsumer(command)
            | ClientCommand::KafkaProtobufConsoleConsumer(command)
            | ClientCommand::KafkaJsonSchemaConsoleConsumer(command) => command.run(signals, true),
        }
    }
}

/// Runs the command named at the start of the command line, or prints its help. Returns `None` if the command is not in
/// this table.
pub(super) fn run_named(words: &[OsString]) -> Option<ExitCode> {
    let name = words.iter().skip(1).take(2).find(|word| *word != "help")?.to_str()?;
    let tree = with_synonyms(ClientCommand::command());
    let verbs = tree.find_subcommand(name)?;
    // Scripts rely on Kafka's exit code only for the subcommands that have always used it.
    let verb = words.iter().skip(2).find_map(|word| verbs.find_subcommand(word)).map(clap::Command::get_name);
    let is_standard = matches!(verb, Some("alter" | "delete-records"));
    let is_kafkas = name.starts_with("kafka-") || ["topics", "api-versions", "cluster-id"].contains(&name);
    let mut words = words.to_vec();
    if let Some(found) = kafka_grammar::translate(verbs, &words[2..]).filter(|_| words[1] == name) {
        if found.wants_version {
            print_line(format!("{KAFKA_VERSION} (ottla {})", super::VERSION));
            return Some(ExitCode::SUCCESS);
        }
        // The ignored arguments are not printed, because they may be part of a password that contains a space.
        if !found.ignored.is_empty() {
            let ignored = counted(found.ignored.len(), "argument");
            warn(&format!("ignoring {ignored} without an option, as Kafka's tool does"));
        }
        words.splice(2.., found.options);
    }
    let matches = tree.try_get_matches_from(words).inspect(warn_unused_flags);
    Some(match matches.and_then(|matches| ClientCommand::from_arg_matches(&matches)) {
        Ok(command) => command.run(&Signals::exit_on_signal(false)),
        Err(wrong) => explain(&wrong, is_kafkas && !is_standard),
    })
}
