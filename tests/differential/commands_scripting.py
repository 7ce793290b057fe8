"""Generators for SCRIPT and FUNCTION subcommands on a server with no scripts or functions loaded."""

from collections.abc import Mapping

from differential.values import Arguments, Commands, command, keys, keyword, options
from hypothesis import strategies as st

flush_modes: Arguments = st.sampled_from([b"SYNC", b"async", b"junk"])
list_options: Arguments = st.sampled_from([b"LIBRARYNAME", b"withcode", b"lib*", b"junk"])

COMMANDS: Mapping[str, Commands] = {
    "SCRIPT EXISTS": command(b"SCRIPT", keyword(b"EXISTS"), keys, options(command(keys))),
    "SCRIPT FLUSH": command(b"SCRIPT", keyword(b"FLUSH"), options(command(flush_modes))),
    "SCRIPT KILL": command(b"SCRIPT", keyword(b"KILL")),
    "SCRIPT SHOW": command(b"SCRIPT", keyword(b"SHOW"), keys),
    "FUNCTION DELETE": command(b"FUNCTION", keyword(b"DELETE"), keys),
    "FUNCTION DUMP": command(b"FUNCTION", keyword(b"DUMP")),
    "FUNCTION FLUSH": command(b"FUNCTION", keyword(b"FLUSH"), options(command(flush_modes))),
    "FUNCTION KILL": command(b"FUNCTION", keyword(b"KILL")),
    "FUNCTION LIST": command(b"FUNCTION", keyword(b"LIST"), options(command(list_options))),
    "FUNCTION STATS": command(b"FUNCTION", keyword(b"STATS")),
}
