//! The record format of `_schemas`. Records are written in Confluent's format. Every format that Confluent, Karapace
//! and Redpanda have ever written can be read.
//!
//! Invariants: keys are byte-for-byte identical to Confluent's, because compaction compares key bytes. Only key types
//! that Confluent knows are written: any other would stop its reader.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::annotations::or_default;
use crate::content::{SchemaContent, SchemaVersion};
use crate::scope::{RegistryMode, ScopeConfig};
use crate::subject;
use ottla_base::ids::{Offset, WallMillis};

/// A decoded record key, independent of how it was serialized. An empty scope means the whole registry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RegistryKey {
    Schema(String, i32),
    DeleteSubject(String),
    Config(String),
    Mode(String),
    ClearSubject(String),
    /// The context name, including its colons.
    Context(String),
}

/// A decoded record value.
#[derive(Clone, Debug)]
pub(crate) enum RegistryValue {
    Schema(SchemaVersion),
    /// Soft-deletes the versions up to `version`. Under [`subject::RESERVED_NAME`] it deletes nothing, and `max_id`
    /// preserves the context's highest ID after compaction has removed that schema.
    DeleteSubject {
        version: i32,
        max_id: Option<i32>,
    },
    Config(Box<ScopeConfig>),
    Mode(RegistryMode),
    /// The value carries no information beyond the key.
    Present,
}

/// A record as stored in the topic. A record without a value is a tombstone.
#[derive(Clone, Debug)]
pub(crate) struct RawRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A decoded record.
pub(crate) struct RegistryRecord {
    pub key: RegistryKey,
    /// Written only by Redpanda: the offset at which the writer expected the record to be appended.
    pub sequence: Option<Offset>,
    pub value: Option<RegistryValue>,
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    context: Option<String>,
    seq: Option<Offset>,
}

#[derive(Serialize, Deserialize)]
struct SchemaFields<Content> {
    subject: Option<String>,
    version: Option<i32>,
    id: i32,
    #[serde(flatten)]
    content: Content,
    #[serde(default, deserialize_with = "or_default")]
    deleted: bool,
    #[serde(flatten)]
    unknown: Map<String, Value>,
}

/// A value that begins with its subject, if it has one.
#[derive(Serialize)]
struct ScopedValue<'a, T> {
    #[serde(skip_serializing_if = "str::is_empty")]
    subject: &'a str,
    #[serde(flatten)]
    rest: T,
}

