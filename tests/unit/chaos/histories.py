"""Seeded histories for testing the linearizability checker, and a brute-force reference for it."""

import itertools
import random
from collections.abc import Sequence

import attrs

from pycluster.chaos.history import INDETERMINATE_END_TIME, Transaction

KEYS = ("a", "b", "c")


def valid_history(
    rng: random.Random, *, length: int, overlap: int, indeterminate: float
) -> list[Transaction]:
    """Execute random transactions serially, then widen each to an interval around its execution time.

    Half of the histories have unique values; the others repeat values and delete keys. Times are integers, so
    intervals often touch. `indeterminate` is the probability that an operation gets no reply.
    """
    keys = KEYS[: rng.randint(1, len(KEYS))]
    is_unique, numbers = rng.random() < 0.5, itertools.count()
    store: dict[str, str | None] = dict.fromkeys(keys)
    history = []
    for instant in range(length):
        read, written = (rng.sample(keys, rng.randint(0, len(keys))) for _ in range(2))
        if not written or rng.random() < 0.3:
            read, written = read or [rng.choice(keys)], []
        reads = tuple((key, store[key]) for key in read)
        writes = tuple(
            (key, str(next(numbers)) if is_unique else rng.choice(("x", "y", None))) for key in written
        )
        end = INDETERMINATE_END_TIME if rng.random() < indeterminate else instant + rng.randint(0, overlap)
        if end != INDETERMINATE_END_TIME or rng.random() < 0.5:
            store.update(writes)
        history.append(
            Transaction(begin=instant - rng.randint(0, overlap), end=end, reads=reads, writes=writes)
        )
    rng.shuffle(history)
    return history


def mutated(rng: random.Random, history: Sequence[Transaction]) -> list[Transaction]:
    """Change one operation. The result may or may not be linearizable."""
    changed = list(history)
    index = rng.randrange(len(changed))
    victim = changed[index]
    nearby = sorted(history, key=lambda each: abs(each.begin - victim.begin))[:12]
    match rng.choice(("read", "read", "shift", "acknowledge", "time out", "drop")):
        case "read" if victim.reads:
            (key, _), *others = victim.reads
            values = [value for each in nearby for name, value in each.writes if name == key]
            changed[index] = attrs.evolve(victim, reads=((key, rng.choice([None, *values])), *others))
        case "acknowledge":
            changed[index] = attrs.evolve(victim, end=victim.begin)
        case "time out":
            changed[index] = attrs.evolve(victim, end=INDETERMINATE_END_TIME)
        case "drop":
            del changed[index]
        case _:
            shift = rng.choice(nearby).begin - victim.begin
            changed[index] = attrs.evolve(victim, begin=victim.begin + shift, end=victim.end + shift)
    return changed


def brute_force(history: Sequence[Transaction], store: dict[str, str | None] | None = None) -> bool:
    """Apply the definition of linearizability: try every order, without pruning or memoisation."""
    store = store or {}
    if all(each.end == INDETERMINATE_END_TIME for each in history):
        return True
    return any(
        brute_force([*history[:index], *history[index + 1 :]], {**store, **dict(first.writes)})
        for index, first in enumerate(history)
        if all(other.end >= first.begin for other in history)
        and all(store.get(key) == value for key, value in first.reads)
    )
