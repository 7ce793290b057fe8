"""The layout of a cluster directory.

In a new directory, `cluster.json` is written last and atomically; a directory without it contains no cluster.
Each running process writes its own pid record (`node.json`, `bus.pid`, `supervisor.lock`), so that later
processes can find it. `volatile_state` must reset every file that stores a process ID or a boot-clock time.

`ClusterDirectory` describes the supervisor's files. Other modules define these:

- `bus.state`, `lease`, `history.jsonl`, `restarts.jsonl`, `seed`, `probation` and `final-positions/`: see
  `shared_state`.
- `backups.json`, `directory.id`: the backup schedule with its failures, and the input of `backup_series`.
- `restart.json`: the progress of a restart that another host has requested.
- `nodes/PORT/node.conf`: the settings saved by CONFIG REWRITE.
- `nodes/PORT/moved.json`: the shards that the node has left.
- `nodes/PORT/*.obsolete-*`: the data files from before persistence was turned off.
- `proxy.sock`, `relay.sock`: the control sockets of the proxy and the relay.
- `conf-PORT.sock`: the socket at which the supervisor assigns settings to a node.
- `node-PORT.sock`, `hosts.sock`: pub/sub links to a node, and to the bus for other hosts.
"""

import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import attrs

from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.runtime import clock
from pycluster.runtime.files import TRIAL_PREFIX, make_private, replace_file
from pycluster.runtime.member_login import secrets_of
from pycluster.runtime.own_tls_files import FOLDER_NAME
from pycluster.runtime.sockets.shared_sockets import OFFER_SOCKET_GLOB
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.config_file import from_plain, to_plain
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.errors import InputError, file_error, translate_file_errors

