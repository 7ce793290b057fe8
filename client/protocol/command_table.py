"""Command metadata for the client: the position of the first key, and whether a retry is safe."""

import enum
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import UnexpectedReplyError
from pycluster.client.protocol.engine_commands import COMMAND_GROUPS, CONTAINER_NAMES
from pycluster.client.protocol.resp import Argument, encode


class Access(enum.Enum):
    """Whether a command reads or writes, and whether it is safe to retry."""

    READ = "read"
    """Read-only: a replica may serve it, and it is safe to retry."""
    IDEMPOTENT = "idempotent"
    """An idempotent write: a retry leaves the same state and returns the same reply."""
    WRITE = "write"
    """A non-idempotent write: a retry could change the state or the reply."""


READ: Final = Access.READ
WRITE: Final = Access.WRITE
IDEMPOTENT: Final = Access.IDEMPOTENT
"""Aliases for hot paths, where looking up an enum member costs more than the comparison itself."""


@attrs.frozen(kw_only=True)
class CommandSpec:
    """Describes how to route and retry a command.

    The first key is enough for routing, because the server checks the slots of the other keys.

    Attributes:
        access: Whether the command writes and is safe to retry.
        key_index: The index of the first key, or 0 if it has no fixed position.
        numkeys_index: The index of the numkeys argument that precedes the keys, or 0 if there is none.
        options: The options that may precede the keys, each with its number of arguments. The keys follow the
            option that maps to :data:`KEYS_FOLLOW_MARKER`.
        needs_getkeys: Only the server can locate the keys (COMMAND GETKEYS).
        stateful: The command changes connection state, so it must not use a shared connection.
    """

    access: Access = Access.WRITE
    key_index: int = 0
    numkeys_index: int = 0
    options: Mapping[bytes, int] | None = None
    needs_getkeys: bool = False
    stateful: bool = False

    def first_key(self, args: Sequence[Argument]) -> Argument | None:
        """Return the first key in ``args``, which include the command name, or None if there is no key."""
        if self.key_index:
            return args[self.key_index] if len(args) > self.key_index else None
        if self.numkeys_index:
            has_keys = len(args) > self.numkeys_index + 1 and encode(args[self.numkeys_index]) != b"0"
            return args[self.numkeys_index + 1] if has_keys else None
        if self.options is not None:
            return _key_after_options(args, self.options)
        return None


KEYS_FOLLOW_MARKER: Final = -1


def _key_after_options(args: Sequence[Argument], options: Mapping[bytes, int]) -> Argument | None:
    """Return the argument after the option that introduces the keys, such as STREAMS.

    The arguments of other options are skipped, because they could be mistaken for option names.
    """
    position = 1
    while position < len(args) - 1:
        arg_count = options.get(encode(args[position]).upper())
        if arg_count is None:
            return None
        if arg_count == KEYS_FOLLOW_MARKER:
            return args[position + 1]
        position += 1 + arg_count
    return None


# `engine_commands` supplies the key positions and the read-only commands. The tables below add what the
# engine's table does not record.
_IDEMPOTENT_KEY_WRITES: Final = "HMSET LSET MSET PFMERGE PSETEX SETEX SETRANGE VSETATTR"
_ACCESS_OVERRIDES: Final = {
    # These report a server's state, but have no `readonly` flag.
    Access.READ: """
        ECHO INFO LASTSAVE LOLWUT PING ROLE TIME
        ACL|CAT ACL|DRYRUN ACL|GENPASS ACL|GETUSER ACL|LIST ACL|USERS ACL|WHOAMI
        CLIENT|GETNAME CLIENT|GETREDIR CLIENT|ID CLIENT|INFO CLIENT|LIST CLIENT|TRACKINGINFO
        CLUSTER|COUNT-FAILURE-REPORTS CLUSTER|COUNTKEYSINSLOT CLUSTER|GETKEYSINSLOT CLUSTER|INFO
        CLUSTER|KEYSLOT CLUSTER|LINKS CLUSTER|MYID CLUSTER|MYSHARDID CLUSTER|NODES CLUSTER|REPLICAS
        CLUSTER|SHARDS CLUSTER|SLAVES CLUSTER|SLOT-STATS CLUSTER|SLOTS
        COMMAND|COUNT COMMAND|DOCS COMMAND|GETKEYS COMMAND|GETKEYSANDFLAGS COMMAND|INFO COMMAND|LIST
        COMMANDLOG|GET COMMANDLOG|LEN CONFIG|GET FUNCTION|DUMP FUNCTION|LIST FUNCTION|STATS
        LATENCY|DOCTOR LATENCY|GRAPH LATENCY|HISTOGRAM LATENCY|HISTORY LATENCY|LATEST
        MEMORY|DOCTOR MEMORY|MALLOC-STATS MEMORY|STATS MODULE|LIST
        PUBSUB|CHANNELS PUBSUB|NUMPAT PUBSUB|NUMSUB PUBSUB|SHARDCHANNELS PUBSUB|SHARDNUMSUB
        SCRIPT|EXISTS SLOWLOG|GET SLOWLOG|LEN""",
    Access.IDEMPOTENT: f"{_IDEMPOTENT_KEY_WRITES} FT.ALIASUPDATE FT.SYNUPDATE",
    # Reading advances the cursor.
    Access.WRITE: "FT.CURSOR",
}
_XREAD_OPTIONS: Final = {b"COUNT": 1, b"BLOCK": 1, b"STREAMS": KEYS_FOLLOW_MARKER}
_KEYS_AFTER_OPTIONS: Final = {
    "XREAD": CommandSpec(access=Access.READ, options=_XREAD_OPTIONS),
    "XREADGROUP": CommandSpec(options={**_XREAD_OPTIONS, b"GROUP": 2, b"NOACK": 0, b"CLAIM": 1}),
}
_STATEFUL_COMMANDS: Final = """
    ASKING AUTH CLIENT|CACHING CLIENT|REPLY CLIENT|TRACKING DISCARD EXEC HELLO MONITOR MULTI PSUBSCRIBE PSYNC
    PUNSUBSCRIBE QUIT READONLY READWRITE REPLCONF RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC
    UNSUBSCRIBE UNWATCH WATCH"""

