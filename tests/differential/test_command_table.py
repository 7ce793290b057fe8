"""COMMAND describes every pycluster command exactly as Valkey does, and no required command is missing."""

from collections.abc import Mapping

import pytest
from differential.compare import (
    SUBCOMMANDS,
    is_extra_command,
    is_module_command,
    load_missing,
    row_fields,
    unordered,
)
from differential.pair import Pair
from differential.sequences import GROUPS
from differential.server import Server
from differential.wire import Frame

FIELDS = [
    "name",
    "arity",
    "flags",
    "first key",
    "last key",
    "key step",
    "ACL categories",
    "tips",
    "key specifications",
]

REQUIRED_COMMANDS = """
    APPEND DECR DECRBY DELIFEQ GET GETDEL GETEX GETRANGE GETSET INCR INCRBY INCRBYFLOAT LCS MGET
    MSET MSETEX MSETNX PSETEX SET SETEX SETNX SETRANGE STRLEN SUBSTR COPY DEL EXISTS EXPIRE EXPIREAT
    EXPIRETIME KEYS OBJECT OBJECT|ENCODING OBJECT|FREQ OBJECT|HELP OBJECT|IDLETIME OBJECT|REFCOUNT
    PERSIST PEXPIRE PEXPIREAT PEXPIRETIME PTTL RANDOMKEY RENAME RENAMENX SCAN TOUCH TTL TYPE UNLINK
    AUTH CLIENT CLIENT|GETNAME CLIENT|HELP CLIENT|ID CLIENT|INFO CLIENT|KILL CLIENT|LIST
    CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|PAUSE CLIENT|REPLY CLIENT|SETINFO CLIENT|SETNAME
    CLIENT|UNBLOCK CLIENT|UNPAUSE ECHO HELLO PING QUIT RESET SELECT COMMAND COMMAND|COUNT
    COMMAND|DOCS COMMAND|GETKEYS COMMAND|HELP COMMAND|INFO COMMAND|LIST CONFIG CONFIG|GET
    CONFIG|HELP CONFIG|RESETSTAT CONFIG|SET DBSIZE FLUSHALL FLUSHDB INFO LATENCY MEMORY MEMORY|USAGE
    MONITOR SLOWLOG SLOWLOG|GET SLOWLOG|HELP SLOWLOG|LEN SLOWLOG|RESET TIME READONLY READWRITE
    ASKING CLUSTER CLUSTER|SLOTS CLUSTER|SHARDS CLUSTER|NODES CLUSTER|INFO CLUSTER|MYID
    CLUSTER|MYSHARDID CLUSTER|KEYSLOT CLUSTER|COUNTKEYSINSLOT CLUSTER|GETKEYSINSLOT CLUSTER|LINKS
    CLUSTER|REPLICAS BLPOP BRPOP BLMOVE BRPOPLPUSH BLMPOP BZPOPMIN BZPOPMAX BZMPOP MULTI EXEC DISCARD
    WATCH UNWATCH SUBSCRIBE UNSUBSCRIBE PSUBSCRIBE PUNSUBSCRIBE
    PUBLISH SSUBSCRIBE SUNSUBSCRIBE SPUBLISH PUBSUB|CHANNELS PUBSUB|HELP PUBSUB|NUMPAT PUBSUB|NUMSUB
    PUBSUB|SHARDCHANNELS PUBSUB|SHARDNUMSUB
    XADD XLEN XRANGE XREVRANGE XDEL XTRIM XSETID
    XREAD XREADGROUP XACK XPENDING XCLAIM XAUTOCLAIM XGROUP XGROUP|CREATE XGROUP|CREATECONSUMER
    XGROUP|DELCONSUMER XGROUP|DESTROY XGROUP|HELP XGROUP|SETID XINFO XINFO|CONSUMERS XINFO|GROUPS
    XINFO|HELP XINFO|STREAM SETBIT GETBIT BITCOUNT BITPOS BITOP BITFIELD BITFIELD_RO
    HDEL HEXISTS HEXPIRE HEXPIREAT HEXPIRETIME HGET HGETALL HGETDEL HGETEX HINCRBY HINCRBYFLOAT HKEYS
    HLEN HMGET HMSET HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HRANDFIELD HSCAN HSET HSETEX
    HSETNX HSTRLEN HTTL HVALS SADD SCARD SDIFF SDIFFSTORE SINTER SINTERCARD SINTERSTORE SISMEMBER
    SMEMBERS SMISMEMBER SMOVE SPOP SRANDMEMBER SREM SSCAN SUNION SUNIONSTORE SORT SORT_RO
    PFADD PFCOUNT PFDEBUG PFMERGE PFSELFTEST
"""

