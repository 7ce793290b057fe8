"""The Rust engine of one node: sockets, protocol, keyspace, commands and eviction.

An :class:`Engine` belongs to a single thread. It owns an epoll instance with the listening and client
sockets. Wait until :meth:`Engine.fileno` is readable, then call :meth:`Engine.turn`.
"""

from collections.abc import Mapping, Sequence, Set
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypedDict, final

class EngineError(Exception):
    """An engine operation failed, for example because of a socket error, an invalid setting or an unknown
    request id.
    """

class DirectoryLockedError(EngineError):
    """The data directory is locked by another node."""

@final
class Reply:
    """A RESP value with no natural Python type. See ``ReplyValue`` for how other values are converted."""

    @staticmethod
    def simple(text: str) -> Reply:
        """A simple string, such as ``OK``."""

    @staticmethod
    def error(text: str) -> Reply:
        """An error that starts with its code, such as ``ERR no such node``. Line breaks become spaces."""

    @staticmethod
    def verbatim(text: str) -> Reply:
        """A verbatim string in RESP3, or a bulk string in RESP2."""

    @staticmethod
    def null_array() -> Reply:
        """The null array in RESP2, null in RESP3."""

@final
class TlsLink:
    """The TLS state of an outgoing connection to another server. It does no socket I/O.

    The object is unusable after it has been passed to :meth:`Engine.attach_tls`.
    """

    def encrypt(self, data: bytes) -> bytes:
        """Encrypt `data` and return the records to send. Raises `EngineError`.

        The first call returns the start of the handshake, even if `data` is empty. Up to 64 KiB are buffered
        until the server first responds.
        """

    def decrypt(self, records: bytes) -> tuple[bytes, bytes]:
        """Decrypt `records`. Return the plaintext and any records to send back. Raises `EngineError`."""

    @property
    def problem(self) -> str | None:
        """The error that ended the connection, such as invalid records or an untrusted peer, or None."""

# Values accepted by `Engine.reply`. str and bytes: bulk string; dict: map (flat array in RESP2); None: null;
# bool, int and float: their RESP3 types, or Redis's RESP2 equivalents; list and tuple: array; set and
# frozenset: set.
type ReplyValue = (
    Reply
    | str
    | bytes
    | int
    | float
    | bool
    | Sequence["ReplyValue"]
    | Mapping[str, "ReplyValue"]
    | Set["ReplyValue"]
    | None
)

type ReplicationPosition = tuple[int, str, int, str]
"""A replication position: shard version, replication id, offset and shard id. The shard id is empty if it is
unknown or the data is not from a cluster.
"""

type PauseReason = Literal["handover", "shutdown"]

class LoadingProgress(TypedDict):
    """The progress of loading a file. ``ignored`` counts invalid function libraries."""

    total_bytes: int
    loaded_bytes: int
    keys_loaded: int
    keys_expired: int
    ignored: int

class ExportState(TypedDict):
    """The progress of :meth:`Engine.export_slots`."""

    keys_total: int
    """The number of keys when the export started."""
    keys_sent: int
    bytes_behind: int
    """Bytes of keys and changes that have been written but not yet executed by the target."""
    is_level: bool
    """True once the slots are paused, the target has executed everything, and enough of its replicas have
    acknowledged it.
    """
    problem: str | None
    """The error that stopped the export, or None."""

class RdbReport(TypedDict):
    """The result of :func:`check_rdb`."""

    version: int
    """The RDB version, or 0 if there is no header."""
    valkey: bool
    """Whether the version number is specific to Valkey."""
    aux: list[tuple[bytes, bytes]]
    """The file's AUX metadata fields."""
    databases: dict[int, tuple[int, int]]
    """For each database, the number of keys and the number of keys with an expiry."""
    types: dict[str, int]
    """The number of keys of each type."""
    expired: int
    """The number of keys that have already expired."""
    empty: int
    functions: int
    module_data: int
    total_bytes: int
    good_bytes: int
    has_checksum: bool
    damage: tuple[int, str] | None
    """The offset and description of the first corruption."""

class AofFileReport(TypedDict):
    """The result of :func:`check_aof` for one file."""

    path: Path
    total_bytes: int
    good_bytes: int
    """The offset after the last complete command, or at the start of an unterminated transaction."""
    commands: int
    highest_database: int
    """The highest database number that must exist for the file to load."""
    seconds: tuple[int, int] | None
    """The first and last timestamps recorded in the file, in Unix seconds."""
    place: ReplicationPosition | None
    """The replication position at ``good_bytes``, if known."""
    damage: str | None
    has_invalid_command: bool
    """Whether the damage is in the commands, and is more than an incomplete last command."""
    is_fixed: bool
    """Whether the file was truncated at ``good_bytes``."""

