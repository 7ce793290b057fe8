"""Building blocks for generated commands: keys, values, numbers, patterns and invalid variants."""

import itertools

from differential.wire import Argv
from hypothesis import strategies as st

type Arguments = st.SearchStrategy[bytes]
type Commands = st.SearchStrategy[Argv]
type Part = bytes | Arguments | Commands

# Few keys, so that commands often share one. Unusual keys come last, so that shrinking avoids them.
KEYS = [b"a", b"b", b"c", b"d", b"{a}1", b"", b"\x00", b"k\r\n\x00\xff", b"key " * 64]
DATABASES = [b"0", b"1", b"15"]

# The boundaries of 64-bit counters, shared small integers and encodings. There is no value between two
# million and the 512 MB limit, because as an offset it would only waste memory.
INTEGERS = [
    b"0",
    b"1",
    b"-1",
    b"2",
    b"10",
    b"-10",
    b"255",
    b"9999",
    b"10000",
    b"65536",
    b"100000",
    b"2147483647",
    b"-2147483648",
    b"4294967296",
    b"9223372036854775806",
    b"9223372036854775807",
    b"-9223372036854775807",
    b"-9223372036854775808",
]
NOT_INTEGERS = [
    b"9223372036854775808",
    b"-9223372036854775809",
    b"18446744073709551616",
    b"99999999999999999999999",
    b"",
    b" ",
    b" 1",
    b"1 ",
    b"+1",
    b"-0",
    b"01",
    b"0x10",
    b"1.0",
    b"1e3",
    b"-",
    b"abc",
    b"1\x00",
    b"1\n",
]
FLOATS = [
    b"0",
    b"1",
    b"-1",
    b"0.1",
    b"0.2",
    b"-0.1",
    b"3.0",
    b"1.5",
    b"10.50",
    b"1e2",
    b"1e-2",
    b"5.0e3",
    b"1e17",
    b"1e-17",
    b"123456789012345678",
    b"0.30000000000000004",
    b"3.14159265358979323846",
    b"2.2250738585072014e-308",
    b"1e300",
    b"-1e300",
    b".5",
    b"5.",
    b"+1.5",
    b"0x1p4",
    b"-0",
    b"-0.0",
    b"1E5",
    b"0x1.8p1",
    b"1" + b"0" * 400,
    b"0." + b"0" * 400 + b"1",
    b"4.9406564584124654e-324",
    b"1e4931",
    b"-1e4932",
    b"1e-4950",
]
NOT_FLOATS = [
    b"",
    b" ",
    b"1 ",
    b" 1",
    b"1.2.3",
    b"1e",
    b"abc",
    b"nan",
    b"inf",
    b"-inf",
    b"+inf",
    b"Infinity",
    b"NaN",
    b"-nan",
    b"nan(1)",
    b"0x",
    b"1e-5000",
    b"1\x00",
    b"1e5000",
    b"0.1\n",
]

STRINGS = [
    b"",
    b"x",
    b"abc",
    b"hello world",
    b"\x00\x01\xff",
    b"line\r\nfeed",
    b"-ERR no error",
    b"x" * 44,
    b"x" * 45,
    b"y" * 64,
    b"z" * 65,
    b"0123456789" * 2048,
    b"m" * (1 << 20),
]

# Expiry times are either too far away for a test to reach, or in the past, which deletes the key immediately.
RELATIVE_TIMES = [b"100000", b"1000000", b"100000000"]
ABSOLUTE_TIMES_S = [b"4102444800", b"4102444801", b"5000000000", b"1", b"1000000"]
ABSOLUTE_TIMES_MS = [b"4102444800000", b"4102444800001", b"5000000000000", b"1", b"1000000"]
BAD_TIMES = [
    b"0",
    b"-1",
    b"-100000",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775",
    b"9223372036854775808",
    b"abc",
    b"1.5",
    b"",
]

GLOBS = [
    b"*",
    b"a",
    b"?",
    b"??",
    b"",
    b"**",
    b"[ab]",
    b"[^a]",
    b"[a-c]",
    b"[c-a]",
    b"[a-",
    b"[]",
    b"[^]",
    b"[",
    b"]",
    b"[\\]]",
    b"\\",
    b"\\a",
    b"\\*",
    b"*[\x00-\xff]",
    b"{a}*",
    b"*\\",
    b"[a\\-c]",
    b"[-a]",
    b"k\r\n*",
    b"key *",
]

