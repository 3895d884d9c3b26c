//! The amount of idle memory: the least that the machine and the cgroups of this process, such as a container's, have
//! available.
//!
//! Invariant: if the machine's figure cannot be read, it counts as zero, so that no cache grows.

use std::fs;
use std::path::Path;

/// Bytes that this process could allocate without much pressure on other processes or on the page cache.
pub(super) fn idle_bytes() -> u64 {
    idle_under(Path::new("/"))
}

/// [`idle_bytes`] for a system whose `/proc` and `/sys` are under `root`.
fn idle_under(root: &Path) -> u64 {
    let machine = fs::read_to_string(root.join("proc/meminfo")).ok().and_then(|text| {
        let kilobytes = field(&text, "MemAvailable:")?;
        kilobytes.checked_mul(1024)
    });
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let left = groups.lines().filter_map(|line| left_in_group(&root.join("sys/fs/cgroup"), line));
    left.chain([machine.unwrap_or(0)]).min().unwrap_or(0)
}

/// The number after `name` in a text with one name and number per line.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// The memory left in the cgroup on this line of `/proc/self/cgroup` and in its ancestors. `None` if none has a limit.
fn left_in_group(mounted: &Path, line: &str) -> Option<u64> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (controllers, path) = (parts.next()?, parts.next()?);
    let (folder, files) = match controllers.split(',').any(|controller| controller == "memory") {
        true => (mounted.join("memory"), ["memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file "]),
        false if controllers.is_empty() => (mounted.to_owned(), ["memory.max", "memory.current", "inactive_file "]),
        false => return None,
    };
    let left = |group: &Path| {
        let read = |name: &str| fs::read_to_string(folder.join(group).join(name)).ok();
        // A cgroup without a limit reports `max`.
        let bound: u64 = read(files[0])?.trim().parse().ok()?;
        let used: u64 = read(files[1])?.trim().parse().ok()?;
        let reclaimable = read("memory.stat").and_then(|text| field(&text, files[2])).unwrap_or(0);
        Some(bound.saturating_sub(used.saturating_sub(reclaimable)))
    };
    // In a container the path may be the host's, while the cgroup is mounted at the root: the last ancestor.
    Path::new(path.trim_start_matches('/')).ancestors().filter_map(left).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn idle(files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        idle_under(root.path())
    }

    #[test]
    fn the_tightest_bound_counts() {
        let machine = ("proc/meminfo", "MemTotal:       4096 kB\nMemAvailable:       2048 kB\n");
        assert_eq!(idle(&[machine]), 2 * MIB);
        let unbound = [("proc/self/cgroup", "0::/a/b\n"), ("sys/fs/cgroup/a/b/memory.max", "max\n")];
        assert_eq!(idle(&[&[machine], &unbound[..]].concat()), 2 * MIB);
        let around = [
            ("sys/fs/cgroup/a/memory.max", "1048576\n"),
            ("sys/fs/cgroup/a/memory.current", "1000000\n"),
            ("sys/fs/cgroup/a/memory.stat", "anon 5\ninactive_file 500000\nactive_file 7\n"),
        ];
        assert_eq!(idle(&[&[machine], &unbound[..], &around[..]].concat()), MIB - 500_000);
    }

    #[test]
    fn older_control_groups_are_known() {
        let files = [
            ("proc/meminfo", "MemAvailable: 2048 kB\n"),
            ("proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/of/the/host\n0::/\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1048576\n"),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "1048000\n"),
            ("sys/fs/cgroup/memory/memory.stat", "inactive_file 9\ntotal_inactive_file 1000\n"),
        ];
        assert_eq!(idle(&files), 576 + 1000);
    }

    #[test]
    fn what_is_not_known_is_not_there() {
        assert_eq!(idle(&[]), 0);
        assert_eq!(idle(&[("proc/meminfo", "MemAvailable: much\n")]), 0);
    }
}
