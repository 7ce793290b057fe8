"""A planned proxy restart passes each plaintext client, with its state, to the new proxy."""

import itertools
import os
import socket
import ssl
import struct
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest
from differential.wire import Wire, encode
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.certificates import Authority
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.node._engine import Proxy, take_log_lines
from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME
from pycluster.node.proxy.takeover import SUCCESSOR_RECORD_NAME
from pycluster.runtime.frames import encode_frame
from pycluster.runtime.sockets.client_sockets import socket_directory
from pycluster.runtime.sockets.shared_sockets import DESCRIPTORS_MAX
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory.records import FileLock

LARGE_VALUE = bytes(range(256)) * 2_000
UNREAD_VALUE = bytes(range(256)) * 40_000
"""Exceeds the buffers of a socket."""
ACCEPTED, OUT_OF_DESCRIPTORS = b"\x01", b"\x02"
Check = Iterator[None]
"""Prepares connections, yields for the restart, and then checks them."""


@pytest.fixture(scope="module")
def cluster(authority: Authority) -> Iterator[ProxiedCluster]:
    settings = {"tls-auth-clients": "no", **authority.issue("server")}
    with proxied_cluster(nodes=2, workers=2, settings=settings) as running:
        yield running


@pytest.fixture(scope="module")
def ports(cluster: ProxiedCluster) -> dict[str, int]:
    """The Redis-protocol ports, by purpose."""
    redis_port = find_free_port_range(2)
    cache_port = redis_port + 1
    options = ("--redis-port", f"{redis_port},timeout=60", "--cache-port", f"{cache_port},timeout=60")
    cluster.cli.succeed("up", *options)
    return {"general": cluster.port, "redis": redis_port, "cache": cache_port}


def texts(wire: Wire, *lines: str) -> list[bytes]:
    return [frame.text for frame in wire.exchange(commands(*lines))]


def open_socket(port: int) -> socket.socket:
    return socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S)


def restart(cluster: ProxiedCluster) -> None:
    predecessor = cluster.proxy_process()
    cluster.cli.succeed("restart", "proxy")
    assert cluster.proxy_process() != predecessor


def check_session(port: int, name: str) -> Check:
    with connect(port) as admin, Wire(port, resp=3) as wire:
        admin.execute_command("ACL", "SETUSER", name, "on", ">handoff-password", "~*", "+@all")
        setup = (f"AUTH {name} handoff-password", "SELECT 3", "CLIENT SETNAME kept", f"SET {name} 3")
        assert texts(wire, *setup) == [b"OK"] * len(setup)
        queries = commands("CLIENT ID", "CLIENT GETNAME", "ACL WHOAMI", f"GET {name}", "GET missing")
        before = [frame.raw for frame in wire.exchange(queries)]
        yield
        assert [frame.raw for frame in wire.exchange(queries)] == before
        with Wire(port) as new:
            assert int(new.call(b"CLIENT", b"ID").text) > int(wire.call(b"CLIENT", b"ID").text)


def check_partial_requests(port: int, name: str) -> Check:
    request = encode([b"MSET", b"{%s}a" % name.encode(), LARGE_VALUE, b"{%s}b" % name.encode(), LARGE_VALUE])
    cuts = [0, 5, 100_000, len(LARGE_VALUE) + 100_000, len(request) - 1]
    with ExitStack() as stack:
        wires = [stack.enter_context(Wire(port)) for _ in cuts]
        for wire, cut in zip(wires, cuts, strict=True):
            wire.send_raw(request[:cut])
        yield
        for wire, cut in zip(wires, cuts, strict=True):
            assert wire.exchange_raw(request[cut:], 1)[0].text == b"OK"
            values = wire.exchange(commands(f"GETDEL {{{name}}}a", f"GETDEL {{{name}}}b"))
            assert [frame.text == LARGE_VALUE for frame in values] == [True, True]


@contextmanager
def unread_reply(port: int, key: str) -> Iterator[Wire]:
    """Yield a client for which the proxy holds most of the reply to a command that has run."""
    with connect(port) as client, Wire(port) as wire:
        client.set(key, UNREAD_VALUE)
        wire.send_raw(encode([b"GETDEL", key.encode()]))
        wait_until(lambda: not client.exists(key), "the command to run")
        yield wire


def check_unsent_output(port: int, name: str) -> Check:
    with unread_reply(port, name) as wire:
        yield
        assert [frame.text for frame in wire.exchange_raw(b"PING\r\n", 2)] == [UNREAD_VALUE, b"PONG"]


