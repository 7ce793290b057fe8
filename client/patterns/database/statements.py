"""Classifies SQL statements by their text. A statement counts as a write unless it is certainly a read."""

from __future__ import annotations

import functools
import re
from typing import Final, NamedTuple

from pycluster.client.patterns.database.read_only_names import READ_ONLY_NAMES

MEMOIZED_LENGTH_MAX: Final = 8_192
MEMOIZED_STATEMENTS_MAX: Final = 1_024


class Effects(NamedTuple):
    """The possible effects of a statement.

    Attributes:
        reads: It is a query that writes nothing.
        writes: It may change or lock rows.
        commits: It may commit, even if a transaction is open afterwards.
        begins: It starts a transaction, to which the driver's isolation level does not apply.
        sets_snapshot: It selects REPEATABLE READ or SERIALIZABLE for the transaction.
        sets_default: It may change the session's default isolation level.
    """

    reads: bool = False
    writes: bool = False
    commits: bool = False
    begins: bool = False
    sets_snapshot: bool = False
    sets_default: bool = False


UNKNOWN: Final = Effects(writes=True, commits=True, sets_default=True)
_WRITE: Final = Effects(writes=True)

_FIND_TOKENS: Final = re.compile(
    r"""
      --[^\n\r]* | /\*(?:(?!/\*).)*?\*/ | %\(\w+\)[sbt]
    | e'(?:[^'\\]|\\.|'')*+' | '[^']*+' | \$(?P<tag>(?:[^\W\d]\w*)?)\$.*?\$(?P=tag)\$
    | (?P<token> "[^"]*+" | [^\W\d][\w$]*+ | /\* | [^\s\d] )
    """,
    re.VERBOSE | re.DOTALL,
).finditer
_UNPARSED: Final = frozenset({"/*", "'", '"'})
"""The start of a nested comment, or of an unterminated comment, string or identifier."""
_MATCH_SIMPLE_WRITE: Final = re.compile(r"\s*(?:insert|update|delete)\b[^;]*+\Z", re.IGNORECASE).match
_QUERIES: Final = frozenset({"select", "with", "values", "table", "(", "declare", "explain"})
_WRITING_WORDS: Final = frozenset(
    {"insert", "update", "delete", "merge", "into", "share", "create", "execute", "refresh"}
)
_SETTINGS: Final = frozenset({"begin", "start", "set", "reset", "discard"})
_COMMITS: Final = frozenset({"commit", "end"})
_HARMLESS: Final = frozenset(
    {"show", "savepoint", "release", "rollback", "abort", "fetch", "move", "close", "deallocate", "listen"}
)


def classify(sql: object) -> Effects:
    """Return the possible effects of one or more statements."""
    if isinstance(sql, bytes):
        sql = sql.decode("utf-8", "replace")
    if not isinstance(sql, str):
        return UNKNOWN
    if _MATCH_SIMPLE_WRITE(sql):
        return _WRITE
    return _classify_memoized(sql) if len(sql) <= MEMOIZED_LENGTH_MAX else _classify(sql)


def _classify(sql: str) -> Effects:
    text = sql.lower()
    statements: list[list[str]] = [[]]
    for match in _FIND_TOKENS(text):
        if (token := match["token"]) in _UNPARSED:
            return UNKNOWN
        if token == ";":
            statements.append([])
        elif token:
            statements[-1].append(token)
    found = [_classify_tokens(tokens, text) for tokens in statements if tokens]
    return Effects(*map(any, zip(*found, strict=True)))


_classify_memoized: Final = functools.lru_cache(MEMOIZED_STATEMENTS_MAX)(_classify)


def _classify_tokens(tokens: list[str], text: str) -> Effects:
    first = tokens[0]
    if first in _SETTINGS:
        is_default = "characteristics" in tokens or "default_transaction_isolation" in text
        return Effects(
            begins=first in ("begin", "start"),
            sets_snapshot=not is_default and ("repeatable" in text or "serializable" in text),
            sets_default=is_default or first in ("reset", "discard"),
        )
    if first in _COMMITS:
        return Effects(writes="prepared" in tokens, commits=True)
    if first in _HARMLESS:
        return Effects()
    is_read = first in _QUERIES and _WRITING_WORDS.isdisjoint(tokens) and not _calls_unknown_function(tokens)
    return Effects(reads=is_read, writes=not is_read, sets_default="default_transaction_isolation" in text)


def _calls_unknown_function(tokens: list[str]) -> bool:
    padded = ["", "", *tokens]
    for schema, before, name, after in zip(padded, padded[1:], tokens, tokens[1:], strict=False):
        is_name = name[0] in '"_' or name[0].isalpha()
        # These words precede a type with a length, or an alias with a column list.
        if after != "(" or not is_name or before in ("as", ":", "with", "recursive"):
            continue
        if name not in READ_ONLY_NAMES or (before == "." and schema != "pg_catalog"):
            return True
    return False
