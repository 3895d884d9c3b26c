//! Registered brokers.
//!
//! Invariants: a broker's epoch is the offset of the record that registered its incarnation, so epochs are unique in
//! the cluster and increase. Fencing does not end an epoch; only a new registration does. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use crate::fields::{FieldReader, FieldWriter, MalformedMetadata};
use crate::partitions::directory;
use ottla_base::ids::{BrokerId, KafkaUuid, Offset};

/// Where clients and brokers reach a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The name of the listener, e.g. `PLAINTEXT`.
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// The security protocol by its Kafka name, e.g. `SASL_SSL`.
    pub protocol: String,
}

/// A registered broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broker {
    pub id: BrokerId,
    /// The offset of its registration record.
    pub epoch: i64,
    /// A new random id each time the process starts.
    pub incarnation: KafkaUuid,
    pub rack: Option<String>,
    /// A fenced broker leads nothing, and is in no ISR unless it is the last member and there is no ELR.
    pub fenced: bool,
    /// Set while the broker is in controlled shutdown and must not become a leader. The value is the offset of the
    /// record that started the shutdown.
    pub shutting_down: Option<Offset>,
    pub endpoints: Vec<Endpoint>,
    /// Supported levels by feature name, both ends inclusive.
    pub features: BTreeMap<String, (i16, i16)>,
    /// The ids of its log directories that are online.
    pub log_dirs: Vec<KafkaUuid>,
    /// The log directories that take no new partitions (KIP-1066).
    pub cordoned_dirs: Vec<KafkaUuid>,
}

impl Broker {
    /// True if a replica in this directory can be read and written, as far as the controller knows.
    pub fn has_online(&self, directory: KafkaUuid) -> bool {
        match directory {
            directory::UNASSIGNED | directory::MIGRATING => true,
            directory::LOST => false,
            _ => self.log_dirs.contains(&directory),
        }
    }

    /// The directory for a new replica, if the broker has only one.
    pub fn default_directory(&self) -> KafkaUuid {
        match self.log_dirs[..] {
            [] => directory::MIGRATING,
            [only] => only,
            _ => directory::UNASSIGNED,
        }
    }

    /// True if the broker accepts new partitions, because at least one of its directories does.
    pub fn takes_partitions(&self) -> bool {
        self.log_dirs.is_empty() || self.log_dirs.iter().any(|id| !self.cordoned_dirs.contains(id))
    }

    pub(super) fn encode(&self, out: &mut FieldWriter) {
        out.broker(self.id);
        out.i64(self.epoch);
        out.uuid(self.incarnation);
        out.optional(self.rack.as_deref(), FieldWriter::str);
        out.bool(self.fenced);
        out.bool(self.shutting_down.is_some());
        out.list(self.endpoints.iter(), |out, endpoint| {
            out.str(&endpoint.listener);
            out.str(&endpoint.host);
            out.u16(endpoint.port);
            out.str(&endpoint.protocol);
        });
        out.ranges(&self.features);
        out.uuids(&self.log_dirs);
        out.uuids(&self.cordoned_dirs);
        out.optional(self.shutting_down, FieldWriter::i64);
    }

    pub(super) fn decode(version: u8, body: &mut FieldReader<'_>) -> Result<Broker, MalformedMetadata> {
        let mut broker = Broker {
            id: body.broker()?,
            epoch: body.i64()?,
            incarnation: body.uuid()?,
            rack: body.optional(FieldReader::string)?,
            fenced: body.bool()?,
            shutting_down: body.bool()?.then_some(0),
            endpoints: body.list(14, |body| {
                let listener = body.string()?;
                let host = body.string()?;
                Ok(Endpoint { listener, host, port: body.u16()?, protocol: body.string()? })
            })?,
            features: body.ranges()?,
            log_dirs: body.uuids()?,
            cordoned_dirs: Vec::new(),
        };
        if version > 0 {
            broker.cordoned_dirs = body.uuids()?;
            broker.shutting_down = body.optional(FieldReader::i64)?;
        }
        Ok(broker)
    }
}

