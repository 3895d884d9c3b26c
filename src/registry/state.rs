//! The registry's state at one offset of its topic, and the replay that builds it. Pure.
//!
//! Invariants: clones share all data, so cloning costs the same for any number of schemas. Replay skips unreadable
//! records, and never parses a schema. A context's highest ID never decreases.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use crate::content::{Guid, LATEST, STRING_BYTES, SchemaContent, SchemaVersion, VERSION_BYTES, json_bytes};
use crate::errors;
use crate::record::{RawRecord, RegistryKey, RegistryRecord, RegistryValue, claimed_id};
use crate::scope::{RegistryMode, RegistrySettings, ScopeConfig};
use crate::subject::{self, GLOBAL_CONTEXT, context_of};
use ottla_base::ids::{LeaderEpoch, Offset, WallMillis};
use ottla_web::WebError;

/// The minimum number of IDs that an [`IdGap`] skips.
const GAP_MIN: i32 = 100_000;

/// A range of IDs to skip, because another cluster, or this one before a recovery, may have assigned IDs that the topic
/// lacks.
#[derive(Clone, Copy)]
pub(crate) struct IdGap {
    /// The gap applies to a context whose highest ID was written before this leader epoch.
    pub before_epoch: LeaderEpoch,
    /// The number of IDs to skip in addition to [`GAP_MIN`].
    pub extra: i32,
}

impl IdGap {
    pub(crate) fn size(self) -> i32 {
        GAP_MIN + self.extra
    }
}

/// A subject and a version.
type Place = (Arc<str>, i32);
pub(crate) type Stored = Arc<SchemaVersion>;

#[derive(Clone)]
pub(crate) struct RegistryState {
    pub settings: Arc<RegistrySettings>,
    /// The offset of the next record.
    pub end: Offset,
    versions: OrdMap<Place, Stored>,
    /// Versions indexed by context and ID. Non-deleted versions come first.
    by_id: OrdMap<(Arc<str>, i32, bool, Place), Stored>,
    /// Versions indexed by GUID and context.
    by_guid: OrdMap<(Guid, Arc<str>, Place), Stored>,
    /// Referencing versions, keyed by the referenced version and then the referencing one.
    referrers: OrdMap<(Place, Place), Stored>,
    /// Each context's highest ID, with the leader epoch of the batch that contained it.
    max_ids: OrdMap<Arc<str>, (i32, LeaderEpoch)>,
    /// The leader epoch of the batch that is being replayed.
    pub epoch: LeaderEpoch,
    /// Set only while writes are being decided.
    pub id_gap: Option<IdGap>,
    contexts: OrdSet<String>,
    configs: OrdMap<String, Arc<ScopeConfig>>,
    modes: OrdMap<String, RegistryMode>,
    /// Serialized keys that differ from Confluent's current encoding. Each needs its own tombstone.
    spellings: OrdSet<(RegistryKey, Bytes)>,
    /// The keys of schemas that Karapace deleted with an empty value, which Confluent does not treat as a deletion.
    emptied: OrdMap<Bytes, Place>,
    /// The sequence of the last Redpanda record that took effect, and whether it equaled the record's offset.
    last_sequence: Option<(Offset, bool)>,
    /// The number of subjects that have a version, including soft-deleted ones.
    pub subject_count: usize,
    /// The total size of all schemas, configs and modes.
    pub bytes: usize,
    /// The memory that they use in addition to `bytes`.
    overhead_bytes: usize,
}

fn first_place() -> Place {
    (Arc::default(), i32::MIN)
}

/// What an entry adds to the state: its own bytes, and the memory that it takes beyond those.
#[derive(Clone, Copy)]
pub(crate) struct RegistryEntrySize {
    pub bytes: usize,
    pub overhead_bytes: usize,
}

impl RegistryState {
    pub(crate) fn new(settings: Arc<RegistrySettings>) -> RegistryState {
        let (versions, by_id, by_guid, referrers, max_ids, contexts, configs, modes, spellings) = Default::default();
        RegistryState {
            settings,
            end: 0,
            versions,
            by_id,
            by_guid,
            referrers,
            max_ids,
            epoch: -1,
            id_gap: None,
            contexts,
            configs,
            modes,
            spellings,
            emptied: OrdMap::new(),
            last_sequence: None,
            subject_count: 0,
            bytes: 0,
            overhead_bytes: 0,
        }
    }

