//! The messages that quorum members and observers exchange over the private API.
//!
//! Ottla defines the encoding, so that nodes with different releases of the Raft library can communicate. A request
//! consists of: version u8, cluster id, sender (node and directory), recipient (in the same form, if only one node may
//! respond), kind u8, fields. The sender's provenance precedes the kind, encoded as a kind of its own: a release that
//! does not know it rejects the request, which is then resent without it. A response consists of: version u8, a flag
//! that says whether the request was served, then the fields or an error message.
//!
//! Invariant: data from another node is never trusted: lengths are checked against the bytes that are present. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse};

use crate::quorum::format;
use crate::quorum::provenance::Provenance;
use crate::quorum::types::{EncodedRound, LogId, Member, QuorumTypes, SnapshotMeta, Vote, VoterChange, VoterId};
use ottla_base::ids::{BrokerId, KafkaUuid};
use ottla_image::ImageIndex;
use ottla_image::fields::{FieldReader, FieldWriter, MalformedMetadata};
use ottla_peer::Address;

const VERSION: u8 = 0;

/// The error message with which every release rejects an unknown request.
pub const UNKNOWN_REQUEST: &str = "a request of an unknown kind: sent by a newer release";

/// The minimum encoded sizes of an entry and of a round, including their length prefixes.
const ENTRY_BYTES_MIN: usize = 42;
const ROUND_BYTES_MIN: usize = 29;

mod kind {
    pub const APPEND: u8 = 1;
    pub const VOTE: u8 = 2;
    pub const PRE_VOTE: u8 = 3;
    pub const SNAPSHOT: u8 = 4;
    pub const TRANSFER: u8 = 5;
    pub const PULL: u8 = 6;
    pub const KNOWS_SENDER: u8 = 7;
    pub const CHANGE: u8 = 8;
    pub const WITH_PROVENANCE: u8 = 9;
    pub const PROVENANCE: u8 = 10;
    pub const PULL_CHUNKED: u8 = 11;
    pub const CHUNK: u8 = 12;
}

/// The sender and the recipient of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    /// Zero if the sender does not know it yet.
    pub cluster_id: KafkaUuid,
    pub from: VoterId,
    /// The only node that may serve the request.
    pub to: Option<VoterId>,
    /// The sender's provenance. `None` if the sender or the recipient runs a release without metadata histories.
    pub provenance: Option<Provenance>,
}

/// A request to a controller.
#[derive(Clone, Debug)]
pub enum PeerRequest {
    Append(AppendEntriesRequest<QuorumTypes>),
    Vote(VoteRequest<QuorumTypes>),
    PreVote(VoteRequest<QuorumTypes>),
    Snapshot(SnapshotChunk),
    Transfer(TransferLeaderRequest<QuorumTypes>),
    Pull(PullRequest),
    /// A pull from an observer that understands [`PullPayload::Pieces`].
    PullInPieces(PullRequest),
    /// Requests the chunk at byte `at` of the image that ends at the offset `end`.
    Piece {
        end: i64,
        at: u64,
    },
    /// Queries whether the recipient knows the sender. Sent by a voter that starts with an empty directory.
    KnowsSender,
    /// Requests the recipient's provenance.
    Provenance,
    /// A change of the voters, sent to the leader.
    Change {
        id: VoterId,
        change: VoterChange,
    },
}

/// A chunk of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotChunk {
    /// The vote of the leader that sends the snapshot.
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub total_bytes: u64,
    /// The position of `bytes` within the snapshot.
    pub at: u64,
    pub bytes: Bytes,
}

/// A request of an observer for newer metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PullRequest {
    /// The index of its image.
    pub index: ImageIndex,
    /// The first entry of the raft log that is not part of its image.
    pub next_entry: u64,
    /// How long the controller may wait for something newer.
    pub wait_ms: u32,
}

