//! Manages the file of a listening Unix socket.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::Gid;
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

/// The permissions of the socket file. `None` keeps the default from the process's umask or group.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketPermissions {
    pub mode: Option<u32>,
    pub group: Option<u32>,
}

/// The file of a Unix socket. It is removed on drop, unless another file has replaced it.
#[derive(Debug)]
pub(super) struct SocketFile {
    path: PathBuf,
    /// Device and inode.
    identity: (u64, u64),
}

impl SocketFile {
    /// Binds a socket to `path` without listening yet. A stale socket file left by a dead server is replaced.
    pub(super) fn bind(path: &Path, access: SocketPermissions) -> io::Result<(OwnedFd, Self)> {
        remove_stale(path)?;
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        net::bind(&socket, &SocketAddrUnix::new(path)?)?;
        let metadata = fs::symlink_metadata(path)?;
        let file = Self { path: path.to_owned(), identity: (metadata.dev(), metadata.ino()) };
        // No client can connect before `listen`, so the initial permissions leave no race window.
        if let Some(group) = access.group {
            rustix::fs::chown(path, None, Some(Gid::from_raw(group)))?;
        }
        if let Some(mode) = access.mode {
            fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        }
        Ok((socket, file))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let found = fs::symlink_metadata(&self.path);
        if found.is_ok_and(|found| (found.dev(), found.ino()) == self.identity) {
            // If the removal fails, the next server replaces the stale file.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Removes the file if it is a socket without a listener. Any other file is kept, so that binding fails.
fn remove_stale(path: &Path) -> io::Result<()> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A temporary directory that is removed on drop.
    struct TempDir(PathBuf);

    impl TempDir {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("socket-file-{}-{name}", std::process::id()));
            fs::create_dir_all(&path).unwrap();
            Self(path)
        }
    }

    impl Drop for TempDir {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }

    #[test]
    fn stale_socket_file_is_replaced_but_a_live_one_is_not() {
        let folder = TempDir::new("stale");
        let path = folder.0.join("a.sock");
        let (dead, file) = SocketFile::bind(&path, SocketPermissions::default()).unwrap();
        std::mem::forget(file);
        drop(dead);
        let access = SocketPermissions { mode: Some(0o700), group: None };
        let (live, file) = SocketFile::bind(&path, access).unwrap();
        net::listen(&live, 1).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        let error = SocketFile::bind(&path, SocketPermissions::default()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(file);
        assert!(!path.exists());
    }

    #[test]
    fn cleanup_never_removes_a_regular_file_or_a_replaced_socket() {
        let folder = TempDir::new("others");
        let path = folder.0.join("b.sock");
        fs::write(&path, "precious").unwrap();
        assert!(SocketFile::bind(&path, SocketPermissions::default()).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"precious");
        fs::remove_file(&path).unwrap();
        let (_socket, file) = SocketFile::bind(&path, SocketPermissions::default()).unwrap();
        fs::rename(&path, folder.0.join("moved")).unwrap();
        fs::write(&path, "another").unwrap();
        drop(file);
        assert!(path.exists());
    }
}
