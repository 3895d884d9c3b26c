//! Reads the fields of a request's JSON body, with errors that name the field. Pure.
//!
//! As in Confluent's proxy, null is the same as absent, an unknown field is rejected, and a number may be sent as a
//! string.

use std::fmt;

use ottla_base::ids::check_topic_name;
use ottla_client::PartitionName;
use ottla_schemas::json::Json;
use ottla_web::WebError;

/// A JSON object in a request body.
#[derive(Clone, Copy)]
pub(super) struct BodyFields<'a> {
    json: &'a Json,
    /// The name of the list that contains the object, and its index in that list.
    place: Option<(&'a str, usize)>,
}

/// The path to a field, such as `records[3].value`.
pub(super) struct FieldPath<'a>(Option<(&'a str, usize)>, &'a str);

impl<'a> BodyFields<'a> {
    /// Wraps a whole body, which may have only the `known` fields. A missing body is treated as an empty object.
    pub fn of(body: &'a Json, known: &[&str]) -> Result<BodyFields<'a>, WebError> {
        match body {
            Json::Null | Json::Object(_) => BodyFields { json: body, place: None }.only(known),
            _ => Err(WebError::new(422, "The body must be a JSON object")),
        }
    }

    pub fn get(&self, name: &str) -> Option<&'a Json> {
        self.json.get(name).filter(|value| **value != Json::Null)
    }

    pub fn path(&self, name: &'a str) -> FieldPath<'a> {
        FieldPath(self.place, name)
    }

    /// The error for an invalid field.
    pub fn wrong(&self, name: &str, must: impl fmt::Display) -> WebError {
        WebError::new(422, format!("{} must {must}", FieldPath(self.place, name)))
    }

    /// Reads a string field. A number or a boolean is returned as its text.
    pub fn text(&self, name: &str) -> Result<Option<&'a str>, WebError> {
        match self.get(name) {
            None => Ok(None),
            Some(Json::String(text) | Json::Number(text)) => Ok(Some(text)),
            Some(Json::Bool(is_set)) => Ok(Some(if *is_set { "true" } else { "false" })),
            Some(_) => Err(self.wrong(name, "be a string")),
        }
    }

    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, WebError> {
        let wrong = || self.wrong(name, format_args!("be a {}-bit integer", 8 * size_of::<T>()));
        self.text(name).map_err(|_| wrong())?.map(|text| text.trim().parse().map_err(|_| wrong())).transpose()
    }

    /// Reads a required, non-negative number.
    pub fn natural<T: std::str::FromStr + Default + PartialOrd>(&self, name: &str) -> Result<T, WebError> {
        self.number(name)?.filter(|number| *number >= T::default()).ok_or_else(|| self.wrong(name, "be 0 or more"))
    }

    pub fn list(&self, name: &str) -> Result<Option<&'a [Json]>, WebError> {
        let malformed = || WebError::new(400, format!("{} must be a list", FieldPath(self.place, name)));
        self.get(name).map(|value| value.as_array().ok_or_else(malformed)).transpose()
    }

    /// Reads a list of objects, which may have only the `known` fields.
    pub fn objects(&self, name: &'a str, known: &[&str]) -> Result<Option<Vec<BodyFields<'a>>>, WebError> {
        let object = |(at, json): (usize, &'a Json)| match json {
            Json::Object(_) => BodyFields { json, place: Some((name, at)) }.only(known),
            _ => Err(WebError::new(422, format!("{name}[{at}] must be an object"))),
        };
        self.list(name)?.map(|items| items.iter().enumerate().map(object).collect()).transpose()
    }

    /// The fields `topic` and `partition`.
    pub fn partition_name(&self) -> Result<PartitionName, WebError> {
        let topic = self.text("topic")?.unwrap_or_default();
        check_topic_name(topic).map_err(|why| self.wrong("topic", format_args!("be a valid topic name: {why}")))?;
        Ok(PartitionName::new(topic, self.natural("partition")?))
    }

    fn only(self, known: &[&str]) -> Result<BodyFields<'a>, WebError> {
        match self.json.as_object().unwrap_or_default().iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => {
                Err(WebError::new(422, format!("Unrecognized field: {:.200}", self.path(name).to_string())))
            }
            None => Ok(self),
        }
    }
}

impl fmt::Display for FieldPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some((list, at)) => write!(f, "{list}[{at}].{}", self.1),
            None => f.write_str(self.1),
        }
    }
}

/// Reads the required `partitions` field from a body that may have no other fields.
pub(super) fn partitions(body: &Json) -> Result<Vec<PartitionName>, WebError> {
    let fields = BodyFields::of(body, &["partitions"])?;
    let listed = fields.objects("partitions", &["topic", "partition"])?;
    listed.ok_or_else(|| fields.wrong("partitions", "be specified"))?.iter().map(BodyFields::partition_name).collect()
}
