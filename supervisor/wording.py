"""Names in error lines: those that may have been meant, and no more than a line has room for."""

from collections.abc import Iterable, Sequence
from difflib import get_close_matches

# How many names a line shows.
NAMES_SHOWN_MAX = 8


def few(names: Sequence[str]) -> str:
    """The first names, with dots where there are more."""
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (", ..." if len(names) > NAMES_SHOWN_MAX else "")


def listed(names: Sequence[str]) -> str:
    """The first names in a sentence: ``7006 and 7007``."""
    if len(names) > NAMES_SHOWN_MAX or len(names) < 2:
        return few(names)
    return f"{', '.join(names[:-1])} and {names[-1]}"


def counted(count: int, noun: str) -> str:
    """``1 key``, ``2 keys``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def by_reason(problems: Iterable[tuple[str, str]], between: str) -> list[str]:
    """Lines from names and what is wrong with each: those with the same problem share a line."""
    names: dict[str, list[str]] = {}
    for name, problem in problems:
        names.setdefault(problem, []).append(name)
    return [f"{few(each)}{between}{problem}" for problem, each in names.items()]


def suggest(typed: str, known: Iterable[str], prefix: str = "") -> str:
    """The end of an error line: ``; did you mean NAME?``, or nothing if no name is near."""
    near = get_close_matches(typed.lower(), list(known), n=1, cutoff=0.8)
    return f"; did you mean {prefix}{near[0]}?" if near else ""
