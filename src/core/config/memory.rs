//! The default size of the cache, from the memory of the machine and the limits of its cgroups.

use std::{fs, path::Path};

/// The cache gets this fraction of the memory. The rest is for memtables, requests, the page cache
/// and other programs.
const CACHE_DIVISOR: u64 = 16;
const MIN_CACHE_MIB: u64 = 64;
const MAX_CACHE_MIB: u64 = 4_096;

/// Returns the default of `cache_mib`. `root` is the directory that has `proc` and `sys`. A system
/// without these files gets the minimum.
pub(super) fn default_cache_mib(root: &Path) -> u64 {
    let installed = installed_bytes(root).unwrap_or(0);
    let bytes = installed.min(cgroup_limit_bytes(root).unwrap_or(u64::MAX));
    (bytes / CACHE_DIVISOR / (1_024 * 1_024)).clamp(MIN_CACHE_MIB, MAX_CACHE_MIB)
}

fn installed_bytes(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let (_, rest) = text.split_once("MemTotal:")?;
    let kibibytes: u64 = rest.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1_024)
}

/// Returns the lowest memory limit of this process, in version 1 or 2 of cgroups.
fn cgroup_limit_bytes(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mount = root.join("sys/fs/cgroup");
    let limits = text.lines().filter_map(|line| {
        let (_hierarchy, rest) = line.split_once(':')?;
        match rest.split_once(":/")? {
            ("", group) => lowest_limit(&mount, group, &["memory.max", "memory.high"]),
            ("memory", group) => {
                lowest_limit(&mount.join("memory"), group, &["memory.limit_in_bytes"])
            }
            _ => None,
        }
    });
    limits.min()
}

/// Returns the lowest number in the `files` of `group` and its parents. Directories may be missing,
/// because a container can have its own group directly at `mount`.
fn lowest_limit(mount: &Path, group: &str, files: &[&str]) -> Option<u64> {
    Path::new(group)
        .ancestors()
        .flat_map(|group| files.iter().map(move |file| mount.join(group).join(file)))
        .filter_map(|path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok())
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal:  16777216 kB\nMemFree: 1 kB\n");
    const TWO_GIB: &str = "2147483648\n";

    fn cache_mib(files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().expect("a temporary directory can be made");
        for (path, text) in files {
            let path = root.path().join(path);
            let directory = path.parent().expect("the file is in a directory");
            fs::create_dir_all(directory).expect("the directory is writable");
            fs::write(path, text).expect("the directory is writable");
        }
        default_cache_mib(root.path())
    }

    #[test]
    fn the_cache_follows_the_memory_within_its_bounds() {
        let with = |text| cache_mib(&[("proc/meminfo", text)]);
        assert_eq!(cache_mib(&[]), 64);
        assert_eq!(with("MemTotal: 500000 kB"), 64);
        assert_eq!(cache_mib(&[MACHINE]), 1_024);
        assert_eq!(with("MemTotal: 900000000 kB"), 4_096);
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_parents_counts() {
        for (file, expected) in [
            ("a/b/memory.high", 128),
            ("a/memory.max", 128),
            ("memory.max", 128),
            ("other/memory.max", 512),
            ("memory/c/d/memory.limit_in_bytes", 128),
            ("memory/memory.limit_in_bytes", 128),
        ] {
            let path = format!("sys/fs/cgroup/{file}");
            let files = [
                MACHINE,
                ("proc/self/cgroup", "4:memory:/c/d\n1:cpu:/other\n0::/a/b\n"),
                ("sys/fs/cgroup/a/b/memory.max", "8589934592\n"),
                ("sys/fs/cgroup/a/memory.high", "max\n"),
                (path.as_str(), TWO_GIB),
            ];
            assert_eq!(cache_mib(&files), expected, "{file}");
        }
    }
}
