//! Exclusive locks on a node's data files. Two nodes that wrote to the same files would corrupt them.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use pycluster_config::Config;
use pycluster_system::log_lines;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

/// The fallback lock file for file systems that cannot lock directories, such as NFS.
const LOCK_FILE: &str = "node.lock";

/// The file locks that a node holds. The kernel releases them when the process exits, even after a crash.
///
/// Files with the default names are protected by a lock on the directory. Servers that share a directory use
/// custom file names, and each such name has its own lock file.
#[derive(Debug, Default)]
pub struct FileLocks(Vec<HeldLock>);

#[derive(Debug)]
struct HeldLock {
    /// The name of the lock file, or `None` for the directory lock.
    name: Option<String>,
    /// `None` if the file system does not support locking. The files are then unprotected.
    _lock: Option<File>,
}

/// The error returned when another node holds the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryLockedError(PathBuf);

impl FileLocks {
    /// Acquires the exclusive lock for the RDB file.
    ///
    /// # Errors
    /// Fails if another node holds the lock.
    pub fn lock_rdb(&mut self, config: &Config) -> Result<(), DirectoryLockedError> {
        let name = &config.dbfilename;
        self.acquire(config.directory(), (name != "dump.rdb").then(|| format!("{name}.lock")))
    }

    /// Acquires the exclusive lock for the AOF.
    ///
    /// # Errors
    /// Fails if another node holds the lock.
    pub fn lock_aof(&mut self, config: &Config) -> Result<(), DirectoryLockedError> {
        let (folder, prefix) = (config.aof.dir_name.as_str(), config.aof.prefix.as_str());
        let is_default = (folder, prefix) == ("appendonlydir", "appendonly.aof");
        self.acquire(config.directory(), (!is_default).then(|| format!("{folder}-{prefix}.lock")))
    }

    fn acquire(&mut self, directory: &Path, name: Option<String>) -> Result<(), DirectoryLockedError> {
        if self.0.iter().any(|held| held.name == name) {
            return Ok(());
        }
        let lock = match lock(directory, name.as_deref()) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(DirectoryLockedError(directory.to_owned()));
            }
            // The missing directory is reported later, when a file in it is opened.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => {
                let directory = directory.display();
                log_lines::add(&format!(
                    "cannot lock {directory} ({error}): make sure that no other node uses this \
                         directory"
                ));
                None
            }
        };
        self.0.push(HeldLock { name, _lock: lock });
        Ok(())
    }

    /// Releases all locks.
    pub fn release(&mut self) {
        self.0.clear();
    }
}

fn lock(directory: &Path, name: Option<&str>) -> io::Result<File> {
    if name.is_none() {
        let directory_file = File::open(directory)?;
        match flock(&directory_file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(directory_file),
            // This file system (NFS, for example) can only lock files that are open for writing.
            Err(Errno::BADF) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let path = directory.join(name.unwrap_or(LOCK_FILE));
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    Ok(file)
}

impl fmt::Display for DirectoryLockedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "another node runs in {}: each needs a directory of its own", self.0.display())
    }
}

impl std::error::Error for DirectoryLockedError {}

#[cfg(test)]
mod tests {
    use pycluster_testing::TempDir;

    use super::*;

    fn config(directory: &Path) -> Config {
        let mut config = Config::default();
        config.set_at_start([("dir".to_owned(), directory.display().to_string())]).unwrap();
        config
    }

    #[test]
    fn directory_lock_is_exclusive() {
        let scratch = TempDir::new();
        let config = config(scratch.path());
        let (mut first, mut second) = (FileLocks::default(), FileLocks::default());
        assert_eq!((first.lock_rdb(&config), first.lock_aof(&config)), (Ok(()), Ok(())));
        let error = second.lock_aof(&config).unwrap_err();
        assert!(error.to_string().starts_with("another node runs in /"), "{error}");
        first.release();
        assert_eq!(second.lock_rdb(&config), Ok(()));
        drop(second);
        assert_eq!(first.lock_rdb(&config), Ok(()));
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    #[test]
    fn servers_with_different_file_names_can_share_a_directory() {
        let scratch = TempDir::new();
        let default_config = config(scratch.path());
        let mut other = default_config.clone();
        other.dbfilename = "dump-6380.rdb".to_owned();
        other.aof.prefix = "6380.aof".to_owned();
        let mut all_locks = [FileLocks::default(), FileLocks::default(), FileLocks::default()];
        for (locks, config) in all_locks.iter_mut().zip([&default_config, &other]) {
            assert_eq!((locks.lock_rdb(config), locks.lock_aof(config)), (Ok(()), Ok(())));
        }
        assert!(all_locks[2].lock_rdb(&other).is_err() && all_locks[2].lock_aof(&other).is_err());
    }

    #[test]
    fn missing_directory_is_not_locked() {
        let mut locks = FileLocks::default();
        assert_eq!(locks.lock_rdb(&config(Path::new("/nosuchdirectory"))), Ok(()));
        assert!(locks.0.is_empty());
    }
}
