//! The cluster that a seed is applied to, the options of the run, and its error.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use crate::error::ToolError;
use crate::migrate::WholeNamePattern;
use crate::records::SchemaLoader;
use crate::remote_registry::RemoteRegistryError;
use ottla_client::{ClientError, KafkaClient};

/// A cluster, and how to change it.
pub struct ApplyTarget<'a> {
    pub client: KafkaClient,
    pub schemas: SchemaLoader,
    pub options: ApplyOptions<'a>,
    /// Is called with the current step, such as `creating topics: 200 of 5,000`.
    pub progress: &'a dyn Fn(&str),
    pub warn: fn(&str),
}

/// What a run may do. By default, it deletes nothing.
#[derive(Default)]
pub struct ApplyOptions<'a> {
    pub mode: ApplyMode<'a>,
    /// A dry run needs no permission to change anything.
    pub is_dry_run: bool,
    /// Resources of these kinds are deleted unless the files have them.
    pub prune: &'a [ManagedKind],
    /// Topics and groups that are never pruned or exported.
    pub exclude: &'a [WholeNamePattern],
    /// The topics that may lose records.
    pub delete_records: &'a [String],
    /// The client's principal, if it is known.
    pub principal: Option<String>,
    pub allows_lockout: bool,
}

/// Who applies the seed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum ApplyMode<'a> {
    #[default]
    Command,
    /// A broker. Other brokers may do the same at the same time, so only the creator of a topic loads its records.
    /// `created` collects the topics that this broker has created, over all its attempts.
    Startup { created: &'a RefCell<BTreeSet<String>> },
    /// `ottla dev`, which leaves existing topics unchanged. The journal names the topic that is being loaded.
    Dev { journal: &'a Path },
}

/// A kind of resource that can be pruned or skipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ManagedKind {
    Topics,
    /// The settings of a topic or a group that has a file.
    Settings,
    Records,
    Groups,
    Schemas,
    Acls,
    Quotas,
    Policies,
}

/// Why a seed was not planned, applied or exported. It names the file and the line if they are the cause.
#[derive(Debug)]
pub struct ApplyError {
    pub(super) message: String,
    /// A topic has received only some of its records, so repeating the run is not enough.
    pub is_partial_load: bool,
}

impl ApplyOptions<'_> {
    pub(super) fn prunes(&self, kind: ManagedKind) -> bool {
        self.prune.contains(&kind)
    }

    pub(super) fn is_dev(&self) -> bool {
        matches!(self.mode, ApplyMode::Dev { .. })
    }

    /// Names that start with an underscore belong to Kafka or to services such as the schema registry.
    pub(super) fn excludes(&self, name: &str) -> bool {
        name.starts_with('_') || self.exclude.iter().any(|pattern| pattern.matches(name))
    }
}

impl ManagedKind {
    pub const PRUNABLE: [ManagedKind; 6] =
        [Self::Topics, Self::Settings, Self::Groups, Self::Acls, Self::Quotas, Self::Policies];
    pub const SKIPPABLE: [ManagedKind; 7] =
        [Self::Topics, Self::Records, Self::Groups, Self::Schemas, Self::Acls, Self::Quotas, Self::Policies];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        ["topics", "settings", "records", "groups", "schemas", "acls", "quotas", "policies"][self as usize]
    }
}

impl fmt::Display for ApplyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ApplyError {}

impl From<String> for ApplyError {
    fn from(message: String) -> ApplyError {
        ApplyError { message, is_partial_load: false }
    }
}

impl From<ToolError> for ApplyError {
    fn from(error: ToolError) -> ApplyError {
        error.0.into()
    }
}

impl From<ClientError> for ApplyError {
    fn from(error: ClientError) -> ApplyError {
        String::from(error).into()
    }
}

impl From<RemoteRegistryError> for ApplyError {
    fn from(failure: RemoteRegistryError) -> ApplyError {
        String::from(crate::records::SchemaLoadFailure::from(failure)).into()
    }
}

impl From<ApplyError> for String {
    fn from(error: ApplyError) -> String {
        error.message
    }
}
