"""What the client has to know of each command: where its first key is, and whether it may be sent twice."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import UnexpectedReplyError
from pycluster.client.protocol.resp import Argument, encode


class Access(enum.Enum):
    """The effect of a command on data, and of executing it again."""

    READ = "read"
    """Only reads: a replica may answer, and it may be repeated."""
    IDEMPOTENT = "idempotent"
    """Writes, but a repetition leaves the same state and gets the same reply."""
    WRITE = "write"
    """Writes, and a repetition would change the result."""


READ: Final = Access.READ
WRITE: Final = Access.WRITE
"""For code that every command runs through: looking a member up takes longer than a comparison."""


@attrs.frozen(kw_only=True)
class CommandSpec:
    """The position of a command's first key. One key is enough to route it: the server checks the others'
    slots.

    Attributes:
        access: The effect of a repetition.
        key_at: The position of the first key; 0: not fixed.
        count_at: The position of the number of keys, after which the keys follow; 0: there is none.
        options: Words that may come before the keys, and how many arguments each takes; the keys follow the
            one
            with :data:`KEYS_FOLLOW`.
        ask_server: Only the server can tell (COMMAND GETKEYS).
        stateful: Changes the state of its connection, so it must not use a shared one.
    """

    access: Access = Access.WRITE
    key_at: int = 0
    count_at: int = 0
    options: Mapping[bytes, int] | None = None
    ask_server: bool = False
    stateful: bool = False

    def first_key(self, args: Sequence[Argument]) -> Argument | None:
        """The first key in a command's words (its name included), None if it has none."""
        if self.key_at:
            return args[self.key_at] if len(args) > self.key_at else None
        if self.count_at:
            counted = len(args) > self.count_at + 1 and encode(args[self.count_at]) != b"0"
            return args[self.count_at + 1] if counted else None
        if self.options is not None:
            return _after_options(args, self.options)
        return None


KEYS_FOLLOW: Final = -1


def _after_options(args: Sequence[Argument], options: Mapping[bytes, int]) -> Argument | None:
    """The argument after the option that keys follow. Arguments of other options are skipped, as they may
    look like an option."""
    position = 1
    while position < len(args) - 1:
        taken = options.get(encode(args[position]).upper())
        if taken is None:
            return None
        if taken == KEYS_FOLLOW:
            return args[position + 1]
        position += 1 + taken
    return None


