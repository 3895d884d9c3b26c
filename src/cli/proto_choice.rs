//! The options of `consume` and `get` that specify the message type of Protobuf data that has no schema ID.

use std::path::{Path, PathBuf};

use clap::Args;

use super::read_text;
use super::streaming::warn;
use ottla_schemas::ReferencedSchema;
use ottla_tools::proto_imports::find_imports;
use ottla_tools::records::{BareProtoDecoder, KeyOrValue, SchemaLoader};

const HEADING: &str = "Protobuf without a schema ID";
const ALTERNATIVES_LISTED_MAX: usize = 10;

// Not a doc comment, because clap would use it as the command's help text.
#[derive(Args)]
pub(super) struct ProtoSchemaArgs {
    /// Deserialize values with this .proto file. Its imports are searched for in its directory and the ones above it.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["subject", "schema_version"], help_heading = HEADING)]
    proto: Option<PathBuf>,

    /// Deserialize values with the Protobuf schema of this subject. Values that have a schema ID keep their own schema.
    #[arg(long, visible_alias = "value-subject", help_heading = HEADING)]
    subject: Option<String>,

    /// Use this version of the subject, which is TOPIC-value by default, instead of the latest.
    #[arg(long, value_name = "N", help_heading = HEADING)]
    schema_version: Option<u32>,

    /// The message type of the values, in --proto, --subject or the subject TOPIC-value [default: the first]
    #[arg(long, value_name = "TYPE", help_heading = HEADING)]
    message: Option<String>,

    /// Deserialize keys with this .proto file.
    #[arg(long, value_name = "FILE", conflicts_with = "key_subject", help_heading = HEADING)]
    key_proto: Option<PathBuf>,

    /// Deserialize keys with the latest Protobuf schema of this subject.
    #[arg(long, value_name = "SUBJECT", help_heading = HEADING)]
    key_subject: Option<String>,

    /// The message type of the keys, in --key-proto, --key-subject, --proto or the subject TOPIC-key [default: the
    /// first]
    #[arg(long, value_name = "TYPE", help_heading = HEADING)]
    key_message: Option<String>,
}

/// The options for the key or for the value.
struct ProtoPartOptions<'a> {
    part: KeyOrValue,
    file: Option<&'a Path>,
    subject: Option<&'a str>,
    version: Option<u32>,
    message: Option<&'a str>,
}

impl ProtoSchemaArgs {
    pub(super) fn is_used(&self) -> bool {
        self.choices().iter().any(ProtoPartOptions::is_used)
    }

    /// The decoders of the key and the value.
    pub(super) async fn decoders(
        &self,
        schemas: &SchemaLoader,
        topics: &[&str],
    ) -> Result<[Option<BareProtoDecoder>; 2], String> {
        let [key, value] = self.choices();
        Ok([key.decoder(schemas, topics).await?, value.decoder(schemas, topics).await?])
    }

    fn choices(&self) -> [ProtoPartOptions<'_>; 2] {
        let shared_file = self.proto.as_deref().filter(|_| self.key_message.is_some() && self.key_subject.is_none());
        let key = ProtoPartOptions {
            part: KeyOrValue::Key,
            file: self.key_proto.as_deref().or(shared_file),
            subject: self.key_subject.as_deref(),
            version: None,
            message: self.key_message.as_deref(),
        };
        let value = ProtoPartOptions {
            part: KeyOrValue::Value,
            file: self.proto.as_deref(),
            subject: self.subject.as_deref(),
            version: self.schema_version,
            message: self.message.as_deref(),
        };
        [key, value]
    }
}

impl ProtoPartOptions<'_> {
    fn is_used(&self) -> bool {
        self.file.is_some() || self.subject.is_some() || self.version.is_some() || self.message.is_some()
    }

    async fn decoder(&self, schemas: &SchemaLoader, topics: &[&str]) -> Result<Option<BareProtoDecoder>, String> {
        let flag = if self.part == KeyOrValue::Key { "--key-" } else { "--" };
        let decoder = match (self.file, self.subject, topics) {
            _ if !self.is_used() => return Ok(None),
            (Some(file), ..) => self.load_file(file)?,
            (None, Some(subject), _) => self.load_subject(schemas, subject).await?,
            (None, None, [topic]) => self.load_subject(schemas, &self.part.subject(topic)).await?,
            (None, None, _) => return Err(format!("with several topics, specify {flag}subject or {flag}proto")),
        };
        if let (None, [first, others @ ..]) = (self.message, &decoder.alternatives[..])
            && !others.is_empty()
        {
            let others = others[..others.len().min(ALTERNATIVES_LISTED_MAX)].join(", ");
            let name = self.part.name();
            warn(&format!("{name}s are read as {first}. To select another message type ({others}), use {flag}message"));
        }
        Ok(Some(decoder))
    }

    fn load_file(&self, file: &Path) -> Result<BareProtoDecoder, String> {
        let text = read_text(file)?;
        let imports = find_imports(file, &text, &[], read_text)?;
        let imports =
            Vec::from_iter(imports.iter().map(|import| ReferencedSchema { name: &import.name, text: &import.text }));
        BareProtoDecoder::from_proto_file(&text, &imports, self.message)
            .map_err(|why| format!("{}: {why}", file.display()))
    }

    async fn load_subject(&self, schemas: &SchemaLoader, subject: &str) -> Result<BareProtoDecoder, String> {
        let missing = || format!("subject {subject} does not exist; list subjects with `ottla schemas list`");
        let schema = schemas.load_by_subject(subject, self.version).await?.ok_or_else(missing)?;
        BareProtoDecoder::new(&schema.parsed, self.message).map_err(|why| format!("subject {subject}: {why}"))
    }
}
