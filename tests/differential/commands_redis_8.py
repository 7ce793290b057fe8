"""Generators for the string commands that exist in Redis 8 but not in Valkey 9.1."""

from collections.abc import Mapping

from differential.commands_string import SET_PLAIN, deadlines
from differential.values import (
    Commands,
    any_floats,
    any_integers,
    command,
    keys,
    keyword,
    options,
    values,
)
from hypothesis import strategies as st

# The DIGEST results for "abc" and the empty string, plus other valid and invalid digests.
DIGESTS = [b"78af5f94892f3950", b"2d06800538d394c2", b"78AF5F94892F3950", b"0" * 16, b"0", b"", b"x" * 16]
digests = st.sampled_from(DIGESTS)

comparisons: Commands = st.one_of(
    command(keyword(b"IFEQ"), values),
    command(keyword(b"IFNE"), values),
    command(keyword(b"IFDEQ"), digests),
    command(keyword(b"IFDNE"), digests),
)

COMMANDS: Mapping[str, Commands] = {
    "SET": command(
        b"SET",
        keys,
        values,
        # Given several conditions, Redis uses the last one, whereas pycluster and Valkey return an error.
        options(comparisons, max_size=1),
        options(deadlines, keyword(b"GET"), keyword(b"KEEPTTL")),
    ),
    "DELEX": command(b"DELEX", keys, options(comparisons, max_size=1)),
    "DIGEST": command(b"DIGEST", keys),
    "INCREX": command(
        b"INCREX",
        keys,
        options(
            command(keyword(b"BYINT"), any_integers),
            command(keyword(b"BYFLOAT"), any_floats),
            command(keyword(b"LBOUND"), any_integers),
            command(keyword(b"UBOUND"), any_integers),
            keyword(b"SATURATE"),
            keyword(b"ENX"),
            keyword(b"PERSIST"),
            deadlines,
            max_size=4,
        ),
    ),
    "others": st.one_of(SET_PLAIN, command(b"RPUSH", keys, values), command(b"INCR", keys)),
}
