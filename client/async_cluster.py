"""The async client, for trio and asyncio."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Generic, Literal, Self, TypeVar, Unpack, overload

import anyio
import attrs

from pycluster.client.address import HOST_DEFAULT, PORT_DEFAULT, Address
from pycluster.client.commands.arguments import one_by_one
from pycluster.client.commands.async_iteration import AsyncIteration
from pycluster.client.commands.methods import AsyncCommands
from pycluster.client.commands.registered_script import Script
from pycluster.client.configuration import configure
from pycluster.client.connections.async_dedicated import AsyncDedicatedConnection
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_observed import make_async_executor
from pycluster.client.identity import Identity
from pycluster.client.options import Settings
from pycluster.client.pipelines.async_pipeline import AsyncPipeline
from pycluster.client.pipelines.async_transaction import AsyncTransaction
from pycluster.client.pipelines.queue import merged
from pycluster.client.pipelines.transaction_steps import REPEATED, Repetition
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, Part, Request, Target, V
from pycluster.client.protocol.resp import Argument
from pycluster.client.pubsub.async_pubsub import AsyncPubSub
from pycluster.client.routing.acknowledgement import asking, is_wait
from pycluster.client.routing.circuit_breaker import CircuitBreaker, Hurry, begin_without

if TYPE_CHECKING:
    from pycluster.client.patterns.locks.async_plain_lock import AsyncPlainLock

R = TypeVar("R")


class AsyncCluster(AsyncCommands[V], AsyncIteration[V], Identity, Target, Generic[V]):
    """A client for a cluster, or for one server without cluster mode; tasks may share it.

    Nothing is connected before the first command, or before ``async with`` or :meth:`connect`.

    Args:
        host: name or address of any node.
        port: its port.
        seeds: further nodes to ask when the first doesn't answer.
        decode_responses: strings in replies as str instead of bytes.
        settings: see :class:`~pycluster.client.options.ClientOptions`.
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
        given: dict[str, Any] = {"decode_responses": decode_responses, **settings}
        self._seeds, options = configure(host, port, seeds, given, defaults=(HOST_DEFAULT, PORT_DEFAULT))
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
        """Make a client for
        ``redis://[[user]:password@]host[:port][,host[:port]...][/database][?setting=value&...]``.

        Args:
            urls: One URL or several, all of the same cluster.
            decode_responses: An argument here, and not in the URL, so that type checkers know the type of
                replies.
            settings: Override those of the URL.

        Raises:
            UsageError: the URL is malformed.
        """
        from pycluster.client.url import parse_urls  # most programs name a host

        parsed = parse_urls(urls)
        first, *others = parsed.seeds
        return cls(first.host, first.port, seeds=others, **{**parsed.settings, **settings})

    async def connect(self) -> Self:
        """Fetch the slot table now rather than with the first command. Reopens a closed client.

        Raises:
            NoNodeReachableError: no seed answers.
            AuthenticationError: a seed refuses the login.
        """
        self._executor.reopen()
        await self._executor.ensure_loaded()
        return self

    async def _ensure_loaded(self) -> None:
        await self._executor.ensure_loaded()

    async def initialize(self) -> Self:  # async only
        """The same as :meth:`connect`, by redis-py's name."""
        return await self.connect()

    def __await__(self) -> Generator[Any, Any, Self]:  # async only
        return self.connect().__await__()

    async def aclose(self) -> None:
        """Close all connections; commands that other tasks have begun still finish.

        Later commands raise ClosedError until :meth:`connect` or ``async with`` reopens the client.
        """
        self._executor.close()

    def abandon(self) -> None:  # async only
        """Close the connections after the end of their event loop. The client can be used in another one."""
        self._executor.reset_after_fork()

    async def __aenter__(self) -> Self:
        """Call :meth:`connect`. If the cluster is away, that is no error yet, but commands will raise one."""
        try:
            return await self.connect()
        except ClusterError as exc:
            begin_without(exc)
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
        """Execute any command and return its reply as it came.

        Args:
            args: The command's name and arguments: bytes, str, int or float.
            node: The node to send it to; by default the one that has its key, or any primary if it has none.
            timeout_s: Replaces the client's timeout; a blocking command (BLPOP, ...) needs more time than it
                blocks.
            repeatable: Whether it may be sent again after a lost reply; by default only reads and idempotent
                writes.
            binary: Return strings in this reply as bytes, even with ``decode_responses``.

        Raises:
            ResponseError: the server's error.
            ClusterError: see :mod:`pycluster.client.errors`.
        """
        access = None
        if repeatable is not None:
            access = Access.IDEMPOTENT if repeatable else Access.WRITE
        request = await self._executor.request_for(args, access=access, binary=binary)
        timeout_ms = self.options.limit_ms(timeout_s, held_ms=request.block_ms)
        asked = None if node is None else Address(*node)
        if is_wait(request):
            await self._ensure_loaded()
            part = asking(request, asked, self._executor.router.slots)
        elif asked is None:
            return await self._executor.call(request, timeout_ms)
        else:
            part = Part(request, asked)
        (reply,) = await self._executor.replies([part], timeout_ms)
        if isinstance(reply, Exception):
            raise reply
        return reply

    async def execute_all(self, *args: Argument, replicas: bool = False) -> dict[Address, Any]:
        """Execute a command on every primary, and also on every replica if asked to; returns replies or
        errors by node."""
        await self._ensure_loaded()
        nodes = self.primaries + (self.replicas if replicas else ())
        request = await self._executor.request_for(args)
        replies = await self._executor.replies(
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
        """Make a queue of commands that are sent to all their nodes at once; see :class:`AsyncPipeline`.

        Args:
            transaction: commands on one slot, executed together or not at all; see
                :class:`~pycluster.client.pipelines.async_transaction.AsyncTransaction`.
            raise_on_error: raise PipelineError if a command failed; False: leave errors in their places.
        """
        kind = AsyncTransaction if transaction else AsyncPipeline
        return kind(self._executor, raise_on_error=raise_on_error)

    async def transaction(
        self,
        func: Callable[[AsyncTransaction[V]], Awaitable[Any]],
        *watches: str | bytes,
        value_from_callable: bool = False,
        watch_delay: float | None = None,
    ) -> Any:
        """Execute the commands that ``func`` queues together, and repeat that while a watched key changes.

        Args:
            func: Gets a transaction, reads from it, calls its ``multi()`` and then queues commands.
            watches: Keys to watch, all in one slot.
            value_from_callable: Return what ``func`` returned, rather than the commands' results.
            watch_delay: Seconds between two attempts.

        Raises:
            WatchError: keys still changed after ``timeout_s``.
        """
        attempts = Repetition(self.options)
        with self._executor.transaction():
            while True:
                async with self.pipeline(transaction=True) as pipe:
                    try:
                        if watches:
                            await pipe.watch(*watches)
                        value = await func(pipe)
                        results = await pipe.execute()
                        return value if value_from_callable else results
                    except REPEATED as exc:
                        pause_s = attempts.pause_s(exc, watch_delay)
                await anyio.sleep(pause_s)

    async def dedicated(
        self,
        *,
        key: Argument | None = None,
        node: Address | tuple[str, int] | None = None,
        protocol: int | None = None,
    ) -> AsyncDedicatedConnection:
        """Open a connection that is not shared, to the primary of a key, to a node, or to any primary.

        It is for commands that change a connection's state: invalidation messages (CLIENT TRACKING), WATCH,
        SUBSCRIBE. ``protocol`` overrides the client's setting for this connection; push messages need 3.

        Raises:
            ConnectionFailedError: no connection.
        """
        await self._ensure_loaded()
        options = self.options
        if protocol is not None and protocol != options.protocol:
            options = attrs.evolve(options, protocol=protocol)
        return AsyncDedicatedConnection(await self._executor.open(key, node, options), options)

    async def execute_command(self, *args: Argument) -> Any:
        """The same as :meth:`execute`, by redis-py's name; ``"CONFIG GET"`` may be one argument, as there."""
        return await self.execute(*one_by_one(args))

    def register_script(self, script: str | bytes) -> Script:
        """Make a script that is called with ``keys`` and ``args``; its source is sent to each node only
        once."""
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
        """Make a lock that works like redis-py's. :class:`~pycluster.client.patterns.locks.lock.Lock` is also
        renewed while it is held.

        Args:
            name: The lock's key.
            timeout: Seconds after which it ends by itself; None: never.
            sleep: Seconds between two attempts.
            blocking: Whether to wait for it.
            blocking_timeout: How many seconds to wait at most; None: without a limit.
            lock_class: The class to use instead.
            thread_local: Only the thread that has taken it can release it.
            raise_on_release_error: Whether a ``with`` block raises an error if the lock was lost meanwhile.
        """
        from pycluster.client.patterns.locks.async_plain_lock import (
            AsyncPlainLock,  # imported late, as locks are made of clients themselves
        )

        kind: Any = lock_class or AsyncPlainLock
        made: AsyncPlainLock = kind(
            self,
            name,
            timeout=timeout,
            sleep=sleep,
            blocking=blocking,
            blocking_timeout=blocking_timeout,
            thread_local=thread_local,
            raise_on_release_error=raise_on_release_error,
        )
        return made

    def pubsub(self, *, ignore_subscribe_messages: bool = False) -> AsyncPubSub:
        """Make a subscriber; see :class:`AsyncPubSub`."""
        return AsyncPubSub(self._executor, ignore_subscribe_messages=ignore_subscribe_messages)

    @property
    def primaries(self) -> tuple[Address, ...]:
        """The known primaries; empty before the slot table is loaded."""
        return self._executor.router.slots.primaries()

    @property
    def replicas(self) -> tuple[Address, ...]:
        """The known replicas."""
        return self._executor.router.slots.replicas()

    def primary_of(self, key: Argument) -> Address:
        """The primary that has a key: to group keys by node, or as ``node`` of :meth:`execute`.

        Raises:
            SlotNotCoveredError: no node is known to have it, as is always so before the client has connected.
        """
        return self._executor.router_at_hand().node_for(key, None)

    async def run_each(  # async only
        self, requests: Sequence[Request[Any]], hurry: Hurry | None = None
    ) -> list[Any]:
        """The replies to a few repeatable commands that are sent at once, in any order, with errors in their
        places. For a few commands this costs less than a pipeline, and for many more."""
        timeout_ms, retries_max = self.options.timeout_ms, None
        if hurry is not None:
            timeout_ms, retries_max = min(timeout_ms, hurry.limit_ms), hurry.retries_max
        return await self._executor.call_each(requests, timeout_ms, retries_max)

    def run(self, operation: Operation[R], hurry: Hurry | None = None) -> Awaitable[R]:
        """Execute an operation and return its result; all typed commands use this.

        Args:
            operation: The operation.
            hurry: When to give up a single command, for callers who can do without it.
        """
        if isinstance(operation, Request):
            timeout_ms, retries_max = self.options.timeout_ms, None
            if hurry is not None:
                timeout_ms, retries_max = min(timeout_ms, hurry.limit_ms), hurry.retries_max
            reply = self._executor.call(operation, timeout_ms + operation.block_ms, retries_max)
            result: Awaitable[R] = reply if operation.decode is None else self._decoded(operation, reply)
            return result
        return self._run_parts(operation)

    async def _decoded(self, request: Request[R], reply: Awaitable[Any]) -> R:
        return request.result(await reply)

    async def _run_parts(self, operation: Operation[R]) -> R:
        await self._executor.ensure_loaded()
        parts = operation.parts(self._executor.router.slots)
        replies = await self._executor.replies(parts, self.options.timeout_ms)
        outcome = merged(operation, parts, replies)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome
