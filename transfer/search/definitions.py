"""Reads the definitions of search indexes from a server, or from the catalog of an RDB file. No I/O."""

from collections.abc import Iterable
from typing import Self

import attrs

from pycluster.client import ResponseError
from pycluster.node._engine import search_catalog_commands
from pycluster.transfer.replies import is_unknown_command, reply_to_dict
from pycluster.transfer.search.info import create_args
from pycluster.transfer.search.steps import CommandSteps

type Synonyms = set[tuple[bytes, bytes]]
"""The synonyms of one index, as pairs of a group and a word."""


@attrs.define
class Definitions:
    """The search indexes of one keyspace.

    Attributes:
        indexes: The arguments of FT.CREATE that follow the name, by index name.
        synonyms: The synonyms, by index name.
        aliases: The index of each alias.
        unreadable: The reason for each index whose definition cannot be read.
        warnings: Messages about what else cannot be copied.
        is_listed: Whether the server listed its indexes.
    """

    indexes: dict[bytes, tuple[bytes, ...]] = attrs.field(factory=dict)
    synonyms: dict[bytes, Synonyms] = attrs.field(factory=dict)
    aliases: dict[bytes, bytes] = attrs.field(factory=dict)
    unreadable: dict[bytes, str] = attrs.field(factory=dict)
    warnings: list[str] = attrs.field(factory=list)
    is_listed: bool = True

    @classmethod
    def from_catalogs(cls, catalogs: Iterable[bytes]) -> Self:
        """Decode pycluster's catalogs. A later one overrides an earlier one. Raises ValueError."""
        definitions = cls()
        for catalog in catalogs:
            for command, name, *args in search_catalog_commands(catalog):
                if command.upper() == b"FT.CREATE":
                    definitions.indexes[name] = tuple(args)
                    definitions.synonyms[name] = set()
                elif command.upper() == b"FT.SYNUPDATE":
                    definitions.synonyms[name] |= {(args[0], word) for word in args[1:]}
                else:
                    definitions.aliases[name] = args[0]
        return definitions


def read_definitions() -> CommandSteps[Definitions]:
    """Read a server's definitions. A server without search has none."""
    try:
        names = yield ("FT._LIST",)
    except ResponseError as exc:
        is_unknown = is_unknown_command(exc.message)
        warnings = [] if is_unknown else [f"search indexes, if any, are not copied: FT._LIST failed: {exc}"]
        return Definitions(warnings=warnings, is_listed=False)
    if not names:
        return Definitions()
    try:
        # Only pycluster has this command. Unlike FT.INFO, it reports all options and the aliases.
        return Definitions.from_catalogs([(yield ("FT._CATALOG",))])
    except ResponseError, ValueError:
        return (yield from _read_each(sorted(names)))


def _read_each(names: Iterable[bytes]) -> CommandSteps[Definitions]:
    definitions = Definitions()
    lacks_aliases = False
    for name in names:
        try:
            definitions.indexes[name] = create_args((yield ("FT.INFO", name)))
        except (ResponseError, ValueError) as exc:
            definitions.unreadable[name] = f"its definition cannot be read: {exc}"
            continue
        try:
            dump = reply_to_dict((yield ("FT.SYNDUMP", name)))
            definitions.synonyms[name] = {(group, word) for word, groups in dump.items() for group in groups}
        except ResponseError as exc:
            # A server without the command has no synonyms.
            if not is_unknown_command(exc.message):
                # Without its synonyms, the index would return fewer matches than the source's.
                del definitions.indexes[name]
                definitions.unreadable[name] = f"its synonyms cannot be read: {exc}"
                continue
        try:
            definitions.aliases |= dict.fromkeys((yield ("FT.ALIASLIST", name)), name)
        except ResponseError:
            lacks_aliases = True
    if definitions.indexes:
        definitions.warnings.append(
            "search indexes are defined from FT.INFO, so options that it omits, such as PHONETIC, TEMPORARY "
            "and EF_RUNTIME, get their defaults: if you use any, create the index with FT.CREATE"
        )
    if lacks_aliases:
        definitions.warnings.append(
            "the source cannot list the aliases of search indexes: if you use any, add them with FT.ALIASADD"
        )
    return definitions
