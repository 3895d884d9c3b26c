//! Logs warnings about probable mistakes in a new schema. The response cannot include them, because clients expect
//! Confluent's response format.

use crate::call::RegistryDecision;
use crate::state::Stored;
use ottla_schemas::{SchemaType, ignored_decimals};

/// The warnings of one registration request, which may be decided several times.
#[derive(Default)]
pub(crate) struct SchemaWarnings {
    is_logged: bool,
}

impl SchemaWarnings {
    /// Logs nothing for a known schema, which serializers register again at every startup.
    pub(crate) fn log(&mut self, decision: &RegistryDecision<Stored>) {
        let version = &decision.response;
        if self.is_logged || decision.records.is_empty() || version.content.type_name() != SchemaType::Avro.name() {
            return;
        }
        self.is_logged = true;
        for warning in ignored_decimals(&version.content.schema) {
            tracing::warn!(subject = ?version.subject, "{}", ottla_base::phrases::printable(&warning));
        }
    }
}