impl Broker {
    /// A minimal unfenced broker, for tests.
    #[doc(hidden)]
    pub fn plain(id: i32) -> Broker {
        Broker {
            id: BrokerId(id),
            epoch: 0,
            incarnation: KafkaUuid(1),
            rack: None,
            fenced: false,
            shutting_down: None,
            endpoints: Vec::new(),
            features: BTreeMap::new(),
            log_dirs: Vec::new(),
            cordoned_dirs: Vec::new(),
        }
    }
}

/// What changed in a registration of epoch `epoch`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerChange {
    pub id: BrokerId,
    pub epoch: i64,
    pub fenced: Option<bool>,
    pub shutting_down: Option<bool>,
    pub log_dirs: Option<Vec<KafkaUuid>>,
    pub cordoned_dirs: Option<Vec<KafkaUuid>>,
}

impl BrokerChange {
    /// An empty change.
    pub fn of(id: BrokerId, epoch: i64) -> BrokerChange {
        BrokerChange { id, epoch, fenced: None, shutting_down: None, log_dirs: None, cordoned_dirs: None }
    }

    pub(super) fn encode(&self, out: &mut FieldWriter) {
        out.broker(self.id);
        out.i64(self.epoch);
        out.optional(self.fenced, FieldWriter::bool);
        out.optional(self.shutting_down, FieldWriter::bool);
        out.optional(self.log_dirs.as_deref(), FieldWriter::uuids);
        out.optional(self.cordoned_dirs.as_deref(), FieldWriter::uuids);
    }

    pub(super) fn decode(version: u8, body: &mut FieldReader<'_>) -> Result<BrokerChange, MalformedMetadata> {
        Ok(BrokerChange {
            id: body.broker()?,
            epoch: body.i64()?,
            fenced: body.optional(FieldReader::bool)?,
            shutting_down: body.optional(FieldReader::bool)?,
            log_dirs: body.optional(FieldReader::uuids)?,
            cordoned_dirs: if version > 0 { body.optional(FieldReader::uuids)? } else { None },
        })
    }
}

/// Every registered broker.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Brokers {
    by_id: OrdMap<BrokerId, Arc<Broker>>,
}

impl Brokers {
    pub fn by_id(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.by_id.get(&id)
    }

    /// Every broker, in the order of ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.by_id.values()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// True if the broker may lead and be in an ISR: registered, not fenced, not shutting down.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.by_id(id).is_some_and(|broker| !broker.fenced && broker.shutting_down.is_none())
    }

    pub(super) fn register(&mut self, broker: Broker) {
        self.by_id.insert(broker.id, Arc::new(broker));
    }

    pub(super) fn unregister(&mut self, id: BrokerId, epoch: i64) -> Result<(), String> {
        self.registered(id, epoch)?;
        self.by_id.remove(&id);
        Ok(())
    }

    /// Applies a change whose record has the offset `offset`.
    pub(super) fn change(&mut self, change: &BrokerChange, offset: Offset) -> Result<(), String> {
        let broker = self.registered(change.id, change.epoch)?;
        broker.fenced = change.fenced.unwrap_or(broker.fenced);
        if let Some(shutting_down) = change.shutting_down {
            broker.shutting_down = shutting_down.then_some(offset);
        }
        if let Some(log_dirs) = &change.log_dirs {
            broker.log_dirs.clone_from(log_dirs);
        }
        if let Some(cordoned_dirs) = &change.cordoned_dirs {
            broker.cordoned_dirs.clone_from(cordoned_dirs);
        }
        Ok(())
    }

    fn registered(&mut self, id: BrokerId, epoch: i64) -> Result<&mut Broker, String> {
        let broker = self.by_id.get_mut(&id).filter(|broker| broker.epoch == epoch);
        broker.map(Arc::make_mut).ok_or_else(|| format!("broker {id} is not registered with broker epoch {epoch}"))
    }
}

/// The active broker with the lowest ID. It runs the duties that one broker performs for the whole cluster: tier
/// maintenance, archiving completed jobs, and synchronizing mirrors.
pub fn maintenance_broker(brokers: &Brokers) -> Option<BrokerId> {
    brokers.iter().map(|broker| broker.id).find(|id| brokers.is_active(*id))
}
