"""Clients that are pinned to one port, and record each operation in the history.

They ignore the cluster map, so they keep using a primary after it has been replaced.
"""

import itertools
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence

import attrs
import hiredis

from pycluster.chaos.access import Access
from pycluster.chaos.connections import (
    IndeterminateError,
    MemcachedConnection,
    NotExecutedError,
    RespConnection,
)
from pycluster.chaos.history import INDETERMINATE_END_TIME, Item, Transaction
from pycluster.chaos.scenarios import UnexpectedBehaviorError
from pycluster.chaos.topology import Endpoint, PortKind

NOT_EXECUTED_ERROR_CODES = frozenset(
    ("MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY", "EXECABORT")
)
"""Errors after which clients may safely retry. A write that takes effect despite such an error is a
violation.
"""
CONFLICT = "another client has changed the key"
SWAP_SCRIPT = """
local before = redis.call('MGET', unpack(KEYS))
for index, value in ipairs(ARGV) do redis.call('SET', KEYS[index], value) end
return before
"""

Items = tuple[Item, ...]
Keys = Sequence[str]


@attrs.define
class Recorder:
    """The history that all direct clients share, and their source of unique values."""

    history: list[Transaction] = attrs.field(factory=list)
    _numbers: itertools.count[int] = attrs.field(factory=lambda: itertools.count(1), init=False)

    def new_value(self) -> str:
        """Return a value that has not been written before."""
        return str(next(self._numbers))


class DirectClient(ABC):
    """Operations on a key group. Each returns its record, or None if it failed or is indeterminate.

    Single-key operations use the first key. All raise UnexpectedBehaviorError for a malformed reply.
    """

    def __init__(self, endpoint: Endpoint, recorder: Recorder) -> None:
        self.endpoint = endpoint
        self.last_error = ""
        self._label = str(endpoint)
        self._recorder = recorder

    @staticmethod
    def for_endpoint(
        endpoint: Endpoint, recorder: Recorder, timeout_s: float, access: Access | None
    ) -> DirectClient:
        """Create a client for the endpoint's protocol."""
        kind = MemcachedClient if endpoint.kind is PortKind.MEMCACHED else RespClient
        return kind(endpoint, recorder, timeout_s, access)

    @abstractmethod
    def get(self, keys: Keys) -> Transaction | None:
        """Read one key."""

    @abstractmethod
    def set(self, keys: Keys) -> Transaction | None:
        """Write one key."""

    @abstractmethod
    def random_read(self, keys: Keys, rng: random.Random) -> Transaction | None:
        """Run a randomly chosen read-only operation."""

    @abstractmethod
    def random_write(self, keys: Keys, rng: random.Random) -> Transaction | None:
        """Run a randomly chosen write operation."""

    @abstractmethod
    def close(self) -> None:
        """Close the connection."""

    def _generate_writes(self, keys: Keys) -> dict[str, str]:
        return {key: self._recorder.new_value() for key in keys}

    def _run_and_record(
        self, command: str, send: Callable[[], Items], writes: dict[str, str], condition: Items = ()
    ) -> Transaction | None:
        """Run ``send``, which returns the values it observed. ``writes`` apply if ``condition`` holds."""
        attempt = Transaction(
            begin=time.monotonic(),
            end=INDETERMINATE_END_TIME,
            reads=condition,
            writes=tuple(writes.items()),
            command=command,
            endpoint=self._label,
        )
        try:
            reads = send()
        except (NotExecutedError, IndeterminateError) as exc:
            self.last_error = str(exc)
            if writes and isinstance(exc, IndeterminateError):
                self._recorder.history.append(attempt)
            return None
        applied = attempt.writes if all(item in reads for item in condition) else ()
        completed = attrs.evolve(attempt, end=time.monotonic(), reads=reads, writes=applied)
        self._recorder.history.append(completed)
        return completed

    def _malformed_reply_error(self, reply: object) -> UnexpectedBehaviorError:
        return UnexpectedBehaviorError(
            f"{self._label} sent a reply that does not match its request: {reply!r:.200}"
        )


