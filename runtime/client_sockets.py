"""The Unix sockets at which clients on this host reach a cluster, one beside each of its ports.

They are in a folder of their own that other users can enter, as the cluster's directory is closed to them.
Its name follows from the directory, so it stays the same, and is short enough for a socket's path.
"""

import errno
import hashlib
import os
import socket
import stat
import struct
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from pycluster.runtime.listeners import BACKLOG

PARENT = Path("/tmp")
NAME_DIGITS = 10
GROUP_NONE = (1 << 32) - 1
"""The numbers of groups are below this one."""
FOLDER_MODE = 0o755
SOCKET_MODE = 0o777
"""Whoever is on this host may connect, as at a port; ``unixsocketperm`` says otherwise."""

_CREDENTIALS = struct.Struct("3i")


def socket_folder(directory: Path) -> Path:
    """The folder for the sockets of the cluster in this directory."""
    digest = hashlib.sha256(os.fsencode(os.path.realpath(directory))).hexdigest()
    return PARENT / f"pycluster-{digest[:NAME_DIGITS]}"


def socket_path(directory: Path, port: int) -> Path:
    """The socket beside a port of the cluster in this directory."""
    return socket_folder(directory) / f"{port}.sock"


def port_of(listener: socket.socket) -> int:
    """The port that a listening socket serves; that of a Unix socket is in its name."""
    address = listener.getsockname()
    return int(Path(address).stem if listener.family == socket.AF_UNIX else address[1])


def listening_pid(link: socket.socket) -> int:
    """The process that began to listen at the Unix socket to which this one is connected."""
    found = link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, _user, _group = _CREDENTIALS.unpack(found)
    return int(pid)


def are_own_sockets(directory: Path, pids: Mapping[int, int | None]) -> bool:
    """Whether some of these processes listen beside their ports, and no other one beside any of the ports.

    Args:
        directory: The cluster's. One that was there before, and still runs, has the same folder.
        pids: The process of each node by its port; None: it has none.
    """
    are_own: list[bool] = []
    for port, pid in pids.items():
        with socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            if probe.connect_ex(os.fspath(socket_path(directory, port))) == 0:
                are_own.append(listening_pid(probe) == pid)
    return bool(are_own) and all(are_own)


def make_folder(folder: Path) -> None:
    """Make the folder if it is not there.

    Raises OSError: that is not possible, or another user has taken its name, and could replace what is in it.
    """
    with suppress(FileExistsError):
        folder.mkdir()
    found = folder.lstat()
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid():
        raise PermissionError(errno.EPERM, "another user has taken the folder's name")
    # Whatever the umask and others have made of it.
    if stat.S_IMODE(found.st_mode) != FOLDER_MODE:
        folder.chmod(FOLDER_MODE)


def listen_beside(directory: Path, port: int, *, mode: int, group: str) -> socket.socket:
    """Listen on the socket beside a port, and replace one at which nobody listens any more.

    Args:
        directory: The cluster's.
        port: The port.
        mode: Who may connect; 0: everybody on this host.
        group: To whom it is to belong, by name or number; empty: as the process has it.

    Raises OSError.
    """
    path = socket_path(directory, port)
    make_folder(path.parent)
    if _is_dead(path):
        path.unlink()
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.setblocking(False)
        listener.bind(os.fspath(path))
        # Nobody can connect before somebody listens.
        if group:
            os.chown(path, -1, group_number(group))
        path.chmod(mode or SOCKET_MODE)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def change_access(path: Path, *, mode: int, group: str) -> None:
    """Give a socket that listens the mode and group of :func:`listen_beside`; raises OSError."""
    make_folder(path.parent)
    try:
        os.chown(path, -1, group_number(group) if group else os.getegid())
    finally:
        # Others are shut out even if the group cannot be let in.
        path.chmod(mode or SOCKET_MODE)


def check_group(name: str) -> None:
    """Raises OSError if this process cannot give its sockets to this group."""
    number = group_number(name)
    if number >= GROUP_NONE:
        raise OSError(errno.EINVAL, f"there is no group {name}")
    if os.geteuid() and number not in (os.getegid(), *os.getgroups()):
        raise OSError(errno.EPERM, f"this user is no member of the group {name}")


def group_number(name: str) -> int:
    """The number of a group; raises OSError if there is none of this name."""
    if name.isdecimal():
        return int(name)

    import grp

    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        raise OSError(errno.EINVAL, f"there is no group {name}") from None


def remove_dead(directory: Path, ports: Iterable[int] | None = None) -> None:
    """Remove what processes that were killed have left: the sockets of some ports, or all with their folder.

    A socket at which somebody listens stays. So does what cannot be removed: it is in nobody's way.
    """
    folder = socket_folder(directory)
    paths = folder.glob("*.sock") if ports is None else (socket_path(directory, port) for port in ports)
    with suppress(OSError):
        for path in tuple(paths):
            if _is_dead(path):
                path.unlink(missing_ok=True)
        if ports is None:
            folder.rmdir()


def _is_dead(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(os.fspath(path)) == errno.ECONNREFUSED