# Commands without a generator: they are tested elsewhere, or their reply depends on the machine.
NOT_GENERATED = {
    "BGREWRITEAOF": "tests/interchange/test_append_only.py",
    "CLUSTER": "test_standalone_cluster.py and test_redirects.py",
    "DEBUG": "only a testing aid",
    "DUMP": "tests/interchange/test_dump.py",
    **dict.fromkeys(["EVAL", "EVALSHA", "EVALSHA_RO", "EVAL_RO"], "test_scripts.py"),
    "FAILOVER": "tests/replication/test_failover.py",
    **dict.fromkeys(["FCALL", "FCALL_RO"], "tests/replication/test_functions.py"),
    "LOLWUT": "art",
    "MIGRATE": "tests/interchange/test_migrate.py",
    **dict.fromkeys(["DELEX", "DIGEST", "INCREX", "XACKDEL", "XCFGSET", "XDELEX"], "test_newer_commands.py"),
    **dict.fromkeys(["XIDMPRECORD", "XNACK"], "test_redis_88_streams.py"),
    "CLUSTERSCAN": "test_standalone_cluster.py",
    "GETORLOCK": "tests/replication/test_getorlock.py",
    "ONCE": "tests/once",
    "HOTKEYS": "test_hotkeys.py",
    "LATENCY": "its subcommands have generators; the reports are machine-dependent text",
    "MEMORY": "MEMORY USAGE has a generator; the reports are machine-dependent text",
    "MONITOR": "test_connection.py",
    **dict.fromkeys(["PSYNC", "REPLCONF", "SYNC"], "tests/replication"),
    "REPLICAOF": "tests/unit/node/test_replication_commands.py",
    "PFSELFTEST": "test_hyperloglog.py",
    "RESTORE": "test_rdb.py",
    "RESTORE-ASKING": "test_rdb.py",
    **dict.fromkeys(["RESTORECHUNK", "RESTOREFROM"], "tests/cluster/test_large_keys.py"),
    **dict.fromkeys(["SAVE", "BGSAVE"], "they write files; covered by the engine's snapshot tests"),
    "SENTINEL": "tests/cluster/test_sentinel.py",
    "SHUTDOWN": "stops the server",
    "SLAVEOF": "legacy alias of REPLICAOF",
    **dict.fromkeys(
        ["BLPOP", "BRPOP", "BLMOVE", "BRPOPLPUSH", "BLMPOP", "BZPOPMIN", "BZPOPMAX", "BZMPOP"],
        "test_blocking.py",
    ),
    **dict.fromkeys(
        ["SUBSCRIBE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE", "SSUBSCRIBE", "SUNSUBSCRIBE"],
        "test_pubsub.py",
    ),
}


# Commands whose documented syntax differs on purpose: Valkey's is too verbose or lacks pycluster's options.
CUSTOM_USAGE = {"bitop", "client|kill", "set", "xadd", "xreadgroup", "xtrim"}
CUSTOM_USAGE |= {"zinter", "zinterstore", "zunion", "zunionstore"}


def _table(server: Server) -> Mapping[str, Frame]:
    """Return the COMMAND entries by name, with subcommands as ``container|name``."""
    with server.connect() as wire:
        entries = list(wire.call(b"COMMAND"))
    entries += [subcommand for entry in entries for subcommand in entry.items[SUBCOMMANDS]]
    return {entry.items[0].text.decode(): entry for entry in entries}


def _docs(server: Server) -> Mapping[str, Mapping[str, Frame]]:
    """Return the COMMAND DOCS entries by name, with subcommands as ``container|name``."""
    with server.connect(resp=3) as wire:
        found = _by_name(wire.call(b"COMMAND", b"DOCS"))
    entries = {name: _by_name(entry) for name, entry in found.items()}
    for entry in list(entries.values()):
        if (subcommands := entry.get("subcommands")) is not None:
            entries |= {name: _by_name(part) for name, part in _by_name(subcommands).items()}
    return entries