class RespClient(DirectClient):
    """A client of a cluster port, a plain port or a proxy port."""

    def __init__(
        self, endpoint: Endpoint, recorder: Recorder, timeout_s: float, access: Access | None
    ) -> None:
        super().__init__(endpoint, recorder)
        self._connection = RespConnection(endpoint.target, timeout_s, access)

    def get(self, keys: Keys) -> Transaction | None:
        return self._run_and_record(
            "GET", lambda: self._parse_items(keys[:1], [self._call(("GET", keys[0]))]), {}
        )

    def set(self, keys: Keys) -> Transaction | None:
        writes = self._generate_writes(keys[:1])

        def send() -> Items:
            if (reply := self._call(("SET", keys[0], writes[keys[0]]))) != "OK":
                raise self._malformed_reply_error(reply)
            return ()

        return self._run_and_record("SET", send, writes)

    def mget(self, keys: Keys) -> Transaction | None:
        """Read all keys with one command."""
        return self._run_and_record("MGET", lambda: self._parse_items(keys, self._call(("MGET", *keys))), {})

    def compare_and_set(self, keys: Keys) -> Transaction | None:
        """Read a key, and replace the value if it is unchanged."""
        if (read := self.get(keys)) is None:
            return None
        [(key, expected)], writes = read.reads, self._generate_writes(keys[:1])
        command = ("SET", key, writes[key], *(("NX",) if expected is None else ("IFEQ", expected)), "GET")
        return self._run_and_record(
            "SET IFEQ", lambda: self._parse_items([key], [self._call(command)]), writes, read.reads
        )

    def multi(self, keys: Keys, write_count: int = 2) -> Transaction | None:
        """Read all keys and write the first ``write_count`` in one MULTI block."""
        writes = self._generate_writes(keys[:write_count])
        return self._run_and_record("MULTI", lambda: self._exec(keys, writes), writes)

    def run_script(self, keys: Keys, write_count: int = 2) -> Transaction | None:
        """Read all keys and write the first ``write_count`` in one script."""
        writes = self._generate_writes(keys[:write_count])
        command = ("EVAL", SWAP_SCRIPT, str(len(keys)), *keys, *writes.values())
        return self._run_and_record("EVAL", lambda: self._parse_items(keys, self._call(command)), writes)

    def watch(self, keys: Keys) -> Transaction | None:
        """WATCH and read all keys, and write two of them if none has changed."""

        def watch_and_read() -> Items:
            watched, values = self._connection.execute(("WATCH", *keys), ("MGET", *keys))
            self._raise_if_error(watched)
            return self._parse_items(keys, self._raise_if_error(values))

        if (read := self._run_and_record("WATCH, MGET", watch_and_read, {})) is None:
            # Keys that remained watched would abort a later MULTI block.
            self.close()
            return None
        writes = self._generate_writes(keys[:2])
        return self._run_and_record(
            "WATCH, MULTI", lambda: self._exec((), writes) + read.reads, writes, read.reads
        )

    def random_read(self, keys: Keys, rng: random.Random) -> Transaction | None:
        if rng.random() < 0.25:
            return rng.choice((self.multi, self.run_script))(keys, 0)
        return rng.choice((self.get, self.mget))(keys)

    def random_write(self, keys: Keys, rng: random.Random) -> Transaction | None:
        operations: list[Callable[[Keys], Transaction | None]]
        operations = [self.set, self.compare_and_set, self.multi, self.run_script, self.watch]
        return rng.choice(operations)(keys)

    def close(self) -> None:
        self._connection.close()

    def _exec(self, keys: Keys, writes: dict[str, str]) -> Items:
        commands = [*(("GET", key) for key in keys), *(("SET", *item) for item in writes.items())]
        replies = self._call(("MULTI",), *commands, ("EXEC",))
        if replies is None:
            raise NotExecutedError(CONFLICT)
        if not isinstance(replies, list) or replies[len(keys) :] != ["OK"] * len(writes):
            raise self._malformed_reply_error(replies)
        return self._parse_items(keys, replies[: len(keys)])

    def _call(self, *commands: tuple[str, ...]) -> object:
        """Send a pipeline and return its last reply."""
        return self._raise_if_error(self._connection.execute(*commands)[-1])

    def _raise_if_error(self, reply: object) -> object:
        if isinstance(reply, hiredis.ReplyError):
            code = str(reply).partition(" ")[0]
            if self.endpoint.kind is PortKind.PROXY and code in ("MOVED", "ASK"):
                raise self._malformed_reply_error(reply)
            raise (NotExecutedError if code in NOT_EXECUTED_ERROR_CODES else IndeterminateError)(str(reply))
        return reply

    def _parse_items(self, keys: Keys, values: object) -> Items:
        if not isinstance(values, list) or len(values) != len(keys):
            raise self._malformed_reply_error(values)
        if not all(isinstance(value, str | None) for value in values):
            raise self._malformed_reply_error(values)
        return tuple(zip(keys, values, strict=True))


