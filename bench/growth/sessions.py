"""One class for each interface, which sends commands and returns their replies."""

import asyncio
import contextlib
import resource
import shutil
import socket
import time
from collections.abc import Sequence
from typing import override

import hiredis

from pycluster.bench.errors import BenchError
from pycluster.bench.growth.cases import NEW_FOLDER, RECEIVE, Args
from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.wire import TIMEOUT_S, Connection, encode
from pycluster.client import AsyncCluster, Cluster

HOST = "127.0.0.1"
SUBSCRIPTION_COMMANDS = frozenset(
    f"{kind}{verb}" for kind in ("", "P", "S") for verb in ("SUBSCRIBE", "UNSUBSCRIBE")
)


class Session:
    """A user of one interface. Subscriptions have a connection of their own."""

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()

    def close(self) -> None:
        """Close all connections."""
        self._stack.close()

    def run(self, commands: Sequence[Args]) -> list[object]:
        """Send the commands one at a time."""
        return [self.call(args) for args in commands]

    def call(self, args: Args) -> object:
        """Send one command."""
        raise BenchError(f"{type(self).__name__} cannot send single commands")

    def run_pipeline(self, commands: Sequence[Args]) -> list[object]:
        """Send the commands in one round trip."""
        raise BenchError(f"{type(self).__name__} has no pipelines")

    def run_tasks(self, commands: Sequence[Args], tasks: int) -> list[object]:
        """Send the commands from each of ``tasks`` concurrent tasks."""
        raise BenchError(f"{type(self).__name__} has no concurrent tasks")

    def client_cpu_ns(self) -> int:
        """Return the CPU time of the client so far, or 0 if the client is not part of the product."""
        return 0


class RespSession(Session):
    """Plain RESP connections. After `MOVED`, the session stays at the new node."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._connection = self._stack.enter_context(Connection(port))
        self._subscriber = self._stack.enter_context(Connection(port))

    @override
    def call(self, args: Args) -> object:
        if args[0] == RECEIVE:
            return self._subscriber.next_reply()
        if args[0] in SUBSCRIPTION_COMMANDS:
            first = self._subscriber.call(encode(args))
            if isinstance(first, hiredis.ReplyError):
                return first
            return [first, *(self._subscriber.next_reply() for _ in args[2:])]
        return self.run_pipeline([args])[0]

    @override
    def run_pipeline(self, commands: Sequence[Args]) -> list[object]:
        replies = self._exchange(commands)
        if isinstance(replies[0], hiredis.ReplyError) and str(replies[0]).startswith("MOVED"):
            self._connection = self._stack.enter_context(Connection(int(str(replies[0]).rpartition(":")[2])))
            return self._exchange(commands)
        return replies

    def _exchange(self, commands: Sequence[Args]) -> list[object]:
        self._connection.send(b"".join(map(encode, commands)))
        return [self._connection.next_reply() for _ in commands]


class MemcachedSession(Session):
    """Translates `GET`, `SET` and `DEL` into memcached's text protocol, and the replies back."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._socket = self._stack.enter_context(socket.create_connection((HOST, port), timeout=TIMEOUT_S))
        self._reader = self._stack.enter_context(self._socket.makefile("rb"))

    @override
    def call(self, args: Args) -> object:
        return self.run_pipeline([args])[0]

    @override
    def run_pipeline(self, commands: Sequence[Args]) -> list[object]:
        self._socket.sendall(b"".join(map(self._encode, commands)))
        return [self._next_reply() for _ in commands]

    @staticmethod
    def _encode(args: Args) -> bytes:
        match [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]:
            case [b"GET", key]:
                return b"get %b\r\n" % key
            case [b"SET", key, value]:
                return b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value)
            case [b"DEL", key]:
                return b"delete %b\r\n" % key
        raise BenchError(f"{args[0]!r} has no memcached equivalent")

    def _next_reply(self) -> object:
        match (line := self._reader.readline()).split():
            case [b"STORED"]:
                return b"OK"
            case [b"DELETED"]:
                return 1
            case [b"VALUE", _, _, length]:
                return self._reader.read(int(length) + len(b"\r\nEND\r\n"))[: int(length)]
        return BenchError(f"memcached replied {line!r}")


class SyncClientSession(Session):
    """`Cluster` with its default options."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._client = self._stack.enter_context(Cluster(HOST, port))
        self._subscriber = self._stack.enter_context(self._client.pubsub())

    @override
    def call(self, args: Args) -> object:
        if args[0] == RECEIVE:
            return self._subscriber.get_message(timeout=TIMEOUT_S)
        if args[0] in SUBSCRIPTION_COMMANDS:
            getattr(self._subscriber, str(args[0]).lower())(*args[1:])
            return [self._subscriber.get_message(timeout=TIMEOUT_S) for _ in args[1:]]
        return self._client.execute(*args)

    @override
    def run_pipeline(self, commands: Sequence[Args]) -> list[object]:
        pipeline = self._client.pipeline(transaction=False)
        for args in commands:
            pipeline.execute_command(*args)
        return pipeline.execute()

    @override
    def client_cpu_ns(self) -> int:
        return time.process_time_ns()


class AsyncClientSession(Session):
    """`AsyncCluster` with its default options, under asyncio."""

    def __init__(self, port: int) -> None:
        super().__init__()
        # `Runner.run` installs a signal handler for each call, which would count as the client's time.
        self._complete = self._stack.enter_context(asyncio.Runner()).get_loop().run_until_complete
        self._client = self._complete(AsyncCluster(HOST, port).connect())
        self._stack.callback(lambda: self._complete(self._client.aclose()))
        self._subscriber = self._client.pubsub()
        self._stack.callback(lambda: self._complete(self._subscriber.aclose()))

    @override
    def run(self, commands: Sequence[Args]) -> list[object]:
        return self._complete(self._run(commands))

    @override
    def run_pipeline(self, commands: Sequence[Args]) -> list[object]:
        pipeline = self._client.pipeline(transaction=False)
        for args in commands:
            pipeline.execute_command(*args)
        return self._complete(pipeline.execute())

    @override
    def run_tasks(self, commands: Sequence[Args], tasks: int) -> list[object]:
        async def gather() -> list[list[object]]:
            return await asyncio.gather(*(self._run(commands) for _ in range(tasks)))

        return [reply for replies in self._complete(gather()) for reply in replies]

    @override
    def client_cpu_ns(self) -> int:
        return time.process_time_ns()

    async def _run(self, commands: Sequence[Args]) -> list[object]:
        return [await self._call(args) for args in commands]

    async def _call(self, args: Args) -> object:
        if args[0] == RECEIVE:
            return await self._subscriber.get_message(timeout=TIMEOUT_S)
        if args[0] in SUBSCRIPTION_COMMANDS:
            await getattr(self._subscriber, str(args[0]).lower())(*args[1:])
            return [await self._subscriber.get_message(timeout=TIMEOUT_S) for _ in args[1:]]
        return await self._client.execute(*args)


class CommandLineSession(Session):
    """The `pycluster` command. A reply is the output of a command that has succeeded."""

    def __init__(self, cluster: DetachedCluster) -> None:
        super().__init__()
        self._cluster = cluster

    @override
    def call(self, args: Args) -> object:
        folder = self._cluster.directory.parent / "new-folder"
        done = self._cluster.run(*(folder if arg == NEW_FOLDER else arg for arg in args))
        if NEW_FOLDER in args:
            shutil.rmtree(folder)
        return done.stdout + done.stderr

    @override
    def client_cpu_ns(self) -> int:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return round((usage.ru_utime + usage.ru_stime) * 1e9)
