//! Describes the members of a streams group (KIP-1071) with StreamsGroupDescribe version 0, which the protocol crate
//! lacks.
//!
//! Invariant: a response has passed the guard before it is decoded here, so its element counts fit within its size.

use std::collections::BTreeMap;

use anyhow::anyhow;
use bytes::{BufMut, BytesMut};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use super::groups::{GroupListing, GroupMembership, ListedGroupType, MemberDescription, partitions_of, sorted};
use crate::client::KafkaClient;
use crate::error::{ClientError, Refusal};
use crate::routes::Destination;
use crate::text::text;
use ottla_base::ids::BrokerId;
use ottla_wire::Malformed;
use ottla_wire::primitives::{Cursor, put_length};

/// A StreamsGroupDescribe request for one group.
struct StreamsGroupRequest(String);

/// The first group in a StreamsGroupDescribe response.
#[derive(Default, Debug)]
struct StreamsGroupResponse {
    error_code: i16,
    error_message: Option<String>,
    state: String,
    epochs: (i32, i32),
    members: Vec<MemberDescription>,
}

/// Reads the fields of a flexible version.
struct FlexibleFieldReader<'a>(Cursor<'a>);

/// The source topics of each subtopology, keyed by subtopology ID.
type SubtopologySources = BTreeMap<String, Vec<String>>;

impl KafkaClient {
    /// Describes a streams group by querying one coordinator, without retries.
    pub(super) async fn describe_streams_group(&self, at: BrokerId, id: &str) -> Result<GroupMembership, ClientError> {
        let request = StreamsGroupRequest(id.to_owned());
        let described = self.attempt(Destination::Node(at), 0..=0, &request, |group| {
            let message = group.error_message.as_deref().map(text);
            Refusal::check_with(group.error_code, format_args!("group {id}"), message.as_ref())?;
            Ok(GroupMembership {
                listing: GroupListing::of(ListedGroupType::Streams, id, at),
                is_classic: false,
                state: group.state,
                assignor: String::new(),
                epochs: Some(group.epochs),
                members: sorted(group.members),
            })
        });
        described.await
    }
}

impl FlexibleFieldReader<'_> {
    fn response(&mut self) -> Result<Vec<StreamsGroupResponse>, Malformed> {
        let _throttle_time_ms = self.0.i32()?;
        self.structure(|fields| fields.struct_array(Self::group))
    }

    fn group(&mut self) -> Result<StreamsGroupResponse, Malformed> {
        let error_code = self.0.i16()?;
        let error_message = self.nullable_string()?;
        let _id = self.text()?;
        let state = self.text()?;
        let epochs = (self.0.i32()?, self.0.i32()?);
        let sources = self.nullable_struct(Self::topology)?.unwrap_or_default();
        let members = self.struct_array(|fields| fields.member(&sources))?;
        let _authorized_operations = self.0.i32()?;
        Ok(StreamsGroupResponse { error_code, error_message, state, epochs, members })
    }

    fn topology(&mut self) -> Result<SubtopologySources, Malformed> {
        let _epoch = self.0.i32()?;
        let subtopologies = self.struct_array(|fields| {
            let id = fields.text()?;
            let mut sources = fields.list(Self::text)?;
            let _sinks = fields.list(Self::text)?;
            let _changelogs = fields.struct_array(Self::internal_topic)?;
            sources.extend(fields.struct_array(Self::internal_topic)?);
            Ok((id, sources))
        });
        Ok(subtopologies?.into_iter().collect())
    }

    fn internal_topic(&mut self) -> Result<String, Malformed> {
        let name = self.text()?;
        let _partitions = self.0.i32()?;
        let _replicas = self.0.i16()?;
        self.struct_array(Self::pair).map(|_settings| name)
    }

    fn member(&mut self, sources: &SubtopologySources) -> Result<MemberDescription, Malformed> {
        let id = self.text()?;
        let epoch = self.0.i32()?;
        let instance_id = self.nullable_string()?;
        let _rack = self.text()?;
        let client_id = self.text()?;
        let client_host = self.text()?;
        let _topology_epoch = self.0.i32()?;
        let _process = self.text()?;
        let _endpoint = self.nullable_struct(|fields| fields.text().and_then(|_host| fields.0.i16()))?;
        let _tags = self.struct_array(Self::pair)?;
        let _offsets = self.struct_array(Self::task_offset)?;
        let _end_offsets = self.struct_array(Self::task_offset)?;
        let active = self.structure(Self::active_tasks)?;
        let _target = self.structure(Self::active_tasks)?;
        let is_classic = self.0.i8()? != 0;
        let assignment = active.iter().flat_map(|(subtopology, partitions)| {
            sources.get(subtopology).into_iter().flatten().flat_map(|topic| partitions_of(topic, partitions))
        });
        let epoch = Some(epoch);
        let assignment = assignment.collect();
        let target = Vec::new();
        Ok(MemberDescription { id, instance_id, client_id, client_host, is_classic, epoch, assignment, target })
    }

    fn task_offset(&mut self) -> Result<(), Malformed> {
        let _subtopology = self.text()?;
        let _partition = self.0.i32()?;
        let _offset = self.0.take(8)?;
        Ok(())
    }

    /// Reads the partitions of the active tasks of each subtopology.
    fn active_tasks(&mut self) -> Result<Vec<(String, Vec<i32>)>, Malformed> {
        let mut tasks = || self.struct_array(|fields| Ok((fields.text()?, fields.list(|fields| fields.0.i32())?)));
        let active = tasks()?;
        let _standby = tasks()?;
        let _warmup = tasks()?;
        Ok(active)
    }

    fn pair(&mut self) -> Result<(String, String), Malformed> {
        Ok((self.text()?, self.text()?))
    }

    /// Reads a string, treating null as empty.
    fn text(&mut self) -> Result<String, Malformed> {
        Ok(self.nullable_string()?.unwrap_or_default())
    }

    fn nullable_string(&mut self) -> Result<Option<String>, Malformed> {
        let Some(length) = self.0.length(true)? else { return Ok(None) };
        Ok(Some(String::from_utf8_lossy(self.0.take(length)?).into_owned()))
    }

    /// Reads an array, treating null as empty.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
        (0..self.0.length(true)?.unwrap_or(0)).map(|_| item(self)).collect()
    }

    fn struct_array<T>(&mut self, read: impl Fn(&mut Self) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
        self.list(|fields| fields.structure(&read))
    }

    fn nullable_struct<T>(&mut self, read: fn(&mut Self) -> Result<T, Malformed>) -> Result<Option<T>, Malformed> {
        (self.0.i8()? >= 0).then(|| self.structure(read)).transpose()
    }

    /// Reads a structure and skips its trailing tagged fields.
    fn structure<T>(&mut self, read: impl Fn(&mut Self) -> Result<T, Malformed>) -> Result<T, Malformed> {
        let value = read(self)?;
        for _ in 0..self.0.unsigned_varint()? {
            let _tag = self.0.unsigned_varint()?;
            let length = self.0.unsigned_varint()?;
            self.0.take(length as usize)?;
        }
        Ok(value)
    }
}

