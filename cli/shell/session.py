"""Executes the commands of one `pycluster cli` run, including those that span shards or hold state."""

from collections.abc import Iterator, Sequence
from typing import Any

import click

from pycluster.cli.shell.output import decode_text_reply
from pycluster.client import Address, Cluster
from pycluster.client.errors import ClusterError, DeadlineExceededError, ResponseError, UsageError
from pycluster.client.executors.broadcast import KEYSPACE_COMMANDS
from pycluster.client.pipelines.transaction import Transaction
from pycluster.client.protocol.command_table import BUILT_IN_SPECS, CommandTable, command_name
from pycluster.client.protocol.request import BroadcastRequest
from pycluster.client.protocol.search_routing import SEARCH_COMMANDS
from pycluster.transfer.replies import raise_first_error

SUBSCRIBE_COMMANDS = frozenset({"SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"})
BROADCAST_COMMANDS = frozenset(
    {*KEYSPACE_COMMANDS, "SCRIPT|LOAD", "SCRIPT|FLUSH"}
    | {"FUNCTION|LOAD", "FUNCTION|DELETE", "FUNCTION|FLUSH", "FUNCTION|RESTORE"}
)
"""Commands that go to every primary unless `--port` selects a node."""
ANY_NODE_COMMANDS = frozenset({"PING", "ECHO", "PUBLISH", "CLUSTER|KEYSLOT"})
"""Keyless commands that have the same result on every node."""
STATEFUL_COMMANDS = frozenset(
    {name for name, spec in BUILT_IN_SPECS.items() if spec.stateful}
    | {"CLIENT|SETNAME", "CLIENT|SETINFO", "CLIENT|NO-EVICT", "CLIENT|NO-TOUCH", "CLIENT|CAPA"}
    | {"CLIENT|IMPORT-SOURCE", "SCRIPT|DEBUG"}
)
"""Commands that affect one connection, whereas a session has a connection to each node."""
STATEFUL_ALTERNATIVES = {
    "AUTH": "pass the credentials with --url redis://USER:PASSWORD@HOST:PORT",
    "SELECT": "pass the database with --url redis://HOST:PORT/DB",
    "CLIENT|SETNAME": "pass the name with --url redis://HOST:PORT?client_name=NAME",
}
MIGRATION_HINT = (
    "cannot finish on all shards during a key-by-key slot migration, such as `redis-cli --cluster reshard`; "
    "check for one with `pycluster doctor`, and repeat the command when it has finished"
)
HELP = """\
Enter one Redis command per line, such as: SET greeting "hello world"
COMMAND LIST lists the commands, and COMMAND DOCS NAME describes one. QUIT or Ctrl-D exits.
Run `pycluster cli --help` for the options."""