    /// Applies the record at `offset`. The error says why it was skipped.
    pub(crate) fn replay(&mut self, raw: &RawRecord, offset: Offset, at_ms: WallMillis) -> Result<(), String> {
        self.end = offset + 1;
        // Keep the ID reserved even if the schema is skipped, because records may have been produced with it.
        let keep_id = |_: &String| drop(claimed_id(raw).map(|(subject, id)| self.record_id(context_of(&subject), id)));
        let Some(RegistryRecord { key, sequence, value }) = raw.read(at_ms).inspect_err(keep_id)? else {
            return Ok(());
        };
        if raw.key != key.bytes() {
            let spelling = (key.clone(), Bytes::copy_from_slice(&raw.key));
            if value.is_some() {
                self.spellings.insert(spelling)
            } else {
                self.spellings.remove(&spelling)
            };
        }
        match &key {
            RegistryKey::Schema(subject, version) if value.is_none() && raw.value.is_some() => {
                self.emptied.insert(Bytes::copy_from_slice(&raw.key), (subject.as_str().into(), *version))
            }
            _ => self.emptied.remove(&raw.key),
        };
        if value.is_some() && sequence.is_some_and(|sequence| !self.wins_sequence(sequence, offset)) {
            return Ok(());
        }
        match (key, value) {
            (_, Some(RegistryValue::Schema(version))) => return self.put(version),
            (RegistryKey::Schema(subject, version), _) => self.remove(&(subject.into(), version)),
            (RegistryKey::DeleteSubject(subject), Some(RegistryValue::DeleteSubject { version, max_id })) => {
                self.record_id(context_of(&subject), max_id.unwrap_or(0));
                let due = self.versions(&subject).filter(|one| !one.is_deleted && one.version <= version);
                for one in due.cloned().collect::<Vec<_>>() {
                    self.put(SchemaVersion { is_deleted: true, ..(*one).clone() })?;
                }
            }
            (RegistryKey::ClearSubject(scope), Some(_)) => {
                for one in self.in_scope(&scope).filter(|one| one.is_deleted).cloned().collect::<Vec<_>>() {
                    self.remove(&(one.subject.clone(), one.version));
                }
            }
            (RegistryKey::Config(scope), value) => self.configure(scope, value),
            (RegistryKey::Mode(scope), value) => {
                self.bytes -= self.modes.remove(&scope).map_or(0, |_| scope.len());
                if let Some(RegistryValue::Mode(mode)) = value {
                    self.bytes += scope.len();
                    self.modes.insert(scope, mode);
                }
            }
            (RegistryKey::Context(context), Some(_)) => self.record_context(&context),
            (RegistryKey::Context(context), None) => drop(self.contexts.remove(&context)),
            (RegistryKey::DeleteSubject(_) | RegistryKey::ClearSubject(_), _) => {}
        }
        Ok(())
    }

    /// True if a Redpanda record takes effect. Every Redpanda node writes to the topic, and a record takes effect only
    /// if it got the offset that its writer expected. In a copy of the topic the offsets differ, so there the first
    /// record with a given sequence wins.
    fn wins_sequence(&mut self, sequence: Offset, offset: Offset) -> bool {
        let is_next = |(last, was_in_place): (Offset, bool)| sequence > last && (sequence > offset || !was_in_place);
        let wins_sequence = sequence == offset || self.last_sequence.is_none_or(is_next);
        if wins_sequence {
            self.last_sequence = Some((sequence, sequence == offset));
        }
        wins_sequence
    }

    fn put(&mut self, mut new: SchemaVersion) -> Result<(), String> {
        let context = self.record_id(context_of(&new.subject), new.id);
        if let Some(holder) = self.with_id(&context, new.id).next() {
            if holder.content.schema != new.content.schema {
                return Err(format!(
                    "schema ID {} is already used by a different schema in subject {:?}",
                    new.id, holder.subject
                ));
            }
            if holder.content.is_same(&new.content) {
                new.content = Arc::clone(&holder.content);
            }
        }
        self.remove(&(new.subject.clone(), new.version));
        let sibling = self.versions(&new.subject).next().map(|one| one.subject.clone());
        self.subject_count += usize::from(sibling.is_none());
        new.subject = sibling.unwrap_or(new.subject);
        self.record_context(&context);
        let RegistryEntrySize { bytes, overhead_bytes } = self.own_bytes(&new);
        self.bytes += bytes;
        self.overhead_bytes += overhead_bytes;
        let place = (new.subject.clone(), new.version);
        let new = Arc::new(new);
        self.by_id.insert((context.clone(), new.id, new.is_deleted, place.clone()), new.clone());
        self.by_guid.insert((new.guid, context, place.clone()), new.clone());
        self.referrers.extend(referenced_versions(&new).map(|target| ((target, place.clone()), new.clone())));
        self.versions.insert(place, new);
        Ok(())
    }

