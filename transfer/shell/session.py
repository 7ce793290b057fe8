"""Executes the commands of one `pycluster cli` run, including those that span shards or hold state."""

from collections.abc import Iterator
from typing import Any

from pycluster.client import Address, Cluster
from pycluster.client.errors import (
    ClusterError,
    PipelineError,
    ResponseError,
    UnsupportedCommandError,
    UsageError,
)
from pycluster.client.pipelines.transaction import Transaction

SUBSCRIBE_COMMANDS = frozenset({b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"})
BROADCAST_COMMANDS = (
    [b"DBSIZE"],
    [b"KEYS"],
    [b"FLUSHALL"],
    [b"FLUSHDB"],
    [b"SCRIPT", b"LOAD"],
    [b"SCRIPT", b"FLUSH"],
    [b"FUNCTION", b"LOAD"],
    [b"FUNCTION", b"DELETE"],
    [b"FUNCTION", b"FLUSH"],
)
"""Commands that go to every primary unless a node was selected."""


class Session:
    """Runs commands on `client`. If `node` is given, it receives all commands that have no key."""

    def __init__(self, client: Cluster[bytes], node: Address | None) -> None:
        self._client = client
        self._node = node
        self._transaction: Transaction[bytes] | None = None
        self._is_aborted = False

    @property
    def is_in_transaction(self) -> bool:
        """Whether commands are being queued after MULTI."""
        return self._transaction is not None

    def run(self, args: list[bytes]) -> Iterator[object]:
        """Execute a command and yield its reply. A subscription yields messages until it is interrupted.

        Raises:
            ClusterError: the command failed. For EXEC, the replies are yielded first.
        """
        name = args[0].upper()
        if self._transaction is not None:
            yield from self._run_in_transaction(self._transaction, args)
        elif name == b"MULTI":
            self._transaction, self._is_aborted = self._client.pipeline(transaction=True), False
            yield b"OK"
        elif name in (b"EXEC", b"DISCARD"):
            raise UsageError(f"ERR {name.decode()} without MULTI")
        elif name in SUBSCRIBE_COMMANDS:
            yield from self._subscribe(name.decode().lower(), args[1:])
        else:
            try:
                reply = self._execute(args)
            except UnsupportedCommandError as exc:
                raise UsageError(
                    f"{name.decode()} changes the connection's state, which `pycluster cli` does not support;"
                    " pass credentials and the database in --url, or use redis-cli"
                ) from exc
            yield reply

    def _execute(self, args: list[bytes]) -> object:
        if self._node is not None:
            return self._client.execute(*args, node=None if self._has_key(args) else self._node)
        start = [arg.upper() for arg in args[:2]]
        if start in BROADCAST_COMMANDS or start[:1] in BROADCAST_COMMANDS:
            return _merge(list(self._client.execute_all(*args).values()))
        if start[0] == b"SCAN" and len(self._client.primaries) > 1:
            raise UsageError("a SCAN cursor is valid on one node only; select it with --port, or use KEYS")
        return self._client.execute(*args)

    def _has_key(self, args: list[bytes]) -> bool:
        try:
            return bool(self._client.execute("COMMAND", "GETKEYS", *args, node=self._node))
        except ResponseError:
            # The command has no keys, or has invalid arguments. Executing the command reports invalid
            # arguments.
            return False

    def _run_in_transaction(self, transaction: Transaction[bytes], args: list[bytes]) -> Iterator[object]:
        name = args[0].upper()
        if name not in (b"EXEC", b"DISCARD"):
            try:
                transaction.queue(*args)
            except ClusterError:
                self._is_aborted = True
                raise
            yield b"QUEUED"
            return
        self._transaction = None
        with transaction:
            if name == b"DISCARD":
                yield b"OK"
            elif self._is_aborted:
                raise UsageError("EXECABORT Transaction discarded because of previous errors.")
            else:
                try:
                    yield transaction.execute()
                except PipelineError as exc:
                    yield exc.results
                    raise

    def _subscribe(self, method: str, channels: list[bytes]) -> Iterator[object]:
        if not channels:
            raise UsageError(f"ERR wrong number of arguments for '{method}' command")
        with self._client.pubsub() as pubsub:
            getattr(pubsub, method)(*channels)
            for message in pubsub.listen():
                fields = (message["type"], message["pattern"], message["channel"], message["data"])
                yield [field for field in fields if field is not None]


def _merge(replies: list[Any]) -> object:
    """Combine the replies of all primaries: add counts and concatenate arrays. Raises the first error."""
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    if not replies:
        raise UsageError("no shard has a primary; run `pycluster status`")
    if isinstance(replies[0], int):
        return sum(replies)
    return [element for reply in replies for element in reply] if isinstance(replies[0], list) else replies[0]
