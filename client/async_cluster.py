"""The async client, for trio and asyncio."""

from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from typing import Any, Literal, Self, Unpack, overload

import anyio
import attrs

from pycluster.client.address import HOST_DEFAULT, PORT_DEFAULT, Address
from pycluster.client.commands.arguments import split_command_name
from pycluster.client.commands.async_iteration import AsyncIteration
from pycluster.client.commands.methods import AsyncCommands
from pycluster.client.commands.registered_script import Script
from pycluster.client.configuration import parse_client_arguments
from pycluster.client.connections.async_dedicated import AsyncDedicatedConnection
from pycluster.client.errors import ClosedError, ClusterError, DeadlineExceededError, NoNodeReachableError
from pycluster.client.executors.async_broadcast import run_on_current_shards
from pycluster.client.executors.async_observed import make_async_executor
from pycluster.client.forks import defer_forks
from pycluster.client.identity import PicklableClient
from pycluster.client.locks.async_plain_lock import AsyncPlainLock
from pycluster.client.options import Settings
from pycluster.client.pipelines.async_pipeline import AsyncPipeline
from pycluster.client.pipelines.async_transaction import AsyncTransaction
from pycluster.client.pipelines.queue import merge_replies
from pycluster.client.pipelines.transaction_steps import RETRYABLE_ERRORS, TransactionRetryPolicy
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.fan_out import CHUNK_COMMANDS_MAX
from pycluster.client.protocol.request import BroadcastRequest, Operation, OperationRunner, Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.pubsub.async_pubsub import AsyncPubSub
from pycluster.client.routing.acknowledgement import build_wait_part, is_wait_command
from pycluster.client.routing.circuit_breaker import CircuitBreaker, RetryBudget
from pycluster.client.routing.outages import tolerate_startup_outage


