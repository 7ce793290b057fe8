"""Lists the names in a statement's text, for PostgreSQL's catalog to identify.

There is no grammar here. Every name that could refer to a relation, a function or an operator is listed, so a
column or an alias can add a dependency, but no syntax can hide one.
"""

import collections
import functools
import re
import string
from typing import Final, NamedTuple

from pycluster.client.patterns.database.lookups import stored_name
from pycluster.client.patterns.database.string_literals import ESCAPE_STRING, has_ambiguous_string

MEMOIZED_LENGTH_MAX: Final = 16_384
MEMOIZED_STATEMENTS_MAX: Final = 1_024
RELATIVE_TIMES: Final = re.compile(r"(?<![a-z])(now|today|tomorrow|yesterday)(?![a-z])", re.IGNORECASE).search
"""Finds a word that PostgreSQL converts to a relative time, also in a range or an array."""

type Name = tuple[str, str]
"""A qualifier, which may be empty, and a name."""


class References(NamedTuple):
    """The names in a query. Queries that differ only in their values have equal references.

    Attributes:
        relations: The possible names of relations.
        repeated: Those that occur more than once.
        functions: The names that precede a parenthesis.
        operators: The operators, including those that keywords stand for.
        words: All identifiers.
        has_outer_or: Whether OR occurs outside all parentheses.
        doubt: Why the text alone shows that the result cannot be cached, or "".
        has_several_statements: Whether the text has more than one statement.
    """

    relations: frozenset[Name] = frozenset()
    repeated: frozenset[Name] = frozenset()
    functions: frozenset[Name] = frozenset()
    operators: frozenset[str] = frozenset()
    words: frozenset[str] = frozenset()
    has_outer_or: bool = False
    doubt: str = ""
    has_several_statements: bool = False


_LETTER: Final = r"A-Za-z_\x80-\U0010ffff"
_FIND_TOKENS: Final = re.compile(
    rf"""
      --[^\n\r]* | /\*(?:(?!/\*).)*?\*/ | %(?:\([^)\s]*\))?[sbt](?![{_LETTER}]) | \$[0-9]+
    | (?:[0-9][0-9_]*\.?|\.[0-9])[0-9_]*(?:[eE][+-]?[0-9]+)?
    | (?P<string> {ESCAPE_STRING} | '[^']*+'
        | \$(?P<tag>(?:[{_LETTER}][{_LETTER}0-9]*)?)\$.*?\$(?P=tag)\$ )
    | (?P<quoted> "(?:[^"]++|"")*+" )
    | (?P<unreadable> /\* | ['"] | [uU]&" )
    | (?P<word> [{_LETTER}][{_LETTER}0-9$]*+ )
    | (?P<operator> (?:(?!--|/\*|%[sbt(])(?:%%|[-+*/<>=~!@\#%^&|`?]))+ )
    | (?P<punctuation> [^ \t\n\r\f\v] )
    """,
    re.VERBOSE | re.DOTALL,
).finditer
_LOWER_CASE: Final = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
_QUERIES: Final = frozenset({"select", "with", "values", "table", "("})
_CONTROL: Final = frozenset(
    {"begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release", "set", "reset", "close"}
)
_READING_WORDS: Final = frozenset({"select", "returning", "stdout", "call"})
"""The words by which a statement other than a query can read rows for its sender."""
_WRITES: Final = frozenset({"insert", "update", "delete", "merge", "into"})
_SESSION_WORDS: Final = """
    current_date current_time current_timestamp localtime localtimestamp current_user current_role
    session_user system_user user current_schema
    regclass regcollation regnamespace regoper regoperator regproc regprocedure regrole regtype
"""
_SESSION_VALUES: Final = frozenset(_SESSION_WORDS.split())
"""Keywords that read the clock or the session, and types whose values read the catalog."""
_RESERVED_WORDS: Final = """
    all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate
    collation column concurrently constraint create cross current_catalog current_date current_role
    current_schema current_time current_timestamp current_user default deferrable desc distinct do else end
    except false fetch for foreign freeze from full grant group having ilike in initially inner intersect into
    is isnull join lateral leading left like limit localtime localtimestamp natural not notnull null offset on
    only or order outer overlaps placing primary references returning right select session_user similar some
    symmetric table tablesample then to trailing true union unique user using variadic verbose when where
    window with
"""
RESERVED: Final = frozenset(_RESERVED_WORDS.split())
"""The key words that name a relation only with quotes or a schema, in every supported version."""
_KEYWORD_OPERATORS: Final = {
    "in": ("=", "<>"),
    "between": ("<", "<=", ">", ">="),
    "like": ("~~", "!~~"),
    "ilike": ("~~*", "!~~*"),
    **dict.fromkeys(("using", "natural", "case", "nullif", "distinct"), ("=",)),
}


class _Token(NamedTuple):
    kind: str
    text: str