def check_transactions(port: int, name: str) -> Check:
    with Wire(port) as intact, Wire(port) as changed, Wire(port) as aborted, connect(port) as other:
        for wire, key in ((intact, name), (changed, f"{name}:changed")):
            assert texts(wire, f"WATCH {key}", "MULTI", f"SET {key} 1") == [b"OK", b"OK", b"QUEUED"]
        aborted.exchange(commands("MULTI", "NOSUCHCOMMAND"))
        yield
        other.set(f"{name}:changed", 5)
        assert intact.exchange(commands(f"INCR {name}", "EXEC"))[1].raw == b"*2\r\n+OK\r\n:2\r\n"
        assert changed.call(b"EXEC").is_null
        assert aborted.call(b"EXEC").raw.startswith(b"-EXECABORT")


def check_blocked_commands(port: int, name: str) -> Check:
    with Wire(port) as popper, Wire(port) as reader, connect(port) as other:
        # The reply to PING shows that the proxy has read the blocking command.
        popper.exchange_raw(b"PING\r\nBLPOP %s 0\r\nECHO later\r\n" % name.encode(), 1)
        other.xadd(f"{name}:stream", {"entry": "old"})
        reader.exchange_raw(b"PING\r\nXREAD BLOCK 600000 STREAMS %s:stream $\r\n" % name.encode(), 1)
        yield
        other.rpush(name, "first", "second")
        other.xadd(f"{name}:stream", {"entry": "new"})
        assert [frame.raw for frame in popper.frames(2)] == [
            encode([name.encode(), b"first"]),
            b"$5\r\nlater\r\n",
        ]
        assert other.lpop(name, 2) == [b"second"]
        assert reader.frames(1)[0].raw.endswith(encode([b"entry", b"new"]))


def check_wait(port: int, name: str) -> Check:
    with Wire(port) as wire:
        assert wire.exchange_raw(b"SET %s 1\r\nWAIT 1 1500\r\nPING\r\n" % name.encode(), 1)[0].text == b"OK"
        yield
        assert [frame.raw for frame in wire.frames(2)] == [b":0\r\n", b"+PONG\r\n"]


def check_script_cache(port: int, name: str) -> Check:
    with Wire(port) as wire:
        digest = wire.call(b"EVAL", b"return redis.sha1hex(ARGV[1])", b"0", b"return 7").text
        assert wire.call(b"EVAL", b"return 7", b"1", name.encode()).text == b"7"
        yield
        replies = wire.exchange([(b"EVALSHA", digest, b"1", b"key%d" % number) for number in range(8)])
        assert {frame.text for frame in replies} == {b"7"}


def check_tracking(port: int, name: str) -> Check:
    with Wire(port, resp=3) as wire, connect(port) as other:
        other.set(name, 1)
        assert texts(wire, "CLIENT TRACKING ON", f"GET {name}") == [b"OK", b"1"]
        yield
        other.set(name, 2)
        assert wire.frames(1)[0].raw == b">2\r\n$10\r\ninvalidate\r\n" + encode([name.encode()])


def check_redirected_tracking(port: int, name: str) -> Check:
    with Wire(port) as target, Wire(port) as wire, connect(port) as other:
        target_id = int(target.call(b"CLIENT", b"ID").text)
        target.call(b"SUBSCRIBE", b"__redis__:invalidate")
        other.set(name, 1)
        assert texts(wire, f"CLIENT TRACKING ON REDIRECT {target_id}", f"GET {name}") == [b"OK", b"1"]
        yield
        other.set(name, 2)
        # The invalidation of all keys may come first.
        while not (message := target.frames(1)[0].raw).endswith(encode([name.encode()])):
            assert message.endswith(b"$-1\r\n")


def check_monitor(port: int, name: str) -> Check:
    with Wire(port) as wire, connect(port) as other:
        assert texts(wire, "MONITOR") == [b"OK"]
        yield
        other.get(name)
        while f'"GET" "{name}"'.encode() not in wire.frames(1)[0].raw:
            assert not wire.closed


def check_memcached(port: int, name: str) -> Check:
    key = name.encode()
    store = b"set %s 0 0 %d\r\n%s\r\n" % (key, len(LARGE_VALUE), LARGE_VALUE)
    noop = struct.pack(">BB22x", 0x80, 0x0A)
    with open_socket(port) as text, open_socket(port) as binary:
        text.sendall(store[:100_000])
        binary.sendall(noop + noop[:10])
        response = binary.recv(len(noop), socket.MSG_WAITALL)
        yield
        text.sendall(store[100_000:] + b"get %s\r\nquit\r\n" % key)
        with text.makefile("rb") as replies:
            expected = b"STORED\r\nVALUE %s 0 %d\r\n%s\r\nEND\r\n" % (key, len(LARGE_VALUE), LARGE_VALUE)
            assert replies.read() == expected
        binary.sendall(noop[10:])
        assert binary.recv(len(noop), socket.MSG_WAITALL) == response == b"\x81" + noop[1:]