/// The response to a [`PeerRequest`] of the same name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerResponse {
    Append(AppendEntriesResponse<QuorumTypes>),
    /// The response to both a vote and a pre-vote request.
    Vote(VoteResponse<QuorumTypes>),
    /// The vote of the receiver: a higher one means that the sender no longer leads.
    Snapshot(Vote),
    /// Whether the transfer continues.
    Transfer(bool),
    Pull(PullResponse),
    Piece(Bytes),
    /// True if the sender has voted for the recipient or acknowledged something to it, which shows that it had a disk
    /// with a log then.
    KnowsSender(bool),
    /// The recipient's provenance. Also the response to any request from a node whose provenance conflicts with it.
    Provenance {
        provenance: Provenance,
        /// True if the log has entries other than the initial voters.
        has_entries: bool,
    },
    /// A Kafka error code, 0 if the change was made, and its message.
    Change {
        code: i16,
        why: String,
    },
}

/// The metadata that follows the image index in a pull request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PullResponse {
    /// The newest leader that the controller knows, and where it listens.
    pub leader: Option<(BrokerId, Option<Address>)>,
    /// The voters, with their endpoints unless those are statically configured.
    pub voters: BTreeMap<VoterId, Member>,
    /// The first entry of the raft log that is not part of what is sent.
    pub next_entry: u64,
    pub payload: PullPayload,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PullPayload {
    /// Rounds that follow the index of the pull without a gap; none if there is nothing newer.
    Rounds(Vec<EncodedRound>),
    /// The image as bytes, because the index of the pull is too old.
    Snapshot(Bytes),
    /// The image is too large for one response and must be fetched in chunks. It ends at the offset `end`.
    Pieces { end: i64, total_bytes: u64 },
}

/// Encodes a request, returning the writer's bytes as they are. A request is small except for its entries.
pub fn encode_request(envelope: &Envelope, request: &PeerRequest) -> Bytes {
    let mut out = FieldWriter::new();
    out.u8(VERSION);
    out.uuid(envelope.cluster_id);
    format::put_voter(&mut out, &envelope.from);
    out.optional(envelope.to.as_ref(), format::put_voter);
    if let Some(provenance) = &envelope.provenance {
        out.u8(kind::WITH_PROVENANCE);
        put_provenance(&mut out, provenance);
    }
    match request {
        PeerRequest::Append(append) => {
            out.u8(kind::APPEND);
            put_vote(&mut out, &append.vote);
            out.optional(append.prev_log_id.as_ref(), format::put_log_id);
            out.optional(append.leader_commit.as_ref(), format::put_log_id);
            out.list(append.entries.iter(), |out, entry| out.bytes(&format::encode_entry(entry)));
        }
        PeerRequest::Vote(vote) => {
            out.u8(kind::VOTE);
            put_vote_request(&mut out, vote);
        }
        PeerRequest::PreVote(vote) => {
            out.u8(kind::PRE_VOTE);
            put_vote_request(&mut out, vote);
        }
        PeerRequest::Snapshot(part) => {
            out.u8(kind::SNAPSHOT);
            put_vote(&mut out, &part.vote);
            format::put_snapshot_meta(&mut out, &part.meta);
            out.u64(part.total_bytes);
            out.u64(part.at);
            out.rest(&part.bytes);
        }
        PeerRequest::Transfer(transfer) => {
            out.u8(kind::TRANSFER);
            put_vote(&mut out, transfer.from_leader());
            format::put_voter(&mut out, transfer.to_node_id());
            out.optional(transfer.last_log_id(), format::put_log_id);
        }
        PeerRequest::Pull(pull) => put_pull(&mut out, kind::PULL, pull),
        PeerRequest::PullInPieces(pull) => put_pull(&mut out, kind::PULL_CHUNKED, pull),
        PeerRequest::Piece { end, at } => {
            out.u8(kind::CHUNK);
            out.i64(*end);
            out.u64(*at);
        }
        PeerRequest::KnowsSender => out.u8(kind::KNOWS_SENDER),
        PeerRequest::Provenance => out.u8(kind::PROVENANCE),
        PeerRequest::Change { id, change } => {
            out.u8(kind::CHANGE);
            format::put_voter(&mut out, id);
            let (change, member) = match change {
                VoterChange::Add(member) => (0, Some(member)),
                VoterChange::Remove => (1, None),
                VoterChange::Update(member) => (2, Some(member)),
            };
            out.u8(change);
            out.optional(member, format::put_member);
        }
    }
    out.into_bytes().into()
}

