//! A client for any schema registry that implements Confluent's API.
//!
//! Invariants: a request contains only the fields that it needs, because older registries reject others. Errors never
//! show a password or token.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde_json::{Value, json};

use ottla_base::env::Env;
use ottla_peer::web::{self, Method, WebRequest};
use ottla_security::Secret;
use ottla_security::web_access::WebAccess;

/// The remedy wherever a command finds no registry.
pub const ENABLE_REGISTRY: &str = "If you use Ottla's built-in registry, which is disabled by default, enable it by \
    starting the broker with `--override ottla.registry.listener=localhost:8081`, or use `ottla dev`";

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const SUBJECT_NOT_FOUND: u64 = 40401;

/// The address and access settings of a schema registry.
pub struct RemoteRegistry {
    pub env: Env,
    /// The base URL, without a trailing slash.
    pub url: String,
    pub access: WebAccess,
    /// The value of the header `Authorization`: see [`ottla_security::web_access::basic_login`] and
    /// [`bearer_auth_header`].
    pub authorization: Option<Secret>,
}

/// A schema that is sent to a registry.
pub struct SchemaDraft {
    /// `AVRO`, `JSON` or `PROTOBUF`.
    pub schema_type: &'static str,
    pub text: String,
    pub references: Vec<DraftReference>,
    pub normalize: bool,
}

/// A registered schema that a draft refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DraftReference {
    pub name: String,
    pub subject: String,
    /// `None` means the latest version.
    pub version: Option<u32>,
}

/// Why a request failed.
#[derive(Debug)]
pub struct RemoteRegistryError {
    /// The HTTP status of the response; 0 if there was no response.
    pub status: u16,
    /// The `error_code` of the response, or else its HTTP status.
    pub code: u64,
    pub message: String,
}

impl SchemaDraft {
    /// Warnings about things in this schema that a registry accepts, but that are probably mistakes.
    pub fn warnings(&self) -> Vec<String> {
        if self.schema_type == "AVRO" { ottla_schemas::ignored_decimals(&self.text) } else { Vec::new() }
    }
}

impl RemoteRegistryError {
    /// True if the registry has looked at the schema, and found it incompatible or invalid.
    pub fn is_schema_rejected(&self) -> bool {
        self.status == 409 || self.code == 42201
    }

    /// True if a registry, and not some other server, says that the subject, version or schema does not exist.
    pub fn is_not_found(&self) -> bool {
        self.status == 404 && self.code != 404
    }

    pub fn lacks_subject(&self) -> bool {
        self.code == SUBJECT_NOT_FOUND
    }
}

/// The header value for bearer token authentication.
pub fn bearer_auth_header(token: &str) -> Secret {
    Secret(format!("Bearer {token}").into_bytes())
}

impl RemoteRegistry {
    /// The ID of the Kafka cluster that the registry belongs to, if the registry reports it.
    pub async fn cluster_id(&self) -> Option<String> {
        let scope = self.send("/v1/metadata/id", None).await.ok()?;
        scope["scope"]["clusters"]["kafka-cluster"].as_str().map(str::to_owned)
    }

    /// The names of the subjects.
    pub async fn subjects(&self, prefix: Option<&str>, with_deleted: bool) -> Result<Value, RemoteRegistryError> {
        let prefix = prefix.map(|prefix| format!("&subjectPrefix={}", encoded(prefix))).unwrap_or_default();
        self.send(&format!("/subjects?deleted={with_deleted}{prefix}"), None).await
    }

    /// The numbers of a subject's versions.
    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Value, RemoteRegistryError> {
        self.send(&format!("/subjects/{}/versions?deleted={with_deleted}", encoded(subject)), None).await
    }

    /// One version of a subject; the latest for `None`.
    pub async fn version(
        &self,
        subject: &str,
        version: Option<u32>,
        deleted: bool,
    ) -> Result<Value, RemoteRegistryError> {
        let version = version.map_or("latest".into(), |number| number.to_string());
        self.send(&format!("/subjects/{}/versions/{version}?deleted={deleted}", encoded(subject)), None).await
    }

    /// The schema with this id, in the context of `subject`.
    pub async fn by_id(&self, id: u32, subject: Option<&str>) -> Result<Value, RemoteRegistryError> {
        let subject = subject.map(|subject| format!("?subject={}", encoded(subject))).unwrap_or_default();
        self.send(&format!("/schemas/ids/{id}{subject}"), None).await
    }

    /// As [`RemoteRegistry::by_id`], but the schema may belong to another subject, as with RecordNameStrategy or a
    /// copied topic.
    pub async fn by_id_for(&self, id: u32, subject: &str) -> Result<Value, RemoteRegistryError> {
        match self.by_id(id, Some(subject)).await {
            Err(failure) if failure.is_not_found() => self.by_id(id, None).await,
            found => found,
        }
    }

    pub async fn by_guid(&self, guid: &str) -> Result<Value, RemoteRegistryError> {
        self.send(&format!("/schemas/guids/{}", encoded(guid)), None).await
    }

    /// The version of a subject that has this schema.
    pub async fn look_up(&self, subject: &str, draft: &SchemaDraft) -> Result<Value, RemoteRegistryError> {
        let path = format!("/subjects/{}?normalize={}", encoded(subject), draft.normalize);
        self.send(&path, Some(&self.body(draft).await?)).await
    }

    /// Registers a new version, unless the subject already has this schema. The response has the schema's `id`, and in
    /// newer registries also its `version`.
    pub async fn register(&self, subject: &str, draft: &SchemaDraft) -> Result<Value, RemoteRegistryError> {
        let path = format!("/subjects/{}/versions?normalize={}", encoded(subject), draft.normalize);
        self.send(&path, Some(&self.body(draft).await?)).await
    }

