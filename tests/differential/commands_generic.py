"""Generators for the commands that work on keys of every type."""

from collections.abc import Mapping

from differential.commands_string import absolute_times_ms, absolute_times_s
from differential.values import (
    Arguments,
    Commands,
    any_databases,
    any_integers,
    bad_times,
    command,
    databases,
    globs,
    keys,
    keyword,
    maybe,
    options,
    relative_times,
    some,
)
from hypothesis import strategies as st

conditions: Commands = options(
    keyword(b"NX"), keyword(b"XX"), keyword(b"GT"), keyword(b"LT"), command(b"junk"), max_size=2
)
# With a relative TTL, the result of GT and LT depends on the millisecond in which a command runs. They are
# only combined with absolute times here; test_expire_conditions.py covers relative ones.
deterministic_conditions: Commands = options(keyword(b"NX"), keyword(b"XX"), command(b"junk"), max_size=2)


def _expire(name: bytes) -> Commands:
    return st.one_of(
        command(name, keys, relative_times, deterministic_conditions),
        command(name, keys, bad_times, conditions),
    )


def _expire_at(name: bytes, deadlines: Arguments) -> Commands:
    return command(name, keys, deadlines | bad_times, conditions)


def _object(name: bytes) -> Commands:
    return command(b"OBJECT", keyword(name), keys)


cursors: Arguments = st.sampled_from(
    [b"0"] * 8
    + [b"", b"abc", b"-1", b" 0", b"1.5", b"18446744073709551616", b"99999999999999999999999", b"0x0"]
)
# The runner iterates a scan to completion, so key order and batch boundaries do not affect the comparison.
SCAN = command(
    b"SCAN",
    cursors,
    options(
        command(keyword(b"MATCH"), globs),
        command(
            keyword(b"COUNT"),
            st.sampled_from([b"1", b"10", b"1000", b"0", b"-1", b"abc", b"9223372036854775808"]),
        ),
        command(keyword(b"TYPE"), st.sampled_from([b"string", b"STRING", b"list", b"hash", b"junk", b""])),
        command(b"MATCH"),
        command(b"junk"),
    ),
)

COMMANDS: Mapping[str, Commands] = {
    "DEL": command(b"DEL", some(keys)),
    "EXISTS": command(b"EXISTS", some(keys)),
    "TYPE": command(b"TYPE", keys),
    "COPY": command(
        b"COPY",
        keys,
        keys,
        options(
            keyword(b"REPLACE"), command(keyword(b"DB"), any_databases), command(b"DB"), command(b"junk")
        ),
    ),
    "EXPIRE": _expire(b"EXPIRE"),
    "EXPIREAT": _expire_at(b"EXPIREAT", absolute_times_s),
    "EXPIRETIME": command(b"EXPIRETIME", keys),
    "KEYS": command(b"KEYS", globs),
    "MOVE": command(b"MOVE", keys, any_databases),
    "OBJECT ENCODING": _object(b"ENCODING"),
    "OBJECT FREQ": _object(b"FREQ"),
    "OBJECT HELP": command(b"OBJECT", keyword(b"HELP")),
    "OBJECT IDLETIME": _object(b"IDLETIME"),
    "OBJECT REFCOUNT": _object(b"REFCOUNT"),
    "PERSIST": command(b"PERSIST", keys),
    "PEXPIRE": _expire(b"PEXPIRE"),
    "PEXPIREAT": _expire_at(b"PEXPIREAT", absolute_times_ms),
    "PEXPIRETIME": command(b"PEXPIRETIME", keys),
    "PTTL": command(b"PTTL", keys),
    "RANDOMKEY": command(b"RANDOMKEY"),
    "RENAME": command(b"RENAME", keys, keys),
    "RENAMENX": command(b"RENAMENX", keys, keys),
    "SCAN": SCAN,
    "TOUCH": command(b"TOUCH", some(keys)),
    "TTL": command(b"TTL", keys),
    "UNLINK": command(b"UNLINK", some(keys)),
    "WAIT": command(b"WAIT", st.sampled_from([b"0", b"-1", b"abc", b""]), any_integers),
    "WAITAOF": command(
        b"WAITAOF",
        st.sampled_from([b"0", b"1", b"2", b"-1", b"abc"]),
        st.just(b"0"),
        st.sampled_from([b"-1", b"abc"]),
    ),
    "SWAPDB": command(b"SWAPDB", databases | any_databases, any_databases),
    "DBSIZE": command(b"DBSIZE", maybe(keys)),
}