class AofFootprint(TypedDict):
    """The result of :meth:`Engine.aof_footprint`."""

    base_bytes: int
    log_bytes: int
    """The size of the incremental files."""
    snapshot_bytes: int
    """The estimated size of a new base."""
    free_bytes: int | None
    """The disk space that is available to a rewrite, if it has been measured."""
    replay_ms: int
    """The estimated time to replay the incremental files."""

class StoredAof(TypedDict):
    """An existing append-only file on disk."""

    files: list[Path]
    """The files listed in the manifest. Empty if the manifest is invalid."""
    place: ReplicationPosition | None
    """The replication position of the data, if known."""

@final
class ControlRequest:
    """A command handled in Python. Later commands on the same connection wait for :meth:`Engine.reply`."""

    @property
    def id(self) -> int:
        """The request id to pass to :meth:`Engine.reply`. Ids are never reused."""

    @property
    def argv(self) -> list[bytes]:
        """The command name and arguments, with the name and any subcommand in upper case."""

    @property
    def client_id(self) -> int:
        """The CLIENT ID of the connection that sent the command."""

    @property
    def resp_version(self) -> int:
        """The connection's RESP version: 2 or 3."""

    @property
    def is_from_script(self) -> bool:
        """Whether a script issued the command. If so, all clients are blocked until the reply."""

    @property
    def local_address(self) -> str:
        """The local IP address that the client connected to, which CLUSTER SLOTS may need to report."""

