"""Classifies SQL statements by their text. A statement counts as a write unless it is certainly a read."""

import functools
import itertools
import re
from typing import Any, Final, NamedTuple

from pycluster.client.patterns.database.read_only_names import READ_ONLY_NAMES
from pycluster.client.patterns.database.string_literals import ESCAPE_STRING, has_ambiguous_string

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
        sets_path: It may change the search path.
        alters: It may be DDL.
        takes_no_snapshot: A transaction can run it before taking its snapshot, which a check would take.
        table: The only table that it writes to directly, without its schema. It is empty if the statement
            only locks rows, and None if it is not such a simple write.
    """

    reads: bool = False
    writes: bool = False
    commits: bool = False
    begins: bool = False
    sets_snapshot: bool = False
    sets_default: bool = False
    sets_path: bool = False
    alters: bool = False
    takes_no_snapshot: bool = False
    table: str | None = None


UNKNOWN: Final = Effects(writes=True, commits=True, sets_default=True, sets_path=True, alters=True)
_WRITE: Final = Effects(writes=True)

_FIND_TOKENS: Final = re.compile(
    rf"""
      --[^\n\r]* | /\*(?:(?!/\*).)*?\*/ | %\(\w+\)[sbt]
    | {ESCAPE_STRING} | '[^']*+' | \$(?P<tag>(?:[^\W\d]\w*)?)\$.*?\$(?P=tag)\$
    | (?P<token> "[^"]*+" | [^\W\d][\w$]*+ | /\* | [^\s\d] )
    """,
    re.VERBOSE | re.DOTALL,
).finditer
_UNPARSED: Final = frozenset({"/*", "'", '"'})
"""The start of a nested comment, or of an unterminated comment, string or identifier."""
_MATCH_SIMPLE_WRITE: Final = re.compile(r"\s*(?:insert|update|delete)\b[^;]*+\Z", re.IGNORECASE).match
_MATCH_TARGET: Final = re.compile(
    r"""\s* (?:insert\s+into|update|delete\s+from) \s+ (?:only\s+)?+ (?:(?:\w+|"\w+")\.)?+
    (?P<quote>"?) (?P<table>\w{1,63}) (?P=quote) (?=\s*\(|\s+\w|\s*\Z)""",
    re.VERBOSE | re.IGNORECASE | re.ASCII,
).match
_WRITE_SYNTAX: Final = frozenset({"conflict", "set", "returning", "nextval"})
_QUERIES: Final = frozenset({"select", "with", "values", "table", "(", "declare", "explain"})
_WRITING_WORDS: Final = frozenset(
    {"insert", "update", "delete", "merge", "into", "share", "create", "execute", "refresh"}
)
_SETTINGS: Final = frozenset({"begin", "start", "set", "reset", "discard"})
_COMMITS: Final = frozenset({"commit", "end"})
_HARMLESS: Final = frozenset(
    {"show", "savepoint", "release", "rollback", "abort", "fetch", "move", "close", "deallocate", "listen"}
)


def is_query(effects: Effects) -> bool:
    """Return whether a statement reads or writes rows within one transaction."""
    is_control = effects.commits or effects.begins or effects.takes_no_snapshot
    return (effects.reads or effects.writes) and not is_control


def classify(sql: object) -> Effects:
    """Return the possible effects of one or more statements."""
    if isinstance(sql, bytes):
        sql = sql.decode("utf-8", "replace")
    if not isinstance(sql, str):
        return UNKNOWN
    if len(sql) <= MEMOIZED_LENGTH_MAX:
        return _classify_memoized(sql)
    return _WRITE if _MATCH_SIMPLE_WRITE(sql) else _classify(sql)


def _classify(sql: str) -> Effects:
    target = _MATCH_TARGET(sql) if _MATCH_SIMPLE_WRITE(sql) else None
    if has_ambiguous_string(sql):
        return _WRITE if target else UNKNOWN
    text = sql[target.end() if target else 0 :].lower()
    statements: list[list[str]] = [[]]
    for match in _FIND_TOKENS(text):
        if (token := match["token"]) in _UNPARSED:
            return _WRITE if target else UNKNOWN
        if token == ";":
            statements.append([])
        elif token:
            statements[-1].append(token)
    if target:
        calls = _calls_unknown_function(["," if one in _WRITE_SYNTAX else one for one in statements[0]])
        return _WRITE if calls else Effects(writes=True, table=target["table"])
    found = [_classify_tokens(tokens, text) for tokens in statements if tokens]
    if len(found) == 1:
        return found[0]
    flags: list[Any] = [any(values) for values in zip(*found, strict=True)]
    return Effects(*flags)._replace(table=None)


_classify_memoized: Final = functools.lru_cache(MEMOIZED_STATEMENTS_MAX)(_classify)


def _classify_tokens(tokens: list[str], text: str) -> Effects:
    first = tokens[0]
    if first in _SETTINGS:
        is_default = "characteristics" in tokens or "default_transaction_isolation" in text
        return Effects(
            begins=first in ("begin", "start"),
            sets_snapshot=not is_default and ("repeatable" in text or "serializable" in text),
            sets_default=is_default or first in ("reset", "discard"),
            sets_path=first not in ("begin", "start"),
        )
    if first in _COMMITS:
        return Effects(writes="prepared" in tokens, commits=True, sets_path=True)
    if first in _HARMLESS:
        return Effects(sets_path=first in ("rollback", "abort"))
    is_query = first in _QUERIES and not _calls_unknown_function(tokens)
    is_read = is_query and _WRITING_WORDS.isdisjoint(tokens)
    unlocked = (word for before, word in itertools.pairwise(tokens) if before not in ("for", "key"))
    only_locks = is_query and not is_read and first == "select" and _WRITING_WORDS.isdisjoint(unlocked)
    return Effects(
        reads=is_read,
        writes=not is_read,
        sets_default="default_transaction_isolation" in text,
        sets_path=not is_query or "set_config" in tokens or "into" in tokens,
        alters=first in ("create", "alter", "drop", "do"),
        takes_no_snapshot=first in ("lock", "notify", "unlisten", "checkpoint"),
        table="" if only_locks and "into" not in tokens else None,
    )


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