    fn remove(&mut self, place: &Place) {
        let Some(old) = self.versions.remove(place) else { return };
        let context: Arc<str> = context_of(&old.subject).into();
        self.by_id.remove(&(context.clone(), old.id, old.is_deleted, place.clone()));
        self.by_guid.remove(&(old.guid, context, place.clone()));
        referenced_versions(&old).for_each(|target| drop(self.referrers.remove(&(target, place.clone()))));
        self.subject_count -= usize::from(!self.has_subject(&old.subject, true));
        let RegistryEntrySize { bytes, overhead_bytes } = self.own_bytes(&old);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.overhead_bytes = self.overhead_bytes.saturating_sub(overhead_bytes);
    }

    fn configure(&mut self, scope: String, value: Option<RegistryValue>) {
        if let Some(old) = self.configs.remove(&scope) {
            self.bytes -= scope.len() + json_bytes(&*old);
            self.overhead_bytes -= old.overhead_bytes();
        }
        if let Some(RegistryValue::Config(config)) = value {
            self.bytes += scope.len() + json_bytes(&config);
            self.overhead_bytes += config.overhead_bytes();
            self.configs.insert(scope, config.into());
        }
    }

    /// Raises the context's highest ID to at least `id`, and returns the shared context name.
    fn record_id(&mut self, context: &str, id: i32) -> Arc<str> {
        let known = self.max_ids.get_key_value(context).map(|(context, max_id)| (context.clone(), *max_id));
        let (context, highest) = known.unwrap_or_else(|| (context.into(), (0, -1)));
        self.max_ids.insert(context.clone(), if id > highest.0 { (id, self.epoch) } else { highest });
        context
    }

    fn record_context(&mut self, context: &str) {
        if !context.is_empty() && !self.contexts.contains(context) {
            self.contexts.insert(context.to_owned());
        }
    }
}

/// The versions that a version references.
fn referenced_versions(one: &SchemaVersion) -> impl Iterator<Item = Place> {
    one.content.references.iter().map(|to| (subject::beside(&one.subject, &to.subject).into(), to.version))
}

/// Queries. Unless stated otherwise, they include soft-deleted versions.
impl RegistryState {
    pub(crate) fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// The bytes and the overhead that a version adds, if it is not in the state.
    pub(crate) fn own_bytes(&self, one: &SchemaVersion) -> RegistryEntrySize {
        match self.with_id(context_of(&one.subject), one.id).next() {
            Some(_) => RegistryEntrySize { bytes: one.subject.len(), overhead_bytes: VERSION_BYTES },
            None => RegistryEntrySize {
                bytes: one.subject.len() + one.content.bytes(),
                overhead_bytes: VERSION_BYTES + one.content.overhead_bytes(),
            },
        }
    }

    /// Rejects an addition that would exceed a limit, or the share of that limit that one principal may use.
    pub(crate) fn check_capacity(
        &self,
        owner: &str,
        versions: usize,
        RegistryEntrySize { bytes, overhead_bytes }: RegistryEntrySize,
    ) -> Result<(), WebError> {
        let RegistrySettings { versions_max, bytes_max, memory_bytes_max, allowances, .. } = &*self.settings;
        let memory = self.bytes + self.overhead_bytes + 2 * STRING_BYTES * self.modes.len();
        let limits = [
            (versions, self.version_count(), *versions_max, "versions", "ottla.registry.versions.max"),
            (bytes, self.bytes, *bytes_max, "bytes", "ottla.registry.bytes.max"),
            (bytes + overhead_bytes, memory, *memory_bytes_max, "bytes of memory", "one eighth of ottla.memory.bytes"),
        ];
        for ((more, used, limit, unit, setting), allowance) in limits.into_iter().zip(allowances) {
            if more > 0 && !allowance.admit(owner, more, (used, limit)) {
                let why = format!("The registry is full: it holds {used} {unit}, and its limit is set by {setting}");
                let kept =
                    if used + more <= limit { ". The remaining capacity is reserved for other principals" } else { "" };
                return Err(errors::not_permitted(why + kept));
            }
        }
        Ok(())
    }