# Cannot be subclassed at run time. It is not marked final, so that fake engines type-check against it.
class Engine:
    """The data path of one node.

    Args:
        config: Settings by their Redis names (``maxmemory``, ``maxclients``, ...), as strings.
        cluster: True for cluster mode: slots are checked against the topology, and ``cluster-databases``
            sets the number of databases. False for a standalone server.
        member: Whether a cluster map controls the node even though ``cluster`` is False, as behind a plain
            port.
        node_id: Forty hexadecimal digits.
        run_id: Forty hexadecimal digits, new for every start of the process.

    Raises:
        EngineError: a setting is unknown or out of range.
    """

    def __init__(
        self,
        *,
        config: Mapping[str, str] = ...,
        cluster: bool = False,
        member: bool = False,
        node_id: str = ...,
        run_id: str = ...,
    ) -> None: ...
    def listen(self, host: str, port: int) -> int:
        """Listen on ``host`` (a name or address) and return the port. Port 0 picks a free one. Raises
        `OSError`.

        The first call loads the configured certificates, and raises `EngineError` if one is missing or
        invalid.
        """

    def listen_tls(self, host: str, port: int) -> int:
        """Like :meth:`listen`, but accept only TLS clients."""

    def connect_tls(self, host: str) -> TlsLink:
        """Start a client TLS session for the server with this name or address. Raises `EngineError`.

        Certificates must be configured. They are also used to verify the server's certificate.
        """

    def attach_tls(self, fd: int, tls: TlsLink) -> None:
        """Attach a TLS session to a connection that is then passed to :meth:`attach_primary_link` or
        :meth:`export_slots`.

        Raises `EngineError` if the session has already been attached.
        """

    def hold_plain_port(self, fd: int) -> None:
        """Keep a duplicate of the plain port's listening socket, without accepting connections yet."""

    def hold_memcached_port(self, fd: int, database: int = 0) -> None:
        """Like :meth:`hold_plain_port`, for a socket that serves this database over the memcached protocol.

        The socket is opened, drained and closed together with the plain port. Raises `EngineError` if the
        database does not exist.
        """

    def open_plain_port(self) -> None:
        """Start accepting clients on the plain port. Raises `OSError`."""

    def drain_plain_port(self) -> None:
        """Drain the plain port: stop accepting, and close each of its connections after the next reply.

        Commands blocked on keys or replicas return as if they had timed out.
        """

    def close_idle_plain_clients(self) -> None:
        """Close each remaining plain-port connection once all requests received so far are answered."""

    def close_plain_port(self) -> None:
        """Stop accepting on the plain port and close its remaining connections."""

    @property
    def plain_clients_count(self) -> int:
        """The number of clients connected through the plain port."""

    def listen_unix(
        self, path: PathLike[str] | str, *, mode: int | None = None, group: int | None = None
    ) -> None:
        """Also listen on a Unix socket, which is removed when the engine stops listening.

        A stale socket file is replaced. Raises `OSError` if another server is listening on it, or if the path
        exists and is not a socket.
        """

    def fileno(self) -> int:
        """Return the epoll descriptor. It is readable when :meth:`turn` has work, including the engine's
        timer.
        """

    def heartbeat_page(self) -> int:
        """Return the descriptor of the heartbeat page, from which other processes read this node's progress.

        The engine keeps ownership of the descriptor. Raises `EngineError`.

        The page starts with five native-endian 64-bit integers, which `shared_state/heartbeat_page.py`
        reads. The names of all commands follow from byte 64, one per line.
        """

    def set_lease_file(self, fd: int | None) -> None:
        """Accept writes only until the lease expiry that the bus writes to this file. None removes the limit.

        The caller closes ``fd``. Raises `EngineError` or `OSError`, in which case nothing changes.
        """

    def turn(self, *, budget_us: int) -> list[ControlRequest]:
        """Serve ready sockets for about ``budget_us`` microseconds, with the GIL released.

        Returns early when woken by anything other than traffic (such as the timer), when a command needs
        Python, or when a descriptor passed to :meth:`watch` is readable. A long budget therefore does not
        delay Python. With a watched descriptor and a budget of at least 100 ms, a timer does not end the
        call, so an idle node stays in the engine. Raises `EngineError` or `OSError`.
        """

    def load_rdb(self, path: PathLike[str] | str) -> None:
        """Start loading an RDB file. :meth:`turn` continues the load, and clients get LOADING errors
        meanwhile.

        Raises `EngineError` if the file cannot be opened. If it turns out to be corrupt, :meth:`turn` raises
        `EngineError` and none of its data becomes visible.
        """

    def lock_directory(self, *, names: tuple[str, str] | None = None) -> None:
        """Lock the working directory for this node, if persistence is enabled.

        The lock is released when the engine closes or the process exits for any reason. A node that enables
        persistence later takes the lock at that time. ``names`` first replaces the protected settings
        ``dbfilename`` and ``appendfilename``.

        Raises `DirectoryLockedError` if another node holds the lock.
        """

    def stored_aof(self) -> StoredAof | None:
        """Inspect the append-only file without loading it. Return None if nothing was ever stored in one.

        Raises `OSError`.
        """

    def load_aof(self, *, dump: PathLike[str] | str | None = None) -> None:
        """Like :meth:`load_rdb`, for the append-only file. Appending continues if ``appendonly`` is enabled.

        If ``dump`` is given, that RDB file first replaces the entire existing AOF. The RDB file itself is
        left in place.

        Raises `EngineError` if the manifest is corrupt or lists a missing file.
        """

    def assume_outdated_snapshot(self) -> None:
        """Treat the snapshot of the startup load as possibly older than writes that clients have seen.

        If that data becomes a primary's, the engine marks the entries of its write-behind journals.
        """

    def assume_compressed_files(self) -> None:
        """Treat the files of the startup load as written with `value-compression`, although they do not
        record it.
        """

    @property
    def is_loading(self) -> bool:
        """Whether the data files are being loaded. That excludes the snapshot of a full sync."""

    def loading_progress(self) -> LoadingProgress:
        """Return the progress of the current or most recent load."""

    def watch(self, fd: int) -> None:
        """Make :meth:`turn` return early when ``fd``, which Python waits on, is readable. Raises `OSError` or
        `ValueError`.
        """

    def unwatch(self, fd: int) -> None:
        """Undo :meth:`watch`. Must be called before the descriptor is closed. Raises `OSError`."""

    def reply(self, request_id: int, value: ReplyValue) -> None:
        """Reply to a control request. A disconnected client is not an error. Raises `EngineError` or
        `TypeError`.
        """

    def publish(self, channel: bytes, message: bytes) -> None:
        """Publish a pub/sub message. Outside cluster mode, replicas publish it too. Raises `EngineError`."""

    @property
    def has_pubsub_changes(self) -> bool:
        """Whether subscriptions or pub/sub links have changed since the last :meth:`take_closed_links`."""

    def take_closed_links(self) -> list[tuple[str, bool, str]]:
        """Return the pub/sub links to other nodes that have closed since the last call.

        Each tuple holds the link name or its sender (empty if never announced), whether the link was
        outgoing, and the error (empty for a clean close).
        """

    def announce_subscriptions(self) -> None:
        """Make :meth:`take_subscriptions` return all subscriptions again. Call this after connecting to a
        bus.
        """

    def set_remote_route_delay(self, delay_ms: int) -> None:
        """Set how late the proxies of other hosts may receive new routes. A node that takes over waits that
        long for their subscriptions, but at least 2 s and at most 10 s.
        """

    def drop_promotion_record(self) -> None:
        """Forget the subscriptions that a switchover would have moved to this replica."""

    def set_switchover_candidate(self, is_candidate: bool) -> None:
        """Set whether this replica is a candidate in a switchover. If the proxies' channels would move to it,
        the other nodes pause their publishers.
        """

    @property
    def is_pausing_publishers(self) -> bool:
        """Whether another node has yet to confirm that it has paused its publishers."""

    def bus_lost(self) -> None:
        """Report that the bus has disconnected. No updates are produced until
        :meth:`announce_subscriptions`.
        """

    def take_subscriptions(
        self,
    ) -> tuple[bool, list[tuple[str, list[bytes], list[bytes]]], bool, int] | None:
        """Return the next batch of subscription updates for the other nodes, or None if there is none.

        The tuple holds: whether the batch starts a full list; the added and removed names for each topic
        (``channel``, ``pattern`` or ``shard``); whether it completes the list; and the number to pass to
        :meth:`confirm_subscriptions`, which is 0 while the list is incomplete.
        """

    def confirm_subscriptions(self, number: int) -> None:
        """Confirm subscriptions to clients, now that all other nodes have the updates up to `number`.

        A pending confirmation is sent after one second regardless. Raises `EngineError`.
        """

    def update_peer_subscriptions(
        self, node_id: str, link: str, topic: str, added: Sequence[bytes], removed: Sequence[bytes]
    ) -> None:
        """Record the subscriptions that another node has added and removed.

        ``link`` names the link to that node. Several nodes may share a link, on which each message is then
        sent only once. Until the link's first :meth:`attach_outgoing_link`, messages are buffered up to a
        limit. Raises `ValueError` for an unknown topic.
        """

    def begin_peer_resync(self, node_id: str) -> None:
        """Start a full resync of a node's subscriptions. The old ones stay in effect until
        :meth:`finish_peer_resync`.
        """

    def finish_peer_resync(self, node_id: str) -> None:
        """Finish the full resync of a node's subscriptions."""

    def forget_peer(self, node_id: str) -> bool:
        """Drop a node's subscriptions. Return True if this closed its link, because no other node needs
        it.
        """

    def attach_outgoing_link(self, fd: int, link: str) -> None:
        """Use this connected stream as the outgoing pub/sub link named `link`.

        The caller closes ``fd``. Raises `OSError` or `EngineError`.
        """

    def attach_incoming_link(self, fd: int) -> None:
        """Deliver the messages that another node publishes on this connected stream.

        The caller closes ``fd``. Raises `OSError` or `EngineError`.
        """

    def set_primary(self, host: str, port: int) -> None:
        """Become a replica of this primary. Raises `EngineError`.

        The link is down until :meth:`attach_primary_link` is called. Writes get READONLY errors, ROLE and
        INFO report the new role, and expired keys are hidden but not deleted. Existing data is kept until a
        full sync completes.
        """

    def become_primary(self) -> None:
        """Become a primary, as for REPLICAOF NO ONE. Does nothing on a primary. Raises `EngineError`.

        The data gets a new replication id. A replica with the old id can partially resync from the current
        offset.
        """

    def attach_primary_link(
        self,
        fd: int,
        *,
        replication_id: str,
        offset: int,
        full: bool,
        received: bytes,
        data_version: int | None = None,
        version_since: int | None = None,
    ) -> None:
        """Take over a connection to the primary immediately after the PSYNC reply.

        Args:
            fd: The socket. It is duplicated, so the caller closes the original.
            replication_id: The id in the reply; empty for ``+CONTINUE`` without one.
            offset: The offset in ``+FULLRESYNC``; ignored otherwise.
            full: True for ``+FULLRESYNC``, False for ``+CONTINUE``.
            received: Bytes already read after the reply line.
            data_version: As in :meth:`set_data_version`, if the primary reported one. A full sync carries its
                own.
            version_since: The offset at which the primary took over. Below it, the data keeps its
                replication id and version.

        Raises:
            EngineError: this node is not a replica.
            OSError: the descriptor is unusable.
            ValueError: the descriptor is negative.
        """

    def set_data_version(self, version: int, shard_id: str) -> None:
        """Record that the data is the primary's as of this version of the shard's cluster map entry.

        Files written from now on include the version. Raises `EngineError`.
        """

    def require_full_sync(self) -> None:
        """Close a replica's link, and set ``needs_full_sync`` until a full sync or a promotion.

        Raises `EngineError`.
        """

    def replication(self) -> dict[str, Any]:
        """Return this node's replication state.

        ``role`` is ``primary`` or ``replica``. ``replication_id``, ``second_replication_id`` (None if absent)
        and ``second_offset`` identify the history. ``offset`` is the length of the replication stream in
        bytes, and ``psync_offset`` is the offset to request with PSYNC. ``place`` is the replication
        position, which also advances for changes made while there is no stream. ``needs_full_sync`` is true
        if the data may differ from the primary's at that position. ``stored_keys`` counts all keys, including
        the hidden keys of a slot migration.

        ``replicas`` has one dict per replica, with ``address`` (its listening ``host:port``), ``state``
        (``wait_bgsave``, ``send_bulk`` or ``online``), ``offset`` (acknowledged), ``lag_s`` (seconds since
        that acknowledgement) and ``is_indexing`` (it reported an incomplete search index).

        A replica also reports its primary's ``host`` and ``port``, ``link`` (``down``, ``loading`` or
        ``up``), and the full sync's ``transferred_bytes`` and ``transfer_bytes`` (None if unknown).
        ``is_loading_snapshot`` is true while the snapshot of a full sync is loaded from its file. A promotion
        or a final save then blocks until that load ends.

        ``counting`` lists the run ids of the in-sync replicas: those that have at least what this node had
        :data:`IN_SYNC_LAG_MAX_MS` ago. It may include a replica that has just disconnected.
        """

    @property
    def has_events(self) -> bool:
        """Whether :meth:`take_events` has events to return. Check this after each :meth:`turn`."""

    def take_events(self) -> list[tuple[str, ...]]:
        """Return the replication events since the last call.

        ``("link-down", reason)``: the link to the primary is lost and must be reconnected.
        ``("not-run", what)``: precedes ``link-down`` if the primary sent something that cannot be executed or
        loaded.
        ``("snapshot-received",)``: a full sync's snapshot is complete in a file, which is now being loaded.
        ``("synced",)``: the primary's data is loaded and changes are being streamed.
        ``("counting-changed",)``: ``counting`` in :meth:`replication` has changed.
        ``("export-changed",)``: ``is_level`` or ``problem`` in :meth:`export_state` has changed.
        ``("degraded",)``: a disk write has failed or an index is backfilling. It is repeated every second,
        and once more after the condition has ended.
        """

    def set_topology(
        self,
        *,
        slot_owners: bytes,
        endpoints: Sequence[tuple[str | None, int]],
        mine: int | None,
        replica: bool,
        down_reason: str | None,
        importing: bytes | None = None,
        open_slots: Sequence[tuple[int, int, bool]] = (),
        primaries: Sequence[tuple[str, int]] = (),
    ) -> None:
        """Set the mapping from slots to nodes.

        If ``replica`` is False and ``down_reason`` is None, the engine deletes the keys of slots that belong
        to another shard and are neither in ``importing`` nor open. This is its only rule for removing keys by
        slot. Deletion is incremental and replicated. Such keys are hidden until they are deleted, as are keys
        that are still being imported.

        Args:
            slot_owners: 16384 little-endian 16-bit indices into ``endpoints``; 65535 means unassigned.
            endpoints: The client address, as reported in MOVED, of every primary that owns slots or is a
                migration target.
            mine: The index of the endpoint whose slots this node holds, as primary or replica, or None.
            replica: Whether this node holds the slots as a replica. It then replies MOVED, except to reads
                after READONLY.
            down_reason: None while the cluster is up, otherwise the text after ``CLUSTERDOWN ``.
            importing: A bitmap (see :meth:`export_slots`) of the slots being migrated to this shard. None
                means that the shard's slots are unknown, so nothing is hidden or deleted.
            open_slots: Slots being migrated key by key from or to this shard. Each entry holds the slot, the
                other side's endpoint index, and whether it is an import.
            primaries: The hosts and ports to which search commands are sent: those of the primaries that own
                slots, ordered by their first slot.

        Raises:
            EngineError: an argument is malformed.
        """

    def export_slots(self, fd: int, *, slots: bytes, received: bytes) -> None:
        """Send the keys of the given slots to another node, then stream every change to them.

        Args:
            fd: A connection on which the target has replied ``+OK`` to ``CLUSTER IMPORTLINK number``. It is
                duplicated, so the caller closes the original. The target replies with a ``TRYAGAIN`` error
                until it knows about the import.
            slots: A 2048-byte bitmap. Slot 0 is the lowest bit of the first byte.
            received: Bytes already read after the reply.

        Raises:
            EngineError: this node does not serve all of these slots, or an export is already in progress.
            OSError: the descriptor is unusable.
            ValueError: the descriptor is negative.
        """

    def export_state(self) -> ExportState | None:
        """Return the export's progress, or None if there is no export. It remains available until
        :meth:`end_export`.
        """

    def pause_slots(self) -> None:
        """Pause writes to the exported slots until :meth:`resume_slots` or :meth:`end_export`.

        If a new topology assigns the slots to another node, the paused clients are redirected immediately.
        """

    def resume_slots(self) -> None:
        """Resume writes to the exported slots, and keep streaming them to the target."""

    def end_export(self) -> None:
        """Close the export connection and unblock paused clients. Does nothing if there is no export."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Return the settings whose names match a glob pattern."""

    @property
    def config_changes(self) -> int:
        """A counter that increases whenever settings change, from any source."""

    def config_set(self, settings: Mapping[str, str]) -> None:
        """Change settings atomically. Raises `EngineError` with the same message as Redis."""

    def load_users(self, text: bytes, path: str) -> None:
        """Replace all users with those in the text of an ACL file. ``path`` is only used in error messages.

        Raises `EngineError` listing every error, in which case nothing changes.
        """

    def close_clients_of(self, user: bytes) -> None:
        """Close a user's connections, even while a script is running. Raises `EngineError`."""

    def close_replica_links(self) -> None:
        """Disconnect all replicas, which then reconnect. Raises `EngineError`."""

    @property
    def passed_over_rules(self) -> list[str]:
        """Rules from the last loaded users that were ignored because they name commands that only other
        servers implement.
        """

    def set_secret(self, secret: str) -> None:
        """Set the secret that authenticates :data:`~pycluster.runtime.member_login.INTERNAL_USER`.

        The cluster's own processes log in as this user, which bypasses all ACLs. An optional second line
        holds the previous secret, which other processes may still use.
        """

    @property
    def secret(self) -> str:
        """The most recently set cluster secret. It changes when the cluster rotates it."""

    def users_text(self) -> bytes:
        """Return all users in ACL file format."""

    def info(self, *sections: str) -> dict[str, str]:
        """Return the INFO fields of the given sections, or of the default sections."""

    def set_in_sync_replicas(self, in_sync_set: Sequence[str], next: Sequence[str] | None = None) -> None:
        """Set the in-sync set: the replica run ids whose acknowledgements confirm a write.

        While ``next`` is given, a write also needs enough acknowledgements from that set. Before the first
        call, every replica can confirm writes. Raises `EngineError`.
        """

    def set_remote_replicas(
        self, run_ids: Sequence[str], next: Sequence[str] | None = None, *, confirms_all_writes: bool = False
    ) -> None:
        """Set the in-sync replicas on other hosts, one of which confirms a reply that waits for another host.

        If ``next`` is not empty, one of its replicas must confirm too. Empty sets release the waiting
        replies, so call this only on a primary. With ``confirms_all_writes``, the reply to every write waits.
        Raises `EngineError`.
        """

    def set_last_loss(self, loss_unix_ms: int, rollback_unix_ms: int) -> None:
        """Set the times of the shard's `LastLoss`, which ``server.last_loss()`` returns to scripts."""

    def is_next_remote_set_confirmed(self) -> bool:
        """Return whether the ``next`` set of `set_remote_replicas` is empty or has every answered write."""

    def is_confirmed_by(self, run_ids: Sequence[str]) -> bool:
        """Return whether ``ack-replicas`` of these incarnations have every write that was ever confirmed."""

    def pause_writes(self, reason: PauseReason, *, ends_in_ms: int | None = None) -> int:
        """Pause writes for `reason`, independently of other pauses, and request the replicas' offsets.

        Returns the current replication offset. Read-only commands are still served. ``ends_in_ms`` is how
        long a node that is shutting down waits for its replicas; INFO reports it.
        """

    def resume_writes(self, reason: PauseReason) -> None:
        """End the pause for `reason`. Clients resume if no other pause is active."""

    def rename_command(self, command: str, name: bytes) -> None:
        """Expose a command to clients only under a new name, or disable it if `name` is empty.

        Persistence and replication still use the original name. Raises `EngineError` if the command does not
        exist.
        """

    def set_config_file(self, path: str) -> None:
        """Set the configuration file path that INFO reports."""

    def set_shard_limit(self, peer_bytes: int, smallest_node: str) -> None:
        """Enforce ``peer_bytes``, the smallest ``maxmemory`` of the shard's other nodes, if it is below this
        node's own limit. 0 means no limit. INFO reports ``smallest_node`` unless it is empty.
        """

    def set_link_error(self, problem: str) -> None:
        """Set the replication link error that INFO reports along with its start time. An empty string clears
        it.
        """

    def set_failover_state(self, state: str) -> None:
        """Set the failover state that INFO reports: ``waiting-for-sync``, ``failover-in-progress`` or
        ``no-failover``.
        """

    def is_replicated(self, offset: int) -> bool:
        """Return whether every connected replica has acknowledged the stream up to ``offset``."""

    def begin_final_rewrite(self) -> None:
        """Start rewriting the AOF, or continue writing its missing base. Any other snapshot is aborted."""

    def begin_save_at_aof_end(self, name: str) -> None:
        """Like :meth:`begin_final_save`, but also end the AOF. The node must exit afterwards."""

    def aof_footprint(self) -> AofFootprint | None:
        """Return what the AOF costs, or None unless it is enabled and has its base."""

    @property
    def is_aof_base_missing(self) -> bool:
        """Whether the AOF still lacks its first base file, so that a restart would find older data or
        none.
        """

    @property
    def is_rewriting(self) -> bool:
        """Whether an AOF rewrite is in progress. It advances during :meth:`turn`."""

    def begin_final_save(self, *, name: str | None = None) -> None:
        """Start saving all keys before shutdown, and block further writes. Any save in progress is aborted.

        ``name`` is the file name within the node's directory. None uses the configured RDB file name.

        Raises:
            EngineError: the save could not be started. Clients are served as before.
        """

    @property
    def is_saving(self) -> bool:
        """Whether a save is in progress. It advances during :meth:`turn`."""

    def end_final_save(self) -> bool:
        """Return whether the last save succeeded. If it failed, resume serving clients normally."""

    def dbsize(self) -> int:
        """Return the number of keys in all databases."""

    def count_keys_in_slot(self, slot: int) -> int:
        """Return the number of keys of a slot in all databases. Raises `EngineError` unless ``slot`` is below
        16384.
        """

    def stop_listening(self) -> None:
        """Close the listening sockets. Connected clients are still served."""

    def close(self) -> None:
        """Flush output without blocking and close all connections. Later calls raise `EngineError`."""

