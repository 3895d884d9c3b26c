//! The options of a storage engine, derived from the broker's settings.

/// The configuration of a storage engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Whether every commit is synced before `done` is called (`ottla.sync.before.ack`).
    pub sync: bool,
    /// The size at which a value file is closed, which is the unit in which disk space is reclaimed. It is
    /// [`VALUE_FILE_BYTES_MAX`] unless the volume is small or a test wants many files.
    pub value_file_bytes_max: u64,
    /// Whether the value log is written, and files are scrubbed, with direct I/O (`ottla.direct.io`).
    pub direct: bool,
    /// Whether to preallocate space, by reusing dead value files or else by writing zeros ahead of small writes
    /// (`ottla.log.preallocate`).
    pub preallocate: bool,
    /// Has no effect: the kernel caches what is read.
    pub read_cache_bytes: usize,
}

impl Default for EngineOptions {
    /// The defaults of the settings.
    fn default() -> EngineOptions {
        let value_file_bytes_max = VALUE_FILE_BYTES_MAX;
        let read_cache_bytes = 64 << 20;
        EngineOptions { sync: true, value_file_bytes_max, direct: true, preallocate: true, read_cache_bytes }
    }
}

/// The size at which a file of the value log is closed, unless the volume is small.
pub const VALUE_FILE_BYTES_MAX: u64 = 128 << 20;

/// The thresholds by which earlier releases arranged value files. They have no effect.
#[derive(Clone, Copy, Default, Debug)]
pub struct Arrangement {
    pub files: u64,
    pub files_min: u64,
    pub partitions_min: usize,
    pub run_bytes: u64,
    pub gain_min: u64,
}

impl Arrangement {
    pub fn of_few_files() -> Arrangement {
        Arrangement::default()
    }
}
