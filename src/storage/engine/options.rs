//! The options of an engine, from the settings of the broker.

/// How an engine is set up.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Sync every group before `done` (`ottla.sync.before.ack`).
    pub sync: bool,
    /// Size at which a file of the value log is closed: the unit in which disk space comes back.
    /// [`VALUE_FILE_BYTES_MAX`] unless a test wants many files.
    pub value_file_bytes_max: u64,
    /// Read and write batches past the page cache (`ottla.direct.io`).
    pub direct: bool,
    /// Write zeros ahead of small writes (`ottla.log.preallocate`).
    pub preallocate: bool,
    /// Memory for batches read from disk (`ottla.read.cache.bytes`).
    pub read_cache_bytes: usize,
}

/// The size at which a file of the value log is closed, unless the volume is small.
pub const VALUE_FILE_BYTES_MAX: u64 = 128 << 20;