@final
class Proxy:
    """Serves one proxy port on native threads. All methods except :meth:`drain` return at once.

    Args:
        port: The port number that `INFO` reports.
        sockets: The listening TCP and Unix sockets, which are duplicated.
        protocol: The protocol of the clients.
        purpose: The option that created the port.
        database: The database that a new client uses.
        is_sharded: False if the nodes are those of a plain port, which has no slots.
        splits_transactions: Run any transaction that spans slots as one transaction per slot, not only
            a cache port's batch.
        timeout_ms: How long a request waits for its shard.
        workers: The number of threads that serve clients.
    """

    def __new__(
        cls,
        *,
        port: int,
        sockets: Sequence[int],
        protocol: Literal["redis", "memcached"],
        purpose: Literal["general", "redis", "cache"],
        database: int,
        is_sharded: bool,
        splits_transactions: bool,
        timeout_ms: int,
        workers: int,
    ) -> Proxy: ...
    def configure(self, settings: Mapping[str, str], *, secret: str) -> None:
        """Apply the nodes' settings and their secret. Raises `ValueError`, and then changes nothing."""

    def set_nodes(self, nodes: Sequence[Mapping[str, object]]) -> None:
        """Replace the routes. Each mapping has the fields of `NodeRoute` in ``proxy/routes.rs``, with `ip`
        and `port` instead of `address`.
        """

    def expect_clients(self, count: int) -> None:
        """Keep room for this many clients of the predecessor, until they have arrived or the handoff ends."""

    def stop_admitting(self) -> None:
        """Leave all further connections in the listeners' backlog."""

    def start(self, predecessor: int | None) -> None:
        """Start accepting connections, and the clients that arrive on the Unix socket `predecessor`."""

    def stats(self) -> dict[str, Any]:
        """Return the gauges and counters that `INFO proxy` reports.

        A cache port adds `refused_clients`, which lists the clients that recently sent a command that needs a
        Redis port. Each is a dict of `address`, `name`, `library`, `command`, `count`, `is_queue` and
        `age_s`.
        """

    def drain(self, timeout_s: float, successor: int | None) -> int:
        """Stop accepting, pass each client to the Unix socket `successor` or close it after its last reply,
        and join the threads. Return the number of passed clients. Releases the GIL.
        """

    @property
    def requests(self) -> int:
        """The number of requests so far."""

    @property
    def thread_ids(self) -> list[int]:
        """The kernel's IDs of the threads that have started."""

    @property
    def is_stalled(self) -> bool:
        """Whether a thread has missed its heartbeats for a second."""

    @property
    def failure(self) -> str | None:
        """The reason why a thread has stopped, or None."""

