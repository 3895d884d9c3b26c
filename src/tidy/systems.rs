//! What only Linux has stays in `src/base/system`, so that everything else builds and works on macOS.

use crate::rules::{assert_none, example, production};
use crate::sources::{SourceFiles, sources};

const SYSTEM: &str = "src/base/system.rs";
const LINUX: &str = "src/base/system/linux";
/// Reads `/proc/stat` for an adapter, which also works without that file.
const CPU_LOAD: &str = "src/legacy/cpu_load.rs";

/// What only the Linux form may name.
const ONLY_LINUX: &[&str] = &[
    "\"/proc/",
    "\"/sys/",
    "\"/dev/shm",
    "os::linux",
    "O_DIRECT",
    "O_TMPFILE",
    "HugePage",
    "statx",
    "statvfs",
    "fadvise",
    "sockopt",
    "notsent_lowat",
    "nice(",
    "prctl",
    "pidfd",
    "death_signal",
];
/// What only the file that selects the form may name, beside the Linux form.
const ONLY_SYSTEM: &[&str] = &["target_os", "target_vendor", "feature = \"portable\"", "fallocate", "setrlimit"];
/// On macOS these leave the data in the cache of the drive. `File::sync_all` and `File::sync_data` do not.
const WEAK_SYNCS: &[&str] = &["fsync(", "fdatasync(", "O_SYNC", "O_DSYNC"];

fn unportable(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, code) in files.iter().filter(|(file, _)| !file.starts_with(LINUX) && *file != CPU_LOAD) {
        let kept_out = ONLY_LINUX.iter().chain(ONLY_SYSTEM.iter().filter(|_| file != SYSTEM));
        for name in kept_out.filter(|name| code.contains(**name)) {
            wrong.push(format!("{file}: `{name}` differs between systems: give both forms of {SYSTEM} a function"));
        }
        for name in WEAK_SYNCS.iter().filter(|name| code.contains(**name)) {
            wrong.push(format!("{file}: `{name}` is not durable on macOS: use File::sync_all or File::sync_data"));
        }
    }
    wrong
}

#[test]
fn only_the_linux_form_names_what_only_linux_has() {
    assert_none(&unportable(&production(&sources())));
    for (file, code, complaints) in [
        ("src/monitoring/collect.rs", "read(\"/proc/self/io\")", 1),
        ("src/base/system/portable.rs", "#[cfg(target_os = \"macos\")]", 1),
        ("src/storage/durable.rs", "rustix::fs::fsync(file)", 1),
        (SYSTEM, "#[cfg(target_os = \"linux\")] libc::O_DIRECT", 1),
        ("src/base/system/linux/memory.rs", "read(\"/proc/meminfo\")", 0),
    ] {
        assert_eq!(unportable(&example(&[(file, code)])).len(), complaints, "{file}");
    }
}