class MemcachedClient(DirectClient):
    """A client of a memcached port."""

    def __init__(
        self, endpoint: Endpoint, recorder: Recorder, timeout_s: float, access: Access | None
    ) -> None:
        super().__init__(endpoint, recorder)
        self._connection = MemcachedConnection(endpoint.target, timeout_s, access)
        self._cas_token = ""

    def get(self, keys: Keys) -> Transaction | None:
        return self._retrieve("get", keys[0])

    def set(self, keys: Keys) -> Transaction | None:
        return self._store("set", keys[0])

    def compare_and_set(self, keys: Keys) -> Transaction | None:
        """Read a key with ``gets``, and replace the value with ``cas``, or create it with ``add``."""
        if (read := self._retrieve("gets", keys[0])) is None:
            return None
        if read.reads[0][1] is None:
            return self._store("add", keys[0], read.reads)
        return self._store("cas", keys[0], read.reads, f" {self._cas_token}")

    def random_read(self, keys: Keys, rng: random.Random) -> Transaction | None:
        return self.get(keys)

    def random_write(self, keys: Keys, rng: random.Random) -> Transaction | None:
        return rng.choice((self.set, self.compare_and_set))(keys)

    def close(self) -> None:
        self._connection.close()

    def _retrieve(self, command: str, key: str) -> Transaction | None:
        def send() -> Items:
            match self._call(f"{command} {key}"):
                case ["END"]:
                    return ((key, None),)
                case [header, value, "END"] if header.startswith(f"VALUE {key} "):
                    self._cas_token = header.rpartition(" ")[2]
                    return ((key, value),)
                case lines:
                    raise self._malformed_reply_error(lines)

        return self._run_and_record(command, send, {})

    def _store(self, command: str, key: str, condition: Items = (), suffix: str = "") -> Transaction | None:
        writes = self._generate_writes([key])

        def send() -> Items:
            match self._call(f"{command} {key} 0 0 {len(writes[key])}{suffix}", writes[key]):
                case ["STORED"]:
                    return condition
                case ["EXISTS" | "NOT_FOUND" | "NOT_STORED" as refusal] if condition:
                    raise NotExecutedError(f"{CONFLICT}: {refusal}")
                case lines:
                    raise self._malformed_reply_error(lines)

        return self._run_and_record(command, send, writes, condition)

    def _call(self, *lines: str) -> list[str]:
        reply = self._connection.execute(*lines)
        if reply[0].startswith(("SERVER_ERROR", "CLIENT_ERROR", "ERROR")):
            # A server that rejects the command line may treat the data block as a second request and reply
            # again.
            self.close()
            raise IndeterminateError(reply[0])
        return reply