def _by_name(frame: Frame) -> dict[str, Frame]:
    return {key.text.decode(): value for key, value in zip(frame.items[::2], frame.items[1::2], strict=True)}


def _usage(arguments: Frame | None) -> str:
    """Format the COMMAND DOCS arguments on one line, like a redis-cli hint."""
    return " ".join(_usage_of(argument) for argument in arguments or ())


def _usage_of(argument: Frame) -> str:
    fields = _by_name(argument)
    flags = {flag.text for flag in fields.get("flags", ())}
    token = fields["token"].text.decode() or '""' if "token" in fields else None
    match fields["type"].text:
        case b"pure-token":
            body = ""
        case b"oneof":
            body = " | ".join(_usage_of(part) for part in fields["arguments"])
            body = body if b"optional" in flags and token is None else f"<{body}>"
        case b"block":
            body = _usage(fields["arguments"])
        case _:
            body = fields["display_text"].text.decode()
    usage = f"{token} {body}".strip() if token is not None else body
    if b"multiple" in flags:
        usage += f" [{usage if b'multiple_token' in flags else body} ...]"
    return f"[{usage}]" if b"optional" in flags else usage


def test_command_metadata_matches_valkey(subject: Server, oracle: Server) -> None:
    ours, theirs = _table(subject), _table(oracle)
    mismatches = []
    for name, entry in sorted(ours.items()):
        if is_extra_command(name.encode()):
            continue
        if name not in theirs:
            mismatches.append(f"{name}: Valkey has no such command")
            continue
        for field, one, other in zip(FIELDS, row_fields(entry), row_fields(theirs[name]), strict=True):
            if not unordered(one, other):
                mismatches.append(f"{name}: {field}: {one.raw!r}, but Valkey has {other.raw!r}")
    assert not mismatches, "\n".join(mismatches)


def test_command_docs_match_valkey(subject: Server, oracle: Server) -> None:
    ours, theirs = _docs(subject), _docs(oracle)
    assert ours.keys() == _table(subject).keys()
    mismatches = [f"{name}: no summary" for name, entry in ours.items() if not entry["summary"].text]
    for name, entry in sorted(ours.items()):
        if name not in theirs:
            continue
        for field in ("since", "group"):
            one, other = entry[field].text.decode(), theirs[name][field].text.decode()
            if one != other:
                mismatches.append(f"{name}: {field}: {one}, but Valkey has {other}")
        one, other = (_usage(docs.get("arguments")) for docs in (entry, theirs[name]))
        if one != other and name not in CUSTOM_USAGE:
            mismatches.append(f"{name}: usage: {one}\n    but Valkey has: {other}")
    assert not mismatches, "\n".join(mismatches)


def test_redis_8_command_metadata_matches_redis(subject: Server, redis_88: Server) -> None:
    ours, theirs = (_table(server) for server in (subject, redis_88))
    our_docs, their_docs = (_docs(server) for server in (subject, redis_88))
    names = ["xadd", "xtrim", "xreadgroup", "xnack", "xackdel", "xdelex", "xcfgset", "xidmprecord"]
    names += ["hotkeys", *(f"hotkeys|{name}" for name in ("get", "help", "reset", "start", "stop"))]
    for name in names:
        for field, one, other in zip(FIELDS, row_fields(ours[name]), row_fields(theirs[name]), strict=True):
            assert unordered(one, other), f"{name}: {field}"
        assert our_docs[name]["since"] == their_docs[name]["since"], name
        assert _usage(our_docs[name].get("arguments")) == _usage(their_docs[name].get("arguments"))


def test_every_required_command_is_listed(subject: Server) -> None:
    listed = _table(subject)
    missing = [name for name in REQUIRED_COMMANDS.split() if name.lower() not in listed]
    assert not missing