@final
class RdbKeyCounter:
    """A streaming parser that counts the keys of an RDB snapshot. It buffers no value."""

    def __init__(self) -> None: ...
    def feed(self, data: bytes) -> None:
        """Parse the next chunk, of any size. Releases the GIL. Raises `ValueError` if it is corrupt."""

    @property
    def keys(self) -> int | None:
        """The number of keys so far, or None if the RDB version or the type of a value is unknown."""

class RdbSplitter:
    """A streaming parser that splits an RDB snapshot into keys with DUMP payloads. It buffers at most one
    value.
    """

    def __init__(self) -> None: ...
    def feed(self, data: bytes | bytearray) -> list[tuple[int, bytes, int | None, bytes]]:
        """Parse the next chunk of the snapshot, of any size, and return the completed keys.

        Each tuple holds the database, the key, the expiry in Unix milliseconds and the payload. Raises
        `ValueError` if the snapshot is corrupt, has an unknown version or contains module values.
        """

    def take_payload_part(self, bytes_min: int) -> tuple[bytes, bytes] | None:
        """Return the key and the buffered bytes of an incomplete payload, if there are at least `bytes_min`.

        The next key that `feed` returns has only the rest of that payload.
        """

    @property
    def done(self) -> bool:
        """Whether the end of the snapshot has been reached."""

    @property
    def functions(self) -> int:
        """The number of function libraries parsed so far."""

    @property
    def warnings(self) -> list[str]:
        """One message for each kind of module data that was skipped so far."""

    def libraries(self) -> dict[str, bytes]:
        """Return the code of the function libraries completed by the last `feed`, by name.

        Raises `ValueError` if a library has no valid header line.
        """

    @property
    def search_catalog(self) -> bytes | None:
        """The encoded definitions of the search indexes, once they have been read. They precede the keys."""

    def take_trailing_bytes(self) -> bytes:
        """Return the bytes that were fed after the end of the snapshot."""