_DOT: Final = _Token("punctuation", ".")
_OPEN: Final = _Token("punctuation", "(")
_CLOSE: Final = _Token("punctuation", ")")
_SEMICOLON: Final = _Token("punctuation", ";")
_NONE: Final = _Token("", "")
_NAMES: Final = ("word", "quoted")


def find_references(sql: object) -> References | None:
    """Return the references of a statement, or None if it only controls the transaction or the session."""
    if isinstance(sql, bytes):
        sql = sql.decode("utf-8", "replace")
    if not isinstance(sql, str):
        return References(doubt="its loader has run a statement that is not text")
    return _find_memoized(sql) if len(sql) <= MEMOIZED_LENGTH_MAX else _find(sql)


def find_in_body(source: str) -> References:
    """Return the references in the source of an SQL or PL/pgSQL function."""
    return _find_in_query(_tokens(source))


def is_self_contained(condition: str) -> bool:
    """Return whether the text of a condition cannot change the meaning of an AND before or after it."""
    depth = 0
    for match in _FIND_TOKENS(condition):
        text = match[0].lower()
        depth += (text == "(") - (text == ")")
        if (
            depth < 0
            or match.lastgroup == "unreadable"
            or text.startswith("--")
            or (text, depth) == ("or", 0)
        ):
            return False
    return not depth and not has_ambiguous_string(condition)


def _find(sql: str) -> References | None:
    tokens = _tokens(sql)
    pairs = zip([_SEMICOLON, *tokens], tokens, strict=False)
    starts = [token.text for before, token in pairs if before == _SEMICOLON != token]
    if has_ambiguous_string(sql):
        doubt = (
            "the meaning of its query depends on standard_conforming_strings; "
            "write a string that has a backslash as E'...'"
        )
    elif _CONTROL.issuperset(starts):
        return None
    elif "\ufffd" in sql or any(token.kind == "unreadable" for token in tokens):
        doubt = "its loader has run a statement with a nested comment or an unreadable name"
    elif len(starts) > 1:
        doubt = "its loader has sent several statements at once"
    elif starts[0] not in _QUERIES:
        doubt = f"its loader has run {starts[0].upper()[:20]}, which is not a query"
    else:
        return _find_in_query(tokens)
    if _QUERIES.isdisjoint(starts) and _READING_WORDS.isdisjoint(token.text for token in tokens):
        return References(doubt=doubt)
    # Declared rows are compared with these names.
    return _find_in_query(tokens)._replace(doubt=doubt, has_several_statements=len(starts) > 1)


_find_memoized: Final = functools.lru_cache(MEMOIZED_STATEMENTS_MAX)(_find)


def _tokens(sql: str) -> list[_Token]:
    return [_token(match) for match in _FIND_TOKENS(sql) if match.lastgroup]


def _token(match: re.Match[str]) -> _Token:
    kind, text = str(match.lastgroup), match[0]
    if kind == "word":
        return _Token(kind, stored_name(text.translate(_LOWER_CASE)))
    if kind == "quoted":
        # Drivers reduce `%%` only if the statement has parameters.
        return _Token("unreadable" if "%%" in text else kind, stored_name(text[1:-1].replace('""', '"')))
    return _Token(kind, text)


def _find_in_query(tokens: list[_Token]) -> References:
    relations, functions, operators = collections.Counter[Name](), set[Name](), set[str]()
    doubt, depth, has_outer_or = "", 0, False
    padded = [_NONE, _NONE, *tokens, _NONE]
    for second, before, token, after in zip(padded, padded[1:], tokens, padded[3:], strict=False):
        depth += (token == _OPEN) - (token == _CLOSE)
        if token.kind == "operator":
            operators.update(_operator_names(token.text))
        elif token.kind == "string" and (found := RELATIVE_TIMES(token.text)):
            doubt = f"its query may have the relative time '{found[0]}'"
        if token.kind not in _NAMES or after == _DOT:
            continue
        name = (second.text if before == _DOT else "", token.text)
        if after == _OPEN:
            functions.add(name)
        is_reserved = token.kind == "word" and before != _DOT and token.text in RESERVED
        if not is_reserved and before != _Token("word", "as"):  # else an alias or a type
            relations[name] += 1
        if token.kind == "word" and name[0] in ("", "pg_catalog"):
            operators.update(_KEYWORD_OPERATORS.get(token.text, ()))
            has_outer_or |= token.text == "or" and not depth
            if token.text in _WRITES:
                doubt = "its loader has run a statement that writes or locks rows"
            elif token.text in _SESSION_VALUES:
                doubt = f"its query uses {token.text}, whose value can change without a write"
    return References(
        frozenset(relations),
        frozenset(name for name, count in relations.items() if count > 1),
        frozenset(functions),
        frozenset(operators),
        frozenset(token.text for token in tokens if token.kind in _NAMES),
        has_outer_or,
        doubt,
    )


def _operator_names(text: str) -> set[str]:
    """Return the operators that a run of symbols can stand for. A trailing sign may be a separate one."""
    return {text, text.replace("%%", "%"), text.replace("!=", "<>"), text.rstrip("+-") or text, *text[1:]}
