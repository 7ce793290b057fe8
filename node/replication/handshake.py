"""The replica's side of the replication handshake. No I/O.

Replicas, imports and backups use the same handshake. It ends with the reply line to PSYNC. Any bytes after
that line belong to the replication stream and are passed on unchanged.
"""

from collections.abc import Sequence

import attrs

from pycluster.runtime.member_login import INTERNAL_USER, WRONG_SECRET_MESSAGE, MemberLogin

LINE_BYTES_MAX = 4_096
"""Maximum length of a reply line from the primary. Valid replies are at most about 70 bytes."""

NO_REPLICATION_ID = "?"
"""The replication id that a replica without data sends, together with offset -1."""


# Replies to an unauthenticated PING that show that the server is up but requires authentication.
_AUTH_REQUIRED_ERRORS = ("-DENIED", "-NOAUTH", "-NOPERM", "-ERR operation not permitted")
_MISCONF_ERROR = "-MISCONF"
"""The reply of a server that rejects writes because its disk is full. That makes replicating its data more
urgent, so the handshake continues.
"""
LOGIN_STEP_NAME = "cluster authentication"
REPLCONF_RUN_ID = ("REPLCONF", "pycluster-run")
REPLCONF_VERSION_OFFSET = ("REPLCONF", "pycluster-since")
RETRYABLE_ERRORS = ("-NOMASTERLINK", "-LOADING", "-BUSY", "-MASTERDOWN", "-TRYAGAIN")


class HandshakeError(Exception):
    """The replication handshake failed. The message includes the primary's reply where possible."""


class AccessRefusedError(HandshakeError):
    """The username or password is missing or wrong."""


class NotReadyError(HandshakeError):
    """The primary cannot serve a replica yet, because it is loading or waiting for its own primary."""


@attrs.frozen(kw_only=True)
class ReplicaInfo:
    """The parameters that a replica sends in the handshake.

    Attributes:
        listening_port: The client port, which the primary shows in ROLE and INFO; 0 if unknown.
        announced_host: The replica's address if it differs from the address that the primary sees; otherwise
            empty.
        user, password: Credentials for AUTH.
        replication_id, offset: The replication id and offset of the replica's data.
        run_id: The replica's run id if it is a cluster node; otherwise empty.
        is_failover: Send ``PSYNC ... FAILOVER``: this node is the other server's primary and is promoting it.
        is_snapshot_only: Request no commands after the snapshot. Servers before Redis 7 send them anyway.
        identifies_primary: Find out whether the primary is pycluster, even without a `run_id`.
    """

    listening_port: int = 0
    announced_host: str = ""
    user: str = ""
    password: str = attrs.field(default="", repr=False)
    replication_id: str = NO_REPLICATION_ID
    offset: int = -1
    run_id: str = ""
    is_failover: bool = False
    is_snapshot_only: bool = False
    identifies_primary: bool = False

    @property
    def has_credentials(self) -> bool:
        """Whether to send AUTH. A backup may use a `nopass` user; a replica ignores it, as in Redis."""
        return bool(self.password or (self.user and self.is_snapshot_only))


@attrs.frozen(kw_only=True)
class SyncStart:
    """The result of a successful handshake.

    Attributes:
        full: True for a full sync, which starts with a snapshot; False for a partial resync.
        replication_id: The replication id from now on.
        offset: The offset of the snapshot, or of the replica's data for a partial resync.
        received: The first bytes of the stream, which arrived together with the last reply line.
        run_id: The primary's run id if both nodes are in the same cluster; empty if not reported.
        data_version: The latest version of the shard's entry at which the primary's data was current; None if
            not reported.
        version_since: The offset at which that version took effect. A replica at a lower offset has older
            data. None if the primary is not pycluster.
    """

    full: bool
    replication_id: str
    offset: int
    received: bytes = attrs.field(repr=False)
    run_id: str = ""
    data_version: int | None = None
    version_since: int | None = None