impl RegistryKey {
    /// Serializes the key exactly as Confluent does.
    pub(crate) fn bytes(&self) -> Bytes {
        let scoped = |kind: &str, scope: &str| match scope {
            "" => format!(r#"{{"keytype":"{kind}","magic":0}}"#),
            _ => format!(r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#, json!(scope)),
        };
        Bytes::from(match self {
            RegistryKey::Schema(subject, version) => {
                format!(r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#, json!(subject))
            }
            RegistryKey::DeleteSubject(subject) => scoped("DELETE_SUBJECT", subject),
            RegistryKey::Config(scope) => scoped("CONFIG", scope),
            RegistryKey::Mode(scope) => scoped("MODE", scope),
            RegistryKey::ClearSubject(scope) => scoped("CLEAR_SUBJECT", scope),
            RegistryKey::Context(context) => {
                let context = json!(subject::context_name(context));
                format!(r#"{{"keytype":"CONTEXT","tenant":"default","context":{context},"magic":0}}"#)
            }
        })
    }

    /// The record that gives this key a value.
    pub(crate) fn with(&self, value: &RegistryValue) -> RawRecord {
        use RegistryKey::{ClearSubject, Config, Context, DeleteSubject, Mode, Schema};
        let (Schema(subject, _)
        | DeleteSubject(subject)
        | Config(subject)
        | Mode(subject)
        | ClearSubject(subject)
        | Context(subject)) = self;
        let scoped = |rest: Value| serde_json::to_vec(&ScopedValue { subject, rest });
        let value = match value {
            RegistryValue::Schema(one) => serde_json::to_vec(&SchemaFields {
                subject: Some(subject.clone()),
                version: Some(one.version),
                id: one.id,
                content: &*one.content,
                deleted: one.is_deleted,
                unknown: one.unknown.clone(),
            }),
            RegistryValue::DeleteSubject { version, max_id: None } => scoped(json!({ "version": version })),
            RegistryValue::DeleteSubject { version, max_id } => scoped(json!({ "version": version, "maxId": max_id })),
            RegistryValue::Config(rest) => serde_json::to_vec(&ScopedValue { subject, rest }),
            RegistryValue::Mode(mode) => scoped(json!({ "mode": mode })),
            RegistryValue::Present if matches!(self, Context(_)) => {
                Ok(format!(r#"{{"tenant":"default","context":{}}}"#, json!(subject::context_name(subject))).into())
            }
            RegistryValue::Present => scoped(json!({})),
        };
        RawRecord { key: self.bytes(), value: Some(value.expect("a value has only text as keys").into()) }
    }
}

impl RawRecord {
    /// Decodes this record; `None` for a key type that holds no state in this registry. `at_ms` is the record's
    /// timestamp.
    pub(crate) fn read(&self, at_ms: WallMillis) -> Result<Option<RegistryRecord>, String> {
        let fields: KeyFields = serde_json::from_slice(&self.key).map_err(|why| format!("invalid key: {why}"))?;
        let subject = subject::normalized(&fields.subject.unwrap_or_default());
        let key = match fields.keytype.as_str() {
            "SCHEMA" => {
                RegistryKey::Schema(subject, fields.version.ok_or("the SCHEMA record's key has no version field")?)
            }
            "DELETE_SUBJECT" => RegistryKey::DeleteSubject(subject),
            "CONFIG" => RegistryKey::Config(subject),
            "MODE" => RegistryKey::Mode(subject),
            "CLEAR_SUBJECT" => RegistryKey::ClearSubject(subject),
            "CONTEXT" => {
                let name = fields.context.ok_or("the CONTEXT record's key has no context field")?;
                RegistryKey::Context(subject::context_named(&name).map_err(|why| why.message)?)
            }
            "NOOP" | "ASSOC" => return Ok(None),
            other => return Err(format!("unknown keytype {other:.64?}")),
        };
        // Karapace's tombstones are empty.
        let value = self.value.as_deref().filter(|value| !matches!(*value, b"" | b"null"));
        let value = value.map(|value| read_value(&key, value, at_ms)).transpose();
        Ok(Some(RegistryRecord {
            key,
            sequence: fields.seq,
            value: value.map_err(|why| format!("invalid value: {why}"))?,
        }))
    }
}

/// Extracts the subject and schema ID from a schema record that is otherwise unreadable.
pub(crate) fn claimed_id(raw: &RawRecord) -> Option<(String, i32)> {
    #[derive(Deserialize)]
    struct ClaimedId {
        id: i32,
    }
    let subject = serde_json::from_slice::<KeyFields>(&raw.key).ok()?.subject?;
    Some((subject::normalized(&subject), serde_json::from_slice::<ClaimedId>(raw.value.as_ref()?).ok()?.id))
}

fn read_value(key: &RegistryKey, value: &[u8], at_ms: WallMillis) -> serde_json::Result<RegistryValue> {
    let field = |name| serde_json::from_slice::<Map<_, _>>(value).map(|mut all| all.remove(name).unwrap_or_default());
    Ok(match key {
        RegistryKey::Schema(subject, version) => {
            let SchemaFields::<SchemaContent> { id, mut content, deleted, mut unknown, .. } =
                serde_json::from_slice(value)?;
            content.schema_type = content.type_name().to_owned();
            // Rebuild the map, because a map that was emptied in place keeps its node allocated.
            unknown = unknown.into_iter().filter(|(name, _)| !matches!(name.as_str(), "offset" | "ts")).collect();
            let stored = unknown.get("md5").and_then(|md5| BASE64.decode(md5.as_str()?).ok()?.try_into().ok());
            let subject = subject.as_str().into();
            let guid = stored.unwrap_or_else(|| content.guid());
            let version = *version;
            let content = Arc::new(content);
            RegistryValue::Schema(SchemaVersion {
                subject,
                version,
                id,
                guid,
                content,
                is_deleted: deleted,
                at_ms,
                unknown,
            })
        }
        RegistryKey::DeleteSubject(_) => RegistryValue::DeleteSubject {
            // Redpanda writes no version.
            version: serde_json::from_value::<Option<_>>(field("version")?)?.unwrap_or(i32::MAX),
            max_id: serde_json::from_value(field("maxId")?)?,
        },
        RegistryKey::Config(_) => RegistryValue::Config(serde_json::from_slice(value)?),
        RegistryKey::Mode(_) => RegistryValue::Mode(serde_json::from_value(field("mode")?)?),
        RegistryKey::ClearSubject(_) | RegistryKey::Context(_) => RegistryValue::Present,
    })
}
