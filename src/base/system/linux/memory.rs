//! The memory limit of this process: the lowest of the machine's memory and the limits of the process's cgroups, such
//! as a container's.

use std::fs;
use std::path::{Path, PathBuf};

use super::field;
use crate::system::figures::MemoryLimit;

/// The directory of a cgroup that contains this process, directly or indirectly.
struct Cgroup {
    folder: PathBuf,
    is_v1: bool,
}

/// The lowest limit of the machine and the cgroups; `None` if none can be read.
pub fn memory_limit() -> Option<MemoryLimit> {
    limit_under(Path::new("/"))
}

/// [`memory_limit`] for a system whose `/proc` and `/sys` are under `root`.
fn limit_under(root: &Path) -> Option<MemoryLimit> {
    let machine = read_meminfo(root, "MemTotal:").map(|bytes| MemoryLimit { bytes, source: "MemTotal" });
    machine.into_iter().chain(cgroups(root).iter().filter_map(Cgroup::limit)).min_by_key(|limit| limit.bytes)
}

fn read_meminfo(root: &Path, name: &str) -> Option<u64> {
    field(&fs::read_to_string(root.join("proc/meminfo")).ok()?, name)?.checked_mul(1024)
}

/// The cgroups of this process that may limit memory, and their ancestors.
fn cgroups(root: &Path) -> Vec<Cgroup> {
    let mut found = Vec::new();
    for line in fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default().lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else { continue };
        let is_v1 = controllers.split(',').any(|controller| controller == "memory");
        if is_v1 || controllers.is_empty() {
            let mounted = root.join(if is_v1 { "sys/fs/cgroup/memory" } else { "sys/fs/cgroup" });
            // In a container the path may be the host's, while the cgroup is mounted at the root: the last ancestor.
            let groups = Path::new(path.trim_start_matches('/')).ancestors();
            found.extend(groups.map(|group| Cgroup { folder: mounted.join(group), is_v1 }));
        }
    }
    found
}

impl Cgroup {
    fn limit(&self) -> Option<MemoryLimit> {
        let in_file = |name| (name, self.number(name));
        // cgroup v1 reports the limit of ancestors that a container cannot see, such as that of an ECS task.
        let inherited = "hierarchical_memory_limit";
        let limits = match self.is_v1 {
            true => [in_file("memory.limit_in_bytes"), (inherited, self.statistic(inherited))],
            false => [in_file("memory.max"), in_file("memory.high")],
        };
        let limits = limits.into_iter().filter_map(|(source, bytes)| Some(MemoryLimit { bytes: bytes?, source }));
        limits.min_by_key(|limit| limit.bytes)
    }

    /// The number in a file; `None` also for `max`, which means no limit.
    fn number(&self, file: &str) -> Option<u64> {
        fs::read_to_string(self.folder.join(file)).ok()?.trim().parse().ok()
    }

    fn statistic(&self, name: &str) -> Option<u64> {
        field(&fs::read_to_string(self.folder.join("memory.stat")).ok()?, name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn system(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn every_kind_of_limit_bounds_the_process() {
        let unlimited = [
            ("proc/meminfo", "MemTotal: 4096 kB\nMemAvailable: 2048 kB\n"),
            ("proc/self/cgroup", "4:memory:/of/the/host\n0::/a/b\n"),
            ("sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("sys/fs/cgroup/a/b/memory.high", "max\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(limit_under(system(&unlimited).path()), Some(MemoryLimit { bytes: 4 * MIB, source: "MemTotal" }));
        for (source, file, text) in [
            ("memory.max", "sys/fs/cgroup/a/memory.max", "1048576\n"),
            ("memory.high", "sys/fs/cgroup/a/b/memory.high", "1048576\n"),
            ("memory.high", "sys/fs/cgroup/a/memory.high", "1048576\n"),
            ("memory.limit_in_bytes", "sys/fs/cgroup/memory/memory.limit_in_bytes", "1048576\n"),
            ("hierarchical_memory_limit", "sys/fs/cgroup/memory/memory.stat", "hierarchical_memory_limit 1048576\n"),
        ] {
            let root = system(&[&unlimited[..], &[(file, text)]].concat());
            assert_eq!(limit_under(root.path()), Some(MemoryLimit { bytes: MIB, source }));
        }
        assert_eq!(limit_under(system(&[]).path()), None);
    }
}
