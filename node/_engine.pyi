"""The Rust engine of one node: sockets, protocol, keyspace, commands, eviction.

One :class:`Engine` belongs to one thread. It owns an epoll descriptor that holds the listening and client
sockets; wait until :meth:`Engine.fileno` is readable, then call :meth:`Engine.turn`.
"""

from collections.abc import Mapping, Sequence, Set
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypeAlias, TypedDict, final

class EngineError(Exception):
    """The engine could not do what was asked: a socket error, a bad setting, an unknown request id."""

class DirectoryTakenError(EngineError):
    """Another node keeps its files in the directory."""

@final
class Reply:
    """A RESP value that has no natural Python type; everything else is converted as ``Engine.reply`` says."""

    @staticmethod
    def simple(text: str) -> Reply:
        """A simple string, such as ``OK``."""

    @staticmethod
    def error(text: str) -> Reply:
        """An error with its code first, such as ``ERR no such node``; line breaks become spaces."""

    @staticmethod
    def verbatim(text: str) -> Reply:
        """A text: a verbatim string in RESP3, a bulk string in RESP2."""

    @staticmethod
    def null_array() -> Reply:
        """The null array in RESP2, null in RESP3."""

@final
class TlsLink:
    """A TLS connection that was made for another server: its records, without the socket.

    :meth:`Engine.secure` takes it over; then it is of no more use here.
    """

    def encrypt(self, data: bytes) -> bytes:
        """What to send for this; the first time also if there is no data. Raises EngineError.

        Up to 64 KiB wait here until the other side has answered for the first time.
        """

    def decrypt(self, records: bytes) -> tuple[bytes, bytes]:
        """What was received, and what is to be sent in answer; raises EngineError."""

    @property
    def problem(self) -> str | None:
        """Why the connection is over: what came was wrong, or from somebody who is not to be trusted."""