@pytest.mark.parametrize(
    "step",
    [
        "restart",
        pytest.param("change the workers", marks=pytest.mark.extended("the same test with a restart")),
    ],
)
def test_clients_keep_their_state(cluster: ProxiedCluster, ports: dict[str, int], step: str) -> None:
    everywhere = [check_session, check_partial_requests, check_unsent_output, check_transactions]
    cases = [(each, port) for each in (*everywhere, check_script_cache) for port in ports.values()]
    cases += [
        (each, ports[purpose]) for each in (check_blocked_commands,) for purpose in ("general", "redis")
    ]
    for port in (ports["redis"], ports["cache"]):
        cases += [(check_tracking, port), (check_redirected_tracking, port)]
    cases += [(check_memcached, cluster.memcached_port), (check_wait, ports["general"])]
    cases += [(check_wait, ports["redis"])]
    checks = [each(port, f"{step[0]}{index}") for index, (each, port) in enumerate(cases)]
    run_checks(
        checks,
        partial(restart, cluster)
        if step == "restart"
        else partial(cluster.cli.succeed, "up", "--proxy-workers", "3"),
    )
    for path in cluster.cli.directory.path.glob("proxy*"):
        assert not path.is_file() or b"handoff-password" not in path.read_bytes()


def run_checks(checks: list[Check], step: Callable[[], object]) -> None:
    for check in checks:
        next(check)
    step()
    for check in checks:
        next(check, None)


def test_monitor_continues(cluster: ProxiedCluster, ports: dict[str, int]) -> None:
    run_checks([check_monitor(ports["redis"], "monitored")], partial(restart, cluster))


def exchange_jobs_and_messages(port: int, started: threading.Event, is_done: threading.Event) -> None:
    """Keep a pipeline, a blocked consumer and a subscriber busy, and check each of their replies."""
    with Wire(port) as producer, Wire(port) as consumer, Wire(port) as subscriber:
        subscriber.call(b"SUBSCRIBE", b"busy")
        producer.call(b"DEL", b"busy:count")
        for first in itertools.count(1, 10):
            numbers = [b"%d" % number for number in range(first, first + 10)]
            consumer.send_raw(b"BLPOP busy:jobs 0\r\n" * len(numbers))
            lines = b"INCR busy:count\r\nRPUSH busy:jobs %s\r\nPUBLISH busy %s\r\n"
            replies = producer.exchange_raw(b"".join(lines % (each, each) for each in numbers), 30)
            assert [frame.text for frame in replies[::3]] == numbers
            assert [frame.raw for frame in consumer.frames(10)] == [
                encode([b"busy:jobs", n]) for n in numbers
            ]
            messages = [encode([b"message", b"busy", each]) for each in numbers]
            assert [frame.raw for frame in subscriber.frames(10)] == messages
            started.set()
            if is_done.is_set():
                return


