"""Generators for the string commands that exist in Redis 8 but not in Valkey 9.1."""

from collections.abc import Mapping

from differential.commands_string import SET_PLAIN, deadlines
from differential.values import (
    Commands,
    any_floats,
    any_integers,
    command,
    keys,
    options,
    values,
    word,
)
from hypothesis import strategies as st

# The DIGEST results for "abc" and the empty string, plus other valid and invalid digests.
DIGESTS = [b"78af5f94892f3950", b"2d06800538d394c2", b"78AF5F94892F3950", b"0" * 16, b"0", b"", b"x" * 16]
digests = st.sampled_from(DIGESTS)

comparisons: Commands = st.one_of(
    command(word(b"IFEQ"), values),
    command(word(b"IFNE"), values),
    command(word(b"IFDEQ"), digests),
    command(word(b"IFDNE"), digests),
)

COMMANDS: Mapping[str, Commands] = {
    "SET": command(
        b"SET",
        keys,
        values,
        # Given several conditions, Redis uses the last one, whereas pycluster and Valkey return an error.
        options(comparisons, most=1),
        options(deadlines, word(b"GET"), word(b"KEEPTTL")),
    ),
    "DELEX": command(b"DELEX", keys, options(comparisons, most=1)),
    "DIGEST": command(b"DIGEST", keys),
    "INCREX": command(
        b"INCREX",
        keys,
        options(
            command(word(b"BYINT"), any_integers),
            command(word(b"BYFLOAT"), any_floats),
            command(word(b"LBOUND"), any_integers),
            command(word(b"UBOUND"), any_integers),
            word(b"SATURATE"),
            word(b"ENX"),
            word(b"PERSIST"),
            deadlines,
            most=4,
        ),
    ),
    "others": st.one_of(SET_PLAIN, command(b"RPUSH", keys, values), command(b"INCR", keys)),
}
