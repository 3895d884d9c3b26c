//! The subjects that a form offers, and the Protobuf schema that a request selects for records without a schema ID.

use crate::kit::PageContext;
use ottla_registry::SchemaSelector;
use ottla_schemas::SchemaError;
use ottla_tools::records::{BareProtoDecoder, KeyOrValue};

/// The names of the schema and message type parameters, for the key and for the value. A schema is either a subject, or
/// [`FILE_PREFIX`] followed by the ID of an upload.
pub(super) const PARAMETERS: [[&str; 2]; 2] = [["key-schema", "key-type"], ["value-schema", "value-type"]];
pub(super) const FILE_PREFIX: &str = "file:";

/// The decoder that the request selects for a part. The error is a sentence for the user.
pub(super) async fn decoder_of(visit: &PageContext, part: KeyOrValue) -> Result<BareProtoDecoder, String> {
    let [schema, message] = PARAMETERS[part as usize].map(|name| visit.text(name));
    let message = Some(message.to_owned()).filter(|message| !message.is_empty());
    let registry = visit.registry();
    if let Some(id) = schema.strip_prefix(FILE_PREFIX) {
        let text = visit.state.uploads.find(visit.caller.owner(), id);
        let text = text.ok_or("the .proto file is no longer stored on this node. Upload it again")?;
        let decoder = registry.work(move |_| BareProtoDecoder::from_proto_file(&text, &[], message.as_deref())).await;
        return decoder.map_err(|why| format!("the .proto file: {why}"));
    }
    let subject = if schema.is_empty() { part.subject(&visit.parameters[0]) } else { schema.to_owned() };
    let found = registry.find(&visit.caller, SchemaSelector::Version { subject: &subject, version: None }).await;
    let found = found.map_err(|why| format!("subject {subject}: {}", why.message.trim_end_matches('.')))?;
    let decoder = registry.work(move |worker| BareProtoDecoder::new(&worker.parsed(&found)?, message.as_deref())).await;
    decoder.map_err(|why: SchemaError| format!("subject {subject}: {why}"))
}

/// The subjects that the caller may see; none if the registry does not respond.
pub(super) async fn subjects(visit: &PageContext) -> Vec<String> {
    let registry = visit.registry();
    let Ok(Some(schemas)) = registry.snapshot(&visit.caller).await else { return Vec::new() };
    registry.work(move |_| schemas.get(&["subjects"], "").unwrap_or_default()).await
}
