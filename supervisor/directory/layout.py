"""The files in the directory of a cluster.

``cluster.json`` is written atomically, after everything else in a new directory; a directory without it has
no cluster. The records of living processes (``node.json``, ``bus.pid``, ``supervisor.lock``) are written by
those processes themselves, so that later processes find them.
"""

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import attrs

from pycluster.node.file_names import RECORD_NAME
from pycluster.runtime import clock
from pycluster.runtime.files import take_from_others
from pycluster.runtime.member_login import secrets_of
from pycluster.runtime.own_tls_files import FOLDER_NAME
from pycluster.runtime.shared_sockets import HELD_SOCKETS
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan, from_plain, to_plain
from pycluster.supervisor.directory.records import owner, write_atomically
from pycluster.supervisor.errors import InputError, file_error

# sun_path of a Unix socket has 108 bytes, and the last one is zero.
SOCKET_PATH_BYTES_MAX = 107
BUS_PID_NAME = "bus.pid"
_LONGEST_SOCKET_NAME = "supervisor.sock"
# A first start that failed leaves these files behind; the directory still counts as free.
_OUR_LEFTOVERS = frozenset(
    {
        ".gitignore",
        BUS_PID_NAME,
        "bus.state",
        "nodes",
        "secret",
        "supervisor.lock",
        "supervisor.log",
        FOLDER_NAME,
    }
)

# Files that earlier versions made accessible for others if the directory was. Whoever can write to the lease
# could let primaries accept writes after it has ended, and whoever can read a lock file could hold the lock.
_OURS_ALONE = (
    "nodes",
    "bus.log",
    "bus.pid",
    "bus.state",
    "history.jsonl",
    "history.log",
    "lease",
    "metrics.log",
    "metrics.pid",
    "relay.log",
    "relay.pid",
    "restart.log",
    "restarts.jsonl",
    "supervisor.lock",
    "supervisor.log",
)


def _absolute(path: Path) -> Path:
    return path.absolute()


