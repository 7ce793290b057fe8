"""Groups key names into glob patterns such as `user:*:profile`. No I/O.

A name is split into *tokens*, each ending with a separator. The names are then partitioned token by token, as
in a trie. A token that many names share stays in the pattern. Any other token starts an identifier, which
extends to the end of its *field* (the next `:`, `/` or `|`) and becomes `*`.
"""

import fnmatch
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import takewhile

OTHER_KEYS = "*"
"""The pattern of the names that share no token with enough other names."""
WAKEUP_KEYS = "{*}:wake:*"
"""The one pattern of the short-lived keys through which all cached functions notify their waiters."""

FIELD_SEPARATORS = (":", "/", "|")
SEPARATORS = ":/|._ {}-"
SHARED_NAMES_MIN = 5
"""A token is shared if at least this many names have it."""
VOCABULARY_MAX = 32
"""With more distinct tokens than this at one position, they are probably identifiers, such as user names."""
VERSIONS_MAX = 3
"""Up to this many different tokens with digits at one position are literal, as in `:1:` or `s3:`."""
OUTLIER_FACTOR = 10
SIGNIFICANT_WEIGHT = 0.02
SIGNIFICANT_NAMES_SHARE = 0.005
NUMBERED_STEM_SHARE_MIN = 0.02
"""The share of a position's identifiers that must have the same stem, as `user1` and `user2` do."""
STEM_SHARE_MIN = 0.2
"""The required share if letters can follow the stem. It is higher, because many words share a prefix."""
DEPTH_MAX = 32

_WAKEUP_KEY = re.compile(r"\{.*\}:wake:\w+", re.DOTALL)
_TOKEN = re.compile(f"[^{SEPARATORS}]*[{SEPARATORS}]|[^{SEPARATORS}]+")
# Quotes, brackets and commas occur in the arguments of `cached` functions.
_NOT_A_WORD = re.compile(r"""[0-9*?'"(),\[]""")
_VERSION = re.compile(r"\d\d?:|[^\d*?'\"(,][^*?'\"(,]{0,15}[:/|._-]|[A-Za-z]{1,15}\d\d?")
_STEM_START = re.compile(r"[A-Za-z]{3}(?=[A-Za-z0-9]+[^A-Za-z0-9]?$)|[g-zG-Z][A-Za-z]?(?=\d+\D?$)")

type _Name = tuple[str, Iterator[str]]
"""A name and its remaining tokens."""


def find_patterns(weights: Mapping[str, float]) -> dict[str, str]:
    """Return the pattern of each name.

    Args:
        weights: The importance of each name: the sum of its shares of the keys, memory, reads and evictions.

    Returns:
        Patterns in which `*` matches any text, and no other character is special. Patterns can overlap, as
        `user:*` and `user:*:cart` do; a name is assigned to the most specific one.
    """
    finder = _PatternFinder(weights)
    wakeups = dict.fromkeys(filter(_WAKEUP_KEY.fullmatch, weights), WAKEUP_KEYS)
    names = [(name, iter(_TOKEN.findall(name))) for name in weights if name not in wakeups]
    finder.partition("", names, DEPTH_MAX)
    return finder.patterns | wakeups


class PatternMatcher:
    """Assigns names to the most specific of `patterns` that they match."""

    def __init__(self, patterns: Sequence[str]) -> None:
        def specificity(index: int) -> tuple[int, int]:
            return len(patterns[index].partition("*")[0]), len(patterns[index].replace("*", ""))

        order = sorted(range(len(patterns)), key=specificity, reverse=True)
        # `fnmatch` translates wildcards in a way that cannot backtrack exponentially.
        regexes = (fnmatch.translate(re.sub(r"[?\[]", r"[\g<0>]", patterns[index])) for index in order)
        self._regex = re.compile("|".join(f"{regex}()" for regex in regexes) or "(?!)")
        self._indexes = dict(enumerate(order, start=1))
        self._no_match_index = len(patterns)

    def classify(self, names: Iterable[str]) -> list[int]:
        """Return the index of each name's pattern, or `len(patterns)` if it matches none."""
        indexes, no_match = self._indexes, self._no_match_index
        return [
            indexes[match.lastindex or 0] if match else no_match for match in map(self._regex.match, names)
        ]


