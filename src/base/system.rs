//! Platform-specific code, in two implementations with the same functions: one for Linux, and a portable one for macOS.
//! The cargo feature `portable` selects the latter on Linux, too, so that tests can run it there (docs/decisions/0026).
//!
//! Invariants: no other module uses anything Linux-specific. The portable implementation has no `cfg`, so what is
//! tested on Linux is what macOS runs. Both implementations read and write the same files.
//!
//! Syncing needs no function here: on macOS, `File::sync_all` and `File::sync_data` are both `F_FULLFSYNC`.

#![allow(clippy::disallowed_types, reason = "these are the options of the sockets that `Env` opens")]

mod figures;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
mod port;
// The unit tests always compile and test this module, whichever implementation is selected.
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
#[cfg_attr(test, allow(dead_code))]
mod portable;

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileTypeExt;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as form;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
use portable as form;

pub use figures::{DiskIoStats, MemoryLimit, VolumeSpace};
pub(crate) use form::{
    MSG_MORE_FLAG, disable_pacing, limit_unsent_bytes, lower_thread_priority, set_low_water_mark, with_short_path,
};
pub use form::{
    advise_huge_pages, advise_sequential, boot_id, cached_pages, disk_io_stats, forget_cached, memory_limit,
    open_direct, prefetch, reserve_port, resident_bytes, volume_space,
};
pub use ottla_page_cache::CachedPages;
pub use port::ReservedPort;

/// Preallocates blocks for `bytes` in the empty `file`, without writing them.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    // On macOS, rustix implements this with F_PREALLOCATE.
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, bytes)?)
}

/// Reads up to `length` bytes into the page cache, and returns how many. It moves the position of `file`.
pub fn load_into_cache(mut file: &File, at: u64, length: usize) -> io::Result<usize> {
    file.seek(SeekFrom::Start(at))?;
    let mut bytes = file.take(length as u64);
    // Linux passes pages to this device without copying them. If the path is a regular file, it must not be written to.
    let null = File::options().write(true).open("/dev/null").ok();
    let loaded = match null.filter(|null| null.metadata().is_ok_and(|it| it.file_type().is_char_device())) {
        Some(mut null) => io::copy(&mut bytes, &mut null)?,
        None => io::copy(&mut bytes, &mut io::sink())?,
    };
    Ok(loaded as usize)
}

/// The user and system CPU time of this process.
pub fn cpu_seconds() -> Option<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    Some((usage.user_time() + usage.system_time()).num_milliseconds() as f64 / 1000.0)
}

/// The number of files that this process has open.
pub fn open_files() -> Option<usize> {
    Some(std::fs::read_dir(form::DESCRIPTORS).ok()?.count())
}

/// The soft limit of open files; `None` if there is no limit.
pub fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the soft limit of open files as far as the system allows.
pub fn raise_open_files_limit() -> io::Result<()> {
    match raised(getrlimit(Resource::Nofile), form::OPEN_FILES_MAX) {
        Some(limit) => Ok(setrlimit(Resource::Nofile, limit)?),
        None => Ok(()),
    }
}

/// `limit` with the soft limit raised to the hard limit, or to `ceiling` if that is lower; `None` if it is already that
/// high.
fn raised(limit: Rlimit, ceiling: u64) -> Option<Rlimit> {
    let wanted = limit.maximum.map_or(ceiling, |hard| hard.min(ceiling));
    (limit.current? < wanted).then_some(Rlimit { current: Some(wanted), ..limit })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{Ipv4Addr, TcpListener, TcpStream};
    use std::os::unix::net::{UnixListener, UnixStream};

    use super::*;

    #[test]
    fn the_limit_of_open_files_is_raised_to_a_number_and_never_lowered() {
        let soft = |current, maximum, ceiling| raised(Rlimit { current, maximum }, ceiling).map(|limit| limit.current);
        assert_eq!(soft(Some(1024), Some(524_288), u64::MAX), Some(Some(524_288)));
        assert_eq!(soft(Some(256), None, 10_240), Some(Some(10_240)), "as a shell of macOS has it");
        assert_eq!(soft(Some(256), Some(4096), 10_240), Some(Some(4096)));
        assert_eq!(soft(Some(65_536), None, 10_240), None);
        assert_eq!(soft(None, None, 10_240), None);
    }

    #[test]
    fn a_reserved_port_refuses_connections_until_it_is_bound_and_can_be_bound_again() {
        for reserve in [reserve_port, portable::reserve_port] {
            let reserved: Vec<ReservedPort> = (0..50).map(|_| reserve().unwrap()).collect();
            assert_eq!(reserved.iter().map(ReservedPort::port).collect::<BTreeSet<_>>().len(), reserved.len());
            let address = (Ipv4Addr::LOCALHOST, reserved[49].port());
            assert_eq!(TcpStream::connect(address).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            for _ in 0..2 {
                let listener = TcpListener::bind(address).unwrap();
                let client = TcpStream::connect(address).unwrap();
                assert_eq!(listener.accept().unwrap().1, client.local_addr().unwrap());
            }
        }
    }

    #[test]
    fn each_form_reaches_a_socket_whose_path_is_too_long() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("long".repeat(40));
        std::fs::create_dir(&folder).unwrap();
        let first = folder.join("first");
        let second = folder.join("second");
        assert!(UnixListener::bind(&first).is_err());

        let _listener = with_short_path(&first, |path| UnixListener::bind(path)).unwrap();
        let used = portable::with_short_path(&first, |path| UnixStream::connect(path).map(|_| path.to_owned()));
        assert!(!used.unwrap().parent().unwrap().is_symlink(), "the link is removed");
        let _listener = portable::with_short_path(&second, |path| UnixListener::bind(path)).unwrap();
        with_short_path(&second, |path| UnixStream::connect(path)).unwrap();
    }

    #[test]
    fn both_forms_measure_the_same_volume() {
        let folder = std::env::temp_dir();
        let space = volume_space(&folder).unwrap();
        let portable = portable::volume_space(&folder).unwrap();
        assert_eq!(space.total_bytes, portable.total_bytes);
        assert!((1..=portable.total_bytes).contains(&portable.usable_bytes), "{portable:?}");
    }
}
