//! The objects of v3's answers, and the two names of each: its URL and its Confluent resource name (CRN). Pure.
//!
//! Objects are written as text at once, so that a list of many costs no more memory than its answer.

use std::fmt::Display;

use bytes::Bytes;
use futures_util::stream;
use serde::Serialize;

use ottla_base::ids::{BrokerId, PartitionIndex};
use ottla_base::memory::FairPermit;
use ottla_web::{WebResponse, encode_segment};

/// The one media type of v3.
pub(super) const JSON: &str = "application/json";
const RESOURCES_A_PIECE: usize = 200;

/// Where an object is found, and what it is called.
#[derive(Clone, Debug)]
pub(super) struct ResourceLink {
    pub url: String,
    /// Empty for an object that has none.
    pub crn: String,
}

/// An object without its closing brace.
pub(super) struct ResourceJson(Vec<u8>);

/// A list whose text is taken as a whole, or piece by piece.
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

    /// One of the things of a type in this object: `{url}/{noun}s/{name}` and `{crn}/{noun}={name}`.
    pub fn one(&self, noun: &str, name: impl Display) -> ResourceLink {
        let name = name.to_string();
        let url = format!("{}/{noun}s/{}", self.url, encode_segment(&name));
        ResourceLink { url, crn: format!("{}/{noun}={name}", self.crn) }
    }

    /// The only thing of its name in this object.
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

    /// This object as an answer with status 200.
    pub fn answer(mut self) -> WebResponse {
        self.0.push(b'}');
        WebResponse::new(200, JSON, self.0)
    }

    fn of_kind(kind: &str) -> ResourceJson {
        ResourceJson(format!("{{\"kind\":\"{kind}\"").into_bytes())
    }
}

impl ResourceList {
    /// A list of objects of a `kind`. It is never divided into pages, so `next` is null.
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

    /// An object that has nothing but `data`.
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

    /// The text since the last call.
    pub fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.text).into()
    }

    /// The rest of the text.
    pub fn close(mut self) -> Bytes {
        self.text.extend_from_slice(b"]}");
        self.text.into()
    }

    /// This list with further objects that are written as the client reads. `memory` is that of their source.
    pub fn stream(
        mut self,
        resources: impl Iterator<Item = ResourceJson> + Send + 'static,
        memory: FairPermit,
    ) -> WebResponse {
        let mut resources = resources.peekable();
        self.extend(resources.by_ref().take(RESOURCES_A_PIECE));
        if resources.peek().is_none() {
            return self.answer([]);
        }
        let mut open = Some((self, memory));
        let pieces = std::iter::from_fn(move || {
            let (list, _) = open.as_mut()?;
            list.extend(resources.by_ref().take(RESOURCES_A_PIECE));
            Some(if resources.peek().is_some() { list.take() } else { open.take()?.0.close() })
        });
        WebResponse::stream(JSON, stream::iter(pieces))
    }

    /// This list with these further objects, as an answer with status 200.
    pub fn answer(mut self, resources: impl IntoIterator<Item = ResourceJson>) -> WebResponse {
        self.extend(resources);
        WebResponse::new(200, JSON, self.close())
    }
}

/// Appends a value as JSON.
pub(super) fn write_json(out: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(out, value).expect("an answer has only text as keys");
}