pub fn decode_request(body: &Bytes) -> Result<(Envelope, PeerRequest), MalformedMetadata> {
    let mut fields = format::versioned(body)?;
    let cluster_id = fields.uuid()?;
    let from = format::voter(&mut fields)?;
    let to = fields.optional(format::voter)?;
    let (provenance, kind) = match fields.u8()? {
        kind::WITH_PROVENANCE => (Some(provenance(&mut fields)?), fields.u8()?),
        kind => (None, kind),
    };
    let request = match kind {
        kind::APPEND => {
            let vote = vote(&mut fields)?;
            let prev_log_id = fields.optional(format::log_id)?;
            let leader_commit = fields.optional(format::log_id)?;
            let entries = fields.list(ENTRY_BYTES_MIN, |fields| format::decode_entry(fields.bytes()?))?;
            PeerRequest::Append(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
        }
        kind::VOTE => PeerRequest::Vote(read_vote_request(&mut fields)?),
        kind::PRE_VOTE => PeerRequest::PreVote(read_vote_request(&mut fields)?),
        kind::SNAPSHOT => {
            let vote = vote(&mut fields)?;
            let meta = format::snapshot_meta(&mut fields, format::voter_and_member)?;
            let total_bytes = fields.u64()?;
            let at = fields.u64()?;
            PeerRequest::Snapshot(SnapshotChunk { vote, meta, total_bytes, at, bytes: body.slice_ref(fields.rest()) })
        }
        kind::TRANSFER => {
            let vote = vote(&mut fields)?;
            let to = format::voter(&mut fields)?;
            PeerRequest::Transfer(TransferLeaderRequest::new(vote, to, fields.optional(format::log_id)?))
        }
        kind::PULL => PeerRequest::Pull(pull(&mut fields)?),
        kind::PULL_CHUNKED => PeerRequest::PullInPieces(pull(&mut fields)?),
        kind::CHUNK => PeerRequest::Piece { end: fields.i64()?, at: fields.u64()? },
        kind::KNOWS_SENDER => PeerRequest::KnowsSender,
        kind::PROVENANCE => PeerRequest::Provenance,
        kind::CHANGE => {
            let id = format::voter(&mut fields)?;
            let change = match (fields.u8()?, fields.optional(format::member)?) {
                (0, Some(member)) => VoterChange::Add(member),
                (1, None) => VoterChange::Remove,
                (2, Some(member)) => VoterChange::Update(member),
                _ => return Err(MalformedMetadata("unknown voter change type")),
            };
            PeerRequest::Change { id, change }
        }
        _ => return Err(MalformedMetadata(UNKNOWN_REQUEST)),
    };
    format::ended(&fields)?;
    Ok((Envelope { cluster_id, from, to, provenance }, request))
}

/// Encodes a response, or the error message for a request that was not served.
pub fn encode_response(response: &Result<PeerResponse, String>) -> Bytes {
    let mut out = FieldWriter::new();
    out.u8(VERSION);
    out.bool(response.is_ok());
    match response {
        Err(why) => out.str(why),
        Ok(response) => put_response(&mut out, response),
    }
    out.into_bytes().into()
}

fn put_response(out: &mut FieldWriter, response: &PeerResponse) {
    match response {
        PeerResponse::Append(append) => {
            out.u8(kind::APPEND);
            put_append_response(out, append);
        }
        PeerResponse::Vote(VoteResponse { vote, vote_granted, last_log_id }) => {
            out.u8(kind::VOTE);
            put_vote(out, vote);
            out.bool(*vote_granted);
            out.optional(last_log_id.as_ref(), format::put_log_id);
        }
        PeerResponse::Snapshot(vote) => {
            out.u8(kind::SNAPSHOT);
            put_vote(out, vote);
        }
        PeerResponse::Transfer(goes_on) => {
            out.u8(kind::TRANSFER);
            out.bool(*goes_on);
        }
        PeerResponse::Pull(PullResponse { leader, voters, next_entry, payload }) => {
            out.u8(kind::PULL);
            out.optional(leader.as_ref(), |out, (id, address)| {
                out.broker(*id);
                out.optional(address.as_ref(), format::put_address);
            });
            format::put_members(out, voters);
            out.u64(*next_entry);
            match payload {
                PullPayload::Rounds(rounds) => {
                    out.u8(0);
                    out.list(rounds.iter(), |out, round| out.bytes(&round.0));
                }
                PullPayload::Snapshot(image) => {
                    out.u8(1);
                    out.rest(image);
                }
                PullPayload::Pieces { end, total_bytes } => {
                    out.u8(2);
                    out.i64(*end);
                    out.u64(*total_bytes);
                }
            }
        }
        PeerResponse::Piece(bytes) => {
            out.u8(kind::CHUNK);
            out.rest(bytes);
        }
        PeerResponse::KnowsSender(is_known) => {
            out.u8(kind::KNOWS_SENDER);
            out.bool(*is_known);
        }
        PeerResponse::Provenance { provenance, has_entries } => {
            out.u8(kind::PROVENANCE);
            put_provenance(out, provenance);
            out.bool(*has_entries);
        }
        PeerResponse::Change { code, why } => {
            out.u8(kind::CHANGE);
            out.i16(*code);
            out.str(why);
        }
    }
}

fn put_append_response(out: &mut FieldWriter, append: &AppendEntriesResponse<QuorumTypes>) {
    match append {
        AppendEntriesResponse::Success => out.u8(0),
        AppendEntriesResponse::PartialSuccess(last) => {
            out.u8(1);
            out.optional(last.as_ref(), format::put_log_id);
        }
        AppendEntriesResponse::Conflict => out.u8(2),
        AppendEntriesResponse::HigherVote(vote) => {
            out.u8(3);
            put_vote(out, vote);
        }
    }
}

pub fn decode_response(body: &Bytes) -> Result<Result<PeerResponse, String>, MalformedMetadata> {
    let mut fields = format::versioned(body)?;
    if !fields.bool()? {
        return Ok(Err(fields.str()?.to_owned()));
    }
    let response = match fields.u8()? {
        kind::APPEND => PeerResponse::Append(match fields.u8()? {
            0 => AppendEntriesResponse::Success,
            1 => AppendEntriesResponse::PartialSuccess(fields.optional(format::log_id)?),
            2 => AppendEntriesResponse::Conflict,
            3 => AppendEntriesResponse::HigherVote(vote(&mut fields)?),
            _ => return Err(MalformedMetadata("unknown append result")),
        }),
        kind::VOTE => {
            let vote = vote(&mut fields)?;
            let vote_granted = fields.bool()?;
            PeerResponse::Vote(VoteResponse { vote, vote_granted, last_log_id: fields.optional(format::log_id)? })
        }
        kind::SNAPSHOT => PeerResponse::Snapshot(vote(&mut fields)?),
        kind::TRANSFER => PeerResponse::Transfer(fields.bool()?),
        kind::PULL => {
            let leader = fields.optional(|fields| Ok((fields.broker()?, fields.optional(format::address)?)))?;
            let voters = format::members(&mut fields)?;
            let next_entry = fields.u64()?;
            let payload = match fields.u8()? {
                0 => PullPayload::Rounds(
                    fields.list(ROUND_BYTES_MIN, |fields| Ok(EncodedRound(fields.bytes()?.to_vec())))?,
                ),
                1 => PullPayload::Snapshot(body.slice_ref(fields.rest())),
                2 => PullPayload::Pieces { end: fields.i64()?, total_bytes: fields.u64()? },
                _ => return Err(MalformedMetadata("unknown metadata fetch payload type")),
            };
            PeerResponse::Pull(PullResponse { leader, voters, next_entry, payload })
        }
        kind::CHUNK => PeerResponse::Piece(body.slice_ref(fields.rest())),
        kind::KNOWS_SENDER => PeerResponse::KnowsSender(fields.bool()?),
        kind::PROVENANCE => {
            PeerResponse::Provenance { provenance: provenance(&mut fields)?, has_entries: fields.bool()? }
        }
        kind::CHANGE => PeerResponse::Change { code: fields.i16()?, why: fields.str()?.to_owned() },
        _ => return Err(MalformedMetadata("unknown response type")),
    };
    format::ended(&fields)?;
    Ok(Ok(response))
}

fn put_pull(out: &mut FieldWriter, kind: u8, pull: &PullRequest) {
    out.u8(kind);
    out.i32(pull.index.controller_epoch);
    out.i64(pull.index.next_offset);
    out.u64(pull.next_entry);
    out.u32(pull.wait_ms);
}

fn pull(fields: &mut FieldReader<'_>) -> Result<PullRequest, MalformedMetadata> {
    let index = ImageIndex { controller_epoch: fields.i32()?, next_offset: fields.i64()? };
    Ok(PullRequest { index, next_entry: fields.u64()?, wait_ms: fields.u32()? })
}

fn put_provenance(out: &mut FieldWriter, provenance: &Provenance) {
    out.i32(provenance.node);
    out.optional(provenance.history.as_ref(), format::put_history);
    out.bool(provenance.has_log);
    out.bool(provenance.is_founded);
}

fn provenance(fields: &mut FieldReader<'_>) -> Result<Provenance, MalformedMetadata> {
    let node = fields.i32()?;
    let history = fields.optional(format::history)?;
    Ok(Provenance { node, history, has_log: fields.bool()?, is_founded: fields.bool()? })
}

fn put_vote(out: &mut FieldWriter, vote: &Vote) {
    format::put_leader(out, &vote.leader_id);
    out.bool(vote.committed);
}

fn vote(fields: &mut FieldReader<'_>) -> Result<Vote, MalformedMetadata> {
    Ok(Vote { leader_id: format::leader(fields)?, committed: fields.bool()? })
}

fn put_vote_request(out: &mut FieldWriter, request: &VoteRequest<QuorumTypes>) {
    put_vote(out, &request.vote);
    out.optional(request.last_log_id.as_ref(), format::put_log_id);
    out.bool(request.leadership_transfer);
}

fn read_vote_request(fields: &mut FieldReader<'_>) -> Result<VoteRequest<QuorumTypes>, MalformedMetadata> {
    let vote = vote(fields)?;
    let last_log_id: Option<LogId> = fields.optional(format::log_id)?;
    Ok(VoteRequest { vote, last_log_id, leadership_transfer: fields.bool()? })
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use proptest::prelude::*;

    use super::*;
    use crate::quorum::format::Proposal;
    use crate::quorum::types::{LogEntry, MemberEndpoint};
    use ottla_image::history::History;
    use ottla_image::record::MetadataRecord;

    fn voter(node: i32) -> VoterId {
        VoterId { node, directory: 7 }
    }

    fn member() -> Member {
        let address = Address { host: "kafka-1".into(), port: 9093 };
        Member { endpoints: vec![MemberEndpoint { listener: "CONTROLLER".into(), address }] }
    }

    fn ids() -> (Vote, LogId) {
        let vote = Vote::new_committed(3, voter(1));
        (vote, LogId { leader_id: vote.leader_id, index: 41 })
    }

    fn round() -> EncodedRound {
        let stamp = ImageIndex { controller_epoch: 4, next_offset: 17 };
        Proposal { stamp, wall_ms: 5, records: vec![MetadataRecord::NoOp.into()] }.encode()
    }

    fn recovered() -> Provenance {
        let history = History { id: KafkaUuid(3), founded_ms: 4, is_partial: false, recoveries: vec![KafkaUuid(5)] };
        Provenance { node: 1, history: Some(history), has_log: true, is_founded: false }
    }

    fn requests() -> Vec<PeerRequest> {
        let (vote, id) = ids();
        let entries =
            [EntryPayload::Blank, EntryPayload::Normal(round())].map(|payload| LogEntry { log_id: id, payload });
        let append = AppendEntriesRequest { vote, prev_log_id: Some(id), entries: entries.into(), leader_commit: None };
        let candidacy = VoteRequest { vote, last_log_id: Some(id), leadership_transfer: true };
        let meta = SnapshotMeta { last_log_id: Some(id), ..SnapshotMeta::default() };
        let bytes = Bytes::from_static(b"piece");
        vec![
            PeerRequest::Append(append),
            PeerRequest::Vote(candidacy.clone()),
            PeerRequest::PreVote(candidacy),
            PeerRequest::Provenance,
            PeerRequest::Snapshot(SnapshotChunk { vote, meta, total_bytes: 100, at: 5, bytes }),
            PeerRequest::Transfer(TransferLeaderRequest::new(vote, voter(2), Some(id))),
            PeerRequest::Pull(PullRequest { index: ImageIndex::default(), next_entry: 9, wait_ms: 500 }),
            PeerRequest::KnowsSender,
            PeerRequest::Change { id: voter(3), change: VoterChange::Add(member()) },
            PeerRequest::Change { id: voter(3), change: VoterChange::Remove },
        ]
    }

    fn responses() -> Vec<Result<PeerResponse, String>> {
        let (vote, id) = ids();
        let address = Address { host: "kafka-1".into(), port: 9093 };
        let voters = BTreeMap::from([(voter(1), member())]);
        let leader = Some((BrokerId(1), Some(address)));
        let changes = |payload| PullResponse { leader: leader.clone(), voters: voters.clone(), next_entry: 3, payload };
        vec![
            Err("no".into()),
            Ok(PeerResponse::Append(AppendEntriesResponse::Success)),
            Ok(PeerResponse::Append(AppendEntriesResponse::PartialSuccess(Some(id)))),
            Ok(PeerResponse::Append(AppendEntriesResponse::Conflict)),
            Ok(PeerResponse::Append(AppendEntriesResponse::HigherVote(vote))),
            Ok(PeerResponse::Vote(VoteResponse { vote, vote_granted: true, last_log_id: None })),
            Ok(PeerResponse::Snapshot(vote)),
            Ok(PeerResponse::Transfer(true)),
            Ok(PeerResponse::Pull(changes(PullPayload::Rounds(vec![round()])))),
            Ok(PeerResponse::Pull(changes(PullPayload::Snapshot(Bytes::from_static(b"image"))))),
            Ok(PeerResponse::KnowsSender(true)),
            Ok(PeerResponse::Provenance { provenance: recovered(), has_entries: true }),
            Ok(PeerResponse::Change { code: 7, why: "later".into() }),
        ]
    }

    #[test]
    fn everything_reads_back_and_no_prefix_does() {
        let with_both = |request: PeerRequest| [(request.clone(), None), (request, Some(recovered()))];
        for (request, provenance) in requests().into_iter().flat_map(with_both) {
            let envelope = Envelope { cluster_id: KafkaUuid(9), from: voter(1), to: Some(voter(2)), provenance };
            let bytes = encode_request(&envelope, &request);
            let (read_envelope, read) = decode_request(&bytes).unwrap();
            assert_eq!((read_envelope, format!("{read:?}")), (envelope, format!("{request:?}")));
            let rest_is_bytes = if matches!(request, PeerRequest::Snapshot(_)) { 5 } else { 0 };
            for end in 0..bytes.len() - rest_is_bytes {
                assert!(decode_request(&bytes.slice(..end)).is_err(), "{request:?} at {end}");
            }
        }
        for response in responses() {
            let bytes = encode_response(&response);
            assert_eq!(decode_response(&bytes), Ok(response));
        }
    }

    proptest! {
        #[test]
        fn decoders_survive_anything(bytes in proptest::collection::vec(any::<u8>(), 0..200), kind in 1u8..11) {
            let bytes = Bytes::from(bytes);
            let _ = decode_request(&bytes);
            let _ = decode_response(&bytes);
            let envelope = Envelope { cluster_id: KafkaUuid(9), from: voter(1), to: None, provenance: None };
            let mut lying = encode_request(&envelope, &PeerRequest::KnowsSender).to_vec();
            *lying.last_mut().unwrap() = kind;
            lying.extend_from_slice(&bytes);
            let _ = decode_request(&Bytes::from(lying));
        }
    }
}
