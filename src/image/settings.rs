//! Settings that live in the metadata log. Invariant: a resource without settings is absent. Pure.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// What a setting belongs to; the numbers are Kafka's (`ConfigResource.Type`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ResourceKind {
    Topic,
    /// One broker by its id, or every broker under the empty name.
    Broker,
    ClientMetrics,
    Group,
}

impl ResourceKind {
    pub const ALL: [ResourceKind; 4] =
        [ResourceKind::Topic, ResourceKind::Broker, ResourceKind::ClientMetrics, ResourceKind::Group];

    /// The number on the wire and in the log.
    pub const fn code(self) -> u8 {
        match self {
            ResourceKind::Topic => 2,
            ResourceKind::Broker => 4,
            ResourceKind::ClientMetrics => 16,
            ResourceKind::Group => 32,
        }
    }

    pub fn from_code(code: u8) -> Option<ResourceKind> {
        ResourceKind::ALL.into_iter().find(|kind| kind.code() == code)
    }
}

/// The settings of one resource, by key.
pub type SettingMap = BTreeMap<String, String>;

static NONE: LazyLock<Arc<SettingMap>> = LazyLock::new(Arc::default);

/// Every setting of the cluster.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Settings {
    kinds: OrdMap<ResourceKind, OrdMap<Arc<str>, Arc<SettingMap>>>,
    group_bytes: usize,
}

/// The memory that the settings of all groups take.
pub fn memory_of_groups(settings: &Settings) -> usize {
    settings.group_bytes
}

/// The memory that a group with these settings takes; 0 if it has none. The estimate includes the copies of their text
/// in the metadata log and in a snapshot that is being encoded and written.
pub fn memory_of_group(name: &str, settings: &SettingMap) -> usize {
    let entries: usize = settings.iter().map(|(key, value)| 64 + key.len() + value.len()).sum();
    if settings.is_empty() { 0 } else { 768 + 4 * (name.len() + entries) }
}

impl Settings {
    /// The settings of a resource; empty if it has none.
    pub fn of(&self, kind: ResourceKind, name: &str) -> Arc<SettingMap> {
        self.kinds.get(&kind).and_then(|resources| resources.get(name)).unwrap_or(&NONE).clone()
    }

    /// The names of the resources of a kind whose settings differ from those of an earlier image.
    pub fn changed_since(&self, before: &Settings, kind: ResourceKind) -> Vec<Arc<str>> {
        let none = OrdMap::new();
        let now = self.kinds.get(&kind);
        let changes = before.kinds.get(&kind).unwrap_or(&none).diff(now.unwrap_or(&none));
        let name = |change: DiffItem<'_, '_, Arc<str>, Arc<SettingMap>>| match change {
            DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. } => {
                name.clone()
            }
        };
        changes.map(name).collect()
    }

    /// The names of the resources of a kind that have settings, in order.
    pub fn names(&self, kind: ResourceKind) -> impl Iterator<Item = &str> {
        self.kinds.get(&kind).into_iter().flat_map(|resources| resources.keys()).map(|name| &**name)
    }

    /// The resources of a kind whose names begin with `prefix`, in order.
    pub fn with_prefix(&self, kind: ResourceKind, prefix: &'static str) -> impl Iterator<Item = (&str, &SettingMap)> {
        let from = self.kinds.get(&kind).into_iter().flat_map(move |all| all.range(Arc::<str>::from(prefix)..));
        from.map(|(name, settings)| (&**name, &**settings)).take_while(move |(name, _)| name.starts_with(prefix))
    }

    pub(super) fn set(&mut self, kind: ResourceKind, name: &str, key: &str, value: Option<&str>) {
        let mut settings = self.of(kind, name);
        let map = Arc::make_mut(&mut settings);
        match value {
            Some(value) => map.insert(key.to_owned(), value.to_owned()),
            None => map.remove(key),
        };
        if settings.is_empty() {
            self.forget(kind, name);
        } else {
            self.count(kind, name, &settings);
            self.kinds.entry(kind).or_default().insert(name.into(), settings);
        }
    }

    pub(super) fn forget(&mut self, kind: ResourceKind, name: &str) {
        self.count(kind, name, &NONE);
        let Some(resources) = self.kinds.get_mut(&kind) else { return };
        resources.remove(name);
        if resources.is_empty() {
            self.kinds.remove(&kind);
        }
    }

    /// Updates the memory accounting before a resource's settings become `next`.
    fn count(&mut self, kind: ResourceKind, name: &str, next: &SettingMap) {
        if kind == ResourceKind::Group {
            self.group_bytes =
                self.group_bytes - memory_of_group(name, &self.of(kind, name)) + memory_of_group(name, next);
        }
    }

    /// Every setting of every resource, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (ResourceKind, &str, &str, &str)> {
        let resources = self.kinds.iter().flat_map(|(kind, names)| names.iter().map(move |row| (*kind, row)));
        resources.flat_map(|(kind, (name, settings))| {
            settings.iter().map(move |(key, value)| (kind, &**name, key.as_str(), value.as_str()))
        })
    }
}

/// Every setting of every resource, in order.
pub fn all_settings(settings: &Settings) -> impl Iterator<Item = (ResourceKind, &str, &str, &str)> {
    settings.iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_within_their_kind() {
        let mut settings = Settings::default();
        settings.set(ResourceKind::Topic, "b", "k", Some("1"));
        settings.set(ResourceKind::Topic, "a", "k", Some("1"));
        settings.set(ResourceKind::Broker, "", "k", Some("1"));
        settings.set(ResourceKind::Broker, "7", "k", Some("1"));
        assert_eq!(settings.names(ResourceKind::Topic).collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(settings.names(ResourceKind::Broker).collect::<Vec<_>>(), ["", "7"]);
        assert_eq!(settings.names(ResourceKind::Group).count(), 0);
        settings.set(ResourceKind::Topic, "a", "k", None);
        assert_eq!(settings.names(ResourceKind::Topic).collect::<Vec<_>>(), ["b"], "no settings, no row");
        assert!(settings.of(ResourceKind::Topic, "a").is_empty());
    }
}