def test_docs_list_exactly_the_missing_valkey_commands(subject: Server, oracle: Server) -> None:
    ours, theirs, documented = _table(subject), _table(oracle), load_missing()
    # A container command also covers its subcommands.
    missing = {
        name for name in theirs if name not in ours and name.partition("|")[0] not in documented - {name}
    }
    assert missing == documented


def test_docs_list_exactly_the_missing_redis_8_commands(subject: Server, redis_88: Server) -> None:
    ours, theirs, documented = _table(subject), _docs(redis_88), load_missing(table="missing in Redis 8")
    # For unsupported data types, the docs name the type rather than each command.
    wanted = {name for name, entry in theirs.items() if entry["group"].text not in (b"array", b"module")}
    missing = {
        name for name in wanted if name not in ours and name.partition("|")[0] not in documented - {name}
    }
    assert missing - load_missing() == documented


def test_reported_redis_version_matches_the_implemented_commands(subject: Server, redis_88: Server) -> None:
    # The documented exceptions are administrative: modules, the Lua debugger and Redis's slot migration.
    known = {*_table(subject), *load_missing(), *load_missing(table="missing in Redis 8")}
    since = {
        name: tuple(map(int, entry["since"].text.split(b".")))
        for name, entry in _docs(redis_88).items()
        if entry["group"].text != b"module"
    }
    first_incomplete = min(version for name, version in since.items() if name not in known)
    newest = ".".join(map(str, max(version for version in since.values() if version < first_incomplete)))
    with subject.connect() as wire:
        assert f"\r\nredis_version:{newest}\r\n".encode() in wire.call(b"INFO", b"server").text


def test_every_listed_command_has_a_generator(subject: Server) -> None:
    generated = {name.split(" ")[0] for group in GROUPS.values() for name in group}
    # Valkey cannot check the commands of modules. Their tests compare them with models instead.
    listed = {
        name.upper() for name in _table(subject) if "|" not in name and not is_module_command(name.encode())
    }
    assert sorted(listed - generated - NOT_GENERATED.keys()) == []


@pytest.mark.parametrize("resp", [2, 3])
def test_command_info_matches_valkey_for_each_command(
    pair: Pair, supported: frozenset[str], resp: int
) -> None:
    names = [name.replace(" ", "|").encode() for name in sorted(supported)]
    names = [name for name in names if not is_extra_command(name)]
    pair.check([(b"COMMAND", b"INFO", name) for name in [*names, b"nosuch"]], resp=resp)


@pytest.mark.parametrize("args", ["", "FILTERBY PATTERN c*", "FILTERBY ACLCAT slow", "FILTERBY MODULE x"])
def test_command_list_has_commands_and_subcommands(subject: Server, oracle: Server, args: str) -> None:
    ours, theirs = (_listed(server, *args.encode().split()) for server in (subject, oracle))
    assert {name for name in ours if not is_extra_command(name)} == theirs & _listed(subject)


def _listed(server: Server, *args: bytes) -> set[bytes]:
    with server.connect() as wire:
        return {name.text for name in wire.call(b"COMMAND", b"LIST", *args)}


@pytest.mark.parametrize("command", ["EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"])
def test_command_getkeys_finds_keys_of_script_commands(pair: Pair, command: str) -> None:
    name, getkeys = command.encode(), (b"COMMAND", b"GETKEYS")
    arg_lists = [(b"s", b"2", b"a", b"b", b"c"), (b"s", b"0"), (b"s", b"3", b"a"), (b"s", b"x"), ()]
    pair.check([(*getkeys, name, *ending) for ending in arg_lists])
    pair.check([(b"COMMAND", b"GETKEYSANDFLAGS", name, b"s", b"1", b"a")], resp=3)


def test_memory_stats_fields_and_order_match_valkey(subject: Server, oracle: Server) -> None:
    def names(server: Server) -> list[object]:
        with server.connect(resp=3) as wire:
            wire.call(b"FLUSHALL")
            wire.call(b"SET", b"k", b"v")
            fields = _by_name(wire.call(b"MEMORY", b"STATS"))
        return [
            (name, list(_by_name(value)) if name == "db.0" else None)
            for name, value in fields.items()
            # Valkey still lists databases that other tests have emptied.
            if name == "db.0" or not name.startswith("db.")
        ]

    assert names(subject) == names(oracle)
