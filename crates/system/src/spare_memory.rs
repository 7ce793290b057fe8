//! Measures the memory that the machine and this process's cgroups have left.
//!
//! A reserve is not counted as spare. It holds the program files in the page cache, and absorbs what the
//! processes of a host allocate between two measurements.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The reserve is 1/16 of a machine's or cgroup's memory, up to [`RESERVE_BYTES_MAX`].
const RESERVE_SHIFT: u32 = 4;
const RESERVE_BYTES_MAX: u64 = 2 << 30;
/// The minimum allowance for a process's buffers. They may also always use 1/32 of the remaining memory.
pub const BUFFER_BYTES_MIN: u64 = 4 << 20;
const BUFFER_SHARE_SHIFT: u32 = 5;
/// A connection with smaller buffers is not closed for lack of memory.
pub const CLOSABLE_BUFFER_BYTES_MIN: u64 = 64 << 10;

static CGROUPS: LazyLock<Vec<Cgroup>> =
    LazyLock::new(|| find_cgroups(&read(Path::new("/proc/self/cgroup")), Path::new("/sys/fs/cgroup")));

/// The memory of the machine or cgroup that has the least to spare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpareMemory {
    /// The memory that can still be allocated, including the page cache and the reserve.
    pub available_bytes: u64,
    pub reserve_bytes: u64,
}

impl SpareMemory {
    /// Measures the memory, which takes some tens of microseconds. Without `/proc`, it counts as unlimited.
    pub fn read() -> Self {
        Self::measure(&read(Path::new("/proc/meminfo")), &CGROUPS)
    }

    /// Returns the bytes that can be allocated without using the reserve.
    pub fn spare_bytes(self) -> u64 {
        self.available_bytes.saturating_sub(self.reserve_bytes)
    }

    /// Returns the measurement for buffers and full syncs, which may use the half of the reserve that writes leave.
    pub fn with_half_reserve(self) -> Self {
        Self { reserve_bytes: self.reserve_bytes / 2, ..self }
    }

    /// Returns the limit for the buffers of a process, which now take `held_bytes`.
    pub fn buffer_limit_bytes(self, held_bytes: u64) -> u64 {
        let limit_bytes = (held_bytes + self.available_bytes).saturating_sub(self.reserve_bytes);
        limit_bytes.max(self.available_bytes >> BUFFER_SHARE_SHIFT).max(BUFFER_BYTES_MIN)
    }

    fn new(total_bytes: u64, available_bytes: u64) -> Self {
        Self { available_bytes, reserve_bytes: (total_bytes >> RESERVE_SHIFT).min(RESERVE_BYTES_MAX) }
    }

    fn measure(meminfo: &str, cgroups: &[Cgroup]) -> Self {
        let bytes = |name| field(meminfo, name).map_or(u64::MAX >> 2, |kibibytes| kibibytes << 10);
        let total_bytes = bytes("MemTotal:");
        let limited = cgroups.iter().filter_map(|cgroup| cgroup.measure(total_bytes));
        limited.fold(Self::new(total_bytes, bytes("MemAvailable:")), |least, other| {
            let is_less =
                other.available_bytes + least.reserve_bytes < least.available_bytes + other.reserve_bytes;
            if is_less { other } else { least }
        })
    }
}

