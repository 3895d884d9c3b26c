//! The memory and disk statistics that the operating system reports.

/// A limit on the memory of this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The name of the file, field or setting that it comes from.
    pub source: &'static str,
}

/// The size of a file system, and the free space that unprivileged users may fill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VolumeSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// The bytes that this process has read from and written to disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskIoStats {
    pub read_bytes: u64,
    pub written_bytes: u64,
}
