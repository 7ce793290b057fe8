//! Operating system helpers for tests.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Returns the resident anonymous memory of the process in kilobytes.
pub fn resident_kb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("/proc/self/status should be readable");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .expect("the status should contain RssAnon");
    line.split_whitespace().next().and_then(|number| number.parse().ok()).expect("RssAnon should be a number")
}

/// A temporary directory that is removed on drop.
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates an empty directory.
    pub fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        // Prefer tmpfs, where fsync is free.
        let tmpfs = PathBuf::from("/dev/shm");
        let parent = if tmpfs.is_dir() { tmpfs } else { std::env::temp_dir() };
        let path = parent.join(format!("pycluster-test-{}-{number}", std::process::id()));
        std::fs::create_dir(&path).expect("creating the directory should succeed");
        Self(path)
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Default for TempDir {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // Best effort: a leftover directory is small.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
