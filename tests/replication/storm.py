"""Seeded fault injection for replicating servers: links are cut, and processes are paused and killed."""

import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress

import attrs
import redis
from replication.servers import Peer, StartPeer, fill, run_writes
from support.processes import suspended
from support.tcp_proxy import TcpProxy

from pycluster.chaos.replicas.comparison import compare_shard
from pycluster.supervisor.monitoring.connections.probe import Target

ACTIONS_PER_ROUND = 6
"""The number of actions between two comparisons."""
PAUSE_MAX_S = 0.3
PERSISTENCE_OPTIONS: tuple[dict[str, str], ...] = (
    {},
    {"save": "3600 1"},
    {"appendonly": "yes"},
    {"appendonly": "yes", "appendfsync": "always"},
)


@attrs.define
class Member:
    """A server, the proxy through which its replicas connect, and its primary."""

    name: str
    peer: Peer
    proxy: TcpProxy
    """Forwards to the server's current port."""
    primary: Member | None = None

    def replicate_from(self, primary: Member | None) -> None:
        """Replicate from another member, or become a primary if `primary` is None."""
        self.primary = primary
        if primary is None:
            self.peer.options.pop("replicaof", None)
            self.peer.promote()
        else:
            self.peer.options["replicaof"] = f"127.0.0.1 {primary.proxy.port}"
            self.peer.command("REPLICAOF", "127.0.0.1", primary.proxy.port)

    def restart(self) -> None:
        """Stop the server if it is running, and start it again."""
        self.proxy.target_port = 0
        self.peer.restart()
        self.proxy.target_port = self.peer.port


class Storm:
    """One primary, two replicas and a chained replica, whose roles change over time.

    Args:
        start: Starts a server.
        seed: Determines the sequence of actions. Their effect still depends on timing.
    """

    def __init__(self, start: StartPeer, seed: int) -> None:
        self._rng = random.Random(seed)
        self._exit_stack = ExitStack()
        self._log: list[str] = []
        limits = {"repl_backlog_size": self._rng.choice(("64kb", "1mb", "10mb"))}
        if self._rng.random() < 0.5:
            limits["client_output_buffer_limit"] = "replica 4mb 0 0"
        self.members: list[Member] = []
        for number in range(4):
            persistence = self._rng.choice(PERSISTENCE_OPTIONS)
            peer = start("ours", **persistence, **limits)
            proxy = self._exit_stack.enter_context(TcpProxy())
            proxy.target_port = peer.port
            self.members.append(Member(f"node {number} with {persistence or 'no files'}", peer, proxy))
        first, second, third, fourth = self.members
        second.replicate_from(first)
        third.replicate_from(first)
        fourth.replicate_from(second)

    @property
    def primary(self) -> Member:
        """The member that accepts writes."""
        return next(member for member in self.members if member.primary is None)

    def run(self, seconds: float) -> None:
        """Run random actions for `seconds`, and compare all servers after each batch."""
        actions: list[Callable[[], None]] = [
            self._cut_a_link,
            self._cut_a_link_later,
            self._pause_a_replica,
            self._kill_one,
            self._restart_one,
            self._promote_one,
            self._write_files,
            self._flush_and_refill,
            self._change_primary,
        ]
        deadline_s = time.monotonic() + seconds
        with self._exit_stack:
            while time.monotonic() < deadline_s:
                with self._writes():
                    for _ in range(ACTIONS_PER_ROUND):
                        self._rng.choice(actions)()
                        time.sleep(self._rng.random() * PAUSE_MAX_S)
                self._compare()

    def _note(self, text: str, member: Member) -> None:
        self._log.append(f"{text}: {member.name}")

    @contextmanager
    def _writes(self) -> Iterator[None]:
        """Keep writing to the current primary for the duration of the block."""
        done = threading.Event()

        def write() -> None:
            while not done.is_set():
                # The server may have exited or been demoted.
                with suppress(redis.RedisError, OSError):
                    run_writes(self.primary.peer, rounds=1)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()

    def _compare(self) -> None:
        """Check that all servers converge to the same data once writes have stopped."""
        members = sorted(self.members, key=lambda member: member.primary is not None)
        try:
            compare_shard(lambda: [Target("127.0.0.1", member.peer.port) for member in members])
        except BaseException:
            print("\n".join(self._log))
            for member in self.members:
                print(member.name, member.peer.info)
            raise

    def _random_member(self, *, replica: bool = False) -> Member:
        return self._rng.choice([member for member in self.members if member.primary or not replica])

    def _cut_a_link(self) -> None:
        member = self._random_member()
        self._note("links cut", member)
        member.proxy.close_connections()

    def _cut_a_link_later(self) -> None:
        """Cut a link after a random number of bytes, wherever that falls in the stream."""
        member = self._random_member()
        count = self._rng.randrange(200_000)
        self._note(f"links to be cut after {count} bytes", member)
        member.proxy.cut("reply", count)

    def _pause_a_replica(self) -> None:
        member = self._random_member(replica=True)
        self._note("paused", member)
        with suspended(member.peer.process.pid):
            time.sleep(self._rng.random())

    def _kill_one(self) -> None:
        member = self._random_member()
        self._note("killed", member)
        member.peer.kill()
        member.restart()

    def _restart_one(self) -> None:
        member = self._random_member()
        self._note("restarted", member)
        member.restart()

    def _promote_one(self) -> None:
        """Promote a direct replica, and make the old primary and its other replicas replicate from it."""
        old = self.primary
        new = self._rng.choice([member for member in self.members if member.primary is old])
        self._note("promoted", new)
        new.replicate_from(None)
        old.replicate_from(new)
        for member in self.members:
            if member.primary is old and member is not new:
                member.replicate_from(new)

    def _change_primary(self) -> None:
        """Move a replica that has no replicas of its own to another primary."""
        followed = {id(member.primary) for member in self.members}
        member = self._rng.choice(
            [each for each in self.members if each.primary and id(each) not in followed]
        )
        primary = self._rng.choice([each for each in self.members if each is not member])
        self._note(f"now replicates from {primary.name}", member)
        member.replicate_from(primary)

    def _write_files(self) -> None:
        member = self._random_member()
        self._note("BGSAVE and BGREWRITEAOF", member)
        with suppress(redis.ResponseError):
            member.peer.client.bgsave()
        with suppress(redis.ResponseError):
            member.peer.client.bgrewriteaof()

    def _flush_and_refill(self) -> None:
        self._note("flushed and filled", self.primary)
        self.primary.peer.client.flushall()
        fill(self.primary.peer, self._rng.randrange(10, 100))