class Session:
    """Runs commands on `client`.

    Args:
        client: A connected client.
        node: The node that the user selected for keyless commands, if any.
        broadcasts: Whether `BROADCAST_COMMANDS` go to all primaries instead of `node`.
    """

    def __init__(self, client: Cluster[bytes], node: Address | None, *, broadcasts: bool) -> None:
        self._client = client
        self._node = node
        self._broadcasts = broadcasts
        self._reported_node: Address | None = None
        self._last_key: bytes | None = None
        self._transaction: Transaction[bytes] | None = None
        self._queued: list[list[bytes]] = []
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
        name = command_name(args)
        if name in ("HELP", "?"):
            yield HELP
        elif name in ("EXEC", "DISCARD"):
            yield from self._end_transaction(name)
        elif self._transaction is not None:
            try:
                self._queue(self._transaction, name, args)
            except ClusterError:
                self._is_aborted = True
                raise
            yield "QUEUED"
        elif name == "MULTI":
            self._transaction = self._client.pipeline(transaction=True, raise_on_error=False)
            self._queued, self._is_aborted = [], False
            yield "OK"
        elif name in SUBSCRIBE_COMMANDS:
            yield from self._subscribe(name.lower(), args[1:])
        elif name in STATEFUL_COMMANDS:
            raise UsageError(
                f"{name.replace('|', ' ')} changes the state of a connection, which `pycluster cli` does not "
                f"support; {STATEFUL_ALTERNATIVES.get(name, 'use redis-cli')}"
            )
        else:
            try:
                reply = self._execute(name, args)
            except DeadlineExceededError as exc:
                if name not in KEYSPACE_COMMANDS:
                    raise
                # A proxy waits for a migration without reporting it.
                raise ClusterError(f"{exc}; {name} {MIGRATION_HINT}") from exc
            yield decode_text_reply(args, reply)

    def _execute(self, name: str, args: list[bytes]) -> object:
        client, node = self._client, self._node
        if (key := self._first_key(args)) is not None:
            self._last_key = key
            return client.execute(*args)
        if name in KEYSPACE_COMMANDS and self._broadcasts:
            return client.run(BroadcastRequest((name, *args[1:]), BUILT_IN_SPECS[name].access, _merge))
        if name in BROADCAST_COMMANDS and self._broadcasts:
            return _merge(raise_first_error(client.execute_all(*args)))
        if name in ("WAIT", "WAITAOF") and self._last_key is not None:
            return client.execute(*args, node=client.primary_of(self._last_key))
        is_sharded = len(client.primaries) > 1
        if node is None and is_sharded and name in ("SCAN", "WAIT", "WAITAOF"):
            alternative = "use KEYS" if name == "SCAN" else "send it after a write in the same input"
            raise UsageError(
                f"{name} applies to one node; select it with --port or a --url with one address, "
                f"or {alternative}"
            )
        if node is None and name not in ANY_NODE_COMMANDS:
            # Always use the same node, so that CONFIG GET returns the value of an earlier CONFIG SET.
            node = min(client.primaries, key=str, default=None)
        reply = client.execute(*args, node=node)
        if name in SEARCH_COMMANDS:  # the node executes them on all shards
            return reply
        is_implicit = self._node is None and len(client.primaries + client.replicas) > 1
        # With --url, KEYS covers all shards, so users may expect the same of SCAN.
        is_partial_scan = name == "SCAN" and is_sharded and self._broadcasts
        if (is_implicit or is_partial_scan) and node not in (None, self._reported_node):
            self._reported_node = node
            click.echo(
                f"note: {name.replace('|', ' ')} ran only on node {node}; select a node with --port or --url",
                err=True,
            )
        return reply

    def _first_key(self, args: list[bytes]) -> bytes | None:
        key: Any
        if (spec := CommandTable().find(args)) is not None:
            key = spec.first_key(args)
        else:
            try:
                key = next(iter(self._client.execute("COMMAND", "GETKEYS", *args, node=self._node)), None)
            except ResponseError:
                # The command has no keys or has invalid arguments, which executing it will report.
                key = None
        return key if isinstance(key, bytes) else None

    def _queue(self, transaction: Transaction[bytes], name: str, args: list[bytes]) -> None:
        rejection = f"{name.replace('|', ' ')} cannot be used in a transaction"
        if name in STATEFUL_COMMANDS:
            raise UsageError(rejection)
        if (spec := CommandTable().find(args)) is None:
            raise UsageError(f"{rejection}: the command or the position of its keys is unknown")
        # The keys of a transaction determine its node, which need not be the node that the user intends.
        is_node_ambiguous = len(self._client.primaries) > 1 or self._node in self._client.replicas
        is_keyless = not (spec.key_index or spec.numkeys_index or spec.options)
        if is_node_ambiguous and is_keyless and name not in ANY_NODE_COMMANDS:
            raise UsageError(f"{rejection}, which runs on the primary of one shard; run it outside MULTI")
        transaction.queue(*args)
        self._queued.append(args)
        if (key := self._first_key(args)) is not None:
            self._last_key = key

    def _end_transaction(self, name: str) -> Iterator[object]:
        transaction, self._transaction = self._transaction, None
        if transaction is None:
            raise UsageError(f"ERR {name} without MULTI")
        with transaction:
            if name == "DISCARD":
                yield "OK"
                return
            if self._is_aborted:
                raise UsageError("EXECABORT Transaction discarded because of previous errors.")
            replies = transaction.execute()
        yield list(map(decode_text_reply, self._queued, replies, strict=True))
        for number, (args, reply) in enumerate(zip(self._queued, replies, strict=True), 1):
            if isinstance(reply, Exception):
                raise ResponseError(
                    f"command {number} ({command_name(args)}) of the transaction failed: {reply}"
                )

    def _subscribe(self, method: str, channels: list[bytes]) -> Iterator[object]:
        if not channels:
            raise UsageError(f"ERR wrong number of arguments for '{method}' command")
        with self._client.pubsub() as pubsub:
            getattr(pubsub, method)(*channels)
            for message in pubsub.listen():
                fields = (message["type"], message["pattern"], message["channel"], message["data"])
                yield [field for field in fields if field is not None]


def _merge(replies: Sequence[Any]) -> object:
    """Combine the replies of all primaries: add counts and concatenate arrays."""
    if not replies:
        raise UsageError("no shard has a primary; run `pycluster status`")
    if isinstance(replies[0], int):
        return sum(replies)
    return [element for reply in replies for element in reply] if isinstance(replies[0], list) else replies[0]