/// The names of a cgroup's files, and of the page cache's fields in `memory.stat`.
#[derive(Debug)]
struct Interface {
    limit: &'static str,
    usage: &'static str,
    page_cache: [&'static str; 2],
}

const VERSION_1: Interface = Interface {
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    page_cache: ["total_active_file", "total_inactive_file"],
};
const VERSION_2: Interface =
    Interface { limit: "memory.max", usage: "memory.current", page_cache: ["active_file", "inactive_file"] };

#[derive(Debug)]
struct Cgroup {
    directory: PathBuf,
    interface: &'static Interface,
}

impl Cgroup {
    /// Returns `None` unless the cgroup has a limit below the machine's memory.
    fn measure(&self, machine_bytes: u64) -> Option<SpareMemory> {
        let number = |name| read(&self.directory.join(name)).trim().parse::<u64>().ok();
        let limit_bytes = number(self.interface.limit).filter(|bytes| *bytes < machine_bytes)?;
        let stats = read(&self.directory.join("memory.stat"));
        let cached_bytes: u64 = self.interface.page_cache.iter().filter_map(|name| field(&stats, name)).sum();
        let used_bytes = number(self.interface.usage)?.saturating_sub(cached_bytes);
        Some(SpareMemory::new(limit_bytes, limit_bytes.saturating_sub(used_bytes)))
    }
}

/// Returns the process's memory cgroup and its ancestors. A container may see only its own, at the top of `mount`.
fn find_cgroups(membership: &str, mount: &Path) -> Vec<Cgroup> {
    let mut cgroups = Vec::new();
    for line in membership.lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        let (top, interface) = match controllers {
            "" => (mount.to_owned(), &VERSION_2),
            _ if controllers.split(',').any(|name| name == "memory") => (mount.join("memory"), &VERSION_1),
            _ => continue,
        };
        let directories = Path::new(path.trim_start_matches('/')).ancestors().map(|path| top.join(path));
        let existing = directories.filter(|directory| directory.join(interface.limit).exists());
        cgroups.extend(existing.map(|directory| Cgroup { directory, interface }));
    }
    cgroups
}

/// Returns the number on the line that starts with the word `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_ascii_whitespace();
        if words.next()? == name { words.next()?.parse().ok() } else { None }
    })
}

/// Returns a file's text, which is empty if the kernel does not provide the file.
fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const MEMINFO: &str = "MemTotal:  16777216 kB\nMemFree:  1024 kB\nMemAvailable:  4194304 kB\n";

    /// Measures a machine with `MEMINFO` whose cgroup file system has `files`.
    fn measure(test: &str, membership: &str, files: &[(&str, String)]) -> SpareMemory {
        let mount = std::env::temp_dir().join(format!("pycluster-{test}-{}", std::process::id()));
        for (name, text) in files {
            let path = mount.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let memory = SpareMemory::measure(MEMINFO, &find_cgroups(membership, &mount));
        fs::remove_dir_all(mount).unwrap();
        memory
    }

    #[test]
    fn machine_keeps_a_reserve() {
        assert_eq!(SpareMemory::measure(MEMINFO, &[]).spare_bytes(), 3 << 30);
        assert!(SpareMemory::measure("", &[]).buffer_limit_bytes(1 << 40) > 1 << 50);
    }

    #[test]
    fn limit_of_an_ancestor_applies_without_its_page_cache() {
        let files = [
            ("pod/app/memory.max", "max\n".to_owned()),
            ("pod/memory.max", format!("{}\n", 512 * MIB)),
            ("pod/memory.current", format!("{}\n", 500 * MIB)),
            ("pod/memory.stat", format!("inactive_file {}\nactive_file {}\n", 60 * MIB, 28 * MIB)),
        ];
        let memory = measure("cgroup-2", "0::/pod/app\n", &files);
        assert_eq!((memory.available_bytes, memory.spare_bytes()), (100 * MIB, 68 * MIB));
    }

    #[test]
    fn container_finds_its_version_1_cgroup_at_the_top_of_the_mount() {
        let files = [
            ("memory/memory.limit_in_bytes", format!("{}\n", 512 * MIB)),
            ("memory/memory.usage_in_bytes", format!("{}\n", 500 * MIB)),
            ("memory/memory.stat", format!("inactive_file 1\ntotal_inactive_file {}\n", 8 * MIB)),
        ];
        let memory = measure("cgroup-1", "5:cpu:/other\n4:memory:/docker/abc\n0::/\n", &files);
        assert_eq!((memory.available_bytes, memory.spare_bytes()), (20 * MIB, 0));
    }

    #[test]
    fn buffers_may_take_the_spare_memory_and_must_restore_the_reserve() {
        let limit = |available, held| {
            SpareMemory::new(16 << 30, available * MIB).buffer_limit_bytes(held * MIB) / MIB
        };
        assert_eq!(
            [limit(3_024, 100), limit(924, 300), limit(640, 300), limit(32, 300)],
            [2_100, 200, 20, 4]
        );
    }
}
