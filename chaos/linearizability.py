"""A linearizability checker for histories of multi-key transactions.

The algorithm is Wing and Gong's depth-first search for a valid order, with Lowe's memoisation: two paths
that have linearized the same operations and produced the same values are explored only once.

Source: G. Lowe, "Testing for linearizability", Concurrency and Computation 29(4), 2017.
"""

import enum
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence

import attrs

from pycluster.chaos.history import INDETERMINATE_END_TIME, Item, Transaction

TIMEOUT_S = 60.0
MEMORY_BYTES_MAX = 512 * 1024 * 1024
STATE_BYTES = 300
"""The estimated size of a memoised state, in addition to ``ENTRY_BYTES`` per value and operation in it."""
ENTRY_BYTES = 8


class Result(enum.Enum):
    """The outcome of a check."""

    LINEARIZABLE = "linearizable"
    NOT_LINEARIZABLE = "not linearizable"
    UNKNOWN = "unknown"
    """The search reached its time or memory limit."""


@attrs.frozen(kw_only=True)
class Operation:
    """A read or a write of a single register.

    Attributes:
        begin: When the request was sent.
        end: When the reply arrived; ``INDETERMINATE_END_TIME`` if the operation is indeterminate.
        is_write: Whether it is a write.
        value: The value written or read; None if the key did not exist.
    """

    begin: float
    end: float
    is_write: bool
    value: str | None

    def to_transaction(self, key: str) -> Transaction:
        """Convert this operation to a transaction on ``key``."""
        items = ((key, self.value),)
        if self.is_write:
            return Transaction(begin=self.begin, end=self.end, writes=items, command="SET")
        return Transaction(begin=self.begin, end=self.end, reads=items, command="GET")


def check(
    history: Sequence[Transaction], *, timeout_s: float = TIMEOUT_S, memory_bytes_max: int = MEMORY_BYTES_MAX
) -> Result:
    """Search for a sequential order that respects real time and explains every read.

    No key exists initially. Operations whose intervals touch are concurrent. The cost is close to linear if
    written values are unique and few operations overlap, and exponential in the worst case.
    """
    deadline = time.monotonic() + timeout_s
    search = _Search(_resolve_indeterminate(history))
    stack = [search.initial]
    seen = {search.initial}
    while stack:
        state = stack.pop()
        if state[0] == search.required_count:
            return Result.LINEARIZABLE
        for successor in search.successors(state):
            if successor not in seen:
                seen.add(successor)
                stack.append(successor)
                search.memory_bytes += STATE_BYTES + ENTRY_BYTES * (len(successor[1]) + len(successor[2]))
        if search.memory_bytes > memory_bytes_max or time.monotonic() > deadline:
            return Result.UNKNOWN
    return Result.NOT_LINEARIZABLE


def _resolve_indeterminate(history: Sequence[Transaction]) -> list[Transaction]:
    """Drop or bound indeterminate operations, which the search would otherwise try at every position.

    An operation whose writes were never observed can be assumed not to have happened. If only one operation
    can have written an observed value, that operation must have happened before the observer ended.
    """
    writers: dict[Item, list[int]] = defaultdict(list)
    for index, each in enumerate(history):
        if each.end == INDETERMINATE_END_TIME:
            for item in each.writes:
                writers[item].append(index)
    unique = _unique_items(history)
    ends = {index: each.end for index, each in enumerate(history) if each.end != INDETERMINATE_END_TIME}
    # Process the earliest observers first, so that a bound is rarely lowered twice.
    observers = sorted(ends, key=ends.__getitem__, reverse=True)
    while observers:
        observer = observers.pop()
        for item in history[observer].reads:
            for writer in writers.get(item, ()) if item in unique else writers.pop(item, ()):
                end = max(ends[observer], history[writer].begin) if item in unique else INDETERMINATE_END_TIME
                if writer not in ends or end < ends[writer]:
                    ends[writer] = end
                    observers.append(writer)
    return [
        history[index] if end == history[index].end else attrs.evolve(history[index], end=end)
        for index, end in ends.items()
    ]


def _unique_items(history: Sequence[Transaction]) -> set[Item]:
    """Return the items that exactly one operation writes, except for None values, because None is also the
    initial state.
    """
    once: set[Item] = set()
    repeated: set[Item] = set()
    for each in history:
        for item in each.writes:
            (repeated if item in once or item[1] is None else once).add(item)
    return once - repeated


_State = tuple[int, tuple[int, ...], tuple[str | None, ...]]
"""``(frontier, ahead, values)``. Operations are ranked by their end time. All operations below ``frontier``
are linearized, and so are the operations in ``ahead``. The size of a state thus depends on concurrency, not
on the history's length.
"""


class _Search:
    """The state graph of one history."""

    def __init__(self, history: Sequence[Transaction]) -> None:
        self._operations = sorted(history, key=lambda each: each.end)
        keys = dict.fromkeys(key for each in history for key, _ in (*each.reads, *each.writes))
        self._columns = {key: column for column, key in enumerate(keys)}
        self.initial: _State = (0, (), (None,) * len(keys))
        self.required_count = sum(each.end != INDETERMINATE_END_TIME for each in history)
        self.memory_bytes = 0
        self._not_begun = sorted(range(len(history)), key=lambda rank: -self._operations[rank].begin)
        self._concurrent: list[list[int]] = []
        self._readers: dict[Item, list[int]] = {item: [] for item in _unique_items(history)}
        for rank in reversed(range(self.required_count)):
            for item in self._operations[rank].reads:
                if item in self._readers:
                    self._readers[item].append(rank)

    def successors(self, state: _State) -> Iterator[_State]:
        """Yield the states reachable by linearizing one more operation, the most promising one last."""
        frontier, ahead, values = state
        enabled = [
            rank
            for rank in self._concurrent_with(frontier)
            if rank not in ahead
            and all(values[self._columns[key]] == value for key, value in self._operations[rank].reads)
        ]
        # A read changes nothing, so linearizing it as early as possible rules out no order.
        reads = [rank for rank in enabled if not self._operations[rank].writes]
        for rank in reads[:1] or reversed(enabled):
            if not self._overwrites_unread_value(state, rank):
                yield self._apply(state, rank)

    def _concurrent_with(self, frontier: int) -> list[int]:
        """Return the ranks, from ``frontier`` upward, of the operations that began before the operation at
        ``frontier`` ended.
        """
        while (rank := len(self._concurrent)) <= frontier:
            ranks = self._concurrent[-1][1:] if rank else []
            end = self._operations[rank].end
            while self._not_begun and self._operations[self._not_begun[-1]].begin <= end:
                ranks.append(self._not_begun.pop())
            self._concurrent.append(sorted(ranks))
            self.memory_bytes += ENTRY_BYTES * len(ranks)
        return self._concurrent[frontier]

    def _overwrites_unread_value(self, state: _State, rank: int) -> bool:
        """Return whether the operation overwrites a unique value that a remaining operation must still
        read.
        """
        frontier, ahead, values = state
        for key, _ in self._operations[rank].writes:
            for reader in self._readers.get((key, values[self._columns[key]]), ()):
                if reader < frontier:
                    break
                if reader != rank and reader not in ahead:
                    return True
        return False

    def _apply(self, state: _State, rank: int) -> _State:
        frontier, ahead, values = state
        if writes := self._operations[rank].writes:
            changed = list(values)
            for key, value in writes:
                changed[self._columns[key]] = value
            values = tuple(changed)
        done = {*ahead, rank}
        while frontier in done and frontier < self.required_count:
            done.remove(frontier)
            frontier += 1
        return frontier, tuple(sorted(done)), values
