//! Manages the AOF directory: the manifest and the files that it lists. Every update is crash-safe: a crash
//! at any point leaves a loadable set of files.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::manifest::{BaseFormat, Manifest, ManifestError};
use crate::persistence::disk::sync_directory;

/// The configured location and file names of the AOF.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AofPaths {
    /// The node's data directory.
    pub dir: PathBuf,
    /// The AOF subdirectory of `dir` (`appenddirname`).
    pub folder: String,
    /// The prefix of all AOF file names (`appendfilename`).
    pub prefix: String,
    /// The RDB file that is loaded if there is no AOF (`dbfilename`).
    pub dump: String,
}

impl AofPaths {
    fn directory_path(&self) -> PathBuf {
        self.dir.join(&self.folder)
    }

    fn manifest_path(&self) -> PathBuf {
        self.directory_path().join(format!("{}.manifest", self.prefix))
    }
}

/// An error from opening the AOF directory.
#[derive(Debug)]
pub enum DirectoryError {
    Io {
        path: PathBuf,
        error: io::Error,
    },
    Manifest {
        path: PathBuf,
        error: ManifestError,
    },
    /// A file listed in the manifest does not exist.
    Missing {
        path: PathBuf,
    },
}

impl fmt::Display for DirectoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { path, error } => write!(f, "{}: {error}", path.display()),
            Self::Manifest { path, error } => write!(f, "{}: {error}", path.display()),
            Self::Missing { path } => write!(
                f,
                "{}: the file is listed in the AOF manifest but does not exist; the AOF cannot be \
                     loaded without it",
                path.display()
            ),
        }
    }
}

impl std::error::Error for DirectoryError {}

/// The AOF directory, with an in-memory copy of the manifest on disk.
#[derive(Debug)]
pub struct Directory {
    paths: AofPaths,
    manifest: Manifest,
    /// The manifest has been replaced, but a power failure could still undo that.
    is_manifest_unsynced: bool,
}

/// Where [`Directory::open`] found the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataOrigin {
    /// An existing manifest.
    Manifest,
    /// A single-file AOF from before Redis 7, which was adopted as the base.
    LegacyAof,
    /// An RDB file, which was adopted as the base so that enabling the AOF does not lose existing data.
    Dump,
    /// No files existed.
    New,
}