def test_busy_clients_get_each_reply_job_and_message_once(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    is_done, started = (
        threading.Event(),
        {ports[purpose]: threading.Event() for purpose in ("general", "redis")},
    )
    with ThreadPoolExecutor(len(started)) as pool:
        running = [pool.submit(exchange_jobs_and_messages, *each, is_done) for each in started.items()]
        try:
            assert all(event.wait(WAIT_TIMEOUT_S) for event in started.values())
            restart(cluster)
            restart(cluster)
        finally:
            is_done.set()
        for each in running:
            each.result()


def test_tls_client_is_drained_while_many_plaintext_clients_are_passed(
    cluster: ProxiedCluster, authority: Authority
) -> None:
    context = ssl.create_default_context(cafile=authority.certificate)
    with ExitStack() as stack:
        secure = stack.enter_context(context.wrap_socket(open_socket(cluster.port), server_hostname=HOST))
        silent = stack.enter_context(open_socket(cluster.port))
        wires = [stack.enter_context(Wire(cluster.port)) for _ in range(DESCRIPTORS_MAX + 50)]
        assert {wire.call(b"PING").text for wire in wires} == {b"PONG"}
        restart(cluster)
        assert secure.recv(1) == b""
        assert {wire.call(b"PING").text for wire in wires} == {b"PONG"}
        late = stack.enter_context(context.wrap_socket(silent, server_hostname=HOST))
        late.sendall(b"PING\r\n")
        assert late.recv(100) == b"+PONG\r\n"


def check_lost_watch(port: int, name: str) -> Check:
    with Wire(port) as wire:
        assert texts(wire, f"WATCH {name}", "MULTI", f"SET {name} 1") == [b"OK", b"OK", b"QUEUED"]
        yield
        assert wire.call(b"EXEC").is_null


def test_links_that_use_tls_are_restored_as_after_a_failover(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    with ExitStack() as stack:
        # Without their Unix sockets, the proxy connects to the nodes as if they were on another host.
        for path in [*socket_directory(cluster.cli.directory.path).glob("*.sock")]:
            stack.callback(path.rename(path.with_suffix(".hidden")).rename, path)
        cluster.cli.succeed("up", "--proxy-workers", "1")
        cases = itertools.product(
            (check_session, check_blocked_commands, check_lost_watch), (ports["general"], ports["redis"])
        )
        checks = [each(port, f"tls{index}") for index, (each, port) in enumerate(cases)]
        run_checks(checks, partial(restart, cluster))


def test_proxy_keeps_serving_if_its_successor_cannot_start(cluster: ProxiedCluster) -> None:
    proxy, lock = cluster.proxy_process(), FileLock(cluster.cli.directory.path / SUCCESSOR_RECORD_NAME)
    assert lock.acquire()
    with Wire(cluster.port) as wire:
        failed = cluster.cli.run("restart", "proxy")
        lock.release()
        assert (failed.returncode, "the new proxy cannot take over" in failed.stderr) == (1, True)
        assert (wire.call(b"PING").text, cluster.proxy_process()) == (b"PONG", proxy)


def receive_message(channel: socket.socket) -> list[int] | None:
    """Read a predecessor's message, and return its descriptors."""
    header, descriptors, _flags, _address = socket.recv_fds(channel, 8, DESCRIPTORS_MAX)
    if not header:
        return None
    with channel.makefile("rb") as body:
        body.read(struct.unpack("<II", header)[1])
    return descriptors


@pytest.mark.parametrize(
    ("verdict", "cause"),
    [(OUT_OF_DESCRIPTORS, "is out of file descriptors"), (b"", "has ended the handoff")],
    ids=["refuses", "exits"],
)
def test_client_that_the_successor_does_not_accept_is_drained(
    cluster: ProxiedCluster, verdict: bytes, cause: str
) -> None:
    proxy, (channel, offered) = cluster.proxy_process(), socket.socketpair()
    request = encode_frame({"t": "HandOff", "services": [[cluster.port, 0, False, 0, "general"]]})
    with unread_reply(cluster.port, "unread") as wire, ThreadPoolExecutor(1) as pool:
        with offered, socket.socket(socket.AF_UNIX) as control:
            control.connect(str(cluster.cli.directory.path / CONTROL_SOCKET_NAME))
            socket.send_fds(control, [request], [offered.fileno()])
            assert control.recv(100) == encode_frame({})
        with channel:
            assert receive_message(channel) == []
            channel.sendall(ACCEPTED)
            for descriptor in receive_message(channel) or ():
                os.close(descriptor)
            channel.sendall(verdict)
            reading = pool.submit(wire.read_to_end)
            while verdict and (descriptors := receive_message(channel)) is not None:
                for descriptor in descriptors:
                    os.close(descriptor)
                channel.sendall(verdict)
        assert reading.result() == b"$%d\r\n%s\r\n" % (len(UNREAD_VALUE), UNREAD_VALUE)
    wait_until(lambda: not proxy.is_running(), "the proxy to exit")
    assert f"clients: the new proxy {cause}" in cluster.cli.directory.proxy_log.read_text()


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        (struct.pack("<II", 999, 0), "its state has version 999, not "),
        (struct.pack("<II", 1, 2**32 - 1), "its state of 4294967295 bytes is too large"),
        (struct.pack("<II", 1, 3) + b"abc", ""),
    ],
    ids=["version", "size", "content"],
)
def test_successor_rejects_state_that_it_cannot_read(message: bytes, cause: str) -> None:
    proxy = Proxy(
        port=1,
        sockets=[],
        protocol="redis",
        purpose="general",
        database=0,
        is_sharded=True,
        splits_transactions=False,
        timeout_ms=1_000,
        workers=1,
    )
    channel, offered = socket.socketpair()
    with channel, offered:
        channel.sendall(message)
        proxy.start(offered.fileno())
        assert channel.recv(1) == b""
    proxy.drain(WAIT_TIMEOUT_S, None)
    assert any(f"cannot receive the previous proxy's clients: {cause}" in line for line in take_log_lines())