_FIRST: Final = {
    Access.READ: """
        BITCOUNT BITFIELD_RO BITPOS DIGEST DUMP EXISTS EXPIRETIME GEODIST GEOHASH GEOPOS GEORADIUSBYMEMBER_RO
        GEORADIUS_RO GEOSEARCH GET GETBIT GETRANGE HEXISTS HEXPIRETIME HGET HGETALL HKEYS HLEN HMGET
        HPEXPIRETIME HPTTL HRANDFIELD HSCAN HSTRLEN HTTL HVALS LCS LINDEX LLEN LPOS LRANGE MGET PEXPIRETIME
        PFCOUNT PTTL SCARD SDIFF SINTER SISMEMBER SMEMBERS SMISMEMBER SORT_RO SRANDMEMBER SSCAN STRLEN SUBSTR
        SUNION TOUCH TTL TYPE XLEN XPENDING XRANGE XREVRANGE ZCARD ZCOUNT ZLEXCOUNT ZMSCORE ZRANDMEMBER
        ZRANGE ZRANGEBYLEX ZRANGEBYSCORE ZRANK ZREVRANGE ZREVRANGEBYLEX ZREVRANGEBYSCORE ZREVRANK ZSCAN
        ZSCORE""",
    Access.IDEMPOTENT: "HMSET LSET MSET PFMERGE PSETEX SETEX SETRANGE",
    Access.WRITE: """
        APPEND BITFIELD BLMOVE BLPOP BRPOP BRPOPLPUSH BZPOPMAX BZPOPMIN COPY DECR DECRBY DEL DELEX DELIFEQ
        EXPIRE EXPIREAT GEOADD GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE GETDEL GETEX GETSET HDEL HEXPIRE
        HEXPIREAT HGETDEL HGETEX HINCRBY HINCRBYFLOAT HPERSIST HPEXPIRE HPEXPIREAT HSET HSETEX HSETNX INCR
        INCRBY INCRBYFLOAT INCREX LINSERT LMOVE LPOP LPUSH LPUSHX LREM LTRIM MOVE MSETNX PERSIST PEXPIRE
        PEXPIREAT PFADD RENAME RENAMENX RESTORE RPOP RPOPLPUSH RPUSH RPUSHX SADD SDIFFSTORE SETBIT SETNX
        SINTERSTORE SMOVE SORT SPOP SPUBLISH SREM SUNIONSTORE UNLINK XACK XADD XAUTOCLAIM XCLAIM XDEL XSETID
        XTRIM ZADD ZDIFFSTORE ZINCRBY ZINTERSTORE ZPOPMAX ZPOPMIN ZRANGESTORE ZREM ZREMRANGEBYLEX
        ZREMRANGEBYRANK ZREMRANGEBYSCORE ZUNIONSTORE""",
}
_SECOND: Final = {
    Access.READ: """
        MEMORY|USAGE OBJECT|ENCODING OBJECT|FREQ OBJECT|IDLETIME OBJECT|REFCOUNT XINFO|CONSUMERS XINFO|GROUPS
        XINFO|STREAM""",
    Access.WRITE: "BITOP XGROUP|CREATE XGROUP|CREATECONSUMER XGROUP|DELCONSUMER XGROUP|DESTROY XGROUP|SETID",
}
_COUNTED: Final = {
    (1, Access.READ): "SINTERCARD ZDIFF ZINTER ZINTERCARD ZUNION",
    (1, Access.WRITE): "LMPOP MSETEX ZMPOP",
    (2, Access.READ): "EVALSHA_RO EVAL_RO FCALL_RO",
    (2, Access.WRITE): "BLMPOP BZMPOP EVAL EVALSHA FCALL",
}
_STREAMS: Final = {b"COUNT": 1, b"BLOCK": 1, b"STREAMS": KEYS_FOLLOW}
_AFTER_OPTIONS: Final = {
    "XREAD": CommandSpec(access=Access.READ, options=_STREAMS),
    "XREADGROUP": CommandSpec(options={**_STREAMS, b"GROUP": 2, b"NOACK": 0, b"CLAIM": 1}),
}
_KEYLESS: Final = {
    Access.READ: "DBSIZE ECHO INFO KEYS LASTSAVE LOLWUT PING RANDOMKEY ROLE SCAN TIME",
    Access.IDEMPOTENT: "FLUSHALL FLUSHDB",
    Access.WRITE: "BGREWRITEAOF BGSAVE DEBUG PUBLISH REPLICAOF SAVE SHUTDOWN WAIT WAITAOF",
}
_STATEFUL: Final = """
    ASKING AUTH CLIENT|CACHING CLIENT|REPLY CLIENT|TRACKING DISCARD EXEC HELLO MONITOR MULTI PSUBSCRIBE PSYNC
    PUNSUBSCRIBE QUIT READONLY READWRITE REPLCONF RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC
    UNSUBSCRIBE UNWATCH WATCH"""
_CONTAINERS: Final = """
    ACL CLIENT CLUSTER COMMAND COMMANDLOG CONFIG FUNCTION LATENCY MEMORY MODULE OBJECT PUBSUB SCRIPT SLOWLOG
    XGROUP XINFO"""

_SET: Final = CommandSpec(access=Access.IDEMPOTENT, key_at=1)
_SET_ONCE: Final = CommandSpec(access=Access.WRITE, key_at=1)
# Options of SET, and how many arguments each takes. With any other one, a repeated SET may find, or report,
# another value than the first one did.
_SET_REPEATABLE: Final = {b"XX": 0, b"KEEPTTL": 0, b"EX": 1, b"PX": 1, b"EXAT": 1, b"PXAT": 1}