def search_catalog_commands(catalog: bytes) -> list[list[bytes]]:
    """Return the `FT.CREATE` and `FT.ALIASUPDATE` commands that recreate an encoded search catalog.

    Raises `ValueError` if the catalog is invalid.
    """

def check_aof(path: PathLike[str] | str, fix: bool) -> list[AofFileReport]:
    """Check an append-only file, or all files in a manifest (``*.manifest``), with the GIL released.

    Args:
        fix: Truncate the file, or the manifest's last file, after its valid prefix.

    Raises:
        OSError: a file cannot be read.
        ValueError: the manifest is corrupt.
    """

def rdb_position(path: PathLike[str] | str) -> ReplicationPosition | None:
    """Return the replication position stored in an RDB file, or None. Releases the GIL. Raises `OSError`."""

def check_rdb(path: PathLike[str] | str) -> RdbReport:
    """Validate an RDB file up to its end or first corruption, without loading it. Releases the GIL. Raises
    `OSError`.
    """

class SettingFacts(TypedDict):
    """Metadata about a setting.

    ``aliases`` are its older names. ``has_effect`` is true if a non-default value changes behaviour, and
    ``changes_live`` is true if it can be changed at runtime. ``unit`` is the unit of a numeric value and
    ``range`` describes the valid values; either may be empty. ``scope`` and ``tags`` are defined in
    `crates/config/src/table/scope.rs`.
    """

    name: str
    aliases: list[str]
    default: str
    has_effect: bool
    unit: str
    range: str
    changes_live: bool
    is_secret: bool
    scope: Literal["cluster", "port", "host", "node"]
    tags: list[str]

