//! `ottla get`: prints the newest record with a given key.

use std::process::ExitCode;

use clap::Args;

use super::client::{ClientArgs, with_schema_stack};
use super::consume::RecordOutputArgs;
use super::erase::from_hex;
use super::print_error;
use super::proto_choice::ProtoSchemaArgs;
use super::registry_access::RecordRegistryArgs;
use super::streaming::{record_output, run_stream, warn};
use ottla_base::env::Env;
use ottla_base::phrases::counted;
use ottla_client::{IsolationLevel, KafkaClient, TopicSubscription};
use ottla_tools::records::{
    ConsumeSession, KeyForms, KeyLookup, KeySample, LogPosition, RangePlan, RangeStart, RecordPrinter, RecordView,
    SchemaLoader, StopRequest, serialized_keys,
};

const EXIT_NOT_FOUND: u8 = 3;

/// Print the newest record with a given key.
///
/// Reads backwards from the end of the topic, and ignores records of open and aborted transactions. The partitions that
/// the Java, librdkafka and Sarama partitioners choose for the key are searched first. If those partitions have no
/// value for the key, all other partitions are searched too. There is no index, so searching for a key that does not
/// exist reads the whole topic.
///
/// Keys and values that have a schema are deserialized. If the schema registry has the subject TOPIC-key, specify the
/// key as JSON. A string key needs no quotes.
///
/// Exit codes: 0 the key has a value, 1 failure, 2 invalid command line, 3 the key is absent or was deleted.
#[derive(Args)]
#[command(override_usage = "ottla get [OPTIONS] <TOPIC|--topic <TOPIC>> <KEY>")]
#[command(after_help = r#"Examples:
  ottla get customers c-17
  ottla get accounts '{"tenant":"acme","id":7}' --json
  ottla get orders o-17 --proto order.proto
  ottla get events --hex 00000000000004d2 --offsets --timestamps"#)]
pub(super) struct GetArgs {
    /// The topic to search. Omit it if you use --topic.
    #[arg(value_name = "TOPIC", allow_negative_numbers = true)]
    first: String,

    /// The record key.
    #[arg(
        value_name = "KEY",
        allow_negative_numbers = true,
        required_unless_present = "topic",
        conflicts_with = "topic"
    )]
    second: Option<String>,

    /// The topic, as an alternative to the argument.
    #[arg(long, short)]
    topic: Option<String>,

    /// Interpret the key as hexadecimal, two digits per byte.
    #[arg(long)]
    hex: bool,

    /// Search every partition, even if the key is found in a partition that it hashes to. Use this if partitions were
    /// added to the topic.
    #[arg(long)]
    all_partitions: bool,

    /// Ignore schemas: search for the key exactly as given, and print the record without deserializing it.
    #[arg(long, conflicts_with_all = ["registry_url", "ProtoSchemaArgs"])]
    raw: bool,

    #[command(flatten)]
    output: RecordOutputArgs,

    #[command(flatten)]
    proto: ProtoSchemaArgs,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    client: ClientArgs,
}

impl GetArgs {
    pub(super) fn run(&self) -> ExitCode {
        with_schema_stack(|| run_stream(async |env| self.get(&env).await))
    }

    fn topic(&self) -> &str {
        self.topic.as_ref().unwrap_or(&self.first)
    }

    fn key(&self) -> &str {
        self.second.as_ref().unwrap_or(&self.first)
    }

    async fn get(&self, env: &Env) -> Result<ExitCode, String> {
        let client = self.client.connect(env).await?;
        let schemas = if self.raw { None } else { Some(self.registry.schemas(&self.client, &client).await?) };
        let proto_decoders = match &schemas {
            Some(schemas) => Box::pin(self.proto.decoders(schemas, &[self.topic()])).await?,
            None => [None, None],
        };
        let mut key = self.key_forms(&client, schemas.as_ref()).await?;
        if let Some(decoder) = proto_decoders[0].as_ref().filter(|_| !self.hex) {
            let invalid = |why| format!("the key is not the JSON of message type {}: {why}", decoder.message);
            key.stored.insert(decoder.encode(self.key()).map_err(invalid)?);
        }
        let found = KeyLookup::of(&client, self.topic(), &key, self.all_partitions, warn).await?;
        let all = counted(found.partition_count, "partition");
        let Some((partition, offset)) = found.position else {
            let hint = match &schemas {
                Some(SchemaLoader(Err(_))) if !self.hex => " If the keys have a schema, specify --registry-url.",
                _ => "",
            };
            print_error(&format!("The key is not in topic {} (searched {all}).{hint}", self.topic()));
            return Ok(ExitCode::from(EXIT_NOT_FOUND));
        };
        if found.is_tombstone {
            print_error(&format!(
                "The key was deleted by the tombstone at partition {partition}, offset {offset} (searched {all})."
            ));
            return Ok(ExitCode::from(EXIT_NOT_FOUND));
        }
        let plan = RangePlan {
            topics: TopicSubscription::Listed([self.topic().to_owned()].into()),
            partitions: vec![partition],
            from: RangeStart::At(LogPosition::Offset(offset)),
            until: Some(LogPosition::Offset(offset + 1)),
            visible: IsolationLevel::Committed,
        };
        let mut printer = RecordPrinter::new(self.output.format(), record_output()?, Some(1));
        if let Some(schemas) = schemas {
            let view = printer.view.insert(RecordView::new(env, schemas, warn));
            view.decodes = self.output.printed_parts();
            view.proto_decoders = proto_decoders;
        }
        let mut consumption = ConsumeSession::new(env, printer, None, &StopRequest::default());
        consumption.of_ranges(&client, &plan, warn).await?;
        if consumption.printed() == 0 {
            return Err("the record was compacted or deleted during the search; try again".into());
        }
        let searched = match found.searched.len() == found.partition_count as usize {
            true => format!("searched {all}"),
            false => {
                format!("searched only {:?} out of {all}; use --all-partitions to search the rest", found.searched)
            }
        };
        print_error(&format!("Found at partition {partition}, offset {offset} ({searched})."));
        Ok(ExitCode::SUCCESS)
    }

    async fn key_forms(&self, client: &KafkaClient, schemas: Option<&SchemaLoader>) -> Result<KeyForms, String> {
        let mut forms = KeyForms::default();
        if self.hex {
            forms.stored.insert(from_hex(self.key()).ok_or("--hex: the key is not valid hexadecimal")?);
            return Ok(forms);
        }
        forms.stored.insert(self.key().as_bytes().to_vec());
        let Some(schemas) = schemas else { return Ok(forms) };
        let advised = |why: String| format!("{why}. To search without schemas, use --raw");
        let sample = KeySample::sample_both_ends(client, self.topic(), warn).await.unwrap_or_default();
        let found = self.registry.key_schemas(Ok(schemas.clone()), client, self.topic(), &sample).await;
        let (versions, doubt) = found.map_err(advised)?;
        doubt.iter().for_each(|doubt| warn(doubt));
        forms.json.add(&versions, self.key());
        for [stored, payload] in serialized_keys(&versions, self.key())? {
            forms.stored.insert(stored);
            forms.with_header.insert(payload);
        }
        if !versions.is_empty() && forms.with_header.is_empty() {
            warn(&format!(
                "the key does not match any version of subject {}-key, so it is searched as plain text",
                self.topic()
            ));
        }
        Ok(forms)
    }
}
