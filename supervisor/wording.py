"""Text helpers for messages: abbreviated lists, plurals, sizes and "did you mean" suggestions."""

from collections.abc import Iterable, Sequence
from difflib import get_close_matches

_SYNONYMS = {
    "password": ("requirepass-file", "requirepass"),
    "memory": ("maxmemory",),
    "host": ("bind",),
}
"""Our names for what other programs call differently, the preferred name first."""

# The maximum number of names in a list.
NAMES_SHOWN_MAX = 8


def join_truncated(names: Sequence[str]) -> str:
    """Join names with commas, truncating a long list with an ellipsis."""
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (", ..." if len(names) > NAMES_SHOWN_MAX else "")


def join_with_and(names: Sequence[str]) -> str:
    """Join names for use in a sentence, such as `7006 and 7007`. A long list is truncated."""
    if len(names) > NAMES_SHOWN_MAX or len(names) < 2:
        return join_truncated(names)
    return f"{', '.join(names[:-1])} and {names[-1]}"


def pluralize(count: int, noun: str) -> str:
    """Format a count with its noun: `1 key`, `2 keys`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def format_mib(size_bytes: int) -> str:
    """Format a size in MiB with one decimal. Only zero is shown as `0.0 MiB`."""
    return f"{max(size_bytes / 2**20, 0.1) if size_bytes > 0 else size_bytes / 2**20:.1f} MiB"


def group_by_problem(problems: Iterable[tuple[str, str]], separator: str) -> list[str]:
    """Format `(name, problem)` pairs with one line per distinct problem."""
    names: dict[str, list[str]] = {}
    for name, problem in problems:
        names.setdefault(problem, []).append(name)
    return [f"{join_truncated(each)}{separator}{problem}" for problem, each in names.items()]


def did_you_mean_suffix(typed: str, known: Iterable[str], prefix: str = "") -> str:
    """Return the message suffix `; did you mean NAME?`, or an empty string if there is no close match."""
    typed, names = typed.lower(), sorted(set(known))
    for intended in (*_SYNONYMS.get(typed, ()), f"{typed}s", typed.replace("-", "")):
        if intended in names:
            return f"; did you mean {prefix}{intended}?"
    # A name without its first word, as `compression` for `value-compression`, is not a close match.
    completions = [name for name in names if name.endswith(f"-{typed}")]
    matches = completions if len(completions) == 1 else get_close_matches(typed, names, n=1, cutoff=0.8)
    return f"; did you mean {prefix}{matches[0]}?" if matches else ""