# What `Engine.reply` takes. str and bytes: bulk string; dict: map (flat array in RESP2); None: null; bool,
# int and float: their RESP3 types with Redis's RESP2 forms; list and tuple: array; set and frozenset: set.
ReplyValue: TypeAlias = (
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

DataPlace: TypeAlias = tuple[int, str, int, str]
"""Version, history and offset of a ``Place``, and its shard; empty: unknown, or no cluster's."""

PauseReason: TypeAlias = Literal["handover", "shutdown"]

class LoadingProgress(TypedDict):
    """What a job of loading has done; ``ignored`` counts invalid function libraries."""

    total_bytes: int
    loaded_bytes: int
    keys_loaded: int
    keys_expired: int
    ignored: int

class ExportState(TypedDict):
    """How far :meth:`Engine.export_slots` is."""

    keys_total: int
    """As of the beginning."""
    keys_sent: int
    bytes_behind: int
    """Of keys and changes that were written and that the other node has not executed yet."""
    is_level: bool
    """The slots are paused, the other node has executed all there is, and enough of its copies have that."""
    problem: str | None
    """Why nothing more is sent; None: all is well."""

class RdbReport(TypedDict):
    """What :func:`check_rdb` found."""

    version: int
    """0: there is no header."""
    valkey: bool
    """Whether the version is one of Valkey's numbers."""
    aux: list[tuple[bytes, bytes]]
    """What the file says of itself."""
    databases: dict[int, tuple[int, int]]
    """Keys, and how many of them expire, by database."""
    types: dict[str, int]
    """Keys by type."""
    expired: int
    """Keys whose time is over."""
    empty: int
    functions: int
    module_data: int
    total_bytes: int
    good_bytes: int
    has_checksum: bool
    damage: tuple[int, str] | None
    """Offset and reason of the first damage."""

class AofFileReport(TypedDict):
    """What :func:`check_aof` found in a file."""

    path: Path
    total_bytes: int
    good_bytes: int
    """Where the last whole command ends, or the transaction begins that does not end."""
    commands: int
    seconds: tuple[int, int] | None
    """The first and the last second, since 1970, that it says its commands were written in."""
    place: DataPlace | None
    """Where the data stands at ``good_bytes``, if that is known."""
    damage: str | None
    is_fixed: bool
    """It was cut at ``good_bytes``."""

class StoredAof(TypedDict):
    """An append-only file that is there."""

    files: list[Path]
    """None if its manifest makes no sense."""
    place: DataPlace | None
    """Where its data stands, if that is known."""

@final
class ControlRequest:
    """A command that Python answers; the connection's later commands wait for :meth:`Engine.reply`."""

    @property
    def id(self) -> int:
        """Handed back to :meth:`Engine.reply`; never used twice."""

    @property
    def argv(self) -> list[bytes]:
        """The command's name and arguments; the name (and subcommand) in upper case."""

    @property
    def client_id(self) -> int:
        """CLIENT ID of the connection that asked."""

    @property
    def resp_version(self) -> int:
        """2 or 3."""

    @property
    def is_from_script(self) -> bool:
        """A script has run it: nobody is served before the answer."""

    @property
    def local_address(self) -> str:
        """The address the client reached us at, without port; CLUSTER SLOTS may have to name it."""

@final
class Engine:
    """One node's data path.

    Args:
        config: settings by Redis's names (``maxmemory``, ``maxclients``, ...), as text.
        cluster: True in a cluster: one database, slots checked against the topology. False: a server that
            knows nothing of clusters, with 16 databases.
        member: Whether a charter says what the node owns though ``cluster`` is False: it is behind a plain
            port.
        node_id: forty hexadecimal digits.
        run_id: forty hexadecimal digits, new for every start of the process.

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
        """Listen on ``host``, a name or address; port 0 is chosen; returns the port. Raises OSError.

        The first time, it reads the certificates that the settings name; raises EngineError if one is missing
        or wrong.
        """

    def listen_tls(self, host: str, port: int) -> int:
        """The same for clients that speak TLS; nobody else is served there."""

    def connect_tls(self, host: str) -> TlsLink:
        """Begin a TLS connection with a server of this name or address; raises EngineError.

        The settings have to name certificates, which are also what the server's is checked against.
        """

    def secure(self, fd: int, tls: TlsLink) -> None:
        """Take over what encrypts a connection; :meth:`follow` or :meth:`export_slots` is given that next.

        Raises EngineError if it was taken over before.
        """

    def hold_plain_port(self, fd: int) -> None:
        """Hold a duplicate of a socket that listens at the plain port; nobody is accepted there yet."""

    def hold_memcached_port(self, fd: int, database: int = 0) -> None:
        """The same for a socket whose clients speak memcached's protocol, to this database.

        It opens, takes leave and closes with the plain port. Raises EngineError if there is no such database.
        """

    def open_plain_port(self) -> None:
        """Accept clients at the plain port from now on. Raises OSError."""

    def take_leave(self) -> None:
        """Accept nobody more there, and close each connection behind the next reply.

        Waits for keys and for replicas end as if their time was over.
        """

    def part_with_idle(self) -> None:
        """Let the clients go who are left there: each when all is answered that it has sent by now."""

    def close_plain_port(self) -> None:
        """Accept nobody more there, and close what is left of the connections that came by it."""

    @property
    def plain_clients_count(self) -> int:
        """How many clients there are that came by the plain port."""

    def listen_unix(
        self, path: PathLike[str] | str, *, mode: int | None = None, group: int | None = None
    ) -> None:
        """Listen on a Unix socket as well, which is removed when the engine listens no more.

        What a server that has ended has left there is replaced. Raises OSError if another one listens there,
        or if something else has the name.
        """

    def fileno(self) -> int:
        """The epoll descriptor: readable when :meth:`turn` has something to do (also for its own timer)."""

    def life_page(self) -> int:
        """A descriptor in which others read that this node gets on; it stays the engine's. Raises
        EngineError.

        Three 64-bit numbers in the machine's order: turns, odd while one is under way; the command that was
        begun last, plus one, or 0; and the end of the replication stream. From byte 64 on follow the names of
        all commands, one a line.
        """

    def follow_lease(self, fd: int | None) -> None:
        """Accept writes until the lease ends that the bus writes into this file; None: it has no end.

        The caller closes ``fd``. Raises EngineError, OSError; then it is as it was.
        """

    def turn(self, *, budget_us: int) -> list[ControlRequest]:
        """Serve ready sockets for about ``budget_us`` us, GIL released; raises EngineError, OSError.

        Returns early when it is woken by anything but traffic, as by its timer, when a command needs Python,
        or when a descriptor given to :meth:`watch` is readable; so the budget can be long without making
        Python wait.
        """

    def load_rdb(self, path: PathLike[str] | str) -> None:
        """Begin to load an RDB file: turns go on with it, and clients are answered LOADING meanwhile.

        A turn raises EngineError when the file is found to be damaged; nothing of it is ever seen then.
        Raises EngineError if it cannot be opened.
        """

    def claim_directory(self) -> None:
        """Have the working directory for this node alone, if its settings say that it keeps files there.

        The claim ends with the engine, or with the process, however that ends. A node that only later comes
        to keep files claims the directory then.

        Raises DirectoryTakenError if another node has it.
        """

    def stored_aof(self) -> StoredAof | None:
        """Look for an append-only file without loading it; None if nothing was ever stored in one.

        Raises OSError.
        """

    def load_aof(self, *, dump: PathLike[str] | str | None = None) -> None:
        """The same for the append-only file, which is gone on with if ``appendonly`` says so.

        ``dump``: an RDB file that takes the place of all that is there first. It stays where it is.

        Raises EngineError if its manifest is damaged, or names a file that is not there.
        """

    @property
    def is_loading(self) -> bool:
        """Whether a file is being loaded."""

    def loading_progress(self) -> LoadingProgress:
        """What has been loaded so far, or the last time."""

    def watch(self, fd: int) -> None:
        """End turns early when ``fd``, which Python waits for, is readable. Raises OSError, ValueError."""

    def unwatch(self, fd: int) -> None:
        """No longer look at a descriptor given to :meth:`watch`; call before it is closed. Raises OSError."""

    def reply(self, request_id: int, value: ReplyValue) -> None:
        """Answer a control request; a client that is gone is no error. Raises EngineError, TypeError."""

    def announce(self, channel: bytes, message: bytes) -> None:
        """Publish a message; a server without slots has its replicas publish it too. Raises EngineError."""

    @property
    def has_pubsub(self) -> bool:
        """Whether subscriptions or links have changed since :meth:`take_ended_links`."""

    def take_ended_links(self) -> list[tuple[str, bool, str]]:
        """Links with other nodes that have ended since the last call.

        The link's name, or who sent on it (empty if that was never said); whether this node sent on it rather
        than received; and the reason (empty if it was simply closed).
        """

    def announce_subscriptions(self) -> None:
        """A bus has come: have :meth:`take_subscriptions` give everything there is."""

    def bus_lost(self) -> None:
        """The bus is gone: there is nothing to take until :meth:`announce_subscriptions`."""

    def take_subscriptions(
        self,
    ) -> tuple[bool, list[tuple[str, list[bytes], list[bytes]]], bool, int] | None:
        """The next portion for the other nodes; None when they have been given everything.

        Whether a list of everything begins with it; by topic (``channel``, ``pattern`` or ``shard``) names
        that have subscribers here now and names that have none any more; whether it completes the list; and
        the number for :meth:`subscriptions_heard`, 0 while there is more of the list.
        """

    def subscriptions_heard(self, number: int) -> None:
        """Confirm subscriptions to clients: all other nodes know what was taken up to this number.

        A confirmation that waits for this is sent after a second in any case. Raises EngineError.
        """

    def change_interest(
        self, node_id: str, link: str, topic: str, added: Sequence[bytes], removed: Sequence[bytes]
    ) -> None:
        """Note what another node has subscribers for now, and for what it has none any more.

        ``link`` names the way to it, which may be that to other nodes as well: what several of them want is
        sent there once. Messages wait for its first :meth:`send_on`, within limits. Raises ValueError for an
        unknown topic.
        """

    def renew_interest(self, node_id: str) -> None:
        """A node will say everything anew; what it said before counts until :meth:`complete_interest`."""

    def complete_interest(self, node_id: str) -> None:
        """A node has said everything that it has subscribers for."""

    def forget_peer(self, node_id: str) -> bool:
        """Forget what a node wants; True if its link is closed now, as nobody else wants anything there."""

    def send_on(self, fd: int, link: str) -> None:
        """Send nodes what they want on this connected stream, which is the link of that name.

        The caller closes ``fd``.

        Raises OSError, EngineError.
        """

    def receive_on(self, fd: int) -> None:
        """Deliver what another node sends on this connected stream; the caller closes ``fd``.

        Raises OSError, EngineError.
        """

    def set_primary(self, host: str, port: int) -> None:
        """Become a replica of this primary; raises EngineError.

        The link is down until :meth:`follow`: clients' writes are answered READONLY, ROLE and INFO say so,
        keys whose time is over are hidden and stay. The data stays until a full sync is complete.
        """

    def become_primary(self) -> None:
        """Become a primary, as REPLICAOF NO ONE asks for; raises EngineError.

        The data goes on under a new replication id; a replica that knows the old one can go on from the
        current offset. Nothing happens on a primary.
        """

    def follow(
        self,
        fd: int,
        *,
        replication_id: str,
        offset: int,
        full: bool,
        received: bytes,
        data_version: int | None = None,
        version_since: int = 0,
    ) -> None:
        """Take over a connection to the primary on which PSYNC has just been answered.

        Args:
            fd: the socket; it is duplicated, so close yours.
            replication_id: the id in the answer; empty for ``+CONTINUE`` without one.
            offset: the offset in ``+FULLRESYNC``; of no meaning otherwise.
            full: True for ``+FULLRESYNC``, False for ``+CONTINUE``.
            received: bytes that were read behind the answer's line.
            data_version: as in :meth:`set_data_version`, if the primary has said it; a full sync brings its
                own.
            version_since: the offset at which the primary began to own that: data that has less is older.

        Raises:
            EngineError: this node is not a replica.
            OSError: the descriptor can't be used.
            ValueError: it is negative.
        """

    def set_shard(self, shard_id: str) -> None:
        """Name this node's shard. Settings changed at a plain port are replicated only within a shard."""

    def set_data_version(self, version: int, shard_id: str) -> None:
        """Note that the data was the owner's in this version of that shard's entry; files say so from now on.

        Raises EngineError.
        """

    def replication(self) -> dict[str, Any]:
        """This node's part in replication.

        ``role``: ``primary`` or ``replica``; ``replication_id``, ``second_replication_id`` (None: there is
        none) and ``second_offset``; ``offset``: bytes of the stream so far; ``psync_offset``: what to ask
        PSYNC for; ``place``: where the data stands, in which changes count while there is no stream;
        ``replicas``: one dict each with ``address`` (``host:port`` as it listens), ``state``
        (``wait_bgsave``, ``send_bulk``, ``online``), ``offset`` (acknowledged) and ``lag_s`` (seconds since
        then). On a replica also ``host`` and ``port`` of its primary, ``link`` (``down``, ``loading``,
        ``up``), ``transferred_bytes`` and ``transfer_bytes`` (None: not known) of the full sync.
        ``counting``: the runs of those replicas that have at least what this node had
        :data:`COUNTS_WITHIN_MS` ago; one whose link was cut a moment ago may be among them.
        """

    @property
    def has_events(self) -> bool:
        """Whether :meth:`take_events` has something to give; to be asked after each turn."""

    def take_events(self) -> list[tuple[str, ...]]:
        """What has happened to replication since the last call.

        ``("link-down", reason)``: the link to the primary is gone; connect again. ``("not-run", what)``
        comes before that if it has sent what can't be run or loaded here. ``("synced",)``: all data
        of the primary is loaded and changes are followed. ``("counting-changed",)``: ``counting`` of
        :meth:`replication` is another one. ``("export-changed",)``: ``is_level`` or
        ``problem`` of :meth:`export_state` is another one.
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
    ) -> None:
        """Tell the engine who serves which slot.

        The engine removes keys by one rule, in portions that replicas follow: those of slots that are another
        shard's and neither in ``importing`` nor open, where ``replica`` is False and ``down_reason`` None.
        Until then they are hidden, as are those that are on their way here.

        Args:
            slot_owners: 16384 little-endian 16-bit indices into ``endpoints``; 65535: no owner.
            endpoints: client address of every primary that owns slots, or that keys are moved to, as MOVED
                names it.
            mine: index of the endpoint whose slots this node holds (as primary or as replica); None: none.
            replica: this node holds them as a replica: MOVED, unless the client said READONLY and only reads.
            down_reason: None while the cluster serves; else the text after ``CLUSTERDOWN ``.
            importing: a bitmap as for :meth:`export_slots` of the slots that are on their way to this shard.
                None: it is not known what the shard has, so nothing is hidden or removed.
            open_slots: slots whose keys are moved one by one, from this node's shard or to it: the slot, the
                endpoint at the other end, and whether the keys come here.

        Raises:
            EngineError: an argument does not have this shape.
        """

    def export_slots(self, fd: int, *, slots: bytes, received: bytes) -> None:
        """Send the keys of slots to another node, and then every change to them.

        Args:
            fd: a connection on which the other node has answered ``+OK`` to ``CLUSTER IMPORTLINK number``; it
                is duplicated, so close yours. The answer is an error that begins with ``TRYAGAIN`` while the
                other node does not know of the import.
            slots: a bitmap of 2048 bytes; slot 0 is the lowest bit of the first.
            received: bytes that were read behind the answer.

        Raises:
            EngineError: this node does not serve all of these slots, or an export is under way.
            OSError: the descriptor can't be used.
            ValueError: it is negative.
        """

    def export_state(self) -> ExportState | None:
        """How far the export is; None: there is none. It stays to be asked about until :meth:`end_export`."""

    def pause_slots(self) -> None:
        """Have writes to the exported slots wait, until :meth:`resume_slots` or :meth:`end_export`.

        A topology that gives the slots to another node has their clients redirected at once.
        """

    def resume_slots(self) -> None:
        """Let writes to the exported slots go on, and send them on."""

    def end_export(self) -> None:
        """Close the connection and let paused clients go on. Nothing happens if there is no export."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Settings whose names match a glob pattern."""

    @property
    def config_changes(self) -> int:
        """How often settings have been changed, by whomever."""

    def config_set(self, settings: Mapping[str, str]) -> None:
        """Change settings, all or none; raises EngineError with Redis's words."""

    def load_users(self, text: bytes, path: str) -> None:
        """Have the users of an ACL file's text and no others; ``path`` is for the error.

        Raises EngineError with all that is wrong; then nothing has changed.
        """

    def close_clients_of(self, user: bytes) -> None:
        """Close the connections of a user, also while a script is busy; raises EngineError."""

    def close_replica_links(self) -> None:
        """Close the links of all replicas, which then connect again; raises EngineError."""

    @property
    def passed_over_rules(self) -> list[str]:
        """Rules of the users loaded last that change nothing: about commands that only other servers have."""

    def admit(self, secret: str) -> None:
        """Let in who logs in as :data:`~pycluster.runtime.member_login.INTERNAL_USER` with this secret.

        The cluster's own processes do; nothing is refused to them, whatever users there are. A second line is
        the secret before, which others may still have.
        """

    @property
    def secret(self) -> str:
        """The cluster's, as it was given last: a cluster may change it."""

    def users_text(self) -> bytes:
        """The text of an ACL file with all users."""

    def info(self, *sections: str) -> dict[str, str]:
        """The fields of INFO, of the named sections or the default ones."""

    def set_copies(self, sync_set: Sequence[str], next: Sequence[str] | None = None) -> None:
        """Have only these runs of replicas confirm writes, and enough of ``next`` as well while it is given.

        Before the first call every replica counts. Raises EngineError.
        """

    def is_confirmed_by(self, runs: Sequence[str]) -> bool:
        """Whether ``ack-replicas`` of these runs have all that was ever confirmed."""

    def pause_writes(self, reason: PauseReason, *, ends_in_ms: int | None = None) -> int:
        """Pause writes for this reason, beside any other, and ask replicas how far they are.

        Returns the offset that the replication stream has come to. Commands that only read are served.
        ``ends_in_ms`` is how long the node waits for replicas before it ends, if it does; INFO shows it.
        """

    def resume_writes(self, reason: PauseReason) -> None:
        """End the pause for this reason; clients go on if there is no other."""

    def rename_command(self, command: str, name: bytes) -> None:
        """Have clients get a command by another name only; by none, if that is empty.

        Files and other servers still know it by its own. Raises EngineError if there is no such command.
        """

    def set_config_file(self, path: str) -> None:
        """Have INFO say that the settings are from this file."""

    def set_link_problem(self, problem: str) -> None:
        """Have INFO say why the link with the primary does not get on, and since when; empty: it does."""

    def set_failover_state(self, state: str) -> None:
        """Have INFO say this: ``waiting-for-sync``, ``failover-in-progress`` or ``no-failover``."""

    def is_replicated(self, offset: int) -> bool:
        """Whether every replica that follows has acknowledged the stream up to ``offset``."""

    def begin_final_rewrite(self) -> None:
        """Have the append-only file get the base that it still lacks. A save being made is given up."""

    @property
    def is_aof_beginning(self) -> bool:
        """Whether the append-only file lacks its first base: a start would find older data, or none."""

    @property
    def is_rewriting(self) -> bool:
        """Whether a rewrite of the append-only file is under way; it gets on in :meth:`turn`."""

    def begin_final_save(self, *, name: str | None = None) -> None:
        """Save all keys before the end; clients change nothing from now on. A save being made is given up.

        ``name`` is that of the file in the node's directory; None: the dump's.

        Raises:
            EngineError: the save could not be begun, and clients are served as before.
        """

    @property
    def is_saving(self) -> bool:
        """Whether a save is being made; it gets on in :meth:`turn`."""

    def end_final_save(self) -> bool:
        """Whether the save that was made last succeeded; if it did not, clients are served on as before."""

    def dbsize(self) -> int:
        """Number of keys in all databases."""

    def count_keys_in_slot(self, slot: int) -> int:
        """Number of keys in a slot of database 0; raises EngineError if ``slot`` is not below 16384."""

    def stop_listening(self) -> None:
        """Close the listening sockets; connected clients are served on."""

    def close(self) -> None:
        """Send what can be sent without waiting, close all connections. Later calls raise EngineError."""

@final
class RdbSplitter:
    """Cuts an RDB image into its keys, each with its value as DUMP would give it; keeps one value at most."""

    def __init__(self) -> None: ...
    def feed(self, data: bytes | bytearray) -> list[tuple[int, bytes, int | None, bytes]]:
        """Take the image's next bytes, in pieces of any size; returns the keys that are complete.

        A key is its database, its name, the Unix time of its expiry in milliseconds, and its payload. Raises
        ValueError if the image makes no sense, is of an unknown version, or has values of modules.
        """

    @property
    def done(self) -> bool:
        """Whether the image has ended."""

    @property
    def functions(self) -> int:
        """The number of function libraries so far."""

    @property
    def warnings(self) -> list[str]:
        """One message for each kind of module data that was skipped so far."""

    def libraries(self) -> dict[str, bytes]:
        """The code of the function libraries that the last `feed` has completed, by name.

        Raises ValueError if a library has no valid header line.
        """

    def take_rest(self) -> bytes:
        """What was fed behind the image's end."""

def check_aof(path: PathLike[str] | str, fix: bool) -> list[AofFileReport]:
    """Look at an append-only file, or at all that a manifest (``*.manifest``) names; GIL released.

    Args:
        fix: Cut the file, or the last one of the manifest, where its good part ends.
    Raises:
        OSError: it cannot be read.
        ValueError: the manifest is damaged.
    """

def rdb_place(path: PathLike[str] | str) -> DataPlace | None:
    """Where the data of an RDB file stands; None if it does not say; GIL released; raises OSError."""

def check_rdb(path: PathLike[str] | str) -> RdbReport:
    """Read an RDB file up to its end or its damage, keeping nothing; GIL released; raises OSError."""

class SettingFacts(TypedDict):
    """A setting.

    ``aliases`` are older names. It ``has_effect`` if another value than the default changes anything, and
    ``changes_live`` if that is possible while a node serves. ``unit`` is what a number counts, and ``range``
    names the values for people; either may be empty.
    """

    name: str
    aliases: list[str]
    default: str
    has_effect: bool
    unit: str
    range: str
    changes_live: bool

def settings() -> list[SettingFacts]:
    """All settings there are, those included that CONFIG GET only shows to who names them."""

def read_setting(name: str, value: str) -> str:
    """A setting's value as CONFIG GET would show it.

    Raises LookupError for a name (in lower case) that is none, and ValueError for a wrong value, with Redis's
    words for what is wrong with it.
    """

def command_names() -> list[str]:
    """The names of all commands, in lower case and without their subcommands."""

REDIS_VERSION: str
COUNTS_WITHIN_MS: int
"""The version of Redis that INFO reports."""

def key_slot(key: bytes) -> int:
    """Hash slot of a key (0 to 16383), by its hash tag when it has one."""

def start_keeper() -> int:
    """Have this process's memory outlive it for a moment: when it is killed, its sockets close at once.

    Returns the pid of the process that sees to it: a child of this one's parent, without descriptors, which
    ends by itself. Raises OSError where the system cannot do it.
    """

def ask_for_short_slices() -> None:
    """Have the calling thread come before others of its core when it is woken; its share stays the same.

    Raises OSError where the system refuses.
    """

def has_log_lines() -> bool:
    """Whether :func:`take_log_lines` has something to give; to be asked after each turn."""

def take_log_lines() -> list[str]:
    """What the engines of this process have to say in its log since the last call."""