class AsyncCluster[V: (bytes, str)](AsyncCommands[V], AsyncIteration[V], PicklableClient, OperationRunner):
    """A client for a cluster or a standalone server. It is safe to share between tasks.

    The client connects lazily: on the first command, on entering ``async with``, or on :meth:`connect`.

    Args:
        host: The hostname or IP address of any node.
        port: The port of that node.
        seeds: Additional nodes to try if the first one does not respond.
        decode_responses: Return strings in replies as ``str`` instead of ``bytes``.
        settings: See :class:`~pycluster.client.options.ClientOptions`.
    """

    @overload
    def __init__(
        self: AsyncCluster[bytes],
        host: str | None = ...,
        port: int = ...,
        *,
        seeds: Iterable[Address | tuple[str, int]] = ...,
        decode_responses: Literal[False] = ...,
        **settings: Unpack[Settings],
    ) -> None: ...
    @overload
    def __init__(
        self: AsyncCluster[str],
        host: str | None = ...,
        port: int = ...,
        *,
        seeds: Iterable[Address | tuple[str, int]] = ...,
        decode_responses: Literal[True],
        **settings: Unpack[Settings],
    ) -> None: ...
    @overload
    def __init__(
        self: AsyncCluster[Any],
        host: str | None = ...,
        port: int = ...,
        *,
        seeds: Iterable[Address | tuple[str, int]] = ...,
        decode_responses: bool,
        **settings: Unpack[Settings],
    ) -> None: ...
    def __init__(
        self,
        host: str | None = HOST_DEFAULT,
        port: int = PORT_DEFAULT,
        *,
        seeds: Iterable[Address | tuple[str, int]] = (),
        decode_responses: bool = False,
        **settings: Unpack[Settings],
    ) -> None:
        overrides: dict[str, Any] = {"decode_responses": decode_responses, **settings}
        self._seeds, options = parse_client_arguments(
            host, port, seeds, overrides, defaults=(HOST_DEFAULT, PORT_DEFAULT)
        )
        self.options = options
        self._executor = make_async_executor(self._seeds, options)
        self.scripts = self._executor.router.scripts
        self.breaker = CircuitBreaker(self._executor.router)

    @overload
    @classmethod
    def from_url(
        cls, urls: str | Iterable[str], *, decode_responses: Literal[True], **settings: Unpack[Settings]
    ) -> AsyncCluster[str]: ...
    @overload
    @classmethod
    def from_url(
        cls,
        urls: str | Iterable[str],
        *,
        decode_responses: Literal[False] = ...,
        **settings: Unpack[Settings],
    ) -> AsyncCluster[bytes]: ...
    @overload
    @classmethod
    def from_url(
        cls, urls: str | Iterable[str], *, decode_responses: bool, **settings: Unpack[Settings]
    ) -> AsyncCluster[Any]: ...
    @classmethod
    def from_url(cls, urls: str | Iterable[str], **settings: Any) -> Any:
        """Create a client from a URL.

        The format is
        ``redis://[[user]:password@]host[:port][,host[:port]...][/database][?setting=value&...]``.

        Args:
            urls: One or more URLs, all for the same cluster.
            decode_responses: Return strings as ``str`` instead of ``bytes``. This is an argument rather than
                a URL setting so that type checkers can infer the reply type.
            settings: Client settings, which override those in the URL.

        Raises:
            UsageError: The URL is malformed.
        """
        with defer_forks():  # lazy import: most programs pass a host
            from pycluster.client.url import parse_urls

        parsed = parse_urls(urls)
        first, *others = parsed.seeds
        return cls(first.host, first.port, seeds=others, **{**parsed.settings, **settings})

    async def connect(self) -> Self:
        """Load the slot table now instead of on the first command. This also reopens a closed client.

        Raises:
            NoNodeReachableError: No seed node responded.
            AuthenticationError: A seed node rejected the credentials.
        """
        self._executor.reopen()
        await self._executor.ensure_slots_loaded()
        return self

    async def _ensure_loaded(self) -> None:
        await self._executor.ensure_slots_loaded()

    async def initialize(self) -> Self:  # async only
        """Alias of :meth:`connect`, for compatibility with redis-py."""
        return await self.connect()

    def __await__(self) -> Generator[Any, Any, Self]:  # async only
        return self.connect().__await__()

    async def aclose(self) -> None:
        """Close all connections. Commands that other tasks have already started run to completion.

        Later commands raise ``ClosedError`` until :meth:`connect` or ``async with`` reopens the client.
        """
        self._executor.close()

    def abandon(self) -> None:  # async only
        """Close the idle connections that ended event loops have left for later loops."""
        self._executor.close_unused()

    async def __aenter__(self) -> Self:
        """Call :meth:`connect`. An unreachable cluster raises no error here, only on later commands."""
        try:
            return await self.connect()
        except ClusterError as exc:
            tolerate_startup_outage(exc)
            return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()

    async def execute(
        self,
        *args: Argument,
        node: Address | tuple[str, int] | None = None,
        timeout_s: float | None = None,
        repeatable: bool | None = None,
        binary: bool = False,
    ) -> Any:
        """Execute an arbitrary command and return its raw reply.

        Args:
            args: The command name and its arguments, as bytes, str, int or float.
            node: The node to send the command to. The default is the node that serves its key, or any primary
                if the command has no key.
            timeout_s: Overrides the client's timeout. For a blocking command such as BLPOP, it must be longer
                than the command's own timeout.
            repeatable: Whether the command may be retried if its reply is lost. By default, only reads and
                idempotent writes are retried.
            binary: Return strings in this reply as bytes, even with ``decode_responses``.

        Raises:
            ResponseError: The server replied with an error.
            ClusterError: See :mod:`pycluster.client.errors`.
        """
        access = None
        if repeatable is not None:
            access = Access.IDEMPOTENT if repeatable else Access.WRITE
        request = await self._executor.request_for(args, access=access, binary=binary)
        timeout_ms = self.options.limit_ms(timeout_s, held_ms=request.block_ms)
        target_node = None if node is None else Address(*node)
        if is_wait_command(request):
            await self._ensure_loaded()
            part = build_wait_part(request, target_node, self._executor.router.slots)
        elif target_node is None and timeout_ms >= self.options.timeout_ms:  # `call` may extend a shorter one
            return await self._executor.call(request, timeout_ms)
        else:
            part = Part(request, target_node)
        (reply,) = await self._executor.execute_parts([part], timeout_ms)
        if isinstance(reply, Exception):
            raise reply
        return reply

    async def execute_all(self, *args: Argument, replicas: bool = False) -> dict[Address, Any]:
        """Execute a command on every primary, and also on every replica if ``replicas`` is true.

        Returns a dict that maps each node's address to its reply or its error.
        """
        await self._ensure_loaded()
        if self._executor.router.slots.sharded:
            await self._executor.reload_slots()
        nodes = self.primaries + (self.replicas if replicas else ())
        request = await self._executor.request_for(args)
        replies = await self._executor.execute_parts(
            [Part(request, node) for node in nodes], self.options.timeout_ms
        )
        return dict(zip(nodes, replies, strict=True))

    @overload
    def pipeline(
        self, transaction: Literal[False] | None = ..., *, raise_on_error: bool = ...
    ) -> AsyncPipeline[V]: ...
    @overload
    def pipeline(self, transaction: Literal[True], *, raise_on_error: bool = ...) -> AsyncTransaction[V]: ...
    def pipeline(self, transaction: bool | None = None, *, raise_on_error: bool = True) -> Any:
        """Create a pipeline, which queues commands and sends them to all their nodes concurrently.

        See :class:`AsyncPipeline`.

        Args:
            transaction: Execute the commands atomically. All keys must be in one slot. See
                :class:`~pycluster.client.pipelines.async_transaction.AsyncTransaction`.
            raise_on_error: Raise ``PipelineError`` if any command fails. If false, each error is returned in
                place of that command's result.
        """
        factory = AsyncTransaction if transaction else AsyncPipeline
        return factory(self._executor, raise_on_error=raise_on_error)

    async def transaction(
        self,
        func: Callable[[AsyncTransaction[V]], Awaitable[Any]],
        *watches: str | bytes,
        value_from_callable: bool = False,
        watch_delay: float | None = None,
    ) -> Any:
        """Run ``func`` as an optimistic transaction, retrying whenever a watched key changes.

        Args:
            func: Receives the transaction. It reads what it needs, calls ``multi()`` and then queues
                commands.
            watches: The keys to watch, all in one slot.
            value_from_callable: Return the return value of ``func`` instead of the commands' results.
            watch_delay: The delay between attempts, in seconds.

        Raises:
            WatchError: The watched keys were still changing when ``timeout_s`` expired.
        """
        attempts = TransactionRetryPolicy(self.options)
        with self._executor.observe(("MULTI",)):
            while True:
                async with self.pipeline(transaction=True) as pipe:
                    try:
                        if watches:
                            await pipe.watch(*watches)
                        value = await func(pipe)
                        results = await pipe.execute()
                        return value if value_from_callable else results
                    except RETRYABLE_ERRORS as exc:
                        pause_s = attempts.next_delay_s(exc, watch_delay)
                await anyio.sleep(pause_s)

    async def dedicated(
        self,
        *,
        key: Argument | None = None,
        node: Address | tuple[str, int] | None = None,
        protocol: int | None = None,
    ) -> AsyncDedicatedConnection:
        """Open an unshared connection to the primary of ``key``, to ``node``, or by default to any primary.

        Use it for commands that change connection state, such as CLIENT TRACKING (invalidation messages),
        WATCH and SUBSCRIBE. ``protocol`` overrides the client's RESP version for this connection; push
        messages require version 3.

        Raises:
            ConnectionFailedError: The connection could not be established.
        """
        await self._ensure_loaded()
        options = self.options
        if protocol is not None and protocol != options.protocol:
            options = attrs.evolve(options, protocol=protocol)
        return AsyncDedicatedConnection(await self._executor.open(key, node, options), options)

    async def execute_command(self, *args: Argument) -> Any:
        """The redis-py name for :meth:`execute`. As in redis-py, ``"CONFIG GET"`` may be a single
        argument.
        """
        return await self.execute(*split_command_name(args))

    def register_script(self, script: str | bytes) -> Script:
        """Return a callable for a Lua script, which takes ``keys`` and ``args``.

        The script's source is sent to each node only once; later calls use its SHA-1 digest.
        """
        return Script(self, script)

    def lock(
        self,
        name: str,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        lock_class: Callable[..., Any] | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
    ) -> AsyncPlainLock:
        """Create a lock that is compatible with redis-py's.

        For a lock that is renewed automatically while it is held, use
        :class:`~pycluster.client.patterns.locks.lock.Lock`.

        Args:
            name: The key that stores the lock.
            timeout: The lock's time to live in seconds. None means that it never expires.
            sleep: The delay between attempts to acquire the lock, in seconds.
            blocking: Whether to wait until the lock is available.
            blocking_timeout: The maximum time to wait, in seconds. None waits indefinitely.
            lock_class: A lock class to use instead of the default.
            thread_local: Allow only the thread that acquired the lock to release it.
            raise_on_release_error: Whether leaving a ``with`` block raises an error if the lock was lost.
        """
        factory: Any = lock_class or AsyncPlainLock
        lock: AsyncPlainLock = factory(
            self,
            name,
            timeout=timeout,
            sleep=sleep,
            blocking=blocking,
            blocking_timeout=blocking_timeout,
            thread_local=thread_local,
            raise_on_release_error=raise_on_release_error,
        )
        return lock

    def pubsub(self, *, ignore_subscribe_messages: bool = False) -> AsyncPubSub:
        """Create a Pub/Sub subscriber. See :class:`AsyncPubSub`."""
        return AsyncPubSub(self._executor, ignore_subscribe_messages=ignore_subscribe_messages)

    @property
    def primaries(self) -> tuple[Address, ...]:
        """The addresses of the known primaries. Empty until the slot table has been loaded."""
        return self._executor.router.slots.primaries()

    @property
    def replicas(self) -> tuple[Address, ...]:
        """The addresses of the known replicas."""
        return self._executor.router.slots.replicas()

    def primary_of(self, key: Argument) -> Address:
        """Return the address of the primary that serves ``key``.

        Use it to group keys by node, or as the ``node`` argument of :meth:`execute`.

        Raises:
            SlotNotCoveredError: The primary is unknown, as is always so before the client has connected.
        """
        return self._executor.current_router().node_for(key, None)

    async def run_each(self, requests: Sequence[Request[Any]], hurry: RetryBudget | None = None) -> list[Any]:
        """Send any number of non-blocking commands to all nodes in parallel, and return their results.

        Errors are returned in place of results. The commands of a slot run in order. A long sequence is sent
        in chunks, each of which has the full timeout.
        """
        timeout_ms, retries_max = self.options.timeout_ms, None
        if hurry is not None:
            timeout_ms = hurry.limit_ms if hurry.limit_ms < timeout_ms else timeout_ms
            retries_max = hurry.retries_max
        results: list[Any] = []
        count = len(requests)
        while (start := len(results)) < count:
            chunk = (
                requests[start : start + CHUNK_COMMANDS_MAX]
                if start or count > CHUNK_COMMANDS_MAX
                else requests
            )
            try:
                results += await self._executor.call_chunk(chunk, timeout_ms, retries_max)
            except (NoNodeReachableError, DeadlineExceededError, ClosedError) as exc:
                return results + [exc] * (count - start)
        return results

    def run[R](self, operation: Operation[R], hurry: RetryBudget | None = None) -> Awaitable[R]:
        """Execute an operation and return its result. All typed command methods go through this method.

        Args:
            operation: The operation to execute.
            hurry: Tighter timeout and retry limits for a single command, for callers that have a fallback.
        """
        if isinstance(operation, Request):
            timeout_ms, retries_max = self.options.timeout_ms, None
            if hurry is not None:
                timeout_ms = hurry.limit_ms if hurry.limit_ms < timeout_ms else timeout_ms  # `min` is slower
                retries_max = hurry.retries_max
            reply = self._executor.call(operation, timeout_ms + operation.block_ms, retries_max)
            result: Awaitable[R] = reply if operation.decode is None else self._decode_reply(operation, reply)
            return result
        return self._run_split_operation(operation)

    async def _decode_reply[R](self, request: Request[R], reply: Awaitable[Any]) -> R:
        return request.result(await reply)

    async def _run_split_operation[R](self, operation: Operation[R]) -> R:
        await self._executor.ensure_slots_loaded()
        if type(operation) is BroadcastRequest:
            outcome: R | Exception = await self._broadcast(operation)
        else:
            outcome = await self._execute_and_merge(operation)
        try:
            if isinstance(outcome, Exception):
                raise outcome
            return outcome
        finally:
            del outcome  # a cycle through the traceback would keep a dropped client's connections open

    async def _execute_and_merge[R](self, operation: Operation[R]) -> R | Exception:
        parts = operation.parts(self._executor.router.slots)
        replies = await self._executor.execute_parts(parts, self.options.timeout_ms)
        return merge_replies(operation, parts, replies)

    async def _broadcast[R](self, operation: Operation[R]) -> R | Exception:
        outcomes: list[R | Exception] = []

        async def attempt() -> bool:
            outcomes[:] = [await self._execute_and_merge(operation)]
            return not isinstance(outcomes[0], Exception)

        await run_on_current_shards(self._executor, [operation], attempt)
        return outcomes[0]
