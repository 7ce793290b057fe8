"""A naive model of the JSON commands on Python values, with seeded generators of documents and paths."""

import copy
import json
import operator
import random
from collections.abc import Callable, Iterator
from typing import Any

import attrs

type Location = tuple[Any, ...]
"""The names and indexes that lead to a value."""
type Selector = Callable[[Any], list[Any]]
"""Returns the names or indexes of the selected children of a value."""

NAMES = ("a", "b", "c")
SCALARS = (None, True, False, 0, 1, -7, 2**40, 0.5, -2.25, "", "x", 'q"\\\n', "é😀")
ORDERINGS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
NUMBERS = (int, float)


def random_value(rng: random.Random, depth: int = 3) -> Any:
    if depth == 0 or rng.random() < 0.1:
        return rng.choice(SCALARS)
    children = [random_value(rng, rng.randrange(depth)) for _ in range(rng.randrange(6))]
    return children if rng.random() < 0.5 else dict(zip(rng.sample(NAMES, 3), children, strict=False))


def compact(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


@attrs.frozen
class Path:
    """A JSONPath, as text and as selectors. The flag of a step is true for recursive descent."""

    text: str
    steps: tuple[tuple[bool, Selector], ...]

    def locate(self, root: Any) -> list[Location]:
        found: list[Location] = [()]
        for is_recursive, select in self.steps:
            parents = [each for at in found for each in _descendants(root, at)] if is_recursive else found
            found = [(*at, key) for at in parents for key in select(value_at(root, at))]
        return found


def random_path(rng: random.Random) -> Path:
    """Return a path with one to three segments."""
    text, steps = "$", []
    for _ in range(rng.choice((1, 1, 2, 2, 3))):
        is_recursive = rng.random() < 0.4
        texts, selectors = zip(*(_random_selector(rng) for _ in range(rng.choice((1, 1, 2)))), strict=True)
        text += ".." * is_recursive + f"[{','.join(texts)}]"
        steps.append((is_recursive, _union(selectors)))
    return Path(text, tuple(steps))


def _union(selectors: tuple[Selector, ...]) -> Selector:
    return lambda value: [key for select in selectors for key in select(value)]


def _random_selector(rng: random.Random) -> tuple[str, Selector]:
    name, index, end, step = rng.choice(NAMES), rng.randint(-3, 3), rng.randint(-3, 5), rng.randint(1, 2)
    sign = rng.choice(list(ORDERINGS))

    def indexes(value: Any) -> list[Any]:
        return _keys(value) if isinstance(value, list) else []

    def where(test: Callable[[Any], bool]) -> Selector:
        return lambda value: [key for key in _keys(value) if test(value[key])]

    options: list[tuple[str, Selector]] = [
        ("*", _keys),
        (f"'{name}'", lambda value: [key for key in _keys(value) if key == name]),
        (str(index), lambda value: [key for key in indexes(value) if index in (key, key - len(value))]),
        (f"{index}:{end}:{step}", lambda value: indexes(value)[index:end:step]),
        (
            f"?(@ {sign} {index})",
            where(lambda child: type(child) in NUMBERS and ORDERINGS[sign](child, index)),
        ),
        (f"?(@.{name} || @ == 'x')", where(lambda child: name in _keys(child) or child == "x")),
        ("?(!(@ == null) && @ != [])", where(lambda child: child is not None and child != [])),
    ]
    return rng.choice(options)


def _keys(value: Any) -> list[Any]:
    return (
        list(value) if isinstance(value, dict) else list(range(len(value))) if isinstance(value, list) else []
    )


def _descendants(root: Any, at: Location) -> Iterator[Location]:
    yield at
    for key in _keys(value_at(root, at)):
        yield from _descendants(root, (*at, key))


def value_at(root: Any, at: Location) -> Any:
    for key in at:
        root = root[key]
    return root


def outermost(locations: list[Location]) -> list[Location]:
    """Return the distinct locations that are not inside another, last first."""
    kept = {at for at in locations if not any(at[:length] in locations for length in range(len(at)))}
    return sorted(kept, reverse=True)


def update(
    root: Any, locations: list[Location], kinds: tuple[type, ...], change: Callable[[Any], tuple[Any, Any]]
) -> list[Any]:
    """Apply `change`, which returns a new value and a result, to each distinct location of one of `kinds`.

    The results describe the original values. Inner values are changed first, so that no location moves.
    """
    distinct = list(dict.fromkeys(locations))
    results = {
        at: change(value)[1] for at in distinct if type(value := copy.deepcopy(value_at(root, at))) in kinds
    }
    for at in sorted(results, key=len, reverse=True):
        value_at(root, at[:-1])[at[-1]] = change(value_at(root, at))[0]
    return [results.get(at) for at in distinct]


def assign(root: Any, locations: list[Location], value: Any) -> None:
    """Store a copy of `value` at each outermost location."""
    for at in outermost(locations):
        value_at(root, at[:-1])[at[-1]] = copy.deepcopy(value)


def merge_at(root: Any, locations: list[Location], patch: Any) -> None:
    """Merge `patch` at each location, from the outside in, skipping those that an outer merge has removed."""
    if not isinstance(patch, dict):
        return assign(root, locations, patch)
    for at in sorted(dict.fromkeys(locations), key=len):
        if all(at[length] in _keys(value_at(root, at[:length])) for length in range(len(at))):
            value_at(root, at[:-1])[at[-1]] = merged(value_at(root, at), patch)


def merged(target: Any, patch: Any) -> Any:
    """Return the result of a JSON Merge Patch (RFC 7396)."""
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value)
    return result