class _PatternFinder:
    def __init__(self, weights: Mapping[str, float]) -> None:
        self._weights = weights
        self.patterns: dict[str, str] = {}

    def partition(self, prefix: str, names: list[_Name], depth: int) -> None:
        """Assign patterns to `names`, whose consumed tokens all match `prefix`."""
        if not depth:
            self._assign(_append_wildcard(prefix), names)
            return
        groups: defaultdict[str, list[_Name]] = defaultdict(list)
        for name in names:
            groups[next(name[1], "")].append(name)
        self._assign(prefix, groups.pop("", []))
        for token in self._literal_tokens(prefix, groups):
            self.partition(prefix + token, groups.pop(token), depth - 1)
        for stem, tokens in _group_by_stem(groups).items():
            pattern = _append_wildcard(prefix + stem)
            by_separator: defaultdict[str, list[_Name]] = defaultdict(list)
            for token in tokens:
                for name in groups[token]:
                    by_separator[_skip_field(token, name[1])].append(name)
            self._assign(pattern, by_separator.pop("", []))
            for separator, rest in by_separator.items():
                self.partition(pattern + separator, rest, depth - 1)

    def _assign(self, pattern: str, names: list[_Name]) -> None:
        self.patterns.update((name, pattern) for name, _ in names)

    def _literal_tokens(self, prefix: str, groups: Mapping[str, list[_Name]]) -> list[str]:
        """Return the tokens at one position that are not identifiers."""
        has_many = len(groups) > VOCABULARY_MAX
        names_min = SIGNIFICANT_NAMES_SHARE * len(self._weights)
        significant = {
            token
            for token, names in groups.items()
            if (self._weights[names[0][0]] if len(names) == 1 else self._weight(names)) >= SIGNIFICANT_WEIGHT
        }
        shared = {
            token
            for token, names in groups.items()
            if len(names) >= SHARED_NAMES_MIN
            and (not has_many or token in significant or len(names) >= names_min)
        }
        has_versions = not has_many and sum(not _is_word(token) for token in groups) <= VERSIONS_MAX
        # A token such as `v2:` has far more names than the average one, unlike `user1:`, `user2:` and so on.
        outlier_names = OUTLIER_FACTOR * sum(map(len, groups.values())) / max(len(groups), 1)
        literal = {token for token in shared if _is_word(token)}
        literal.update(
            token
            for token in shared
            if _VERSION.fullmatch(token)
            and (has_versions or (token[0].isalpha() and len(groups[token]) > outlier_names))
        )
        is_after_wildcard = prefix.rstrip(SEPARATORS).endswith("*")
        if is_after_wildcard or (prefix and len(groups) > 1):
            # A separator without a word belongs to the identifier, like the sign in `balance:-5`.
            literal = {token for token in literal if token.strip(SEPARATORS) or token == "{"}
        if literal or not prefix or (len(groups) == 1 and not is_after_wildcard):
            # The tokens at this position are names, so a few large or hot keys get a pattern of their own.
            literal.update(token for token in significant - shared if _is_word(token))
        return sorted(literal)

    def _weight(self, names: list[_Name]) -> float:
        return sum(self._weights[name] for name, _ in names)


def _is_word(token: str) -> bool:
    return _NOT_A_WORD.search(token) is None


def _group_by_stem(groups: Mapping[str, list[_Name]]) -> dict[str, list[str]]:
    """Group identifier tokens by the letters that they start with. Most have the empty stem."""
    by_start: defaultdict[str, list[str]] = defaultdict(list)
    for token in groups:
        start = _STEM_START.match(token)
        by_start[start[0] if start else ""].append(token)
    by_stem: defaultdict[str, list[str]] = defaultdict(list)
    for start_text, tokens in by_start.items():
        stem = _common_letters(tokens) if start_text and len(tokens) >= SHARED_NAMES_MIN else ""
        is_numbered = all(token[len(stem) :][:1].isdigit() for token in tokens)
        share_min = NUMBERED_STEM_SHARE_MIN if is_numbered else STEM_SHARE_MIN
        by_stem[stem if len(tokens) >= share_min * len(groups) else ""].extend(tokens)
    return by_stem


def _common_letters(tokens: list[str]) -> str:
    """Return the letters that all `tokens` start with."""
    pairs = zip(min(tokens), max(tokens), strict=False)
    return "".join(one for one, _ in takewhile(lambda pair: pair[0] == pair[1] and pair[0].isalpha(), pairs))


def _skip_field(token: str, tokens: Iterator[str]) -> str:
    """Consume the rest of the field that `token` is in. Return the field's separator, if it has one."""
    previous = ""
    while token and not token.endswith(FIELD_SEPARATORS):
        previous, token = token, next(tokens, "")
    return "}" + token if len(token) == 1 and previous.endswith("}") else token[-1:]


def _append_wildcard(prefix: str) -> str:
    """Append `*`, merging it with a directly preceding wildcard: `a:*:*` is written `a:*`."""
    stripped = prefix.rstrip(SEPARATORS)
    return stripped if stripped.endswith("*") and "}" not in prefix[len(stripped) :] else prefix + "*"