LEARNED_MAX: Final = 1_000
"""How many commands from COMMAND INFO are remembered, so that made-up names cannot fill the memory."""


def _built_in() -> dict[str, CommandSpec]:
    table: dict[str, CommandSpec] = {}
    for access, names in _FIRST.items():
        table |= dict.fromkeys(names.split(), CommandSpec(access=access, key_at=1))
    for access, names in _SECOND.items():
        table |= dict.fromkeys(names.split(), CommandSpec(access=access, key_at=2))
    for (count_at, access), names in _COUNTED.items():
        table |= dict.fromkeys(names.split(), CommandSpec(access=access, count_at=count_at))
    table |= _AFTER_OPTIONS | {"SET": _SET}
    for access, names in _KEYLESS.items():
        table |= dict.fromkeys(names.split(), CommandSpec(access=access))
    table |= dict.fromkeys(_STATEFUL.split(), CommandSpec(stateful=True))
    return table


BUILT_IN: Final = _built_in()
CONTAINERS: Final = frozenset(_CONTAINERS.split())


def _is_repeatable(options: Sequence[Argument]) -> bool:
    """Whether a SET with these options may be repeated."""
    position = 0
    while position < len(options):
        taken = _SET_REPEATABLE.get(encode(options[position]).upper())
        if taken is None:
            return False
        position += 1 + taken
    return True


def command_name(args: Sequence[Argument]) -> str:
    """The name in the table: upper case, with ``|SUBCOMMAND`` where the name is only that of a family."""
    name = encode(args[0]).decode("utf-8", "replace").upper()
    if name in CONTAINERS and len(args) > 1:
        return f"{name}|{encode(args[1]).decode('utf-8', 'replace').upper()}"
    return name


@attrs.define
class CommandTable:
    """The specs of commands by name: built-in ones, and those that a server was asked for."""

    _learned: dict[str, CommandSpec] = attrs.field(factory=dict, init=False)

    def find(self, args: Sequence[Argument]) -> CommandSpec | None:
        """The spec for a command's words; None: ask a server and :meth:`learn` it."""
        name = args[0]
        # Nearly everybody writes names in upper case, and then one look-up in a dict is enough.
        spec = BUILT_IN.get(name) if type(name) is str else None
        if spec is None:
            full_name = command_name(args)
            spec = BUILT_IN.get(full_name) or self._learned.get(full_name)
            if spec is None:
                # The keyed subcommands of these families are all built in.
                return CommandSpec() if full_name.partition("|")[0] in CONTAINERS else None
        if spec is _SET and len(args) > 3 and not _is_repeatable(args[3:]):
            return _SET_ONCE
        return spec

    def learn(self, name: str, reply: Any) -> CommandSpec:
        """Take the reply of ``COMMAND INFO name``, strings as bytes; an unknown command counts as keyless.

        Raises:
            UnexpectedReplyError: the reply is no list of one entry.
        """
        try:
            (entry,) = reply
            spec = CommandSpec() if entry is None else _spec_from_entry(entry)
        except (TypeError, ValueError, IndexError) as exc:
            raise UnexpectedReplyError(f"COMMAND INFO {name}", str(exc)) from exc
        if len(self._learned) < LEARNED_MAX:
            self._learned[name] = spec
        return spec


def _spec_from_entry(entry: Sequence[Any]) -> CommandSpec:
    """Read name, arity, flags, first key, ... of one command; raises TypeError, ValueError or IndexError."""
    flags, key_at = frozenset(bytes(flag) for flag in entry[2]), int(entry[3])
    access = Access.READ if b"readonly" in flags else Access.WRITE
    if key_at > 0:
        return CommandSpec(access=access, key_at=key_at)
    return CommandSpec(access=access, ask_server=b"movablekeys" in flags)
