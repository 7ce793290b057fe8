"""Unix sockets for local clients, one for each TCP port of a cluster.

The cluster directory is private, so the sockets live in a separate directory that other users can access. The
socket directory's name is a hash of the cluster directory, so the name is stable and fits the length limit of
socket paths.
"""

import errno
import os
import socket
import stat
import struct
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
lazy import grp
lazy import hashlib

from pycluster.runtime.sockets.listeners import BACKLOG

SOCKET_BASE_DIRECTORY = Path("/tmp")
DIRECTORY_HASH_DIGITS = 10
INVALID_GID = (1 << 32) - 1
"""Valid group IDs are below this value."""
DIRECTORY_MODE = 0o755
SOCKET_MODE = 0o777
"""By default any local user may connect, as with a TCP port. ``unixsocketperm`` overrides this."""

_UCRED_STRUCT = struct.Struct("3i")


def socket_directory(directory: Path) -> Path:
    """Return the socket directory of the cluster in `directory`."""
    digest = hashlib.sha256(os.fsencode(os.path.realpath(directory))).hexdigest()
    return SOCKET_BASE_DIRECTORY / f"pycluster-{digest[:DIRECTORY_HASH_DIGITS]}"


def socket_path(directory: Path, port: int) -> Path:
    """Return the Unix socket path for a port of the cluster in `directory`."""
    return socket_directory(directory) / f"{port}.sock"


def port_of(listener: socket.socket) -> int:
    """Return the port that a listening socket serves. For a Unix socket, it is taken from the file name."""
    address = listener.getsockname()
    return int(Path(address).stem if listener.family == socket.AF_UNIX else address[1])


def listening_pid(link: socket.socket) -> int:
    """Return the pid of the process that called `listen` on the Unix socket that `link` is connected to."""
    found = link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED_STRUCT.size)
    pid, _user, _group = _UCRED_STRUCT.unpack(found)
    return int(pid)


def listeners_match_pids(directory: Path, pids: Mapping[int, int | None]) -> bool:
    """Return whether at least one socket is listening and every listener is the expected process.

    Args:
        directory: The cluster directory. If an earlier cluster at the same path is still running, it shares
            the socket directory.
        pids: Each node's pid by port, or None if the node has no process.
    """
    are_own: list[bool] = []
    for port, pid in pids.items():
        with socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            if probe.connect_ex(os.fspath(socket_path(directory, port))) == 0:
                are_own.append(listening_pid(probe) == pid)
    return bool(are_own) and all(are_own)


def ensure_socket_directory(folder: Path) -> None:
    """Create the socket directory if it does not exist.

    Raises OSError if that fails, or if another user owns the path and could therefore replace the sockets.
    """
    with suppress(FileExistsError):
        folder.mkdir()
    found = folder.lstat()
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid():
        raise PermissionError(errno.EPERM, "the socket directory's path is already taken by another user")
    # Set the mode explicitly: the umask or another program may have changed it.
    if stat.S_IMODE(found.st_mode) != DIRECTORY_MODE:
        folder.chmod(DIRECTORY_MODE)


def listen_unix(directory: Path, port: int, *, mode: int, group: str) -> socket.socket:
    """Listen on the Unix socket for a port, replacing a stale socket file.

    Args:
        directory: The cluster directory.
        port: The TCP port that the socket corresponds to.
        mode: The socket's permissions. 0 allows all local users.
        group: The socket's group, by name or ID. Empty uses the process's group.

    Raises OSError.
    """
    path = socket_path(directory, port)
    ensure_socket_directory(path.parent)
    if _is_stale(path):
        path.unlink()
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.setblocking(False)
        listener.bind(os.fspath(path))
        # No race: clients cannot connect until `listen` is called.
        if group:
            os.chown(path, -1, group_id(group))
        path.chmod(mode or SOCKET_MODE)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def set_socket_permissions(path: Path, *, mode: int, group: str) -> None:
    """Change the mode and group of a listening socket (see :func:`listen_unix`). Raises OSError."""
    ensure_socket_directory(path.parent)
    try:
        os.chown(path, -1, group_id(group) if group else os.getegid())
    finally:
        # Apply the mode even if changing the group failed, so that other users are still denied access.
        path.chmod(mode or SOCKET_MODE)


def check_group(name: str) -> None:
    """Raise OSError if this process cannot assign its sockets to the group `name`."""
    number = group_id(name)
    if number >= INVALID_GID:
        raise OSError(errno.EINVAL, f"group {name} does not exist")
    if os.geteuid() and number not in (os.getegid(), *os.getgroups()):
        raise OSError(errno.EPERM, f"the current user is not a member of group {name}")


def group_id(name: str) -> int:
    """Resolve a group name or number to its ID. Raises OSError if the name is unknown."""
    if name.isdecimal():
        return int(name)

    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        raise OSError(errno.EINVAL, f"group {name} does not exist") from None


def remove_stale_sockets(directory: Path, ports: Iterable[int] | None = None) -> None:
    """Remove stale sockets left by killed processes: either the sockets of `ports`, or all sockets and their
    directory.

    Sockets that have a listener are kept. Errors are ignored, because leftover files are harmless.
    """
    folder = socket_directory(directory)
    paths = folder.glob("*.sock") if ports is None else (socket_path(directory, port) for port in ports)
    with suppress(OSError):
        for path in tuple(paths):
            if _is_stale(path):
                path.unlink(missing_ok=True)
        if ports is None:
            folder.rmdir()


def _is_stale(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(os.fspath(path)) == errno.ECONNREFUSED