@attrs.frozen
class ClusterDirectory:
    """The paths of a cluster's files, and the access to ``cluster.json``."""

    path: Path = attrs.field(converter=_absolute)

    @property
    def config_file(self) -> Path:
        """``cluster.json``."""
        return self.path / "cluster.json"

    @property
    def lock_file(self) -> Path:
        """Locked by the living supervisor, and contains its pid."""
        return self.path / "supervisor.lock"

    @property
    def renewal_lock_file(self) -> Path:
        """Locked by `restart --rolling` while it restarts the processes here, and contains its pid."""
        return self.path / "rolling.lock"

    @property
    def change_lock_file(self) -> Path:
        """Locked by an `up` while it changes the cluster."""
        return self.path / "change.lock"

    @property
    def control_socket(self) -> Path:
        """The socket at which the supervisor answers the command line."""
        return self.path / "supervisor.sock"

    @property
    def secret_file(self) -> Path:
        """What another host needs to join; exists while the bus has a port."""
        return self.path / "secret"

    @property
    def supervisor_log(self) -> Path:
        """The supervisor's own log."""
        return self.path / "supervisor.log"

    @property
    def bus_socket(self) -> Path:
        """The socket at which the bus listens for nodes and the supervisor."""
        return self.path / "bus.sock"

    @property
    def bus_pid_file(self) -> Path:
        """The pid and start time of the bus, which has a lock on the file while it lives."""
        return self.path / BUS_PID_NAME

    @property
    def relay_pid_file(self) -> Path:
        """The pid and start time of the relay, which has a lock on the file while it lives."""
        return self.path / "relay.pid"

    @property
    def metrics_pid_file(self) -> Path:
        """The pid and start time of the process that serves `/metrics`."""
        return self.path / "metrics.pid"

    @property
    def metrics_log(self) -> Path:
        """The log of that process."""
        return self.path / "metrics.log"

    @property
    def relay_log(self) -> Path:
        """The log of the relay."""
        return self.path / "relay.log"

    @property
    def bus_log(self) -> Path:
        """The log of the bus."""
        return self.path / "bus.log"

    @property
    def certificates(self) -> Path:
        """The folder of the certificate that this host makes itself."""
        return self.path / FOLDER_NAME

    def held_sockets(self) -> Iterator[Path]:
        """The sockets at which processes hand on the sockets of plain ports."""
        return self.path.glob(HELD_SOCKETS)

    def node_directory(self, plan: NodePlan) -> Path:
        """The node's own folder."""
        return self.path / "nodes" / plan.name

    def node_file(self, plan: NodePlan) -> Path:
        """The node's id, and its present process."""
        return self.node_directory(plan) / RECORD_NAME

    def node_log(self, plan: NodePlan) -> Path:
        """The log of the node."""
        return self.node_directory(plan) / "node.log"

    def load(self) -> ClusterConfig | None:
        """Read ``cluster.json``; None if this directory has no cluster (yet).

        Raises:
            InputError: the file exists and is not ours, or of a later format.
            SupervisorError: it cannot be read.
        """
        try:
            text = self.config_file.read_text()
        except FileNotFoundError:
            return None
        except OSError as exc:
            raise file_error(f"cannot read {self.config_file}", exc) from exc
        try:
            config = from_plain(json.loads(text)).in_folder(self.path)
        except (ValueError, KeyError, TypeError) as exc:
            raise InputError(f"{self.config_file} is not a cluster file of this version ({exc})") from exc
        supervisor = owner(self.lock_file)
        return attrs.evolve(config, supervisor_pid=supervisor.pid if supervisor else None)

    def check_vacant(self) -> None:
        """Raises InputError if the directory contains anything but the remains of a failed start."""
        try:
            names = sorted(entry.name for entry in self.path.iterdir())
        except FileNotFoundError:
            return
        except OSError as exc:
            raise file_error(f"cannot use {self.path}", exc) from exc
        for name in names:
            if name not in _OUR_LEFTOVERS:
                raise InputError(f"{self.path} is not empty and holds no cluster (it has {name})")

    def make(self) -> None:
        """Make the directory if it does not exist, for this user alone: it contains the secret and the
        sockets.

        For the same reason, git ignores the directory if it is inside a repository. In a directory that
        existed, and that others may read, the files of the cluster are made unreadable for them.

        Raises:
            SupervisorError: it cannot be made.
        """
        is_new = not self.path.exists()
        try:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            if is_new:
                (self.path / ".gitignore").write_text("*\n")
            for name in _OURS_ALONE:
                take_from_others(self.path / name)
        except OSError as exc:
            raise file_error(f"cannot make {self.path}", exc) from exc

    def create(self, config: ClusterConfig) -> None:
        """Write the files of a new cluster into the directory of :meth:`make`, ``cluster.json`` as the last.

        Raises:
            InputError: the directory holds something else already.
            SupervisorError: it cannot be written.
        """
        self.check_vacant()
        self.write(config)

    def write(self, config: ClusterConfig) -> None:
        """Write ``cluster.json``, after making the folders of new nodes; the caller has the lock.

        Raises:
            SupervisorError: it cannot be written, and is unchanged.
        """
        text = json.dumps(to_plain(config), indent=2) + "\n"
        try:
            if config.nodes:
                (self.path / "nodes").mkdir(mode=0o700, exist_ok=True)
            for plan in config.nodes:
                self.node_directory(plan).mkdir(exist_ok=True)
            if config.bus_port:
                secret = secrets_of(config.bus_secret)[0]
                write_atomically(self.secret_file, f"{secret}\n", mode=0o600)
            write_atomically(self.config_file, text, mode=0o600)
        except OSError as exc:
            raise file_error(f"cannot write to {self.path}", exc) from exc

    def check_writable(self, config: ClusterConfig) -> None:
        """Raises SupervisorError if :meth:`write` would fail now, as on a full disk; changes nothing."""
        trial = self.path / f".trial-{clock.new_node_id()}"
        try:
            write_atomically(trial, " " * len(json.dumps(to_plain(config), indent=2)), mode=0o600)
            trial.unlink(missing_ok=True)
        except OSError as exc:
            raise file_error(f"cannot write to {self.path}", exc) from exc

    def remove_empty_folders(self, plans: Iterable[NodePlan]) -> None:
        """Remove the folders of nodes that never started."""
        for plan in plans:
            # A folder that existed before may have files.
            with suppress(OSError):
                self.node_directory(plan).rmdir()

    def check_socket_paths(self) -> None:
        """Raises InputError if the path is too long for the Unix sockets in it, or not valid text."""
        try:
            str(self.path).encode()
        except UnicodeEncodeError as exc:
            raise InputError(f"the path {self.path} has a name that is not UTF-8") from exc
        length = len(os.fsencode(self.path / _LONGEST_SOCKET_NAME))
        if length > SOCKET_PATH_BYTES_MAX:
            room = SOCKET_PATH_BYTES_MAX - len(_LONGEST_SOCKET_NAME) - 1
            raise InputError(f"the path {self.path} is too long for a Unix socket: at most {room} bytes")