class Handshake:
    """One handshake. Send the output of :meth:`begin` and :meth:`feed` until :attr:`start` is set.

    ``login`` mutually authenticates two nodes of the same cluster. No password is sent in that case, so that
    an impostor cannot obtain the password.
    """

    def __init__(self, replica_info: ReplicaInfo, version: str, login: MemberLogin | None = None) -> None:
        if login is not None:
            replica_info = attrs.evolve(replica_info, user="", password="")
        self._replica_info = replica_info
        self._login = login
        self._buffer = bytearray()
        self._steps = _build_command_batches(replica_info, version)
        if login is not None:
            self._steps[0].append(login.challenge_command)
        self._pending_commands: list[str] = []
        self._run_id = ""
        self._data_version: int | None = None
        self._version_since: int | None = None
        self.start: SyncStart | None = None

    def begin(self) -> bytes:
        """Return the first bytes to send."""
        return self._encode_next_batch()

    def feed(self, data: bytes) -> bytes:
        """Process a chunk of received bytes and return the bytes to send, which may be empty.

        Raises:
            HandshakeError: the handshake failed and the connection is unusable.
        """
        self._buffer += data
        output = bytearray()
        while self.start is None and (line := self._next_line()) is not None:
            # A busy primary sends empty lines as keepalives.
            if line:
                self._handle_reply(line)
                if self.start is None and not self._pending_commands:
                    output += self._encode_next_batch()
        return bytes(output)

    def _encode_next_batch(self) -> bytes:
        commands = self._steps.pop(0)
        self._pending_commands = [_command_name(command) for command in commands]
        return b"".join(map(encode_command, commands))

    def _next_line(self) -> str | None:
        end = self._buffer.find(b"\n")
        if (end if end >= 0 else len(self._buffer)) > LINE_BYTES_MAX:
            raise HandshakeError(f"the server's reply to {self._pending_command_name} is too long")
        if end < 0:
            return None
        line = bytes(self._buffer[:end]).rstrip(b"\r").decode("utf-8", "replace")
        del self._buffer[: end + 1]
        return line

    @property
    def _pending_command_name(self) -> str:
        return self._pending_commands[0] if self._pending_commands else "nothing"

    def _handle_reply(self, line: str) -> None:
        command = self._pending_commands.pop(0)
        if line[0] not in "+-":
            raise HandshakeError(f"the server's reply to {command} is not a valid Redis reply: {line!r:.80}")
        if command == LOGIN_STEP_NAME:
            self._continue_login(line)
        elif command == "PSYNC":
            self._handle_psync_reply(line)
        elif line[0] == "-":
            self._handle_error(command, line)
        elif command == " ".join(REPLCONF_RUN_ID):
            self._handle_run_id(line)
        elif command == " ".join(REPLCONF_VERSION_OFFSET):
            self._handle_version_offset(line)

    def _continue_login(self, line: str) -> None:
        assert self._login is not None, "a login reply requires a login"
        if line.startswith(RETRYABLE_ERRORS):
            raise NotReadyError(line[1:])
        args = self._login.feed(line[1:] if line[0] == "+" else "")
        if args is not None:
            self._steps.insert(0, [args])
        elif not self._login.is_authenticated:
            raise AccessRefusedError(
                WRONG_SECRET_MESSAGE
                if line[0] == "+"
                else f"the server rejected {LOGIN_STEP_NAME}: {line[1:]}"
            )

    def _handle_run_id(self, line: str) -> None:
        """Parse the primary's run id and data version. Any other reply is ignored."""
        match line.split():
            case [_, run_id, version] if _is_replication_id(run_id) and version.isdecimal():
                self._run_id, self._data_version = run_id, int(version)

    def _handle_version_offset(self, line: str) -> None:
        """Parse the offset at which the primary's data version took effect."""
        match line.split():
            case [_, offset] if offset.isdecimal():
                self._version_since = int(offset)

    def _handle_error(self, command: str, line: str) -> None:
        """Handle an error reply. Unknown REPLCONF options are ignored for older servers; fatal errors raise
        `HandshakeError`.
        """
        if line.startswith(RETRYABLE_ERRORS):
            raise NotReadyError(line[1:])
        if command == "AUTH":
            raise AccessRefusedError(f"the server rejected AUTH: {line[1:]}")
        if command == "PING":
            if line.startswith(_MISCONF_ERROR):
                return
            if line.startswith(_AUTH_REQUIRED_ERRORS) and (self._replica_info.has_credentials or self._login):
                return
            kind = AccessRefusedError if line.startswith(_AUTH_REQUIRED_ERRORS) else HandshakeError
            raise kind(f"the server replied to PING with an error: {line[1:]}")
        if line.startswith(_AUTH_REQUIRED_ERRORS):
            raise AccessRefusedError(line[1:])

    def _handle_psync_reply(self, line: str) -> None:
        status, *rest = line.split()
        if status == "+FULLRESYNC" and len(rest) == 2 and rest[1].isdecimal():
            self._record_sync_start(full=True, replication_id=rest[0], offset=int(rest[1]))
        elif (
            status == "+CONTINUE"
            and len(rest) <= 1
            and self._replica_info.replication_id != NO_REPLICATION_ID
        ):
            replication_id = rest[0] if rest else self._replica_info.replication_id
            self._record_sync_start(
                full=False, replication_id=replication_id, offset=self._replica_info.offset
            )
        elif line.startswith(RETRYABLE_ERRORS):
            raise NotReadyError(line[1:])
        elif line.startswith(_AUTH_REQUIRED_ERRORS):
            raise AccessRefusedError(line[1:])
        elif line.startswith("-"):
            raise HandshakeError(f"the server rejected PSYNC: {line[1:]}")
        else:
            raise HandshakeError(f"unexpected reply to PSYNC: {line!r:.80}")

    def _record_sync_start(self, *, full: bool, replication_id: str, offset: int) -> None:
        if not _is_replication_id(replication_id):
            raise HandshakeError(f"invalid replication id {replication_id!r:.60}")
        received = bytes(self._buffer)
        self._buffer.clear()
        self.start = SyncStart(
            full=full,
            replication_id=replication_id,
            offset=offset,
            received=received,
            run_id=self._run_id,
            data_version=self._data_version,
            version_since=self._version_since,
        )