_RETRYABLE_SET_SPEC: Final = CommandSpec(access=Access.IDEMPOTENT, key_index=1)
_NON_RETRYABLE_SET_SPEC: Final = CommandSpec(access=Access.WRITE, key_index=1)
# The SET options that are safe to retry, each with its number of arguments. With any other option, a retried
# SET may see or return a different value than the first attempt.
_SET_RETRYABLE_OPTIONS: Final = {b"XX": 0, b"KEEPTTL": 0, b"EX": 1, b"PX": 1, b"EXAT": 1, b"PXAT": 1}

OVERWRITING_COMMANDS: Final = frozenset(
    {*_IDEMPOTENT_KEY_WRITES.split(), "SET", "GETEX", "EXPIRE", "PEXPIRE", "JSON.SET"}
)
"""The writes that can be idempotent. A retry still undoes another client's write between the attempts."""

FLUSH_COMMANDS: Final = ("FLUSHALL", "FLUSHDB")
"""The writes without keys that get a token. A second execution would delete the keys written in between."""

CACHED_SPECS_MAX: Final = 1_000
"""The maximum number of cached COMMAND INFO results, so that bogus command names cannot exhaust memory."""


def _build_table() -> dict[str, CommandSpec]:
    table: dict[str, CommandSpec] = {}
    for (key_index, numkeys_index, is_read_only), names in COMMAND_GROUPS.items():
        access = READ if is_read_only else WRITE
        spec = CommandSpec(access=access, key_index=key_index, numkeys_index=numkeys_index)
        table |= dict.fromkeys(names.split(), spec)
    for access, names in _ACCESS_OVERRIDES.items():
        table |= {name: attrs.evolve(table.get(name, CommandSpec()), access=access) for name in names.split()}
    table |= _KEYS_AFTER_OPTIONS | {"SET": _RETRYABLE_SET_SPEC}
    table |= dict.fromkeys(_STATEFUL_COMMANDS.split(), CommandSpec(stateful=True))
    return table


BUILT_IN_SPECS: Final = _build_table()
CONTAINER_COMMANDS: Final = frozenset(CONTAINER_NAMES.split())


def _is_set_retryable(options: Sequence[Argument]) -> bool:
    """Return whether a SET with these options is safe to retry."""
    position = 0
    while position < len(options):
        arg_count = _SET_RETRYABLE_OPTIONS.get(encode(options[position]).upper())
        if arg_count is None:
            return False
        position += 1 + arg_count
    return True


def command_name(args: Sequence[Argument]) -> str:
    """Return the command's table key: its upper-case name, plus ``|SUBCOMMAND`` for container commands."""
    name = encode(args[0]).decode("utf-8", "replace").upper()
    if name in CONTAINER_COMMANDS and len(args) > 1:
        return f"{name}|{encode(args[1]).decode('utf-8', 'replace').upper()}"
    return name


@attrs.define
class CommandTable:
    """Command specs by name: the built-in ones and those learned from a server."""

    _learned: dict[str, CommandSpec] = attrs.field(factory=dict, init=False)

    def find(self, args: Sequence[Argument]) -> CommandSpec | None:
        """Return the spec for a command, or None if the caller must query a server and call
        :meth:`add_from_command_info`.
        """
        name = args[0]
        # Fast path: command names are usually upper case already, so one dict lookup is enough.
        spec = BUILT_IN_SPECS.get(name) if type(name) is str else None
        if spec is None:
            full_name = command_name(args)
            spec = BUILT_IN_SPECS.get(full_name) or self._learned.get(full_name)
            if spec is None:
                # All subcommands that take keys are built in, so an unknown subcommand is keyless.
                return CommandSpec() if full_name.partition("|")[0] in CONTAINER_COMMANDS else None
        if spec is _RETRYABLE_SET_SPEC and len(args) > 3 and not _is_set_retryable(args[3:]):
            return _NON_RETRYABLE_SET_SPEC
        return spec

    def add_from_command_info(self, name: str, reply: Any) -> CommandSpec:
        """Cache and return the spec from a ``COMMAND INFO name`` reply, whose strings must be bytes.

        A command that the server does not know is treated as keyless.

        Raises:
            UnexpectedReplyError: The reply is not a list of one valid entry.
        """
        try:
            (entry,) = reply
            spec = CommandSpec() if entry is None else _spec_from_entry(entry)
        except (TypeError, ValueError, IndexError) as exc:
            raise UnexpectedReplyError(f"COMMAND INFO {name}", str(exc)) from exc
        if len(self._learned) < CACHED_SPECS_MAX:
            self._learned[name] = spec
        return spec


def _spec_from_entry(entry: Sequence[Any]) -> CommandSpec:
    """Parse a COMMAND INFO entry (name, arity, flags, first key, ...).

    Raises ``TypeError``, ``ValueError`` or ``IndexError`` if the entry is malformed.
    """
    flags, key_index = frozenset(bytes(flag) for flag in entry[2]), int(entry[3])
    access = Access.READ if b"readonly" in flags else Access.WRITE
    if key_index > 0:
        return CommandSpec(access=access, key_index=key_index)
    return CommandSpec(access=access, needs_getkeys=b"movablekeys" in flags)