    /// The versions of a subject, ascending.
    pub(crate) fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Stored> + use<'_> {
        let subject: Arc<str> = subject.into();
        self.versions.range((subject.clone(), i32::MIN)..=(subject, i32::MAX)).map(|(_, one)| one)
    }

    pub(crate) fn has_subject(&self, subject: &str, with_deleted: bool) -> bool {
        self.versions(subject).rev().any(|one| with_deleted || !one.is_deleted)
    }

    /// Looks up one version. [`LATEST`] never resolves to a deleted version.
    pub(crate) fn version(&self, subject: &str, version: i32, with_deleted: bool) -> Option<&Stored> {
        match version {
            LATEST => self.versions(subject).rev().find(|one| !one.is_deleted),
            _ => self.versions.get(&(subject.into(), version)).filter(|one| with_deleted || !one.is_deleted),
        }
    }

    /// The versions of the subjects that begin with `prefix`, by subject and version.
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Stored> {
        let from = self.versions.range((prefix.into(), i32::MIN)..).map(|(_, one)| one);
        from.take_while(move |one| one.subject.starts_with(prefix))
    }

    /// The versions of a subject, of a context, or of the whole registry.
    pub(crate) fn in_scope<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Stored> {
        let is_subject = !subject::split(scope).1.is_empty();
        self.with_prefix(scope).take_while(move |one| !is_subject || *one.subject == *scope)
    }

    /// The versions with the given ID, non-deleted ones first.
    pub(crate) fn with_id(&self, context: &str, id: i32) -> impl Iterator<Item = &Stored> + use<'_> {
        let context: Arc<str> = context.into();
        let from = self.by_id.range((context.clone(), id, false, first_place())..);
        from.take_while(move |((of, other, ..), _)| *of == context && *other == id).map(|(_, one)| one)
    }

    /// A subject's newest version with the given ID, preferring a non-deleted one.
    pub(crate) fn with_id_in(&self, subject: &str, id: i32) -> Option<&Stored> {
        let context: Arc<str> = context_of(subject).into();
        let subject: Arc<str> = subject.into();
        [false, true].into_iter().find_map(|is_deleted| {
            let key = |version| (context.clone(), id, is_deleted, (subject.clone(), version));
            self.by_id.range(key(i32::MIN)..=key(i32::MAX)).next_back().map(|(_, one)| one)
        })
    }

    /// The versions with the given GUID, ordered by context.
    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Stored> {
        let from = self.by_guid.range((guid, Arc::default(), first_place())..);
        from.take_while(move |((other, ..), _)| *other == guid).map(|(_, one)| one)
    }

    /// A subject's versions with the given GUID, in ascending order.
    pub(crate) fn with_guid_in(&self, subject: &str, guid: Guid) -> impl DoubleEndedIterator<Item = &Stored> + use<'_> {
        let key = |version| (guid, context_of(subject).into(), (subject.into(), version));
        self.by_guid.range(key(i32::MIN)..=key(i32::MAX)).map(|(_, one)| one)
    }

    /// The ID assigned to this schema in a context.
    pub(crate) fn id_of(&self, context: &str, content: &SchemaContent) -> Option<i32> {
        let guid = content.guid();
        let from = self.by_guid.range((guid, context.into(), first_place())..);
        let mut alike = from.take_while(|((other, of, _), _)| *other == guid && **of == *context);
        alike.find(|(_, one)| one.content.is_same(content)).map(|(_, one)| one.id)
    }

    pub(crate) fn max_id(&self, context: &str) -> i32 {
        self.max_ids.get(context).map_or(0, |(id, _)| *id)
    }

    /// The highest ID of each context.
    pub(crate) fn max_ids(&self) -> impl Iterator<Item = (&str, i32)> {
        self.max_ids.iter().map(|(context, (id, _))| (&**context, *id))
    }

    /// The ID for a new schema. Clients cache IDs and records contain them, so the first ID after a failover or a
    /// recovery skips those that may have been lost.
    pub(crate) fn next_id(&self, context: &str) -> Option<i32> {
        let (id, epoch) = self.max_ids.get(context).copied().unwrap_or((0, -1));
        let gap = self.id_gap.filter(|gap| epoch < gap.before_epoch).map(IdGap::size);
        id.checked_add(gap.unwrap_or(1))
    }

    /// The versions that reference `to`.
    pub(crate) fn referrers(&self, to: &SchemaVersion) -> impl Iterator<Item = &Stored> + use<'_> {
        let place = (to.subject.clone(), to.version);
        let from = self.referrers.range((place.clone(), first_place())..);
        from.take_while(move |((target, _), _)| *target == place).map(|(_, one)| one)
    }

    /// The named contexts.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        self.contexts.iter().map(String::as_str)
    }

    pub(crate) fn has_context(&self, context: &str) -> bool {
        context.is_empty() || self.contexts.contains(context)
    }

    /// The subject itself and, if it specifies no context, the subjects with the same name in the other contexts.
    pub(crate) fn same_name_subjects<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = String> {
        let others = self.contexts().take_while(|_| context_of(subject).is_empty());
        [""].into_iter().chain(others).map(move |context| format!("{context}{subject}"))
    }

    pub(crate) fn own_config(&self, scope: &str) -> Option<&ScopeConfig> {
        self.configs.get(scope).map(Arc::as_ref)
    }

    /// The effective config: each field comes from the nearest scope that sets it. An alias is not inherited.
    pub(crate) fn config(&self, scope: &str) -> ScopeConfig {
        let nearest = scopes(scope).into_iter().filter_map(|scope| self.own_config(scope));
        let mut config = nearest.fold(ScopeConfig::default(), ScopeConfig::over);
        config.compatibility_level.get_or_insert_with(|| self.settings.level.clone());
        ScopeConfig { alias: self.own_config(scope).and_then(|own| own.alias.clone()), ..config }
    }

    /// Resolves the subject's alias, if it has one, to the subject that requests are redirected to.
    pub(crate) fn resolve_alias(&self, subject: &str) -> String {
        let alias = self.own_config(subject).and_then(|config| config.alias.as_deref());
        alias.filter(|alias| !alias.is_empty()).map_or_else(|| subject.to_owned(), |to| subject::beside(subject, to))
    }

    /// The subjects that have an alias.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = &str> {
        self.configs.keys().map(String::as_str).filter(|subject| self.resolve_alias(subject) != *subject)
    }

    pub(crate) fn own_mode(&self, scope: &str) -> Option<RegistryMode> {
        self.modes.get(scope).copied()
    }

    /// The effective mode.
    pub(crate) fn mode(&self, scope: &str) -> RegistryMode {
        scopes(scope).into_iter().find_map(|scope| self.own_mode(scope)).unwrap_or(RegistryMode::ReadWrite)
    }

    /// The subjects of a context that have a mode of their own.
    pub(crate) fn with_mode_in<'a>(&'a self, context: &'a str) -> impl Iterator<Item = &'a str> {
        let behind = self.modes.range::<_, str>((Excluded(context), Unbounded)).map(|(scope, _)| scope.as_str());
        behind.take_while(move |scope| scope.starts_with(context)).filter(move |scope| context_of(scope) == context)
    }

    /// Real tombstones to replace Karapace's empty values, unless the version was recreated under another key encoding.
    pub(crate) fn overdue_tombstones(&self) -> impl Iterator<Item = RawRecord> {
        let gone = self.emptied.iter().filter(|(_, place)| !self.versions.contains_key(*place));
        gone.map(|(key, _)| RawRecord { key: key.clone(), value: None })
    }

    /// Tombstones for a key, one for each encoding of it in the topic.
    pub(crate) fn tombstones(&self, key: RegistryKey) -> Vec<RawRecord> {
        let from = self.spellings.range((Included((key.clone(), Bytes::new())), Unbounded));
        let others = from.take_while(|(other, _)| *other == key).map(|(_, bytes)| bytes.clone());
        others.chain([key.bytes()]).map(|key| RawRecord { key, value: None }).collect()
    }
}

/// A scope and those that it inherits from. The scope of the default context is that of the whole registry.
fn scopes(scope: &str) -> [&str; 3] {
    [scope, context_of(scope), GLOBAL_CONTEXT]
}