def _build_command_batches(replica_info: ReplicaInfo, version: str) -> list[list[tuple[str, ...]]]:
    """Return the handshake commands in pipelined batches. Each batch is sent after all replies to the
    previous one.
    """
    commands: list[tuple[str, ...]] = []
    if replica_info.has_credentials:
        user = (replica_info.user,) if replica_info.user else ()
        commands.append(("AUTH", *user, replica_info.password))
    if replica_info.listening_port:
        commands.append(("REPLCONF", "listening-port", str(replica_info.listening_port)))
    if replica_info.announced_host:
        commands.append(("REPLCONF", "ip-address", replica_info.announced_host))
    capabilities = ("eof", "psync2", "xidmprecord", "pycluster-catalog-2", "restorefrom")
    commands.append(("REPLCONF", *(arg for name in capabilities for arg in ("capa", name))))
    if replica_info.is_snapshot_only:
        commands.append(("REPLCONF", "rdb-only", "1"))
    if replica_info.run_id:
        commands.append((*REPLCONF_RUN_ID, replica_info.run_id))
    if replica_info.run_id or replica_info.identifies_primary:
        commands.append((*REPLCONF_VERSION_OFFSET, "0"))
    commands.append(("REPLCONF", "version", version))
    # PSYNC takes the offset of the first missing byte, not of the last received one.
    offset = replica_info.offset if replica_info.offset < 0 else replica_info.offset + 1
    rest = ("FAILOVER",) if replica_info.is_failover else ()
    return [[("PING",)], commands, [("PSYNC", replica_info.replication_id, str(offset), *rest)]]


def _command_name(command: Sequence[str]) -> str:
    """Return a command's name for error messages."""
    if command[:2] == ("AUTH", INTERNAL_USER):
        return LOGIN_STEP_NAME
    return " ".join(command[:2]) if command[0] == "REPLCONF" else command[0]


def _is_replication_id(text: str) -> bool:
    return len(text) == 40 and text.isascii() and text.isalnum()


def encode_command(args: Sequence[str]) -> bytes:
    """Encode a command in RESP."""
    parts = [f"*{len(args)}\r\n".encode()]
    for arg in args:
        raw = arg.encode("utf-8", "surrogateescape")
        parts.append(b"$%d\r\n%s\r\n" % (len(raw), raw))
    return b"".join(parts)