def settings() -> list[SettingFacts]:
    """Return all settings, including hidden ones that CONFIG GET only shows when requested by exact name."""

def read_setting(name: str, value: str) -> str:
    """Return a setting's value normalized as CONFIG GET would show it.

    `name` must be in lower case. Raises `LookupError` for an unknown name, or `ValueError` with Redis's
    message for an invalid value.
    """

def is_tcp_peer_owner(local: tuple[str, int], peer: tuple[str, int]) -> bool:
    """Return whether the peer of a local TCP connection belongs to root or to this process's user."""

def node_file_limit(clients: int) -> int:
    """Return the open file limit that a cluster's node needs for this many clients."""

def node_clients_max(limit: int) -> int:
    """Return how many clients a cluster's node can serve under an open file limit."""

def relay_clients_max(limit: int) -> int:
    """Return how many clients the relay can serve under an open file limit."""

def command_names() -> list[str]:
    """Return the lower-case names of all commands, without subcommands."""

REDIS_VERSION: str
"""The Redis version that INFO reports."""
IN_SYNC_LAG_MAX_MS: int
"""A replica is in sync if it has everything that its primary had this many milliseconds ago."""

def key_slot(key: bytes) -> int:
    """Return a key's hash slot (0 to 16383), using its hash tag if it has one."""

def start_memory_holder() -> int:
    """Start a memory holder process, which keeps this process's memory alive briefly after it dies.

    When this process is killed, its sockets then close immediately, without waiting for the memory to be
    freed. Returns the holder's pid. The holder is a child of this process's parent, has no open descriptors
    and exits on its own. Raises `OSError` if the system does not support this.
    """

def request_short_time_slices() -> None:
    """Request short scheduler time slices, so that this thread runs sooner when woken. Its CPU share is
    unchanged.

    Raises `OSError` if the kernel rejects the request.
    """

def has_log_lines() -> bool:
    """Return whether :func:`take_log_lines` has lines to return. Check this after each
    :meth:`Engine.turn`.
    """

def take_log_lines() -> list[str]:
    """Return the lines logged by this process's engines since the last call."""