keys: Arguments = st.sampled_from(KEYS)
integers: Arguments = st.sampled_from(INTEGERS) | st.integers(-300, 300).map(lambda number: b"%d" % number)
any_integers: Arguments = st.one_of(integers, integers, integers, st.sampled_from(NOT_INTEGERS))
floats: Arguments = st.sampled_from(FLOATS) | st.decimals(-1000, 1000, places=3).map(
    lambda number: f"{number}".encode()
)
any_floats: Arguments = st.one_of(floats, floats, floats, st.sampled_from(NOT_FLOATS))
# Sample by index: Hypothesis is slow to build the repr of a strategy that contains a megabyte.
strings: Arguments = st.sampled_from(range(len(STRINGS))).map(lambda index: STRINGS[index])
values: Arguments = st.one_of(
    st.sampled_from(STRINGS[:6]),
    integers,
    strings,
    st.sampled_from(FLOATS),
    st.sampled_from(NOT_INTEGERS),
    st.binary(max_size=12),
)
globs: Arguments = st.one_of(
    st.sampled_from(GLOBS),
    st.lists(
        st.sampled_from([b"*", b"?", b"[", b"]", b"^", b"-", b"\\", b"a", b"b", b"c", b"k", b"\x00"]),
        max_size=8,
    ).map(b"".join),
)
relative_times: Arguments = st.sampled_from(RELATIVE_TIMES)
bad_times: Arguments = st.sampled_from(BAD_TIMES)
databases: Arguments = st.sampled_from(DATABASES)
any_databases: Arguments = st.sampled_from([*DATABASES, b"16", b"-1", b"abc", b"", b"4294967296", b"1.0"])
junk: Arguments = st.one_of(
    st.sampled_from([b"", b"junk", b"NX", b"GET", b"COUNT", b"\x00"]), any_integers, values
)


def command(*parts: Part) -> Commands:
    """Return a strategy that concatenates literal arguments, argument strategies and tuple strategies."""
    return st.tuples(*(st.just(part) if isinstance(part, bytes) else part for part in parts)).map(_flatten)


def some(arguments: Arguments, *, min_size: int = 1, max_size: int = 4) -> Commands:
    """Return a strategy for ``min_size`` to ``max_size`` arguments."""
    return st.lists(arguments, min_size=min_size, max_size=max_size).map(tuple)


def maybe(*parts: Part) -> Commands:
    """Return a strategy for either all of the parts or nothing."""
    return st.just(()) | command(*parts)


def options(*choices: Commands, max_size: int = 3) -> Commands:
    """Return a strategy for up to ``max_size`` options in any order, including repeated and conflicting
    ones.
    """
    return st.lists(st.one_of(*choices), max_size=max_size).map(_flatten)


def keyword(text: bytes) -> Commands:
    """Return a strategy for a fixed keyword, in varying letter case."""
    return st.sampled_from([(text,), (text,), (text.lower(),), (text.title(),)])


@st.composite
def mangled(draw: st.DrawFn, commands: Commands) -> Argv:
    """Draw a command and occasionally drop, add or replace an argument."""
    argv = draw(commands)
    kind = draw(_MANGLING)
    if kind == "drop":
        return argv[:-1] if len(argv) > 1 else argv
    if kind == "append":
        return (*argv, draw(junk))
    if kind == "insert" or kind == "exchange":
        at = draw(st.integers(1, max(1, len(argv) - 1)))
        return (*argv[:at], draw(junk), *argv[at + (kind == "exchange") :])
    return argv


_MANGLING = st.sampled_from(["none"] * 16 + ["drop", "append", "insert", "exchange"])


def _flatten(parts: tuple[bytes | Argv, ...] | list[Argv]) -> Argv:
    flat: list[bytes] = []
    for part in parts:
        if isinstance(part, bytes):
            flat.append(part)
        else:
            flat.extend(part)
    return tuple(flat)


def is_timing_independent(argv: Argv) -> bool:
    """Return whether the command is independent of timing, that is, sets no TTL that could expire during the
    test.

    Mangling shifts arguments, so this checks every position where a number could be read as a TTL.
    """
    name = argv[0].upper()
    for previous, argument in itertools.pairwise(argv):
        if previous.upper() in (b"EX", b"PX") and _is_short_ttl(argument):
            return False
    timed = (b"SETEX", b"PSETEX", b"EXPIRE", b"PEXPIRE", b"HEXPIRE", b"HPEXPIRE")
    has_ttl = name in timed and len(argv) > 2
    return not (has_ttl and _is_short_ttl(argv[2]))


def _is_short_ttl(argument: bytes) -> bool:
    try:
        return 0 < int(argument) < int(RELATIVE_TIMES[0])
    except ValueError:
        return False


@st.composite
def _counted_keys(draw: st.DrawFn) -> tuple[bytes, ...]:
    """Generate ``numkeys`` followed by keys. The count is sometimes wrong."""
    drawn = draw(st.lists(keys, min_size=1, max_size=3))
    number = draw(
        st.sampled_from([b"%d" % len(drawn)] * 8 + [b"0", b"-1", b"4", b"abc", b"9223372036854775807"])
    )
    return (number, *drawn)


counted_keys: Commands = _counted_keys()