    /// Adds the schema with this ID to a subject, unless the subject has it.
    pub async fn register_by_id(&self, subject: &str, id: u32) -> Result<Value, RemoteRegistryError> {
        let mut found = self.by_id_for(id, subject).await?;
        let fields =
            ["schema", "schemaType", "references", "metadata", "ruleSet"].map(|name| (name, found[name].take()));
        let body = Value::from_iter(fields.into_iter().filter(|(_, value)| !value.is_null()));
        self.send(&format!("/subjects/{}/versions", encoded(subject)), Some(&body.to_string())).await
    }

    /// Checks compatibility against one version, or else against the versions that the subject's compatibility level
    /// requires. The response has `is_compatible` and `messages`.
    pub async fn check(
        &self,
        subject: &str,
        draft: &SchemaDraft,
        against: Option<u32>,
    ) -> Result<Value, RemoteRegistryError> {
        let body = self.body(draft).await?;
        let query = format!("verbose=true&normalize={}", draft.normalize);
        let path = |version: &str| format!("/compatibility/subjects/{}/versions{version}?{query}", encoded(subject));
        if let Some(version) = against {
            return self.send(&path(&format!("/{version}")), Some(&body)).await;
        }
        let response = match self.send(&path(""), Some(&body)).await {
            // Older registries compare with one version only.
            Err(RemoteRegistryError { code: 404 | 405, .. }) => self.send(&path("/latest"), Some(&body)).await,
            response => response,
        };
        match response {
            Err(RemoteRegistryError { code: SUBJECT_NOT_FOUND, .. }) => Ok(json!({"is_compatible": true})),
            response => response,
        }
    }

    /// True if the registry says that it has no such subject.
    pub async fn lacks(&self, subject: &str) -> bool {
        self.versions(subject, false).await.is_err_and(|failure| failure.code == SUBJECT_NOT_FOUND)
    }

    /// Soft-deletes one version or the whole subject; with `is_permanent`, also removes it permanently.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<u32>,
        is_permanent: bool,
    ) -> Result<Value, RemoteRegistryError> {
        let version = version.map(|number| format!("/versions/{number}")).unwrap_or_default();
        let path = format!("/subjects/{}{version}", encoded(subject));
        // A registry permanently deletes only what is already soft-deleted.
        match self.send_as(Some(Method::DELETE), &path, None).await {
            Err(failure) if !failure.is_not_found() => Err(failure),
            _ if is_permanent => self.send_as(Some(Method::DELETE), &format!("{path}?permanent=true"), None).await,
            outcome => outcome,
        }
    }

    /// The effective `compatibilityLevel` of a subject; for `None`, the registry's default.
    pub async fn compatibility(&self, subject: Option<&str>) -> Result<Value, RemoteRegistryError> {
        self.send(&format!("{}?defaultToGlobal=true", config_path(subject)), None).await
    }

    /// Sets the compatibility level; for `None`, restores the inherited one.
    pub async fn set_compatibility(
        &self,
        subject: Option<&str>,
        level: Option<&str>,
    ) -> Result<(), RemoteRegistryError> {
        let body = level.map(|level| json!({"compatibility": level}).to_string());
        let method = if level.is_some() { Method::PUT } else { Method::DELETE };
        match self.send_as(Some(method), &config_path(subject), body.as_deref()).await {
            Err(failure) if level.is_none() && failure.is_not_found() => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    async fn body(&self, draft: &SchemaDraft) -> Result<String, RemoteRegistryError> {
        let mut references = Vec::new();
        for DraftReference { name, subject, version } in &draft.references {
            // Not every registry accepts -1 for the latest version.
            let version = match version {
                Some(number) => json!(number),
                None => self.version(subject, None, false).await?["version"].clone(),
            };
            references.push(json!({"name": name, "subject": subject, "version": version}));
        }
        let mut body = json!({"schema": draft.text});
        if draft.schema_type != "AVRO" {
            body["schemaType"] = draft.schema_type.into();
        }
        if !references.is_empty() {
            body["references"] = references.into();
        }
        Ok(body.to_string())
    }

    async fn send(&self, path: &str, body: Option<&str>) -> Result<Value, RemoteRegistryError> {
        self.send_as(None, path, body).await
    }

    async fn send_as(
        &self,
        method: Option<Method>,
        path: &str,
        body: Option<&str>,
    ) -> Result<Value, RemoteRegistryError> {
        let url = format!("{}{path}", self.url);
        let is_change = method.is_some();
        let request = WebRequest { url: &url, authorization: self.authorization.as_ref(), form: body };
        let unanswered = |why: String| RemoteRegistryError { status: 0, code: 0, message: self.no_response(&why) };
        let (status, body) = web::send_json_as(&self.env, &self.access, method, &request)
            .await
            .map_err(|error| unanswered(error.into()))?;
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status == 200 && (json.is_object() || json.is_array() || is_change && !json.is_null()) {
            return Ok(json);
        }
        let code = json["error_code"].as_u64().unwrap_or(status.into());
        let message = match json["message"].as_str() {
            Some(message) => format!("{message} (error {code})"),
            None => format!("{}: the response (HTTP status {status}) is not from a schema registry", self.url),
        };
        Err(RemoteRegistryError { status, code, message })
    }

    /// The HTTP client reports the operating system's error only as text.
    fn no_response(&self, why: &str) -> String {
        if why.contains("Connection refused") && !why.contains("proxy") {
            return format!("no schema registry is listening at {}. {ENABLE_REGISTRY}", self.url);
        }
        format!("{}: {why}", self.url)
    }
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", encoded(subject)))
}

fn encoded(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, RESERVED)
}
