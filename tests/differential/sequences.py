"""The registry of command generators, and the strategy that mixes them into sequences."""

import itertools
from collections.abc import Mapping

from differential import (
    commands_acl,
    commands_bitmap,
    commands_connection,
    commands_generic,
    commands_geo,
    commands_hash,
    commands_hyperloglog,
    commands_list,
    commands_pubsub,
    commands_scripting,
    commands_server,
    commands_set,
    commands_sort,
    commands_sorted_set,
    commands_stream,
    commands_string,
    commands_transaction,
)
from differential.commands_string import SET_PLAIN
from differential.values import Commands, is_timing_independent, mangled
from differential.wire import Argv
from hypothesis import strategies as st

GROUPS: Mapping[str, Mapping[str, Commands]] = {
    "string": commands_string.COMMANDS,
    "bitmap": commands_bitmap.COMMANDS,
    "list": commands_list.COMMANDS,
    "sorted-set": commands_sorted_set.COMMANDS,
    "geo": commands_geo.COMMANDS,
    "hash": commands_hash.COMMANDS,
    "set": commands_set.COMMANDS,
    "sort": commands_sort.COMMANDS,
    "generic": commands_generic.COMMANDS,
    "connection": commands_connection.COMMANDS,
    "server": commands_server.COMMANDS,
    "hyperloglog": commands_hyperloglog.COMMANDS,
    "stream": commands_stream.COMMANDS,
    "transaction": commands_transaction.COMMANDS,
    "pubsub": commands_pubsub.COMMANDS,
    "scripting": commands_scripting.COMMANDS,
    "acl": commands_acl.COMMANDS,
}
"""All generators, by group and command. Register a new command group here."""

# A mangled argument could kill a client, block forever or allocate a 256 MB string.
NEVER_MANGLED = frozenset({"CLIENT KILL", "CLIENT PAUSE", "WAIT", "WAITAOF", "SETBIT", "BITFIELD"})
# These close the connection or change the state for later commands, so they are generated rarely.
RARE_COMMANDS = frozenset({"QUIT", "RESET", "HELLO", "FLUSHALL", "FLUSHDB", "CONFIG SET", "unknown command"})

# Six short lists instead of one long list, so that long sequences are common and each part can shrink to
# empty.
PARTS_PER_SEQUENCE = 6
PART_COMMANDS_MAX = 10


def generators(group: str, supported: frozenset[str]) -> dict[str, Commands]:
    """Return the group's generators for the commands that pycluster supports, with invalid arguments mixed
    in.
    """
    return {
        name: strategy if name in NEVER_MANGLED else mangled(strategy)
        for name, strategy in GROUPS[group].items()
        if name in supported or name == "unknown command"
    }


def sequences(group: str, supported: frozenset[str]) -> st.SearchStrategy[list[Argv]]:
    """Return a strategy for sequences drawn mostly from one group, on keys populated by string commands."""
    group_generators = generators(group, supported)
    common = [strategy for name, strategy in group_generators.items() if name not in RARE_COMMANDS]
    mixed = st.one_of(
        SET_PLAIN,
        st.one_of(common),
        st.one_of(common),
        st.one_of(common),
        st.one_of(list(generators("string", supported).values())),
        st.one_of(list(group_generators.values())),
    ).filter(is_timing_independent)
    part = st.lists(mixed, max_size=PART_COMMANDS_MAX)
    return st.tuples(*[part] * PARTS_PER_SEQUENCE).map(lambda parts: list(itertools.chain(*parts)))
