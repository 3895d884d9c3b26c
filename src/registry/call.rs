//! A registry request, independent of HTTP, and the decision that results from it.

use serde::de::DeserializeOwned;

use crate::content::LATEST;
use crate::errors;
use crate::record::RawRecord;
use crate::state::RegistryState;
use crate::subject::{self, SubjectPermissions};
use ottla_web::{Operation, WebError, WebQuery};

/// The caller's permissions and the parameters of one request.
pub(crate) struct RegistryCall {
    pub permissions: SubjectPermissions,
    /// The subject or scope in the request path, in normalized form; empty if there is none.
    pub subject: String,
    /// The operation that the caller must be authorized for on the subject.
    pub operation: Option<Operation>,
    /// The other path parameter: a version, an ID or a GUID.
    pub parameter: String,
    pub query: WebQuery,
    pub body: bytes::Bytes,
}

/// The records that a request appends, and the response to send once they are committed.
pub(crate) struct RegistryDecision<T> {
    pub records: Vec<RawRecord>,
    pub response: T,
}

impl RegistryCall {
    /// Denies the request unless the caller has the permission that its route requires.
    pub(crate) fn authorize(&self) -> Result<(), WebError> {
        self.operation.map_or(Ok(()), |operation| self.permissions.authorize(operation, &self.subject))
    }

    /// The subject that this request targets, with aliases resolved. An alias grants the caller no additional
    /// permissions.
    pub(crate) fn target(&self, state: &RegistryState) -> Result<String, WebError> {
        let target = state.resolve_alias(&self.subject);
        match self.operation.filter(|_| target != self.subject) {
            Some(operation) => self.permissions.authorize(operation, &target).map(|()| target),
            None => Ok(target),
        }
    }

    /// The version in the path; [`LATEST`] for `latest`.
    pub(crate) fn version(&self) -> Result<i32, WebError> {
        let text = self.parameter.trim();
        let number = if text.eq_ignore_ascii_case("latest") { Some(LATEST) } else { text.parse().ok() };
        number.filter(|number| *number > 0 || *number == LATEST).ok_or_else(|| errors::invalid_version(text))
    }

    /// The `subject` query parameter, in normalized form.
    pub(crate) fn queried_subject(&self) -> String {
        subject::normalized(self.query.get("subject").unwrap_or_default())
    }

    pub(crate) fn format(&self) -> Option<&str> {
        self.query.get("format").map(str::trim).filter(|format| !format.is_empty())
    }

    /// The page of a list that the `offset` and `limit` query parameters select.
    pub(crate) fn page<T>(&self, all: impl Iterator<Item = T>, limit_max: usize) -> Result<Vec<T>, WebError> {
        let number = |name| self.query.number(name).map(|number| number.and_then(|n| usize::try_from(n).ok()));
        let limit = number("limit")?.filter(|limit| (1..=limit_max).contains(limit)).unwrap_or(limit_max);
        Ok(all.skip(number("offset")?.unwrap_or(0)).take(limit).collect())
    }

    /// Deserializes the request body, which must be a JSON object.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, WebError> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body).trim_ascii();
        if matches!(body, b"" | b"null") {
            return Err(WebError::new(422, "The request has no body"));
        }
        let refused = |why: String| WebError::new(400, format!("Invalid request body: {why:.1000}"));
        if !body.starts_with(b"{") {
            return Err(refused("expected a JSON object".into()));
        }
        serde_json::from_slice(body).map_err(|why| refused(why.to_string()))
    }
}

impl<T> RegistryDecision<T> {
    /// A decision that has a response but appends no records.
    pub(crate) fn only(response: T) -> RegistryDecision<T> {
        RegistryDecision { records: Vec::new(), response }
    }
}

/// Serializes a response body.
pub(crate) fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("an answer has only text as keys")
}
