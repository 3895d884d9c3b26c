//! The objects in v3 responses, and the two names of each: its URL and its Confluent resource name (CRN). Pure.
//!
//! Objects are serialized to text immediately, so that a long list takes no more memory than its response.

use std::fmt::Display;

use bytes::Bytes;
use futures_util::stream;
use serde::Serialize;

use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_base::memory::FairPermit;
use ottla_web::{WebResponse, encode_segment};

/// The one media type of v3.
pub(super) const JSON: &str = "application/json";
const RESOURCES_PER_CHUNK: usize = 200;

/// The URL and the CRN of an object.
#[derive(Clone, Debug)]
pub(super) struct ResourceLink {
    pub url: String,
    /// Empty for an object that has none.
    pub crn: String,
}

/// A serialized JSON object without its closing brace.
pub(super) struct ResourceJson(Vec<u8>);

/// A serialized list, whose text is taken either all at once or in chunks.
pub(super) struct ResourceList {
    text: Vec<u8>,
    is_empty: bool,
}

impl ResourceLink {
    pub fn of_cluster(base_url: &str, id: &str) -> ResourceLink {
        ResourceLink {
            url: format!("{base_url}/v3/clusters/{}", encode_segment(id)),
            crn: format!("crn:///kafka={id}"),
        }
    }

    /// The link to one member of a collection in this object: `{url}/{noun}s/{name}` and `{crn}/{noun}={name}`.
    pub fn one(&self, noun: &str, name: impl Display) -> ResourceLink {
        let name = name.to_string();
        let url = format!("{}/{noun}s/{}", self.url, encode_segment(&name));
        ResourceLink { url, crn: format!("{}/{noun}={name}", self.crn) }
    }

    /// The link to a singleton subresource of this object.
    pub fn part(&self, name: &str) -> ResourceLink {
        ResourceLink { url: self.below(name), crn: format!("{}/{name}", self.crn) }
    }

    /// The URL of a path below this object.
    pub fn below(&self, path: &str) -> String {
        format!("{}/{path}", self.url)
    }

    /// A broker of this cluster.
    pub fn broker(&self, id: BrokerId) -> ResourceLink {
        self.one("broker", id)
    }

    /// A partition of this cluster.
    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> ResourceLink {
        self.one("topic", topic).one("partition", partition)
    }
}

impl ResourceJson {
    pub fn new(kind: &str, link: &ResourceLink, cluster_id: &str) -> ResourceJson {
        #[derive(Serialize)]
        struct ResourceNames<'a> {
            #[serde(rename = "self")]
            url: &'a str,
            #[serde(skip_serializing_if = "str::is_empty")]
            resource_name: &'a str,
        }
        let names = ResourceNames { url: &link.url, resource_name: &link.crn };
        ResourceJson::of_kind(kind).with("metadata", names).with("cluster_id", cluster_id)
    }

    /// Adds a field whose name needs no escapes. `None` is written as null.
    pub fn with(mut self, name: &str, value: impl Serialize) -> ResourceJson {
        [",\"", name, "\":"].iter().for_each(|part| self.0.extend_from_slice(part.as_bytes()));
        write_json(&mut self.0, &value);
        self
    }

    /// Adds a link to another object, or null.
    pub fn link(self, name: &str, url: impl Into<Option<String>>) -> ResourceJson {
        #[derive(Serialize)]
        struct ResourceRelation {
            related: String,
        }
        self.with(name, url.into().map(|related| ResourceRelation { related }))
    }

    /// Converts this object into a response with status 200.
    pub fn into_response(mut self) -> WebResponse {
        self.0.push(b'}');
        WebResponse::new(200, JSON, self.0)
    }

    fn of_kind(kind: &str) -> ResourceJson {
        ResourceJson(format!("{{\"kind\":\"{kind}\"").into_bytes())
    }
}

impl ResourceList {
    /// A list of objects of a `kind`. It is never paginated, so `next` is null.
    pub fn new(kind: &str, url: &str) -> ResourceList {
        #[derive(Serialize)]
        struct ResourcePage<'a> {
            #[serde(rename = "self")]
            url: &'a str,
            next: (),
        }
        let mut text = ResourceJson::of_kind(&format!("{kind}List")).with("metadata", ResourcePage { url, next: () }).0;
        text.extend_from_slice(b",\"data\":[");
        ResourceList { text, is_empty: true }
    }

    /// A list whose object has only the `data` field.
    pub fn bare() -> ResourceList {
        ResourceList { text: b"{\"data\":[".to_vec(), is_empty: true }
    }

    pub fn extend(&mut self, resources: impl IntoIterator<Item = ResourceJson>) {
        for resource in resources {
            if !std::mem::replace(&mut self.is_empty, false) {
                self.text.push(b',');
            }
            self.text.extend_from_slice(&resource.0);
            self.text.push(b'}');
        }
    }

    /// Takes the text written since the last call.
    pub fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.text).into()
    }

    /// Closes the list and returns the remaining text.
    pub fn close(mut self) -> Bytes {
        self.text.extend_from_slice(b"]}");
        self.text.into()
    }

    /// Streams this list followed by `resources`, which are serialized as the client reads. `memory` is the reservation
    /// for their source data.
    pub fn stream(
        mut self,
        resources: impl Iterator<Item = ResourceJson> + Send + 'static,
        memory: FairPermit,
    ) -> WebResponse {
        let mut resources = resources.peekable();
        self.extend(resources.by_ref().take(RESOURCES_PER_CHUNK));
        if resources.peek().is_none() {
            return self.into_response([]);
        }
        let mut open = Some((self, memory));
        let pieces = std::iter::from_fn(move || {
            let (list, _) = open.as_mut()?;
            list.extend(resources.by_ref().take(RESOURCES_PER_CHUNK));
            Some(if resources.peek().is_some() { list.take() } else { open.take()?.0.close() })
        });
        WebResponse::stream(JSON, stream::iter(pieces))
    }

    /// Appends `resources` and converts the list into a response with status 200.
    pub fn into_response(mut self, resources: impl IntoIterator<Item = ResourceJson>) -> WebResponse {
        self.extend(resources);
        WebResponse::new(200, JSON, self.close())
    }
}

/// Appends a value as JSON.
pub(super) fn write_json(out: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(out, value).expect("an answer has only text as keys");
}