# `sun_path` of a Unix socket holds 108 bytes, including the terminating NUL.
SOCKET_PATH_BYTES_MAX = 107
BUS_PID_NAME = "bus.pid"
VOLUME_ENTRY_NAME = "lost+found"
"""The entry that an empty volume can have."""
_LONGEST_SOCKET_NAME = "supervisor.sock"
# A failed first start leaves these files behind; the directory still counts as empty.
_FAILED_START_LEFTOVERS = frozenset(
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

# Older versions left these files accessible to other users if the directory was accessible to them. Write
# access to the lease would let a user keep primaries writable after it expires, and read access to a lock
# file would let a user hold the lock. Kubernetes gives a volume's group access to all files at each mount.
_PRIVATE_FILES = (
    "nodes",
    FOLDER_NAME,
    "backups.json",
    "bus.log",
    "bus.pid",
    "bus.state",
    "cluster.json",
    "cluster.view",
    "directory.id",
    "follower.json",
    "follower.log",
    "history.jsonl",
    "history.log",
    "last-start.json",
    "lease",
    "metrics.log",
    "metrics.pid",
    "proxy.log",
    "relay.log",
    "relay.pid",
    "restart.log",
    "restarts.jsonl",
    "secret",
    "start.json",
    "supervisor.lock",
    "supervisor.log",
    "user-history.json",
)


def _absolute_path(path: Path) -> Path:
    return path.absolute()


@attrs.frozen
class ClusterDirectory:
    """The paths of a cluster's files, and methods to read and write `cluster.json`."""

    path: Path = attrs.field(converter=_absolute_path)

    @property
    def config_file(self) -> Path:
        return self.path / "cluster.json"

    @property
    def start_file(self) -> Path:
        """The options that the host was started with, and its uncommitted changes."""
        return self.path / "start.json"

    @property
    def supervisor_lock_path(self) -> Path:
        """Locked by the running supervisor; contains its pid."""
        return self.path / "supervisor.lock"

    @property
    def rolling_restart_lock_path(self) -> Path:
        """Locked by `restart --rolling` while it restarts this host's processes; contains that
        command's pid.
        """
        return self.path / "rolling.lock"

    @property
    def change_lock_path(self) -> Path:
        """Locked by an `up` while it changes the cluster."""
        return self.path / "change.lock"

    @property
    def control_socket(self) -> Path:
        """The socket on which the supervisor accepts CLI requests."""
        return self.path / "supervisor.sock"

    @property
    def secret_file(self) -> Path:
        """The secret that another host needs to join. It exists while the bus has a port."""
        return self.path / "secret"

    @property
    def supervisor_log(self) -> Path:
        return self.path / "supervisor.log"

    @property
    def bus_socket(self) -> Path:
        """The socket on which the bus accepts connections from nodes and the supervisor."""
        return self.path / "bus.sock"

    @property
    def bus_pid_file(self) -> Path:
        """The pid and start time of the bus, which holds a lock on the file while it runs."""
        return self.path / BUS_PID_NAME

    @property
    def relay_pid_file(self) -> Path:
        """The pid and start time of the relay, which holds a lock on the file while it runs."""
        return self.path / "relay.pid"

    @property
    def metrics_pid_file(self) -> Path:
        """The pid and start time of the process that serves `/metrics`."""
        return self.path / "metrics.pid"

    @property
    def metrics_log(self) -> Path:
        return self.path / "metrics.log"

    @property
    def proxy_pid_file(self) -> Path:
        """The pid and start time of the proxy, which holds a lock on the file while it runs."""
        return self.path / "proxy.pid"

    @property
    def proxy_log(self) -> Path:
        return self.path / "proxy.log"

    @property
    def follower_settings_file(self) -> Path:
        """The settings of the supervised PostgreSQL follower, with its password."""
        return self.path / "follower.json"

    @property
    def follower_error_file(self) -> Path:
        """The configuration error with which the follower last exited, until it is following again."""
        return self.path / "follower.error"

    @property
    def follower_pid_file(self) -> Path:
        """The pid and start time of the follower, which holds a lock on the file while it runs."""
        return self.path / "follower.pid"

    @property
    def old_follower_pid_file(self) -> Path:
        """The pid record of a follower that keeps running until its replacement is ready."""
        return self.path / "old-follower.pid"

    @property
    def follower_log(self) -> Path:
        return self.path / "follower.log"

    @property
    def relay_log(self) -> Path:
        return self.path / "relay.log"

    @property
    def bus_log(self) -> Path:
        return self.path / "bus.log"

    @property
    def certificate_dir(self) -> Path:
        """The folder of this host's generated TLS certificate."""
        return self.path / FOLDER_NAME

    def fd_passing_sockets(self) -> Iterator[Path]:
        """Yield the Unix sockets over which processes pass on the listening sockets of client ports."""
        return self.path.glob(OFFER_SOCKET_GLOB)

    def node_directory(self, plan: NodePlan) -> Path:
        """Return the node's data directory."""
        return self.path / "nodes" / plan.name

    def node_record_file(self, plan: NodePlan) -> Path:
        """Return the path of the record that holds the node's id and its current process."""
        return self.node_directory(plan) / NODE_RECORD_FILE_NAME

    def node_log(self, plan: NodePlan) -> Path:
        return self.node_directory(plan) / "node.log"

    def load_config(self) -> ClusterConfig | None:
        """Read `cluster.json`. Return None if the directory contains no cluster yet.

        Raises:
            InputError: the file is not a pycluster config, or has a newer format.
            SupervisorError: the file cannot be read.
        """
        try:
            text = self.config_file.read_text()
        except FileNotFoundError:
            return None
        except OSError as exc:
            raise file_error(f"cannot read {self.config_file}", exc) from exc
        try:
            config = from_plain(json.loads(text)).with_tls_directory(self.path)
        except (ValueError, KeyError, TypeError) as exc:
            raise InputError(
                f"{self.config_file} is not a valid cluster config for this version ({exc})"
            ) from exc
        supervisor = lock_holder(self.supervisor_lock_path)
        return attrs.evolve(config, supervisor_pid=supervisor.pid if supervisor else None)

    def check_empty(self) -> None:
        """Raise `InputError` if the directory contains anything other than the leftovers of a failed
        start.
        """
        try:
            names = sorted(entry.name for entry in self.path.iterdir())
        except FileNotFoundError:
            return
        except OSError as exc:
            raise file_error(f"cannot use {self.path}", exc) from exc
        for name in names:
            if name not in (*_FAILED_START_LEFTOVERS, VOLUME_ENTRY_NAME) and not name.startswith(
                TRIAL_PREFIX
            ):
                raise InputError(
                    f"{self.path} is not empty (it contains {name}) and is not a cluster directory; "
                    "choose another with --dir"
                )

    def make_directory(self) -> None:
        """Create the directory if necessary, accessible only to this user, as it holds the secret and the
        sockets.

        For the same reason, a new directory gets a `.gitignore`. In an existing directory, other users'
        permissions are removed from the cluster's files.

        Raises:
            SupervisorError: the directory cannot be created, or a file belongs to another user.
        """
        is_new = not self.path.exists()
        with translate_file_errors(f"cannot create {self.path}"):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            if is_new:
                (self.path / ".gitignore").write_text("*\n")
        for name in _PRIVATE_FILES:
            with translate_file_errors(f"cannot revoke other users' access to {self.path / name}"):
                make_private(self.path / name)

    def create_cluster_files(self, config: ClusterConfig) -> None:
        """Write a new cluster's files into the directory created by `make_directory`, with `cluster.json`
        last.

        Raises:
            InputError: the directory contains other files.
            SupervisorError: the files cannot be written.
        """
        self.check_empty()
        self.write_config(config)

    def write_config(self, config: ClusterConfig) -> None:
        """Create the folders of new nodes, then write `cluster.json`. The caller must hold the lock.

        Raises:
            SupervisorError: the file cannot be written; it is left unchanged.
        """
        text = json.dumps(to_plain(config), indent=2) + "\n"
        with translate_file_errors(f"cannot write to {self.path}"):
            if config.nodes:
                (self.path / "nodes").mkdir(mode=0o700, exist_ok=True)
            for plan in config.nodes:
                self.node_directory(plan).mkdir(exist_ok=True)
            if config.bus_port:
                secret = secrets_of(config.bus_secret)[0]
                replace_file(self.secret_file, f"{secret}\n".encode(), mode=0o600)
            replace_file(self.config_file, text.encode(), mode=0o600)

    def check_writable(self, config: ClusterConfig) -> None:
        """Raise `SupervisorError` if `write_config` would fail, for example on a full disk. Changes
        nothing.
        """
        test_file = self.path / f"{TRIAL_PREFIX}{clock.new_node_id()}"
        with translate_file_errors(f"cannot write to {self.path}"):
            replace_file(test_file, b" " * len(json.dumps(to_plain(config), indent=2)), mode=0o600)
            test_file.unlink(missing_ok=True)

    def remove_empty_node_dirs(self, plans: Iterable[NodePlan]) -> None:
        """Remove the folders of nodes that never started."""
        for plan in plans:
            # A folder that already existed may contain files.
            with suppress(OSError):
                self.node_directory(plan).rmdir()

    def check_socket_paths(self) -> None:
        """Raise `InputError` if the path is too long for the Unix sockets inside it, or is not valid
        UTF-8.
        """
        try:
            str(self.path).encode()
        except UnicodeEncodeError as exc:
            raise InputError(f"the path {self.path} is not valid UTF-8") from exc
        length = len(os.fsencode(self.path / _LONGEST_SOCKET_NAME))
        if length > SOCKET_PATH_BYTES_MAX:
            max_path_bytes = SOCKET_PATH_BYTES_MAX - len(_LONGEST_SOCKET_NAME) - 1
            raise InputError(
                f"the path {self.path} is too long for a Unix socket; use a directory path of at most "
                f"{max_path_bytes} bytes"
            )