impl Directory {
    /// Reads the manifest. If there is none, adopts a legacy single-file AOF, or else the RDB file, as the
    /// base. If neither exists, returns an empty directory without writing anything.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read or lists a missing file.
    pub fn open(paths: AofPaths) -> Result<(Self, DataOrigin), DirectoryError> {
        let path = paths.manifest_path();
        match fs::read(&path) {
            Ok(text) => {
                let manifest =
                    Manifest::parse(&text).map_err(|error| DirectoryError::Manifest { path, error })?;
                let directory = Self::new(paths, manifest);
                directory.check_files()?;
                Ok((directory, DataOrigin::Manifest))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::adopt_existing_files(paths),
            Err(error) => Err(DirectoryError::Io { path, error }),
        }
    }

    /// Opens the directory in order to replace its contents. The existing manifest, if readable, determines
    /// which files are deleted afterwards.
    pub fn open_unchecked(paths: AofPaths) -> Self {
        let text = fs::read(paths.manifest_path()).unwrap_or_default();
        Self::new(paths, Manifest::parse(&text).unwrap_or_default())
    }

    fn new(paths: AofPaths, manifest: Manifest) -> Self {
        Self { paths, manifest, is_manifest_unsynced: false }
    }

    /// Adopts a legacy AOF or the RDB file as the base when there is no manifest.
    fn adopt_existing_files(paths: AofPaths) -> Result<(Self, DataOrigin), DirectoryError> {
        let legacy_aof = paths.dir.join(&paths.prefix);
        let dump = paths.dir.join(&paths.dump);
        let mut directory = Self::new(paths, Manifest::default());
        let origin = if legacy_aof.is_file() {
            directory
                .adopt_legacy_aof(&legacy_aof)
                .map_err(|error| DirectoryError::Io { path: legacy_aof, error })?;
            DataOrigin::LegacyAof
        } else if dump.is_file() {
            directory.adopt_rdb_file(&dump).map_err(|error| DirectoryError::Io { path: dump, error })?;
            DataOrigin::Dump
        } else {
            DataOrigin::New
        };
        Ok((directory, origin))
    }

    /// Moves a legacy AOF into the directory. As in Redis, the manifest is written before the old file is
    /// removed, so a crash between the two steps loses nothing.
    fn adopt_legacy_aof(&mut self, legacy_aof: &Path) -> io::Result<()> {
        self.create_directory()?;
        let prefix = self.paths.prefix.clone();
        let target = self.path_of(&prefix);
        // Link first, so that the file always exists under at least one path. A manifest that lists a missing
        // file would prevent startup.
        match fs::hard_link(legacy_aof, &target) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                fs::rename(legacy_aof, &target)?;
            }
            _ => {}
        }
        self.persist_manifest(Manifest::with_base(&prefix))?;
        match fs::remove_file(legacy_aof) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => sync_directory(&self.paths.dir),
        }
    }

    /// Makes an RDB file the base, replacing all existing AOF files. The RDB file also stays at its own path.
    /// A hard link is safe because RDB files are replaced, never modified in place.
    ///
    /// # Errors
    /// Returns any I/O error, leaving the manifest unchanged.
    pub fn adopt_rdb_file(&mut self, dump: &Path) -> io::Result<()> {
        self.create_directory()?;
        let name = self.manifest.next_base_name(&self.paths.prefix, BaseFormat::Rdb);
        let target = self.path_of(&name);
        match fs::remove_file(&target) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if fs::hard_link(dump, &target).is_err() {
            fs::copy(dump, &target)?;
            File::open(&target)?.sync_all()?;
        }
        let mut manifest = self.manifest.clone();
        manifest.replace_base(&name);
        self.persist_manifest(manifest)
    }

    fn check_files(&self) -> Result<(), DirectoryError> {
        let missing =
            self.manifest.files_to_replay().map(|file| self.path_of(&file.name)).find(|path| !path.is_file());
        missing.map_or(Ok(()), |path| Err(DirectoryError::Missing { path }))
    }

    /// Returns true if the manifest file exists.
    pub(crate) fn has_manifest(&self) -> bool {
        self.paths.manifest_path().is_file()
    }

    /// Returns the paths of the files to replay, in order. New commands are appended to the last one.
    pub fn replay_paths(&self) -> Vec<PathBuf> {
        self.manifest.files_to_replay().map(|file| self.path_of(&file.name)).collect()
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns the node's data directory, which contains the AOF directory.
    pub(super) fn data_directory(&self) -> &Path {
        &self.paths.dir
    }

    /// Returns the path of the file `name` in the AOF directory.
    pub(crate) fn path_of(&self, name: &str) -> PathBuf {
        self.paths.directory_path().join(name)
    }

    /// Returns the temporary path that a new base is written to until it is complete.
    pub(crate) fn temporary_base_path(&self) -> PathBuf {
        self.path_of(&format!("temp-{}.base", self.paths.prefix))
    }

    /// Returns the temporary path that commands are appended to until the new base is complete.
    pub(crate) fn temporary_incremental_path(&self) -> PathBuf {
        self.path_of(&format!("temp-{}.incr", self.paths.prefix))
    }

    /// Creates the AOF directory if it does not exist.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(crate) fn create_directory(&self) -> io::Result<()> {
        match fs::create_dir(self.paths.directory_path()) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => sync_directory(&self.paths.dir),
        }
    }

    /// Creates a new incremental file and adds it to the manifest.
    ///
    /// # Errors
    /// Returns any I/O error, leaving the manifest unchanged.
    pub(crate) fn create_incremental(&mut self) -> io::Result<File> {
        let mut manifest = self.manifest.clone();
        if manifest.files_to_replay().next().is_none() {
            manifest.mark_no_foreign_writes();
        }
        let name = manifest.add_incremental(&self.paths.prefix);
        let file = create_file(&self.path_of(&name))?;
        self.persist_manifest(manifest)?;
        Ok(file)
    }

    /// Opens the last incremental file for appending, if there is one.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(crate) fn open_incremental(&self) -> io::Result<Option<File>> {
        let Some(last) = self.manifest.incremental.last() else { return Ok(None) };
        OpenOptions::new().read(true).write(true).open(self.path_of(&last.name)).map(Some)
    }

    /// Replaces all listed files with [`Directory::temporary_base_path`] and, with `has_incremental`,
    /// [`Directory::temporary_incremental_path`]. Returns the size of the base in bytes.
    /// [`Directory::sync_manifest`] must follow.
    ///
    /// # Errors
    /// Returns any I/O error, leaving the manifest unchanged.
    pub(crate) fn install_base(&mut self, format: BaseFormat, has_incremental: bool) -> io::Result<u64> {
        let mut manifest = self.manifest.clone();
        let name = manifest.next_base_name(&self.paths.prefix, format);
        let path = self.path_of(&name);
        let base_bytes = fs::metadata(self.temporary_base_path())?.len();
        manifest.replace_base(&name);
        // Anything that other servers appended is now part of the base.
        manifest.mark_no_foreign_writes();
        let incremental =
            has_incremental.then(|| self.path_of(&manifest.add_incremental(&self.paths.prefix)));
        let result = fs::rename(self.temporary_base_path(), &path)
            .and_then(|()| {
                incremental.iter().try_for_each(|to| fs::rename(self.temporary_incremental_path(), to))
            })
            .and_then(|()| self.replace_manifest(manifest));
        if result.is_err() {
            // The unlisted files would occupy a full disk. If one remains, the next rewrite overwrites it.
            incremental.iter().chain([&path]).for_each(|path| drop(fs::remove_file(path)));
        }
        result.map(|()| base_bytes)
    }

    /// Records in the manifest that no other server has appended to the files since the latest position
    /// marker.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(crate) fn mark_no_foreign_writes(&mut self) -> io::Result<()> {
        if self.manifest.has_no_foreign_writes() {
            return Ok(());
        }
        let mut manifest = self.manifest.clone();
        manifest.mark_no_foreign_writes();
        self.persist_manifest(manifest)
    }

    /// Deletes obsolete (history) files. A failed deletion is retried at the next startup.
    pub(crate) fn delete_history_files(&mut self) {
        if self.manifest.history.is_empty() {
            return;
        }
        let mut manifest = self.manifest.clone();
        let in_use: Vec<String> = manifest.files_to_replay().map(|file| file.name.clone()).collect();
        manifest.history.retain(|file| {
            !in_use.contains(&file.name)
                && matches!(fs::remove_file(self.path_of(&file.name)), Err(error) if error.kind() != io::ErrorKind::NotFound)
        });
        // A failure is harmless: the manifest merely keeps listing history files that no longer exist.
        let _ = self.persist_manifest(manifest);
    }

    /// Deletes the files of an unfinished rewrite.
    pub(crate) fn delete_temporary_files(&self) {
        for path in [self.temporary_base_path(), self.temporary_incremental_path()] {
            // A failure is harmless, because the next rewrite overwrites the file.
            let _ = fs::remove_file(path);
        }
    }

    /// Makes the latest replacement of the manifest durable.
    ///
    /// # Errors
    /// Returns any I/O error. The next call tries again.
    pub(crate) fn sync_manifest(&mut self) -> io::Result<()> {
        if self.is_manifest_unsynced {
            sync_directory(&self.paths.directory_path())?;
            self.is_manifest_unsynced = false;
        }
        Ok(())
    }

    fn persist_manifest(&mut self, manifest: Manifest) -> io::Result<()> {
        self.replace_manifest(manifest)?;
        self.sync_manifest()
    }

    /// Atomically replaces the manifest on disk.
    fn replace_manifest(&mut self, manifest: Manifest) -> io::Result<()> {
        let path = self.paths.manifest_path();
        let temporary = self.path_of(&format!("temp-{}.manifest", self.paths.prefix));
        let mut file = create_file(&temporary)?;
        file.write_all(manifest.to_text(&self.paths.prefix).as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        (self.manifest, self.is_manifest_unsynced) = (manifest, true);
        Ok(())
    }
}

/// Creates or truncates a file and opens it for reading and writing.
pub(super) fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(true).read(true).write(true).open(path)
}