impl StreamsGroupRequest {
    fn body(&self) -> BytesMut {
        let mut body = BytesMut::new();
        put_length(&mut body, true, Some(1));
        put_length(&mut body, true, Some(self.0.len()));
        body.put_slice(self.0.as_bytes());
        // Without authorized operations, and without tagged fields.
        body.put_slice(&[0, 0]);
        body
    }
}

impl Request for StreamsGroupRequest {
    const KEY: i16 = 89;
    type Response = StreamsGroupResponse;
}

impl Encodable for StreamsGroupRequest {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _: i16) -> anyhow::Result<()> {
        buf.put_slice(&self.body());
        Ok(())
    }

    fn compute_size(&self, _: i16) -> anyhow::Result<usize> {
        Ok(self.body().len())
    }
}

impl Decodable for StreamsGroupResponse {
    fn decode<B: ByteBuf>(buf: &mut B, _: i16) -> anyhow::Result<StreamsGroupResponse> {
        let body = buf.copy_to_bytes(buf.remaining());
        let groups = FlexibleFieldReader(Cursor::new(&body)).response().map_err(|malformed| anyhow!("{malformed}"))?;
        groups.into_iter().next().ok_or_else(|| anyhow!("the response contains no group"))
    }
}

// `Request` requires both messages to be encodable and decodable.
impl Decodable for StreamsGroupRequest {
    fn decode<B: ByteBuf>(_: &mut B, _: i16) -> anyhow::Result<StreamsGroupRequest> {
        Err(anyhow!("internal error: request decoding is not implemented in the client"))
    }
}

impl Encodable for StreamsGroupResponse {
    fn encode<B: ByteBufMut>(&self, _: &mut B, version: i16) -> anyhow::Result<()> {
        self.compute_size(version).map(drop)
    }

    fn compute_size(&self, _: i16) -> anyhow::Result<usize> {
        Err(anyhow!("internal error: response encoding is not implemented in the client"))
    }
}

impl Message for StreamsGroupRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl Message for StreamsGroupResponse {
    const VERSIONS: VersionRange = StreamsGroupRequest::VERSIONS;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for StreamsGroupRequest {
    fn header_version(_: i16) -> i16 {
        2
    }
}

impl HeaderVersion for StreamsGroupResponse {
    fn header_version(_: i16) -> i16 {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::generate::Generator;
    use ottla_wire::{guard, schema};

    #[test]
    fn the_messages_have_the_shapes_of_kafka() {
        guard::walk(schema::request(89, 0).unwrap(), &StreamsGroupRequest("job".into()).body()).unwrap();
        let mut generator = Generator::new(1);
        let mut members = 0;
        for _ in 0..200 {
            let body = generator.body(schema::response(89, 0).unwrap());
            let mut fields = FlexibleFieldReader(Cursor::new(&body));
            members += fields.response().unwrap().iter().map(|group| group.members.len()).sum::<usize>();
            assert_eq!(fields.0.remaining(), 0);
        }
        assert!(members > 0);
    }
}
