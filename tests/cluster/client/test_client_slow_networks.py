"""Connecting with the default timeouts despite a slow resolver, a distant server or a moved cluster."""

import contextlib
import socket
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import anyio
import attrs
import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer, reply_sequence, slots_reply
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import Address, AsyncCluster
from pycluster.client.connections import dialing
from pycluster.client.errors import ClusterError
from pycluster.client.patterns.steps.outages import is_available, record_failure
from pycluster.client.patterns.steps.steps import read_request
from pycluster.client.routing import circuit_breaker

pytestmark = pytest.mark.extended("test_budgets_grow_with_the_measured_latency")

SEED = ("cache.test", 1)
DEFAULTS: Any = {"timeout_s": 5, "connect_timeout_s": 1}
ONE = reply_sequence(b":1\r\n")


class Resolver:
    """Resolves the seed's name to `target` after `delay_s`."""

    target: Address
    delay_s = 0.0


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> Resolver:
    def getaddrinfo(host: Any, port: int, *args: Any, **kwargs: Any) -> Any:
        if host in (SEED[0], SEED[0].encode()) and not kwargs.get("flags"):
            time.sleep(resolver.delay_s)
            host, port = resolver.target
        return original(host, port, *args, **kwargs)

    resolver, original = Resolver(), socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setitem(vars(dialing), "_slow_lookups", {})
    return resolver


@pytest.fixture(autouse=True)
def immediate_probes(monkeypatch: pytest.MonkeyPatch, restore_outage_budget: Callable[[], None]) -> None:
    restore_outage_budget()
    monkeypatch.setattr(circuit_breaker, "COOLDOWN_MS_MIN", 0)
    monkeypatch.setattr(circuit_breaker, "COOLDOWN_FACTOR", 0)


async def recovers(client: Any, probes: int) -> bool:
    """Return whether the circuit breaker closes within this number of probes."""
    for _ in range(probes):
        steps = is_available(client.breaker, "k")
        step: Any = next(steps)
        try:
            try:
                steps.send(await client.run(step.request, step.hurry))
            except ClusterError as exc:
                steps.throw(exc)
        except StopIteration as stop:
            if stop.value:
                return not client.breaker.is_open
    return False


async def fail_fast(client: Any) -> None:
    """Send a cache's command, which must fail quickly and trip the circuit breaker."""
    start_s = time.monotonic()
    with pytest.raises(ClusterError) as caught:
        await client.run(read_request("EXISTS", "k"), client.breaker.budget)
    assert time.monotonic() - start_s < 2.5
    record_failure(client.breaker, "k", caught.value)
    assert client.breaker.is_open


@pytest.mark.parametrize("delay_s", [1, 5])
def test_slow_dns_lookup_is_not_an_outage(shell: str, resolver: Resolver, delay_s: int) -> None:
    async def scenario(client: Any) -> None:
        await client.connect()
        assert await client.incr("k") == 1

    with ScriptedServer(ONE) as server:
        resolver.target, resolver.delay_s = server.address, delay_s
        shells.run(shell, scenario, SEED, **DEFAULTS)


def test_probes_recover_despite_a_slow_dns_lookup(shell: str, resolver: Resolver) -> None:
    async def scenario(client: Any) -> None:
        if shell == "blocking":  # it cannot abandon a lookup, so it uses the result
            assert await client.run(read_request("EXISTS", "k"), client.breaker.budget) == 1
            client.breaker.trip("k")
        else:
            await fail_fast(client)
        wait_until(lambda: bool(dialing._slow_lookups), "the lookup, which a real cooldown outlasts")
        assert await recovers(client, probes=1)

    with ScriptedServer(ONE) as server:
        resolver.target, resolver.delay_s = server.address, 1.1
        shells.run(shell, scenario, SEED, **DEFAULTS)


def test_hung_resolver_trips_the_breaker_of_a_connected_async_client(resolver: Resolver) -> None:
    async def main() -> None:
        async with AsyncCluster(*SEED, **DEFAULTS) as client:
            resolver.delay_s = 3
            await fail_fast(client)

    with ScriptedServer(ONE) as server:
        resolver.target = server.address
        anyio.run(main)


@pytest.mark.parametrize(("round_trip_s", "probes"), [(0.15, 2), (0.35, 4)])
def test_commands_and_probes_reach_a_distant_tls_server(
    shell: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, round_trip_s: float, probes: int
) -> None:
    async def command(client: Any) -> None:
        assert await client.incr("k") == 1

    async def probe(client: Any) -> None:
        client.breaker.trip("k")
        assert await recovers(client, probes)

    certificate, key = make_certificate(tmp_path)
    context = ssl.create_default_context(cafile=certificate)
    with ScriptedServer(ONE) as server, TcpProxy(server.address, (certificate, key)) as proxy:
        with TcpProxy(proxy.address, delay_s=round_trip_s) as distant:
            shells.run(shell, command, distant.address, ssl_context=context, **DEFAULTS)
        # A probe leaves only 100 ms for scheduling delays, so scale the delay and all time limits together.
        scale, budget = 3, circuit_breaker.PROBE_BUDGET
        monkeypatch.setattr(
            circuit_breaker, "PROBE_BUDGET", attrs.evolve(budget, limit_ms=scale * budget.limit_ms)
        )
        timeouts = {name: scale * value for name, value in DEFAULTS.items()}
        with TcpProxy(proxy.address, delay_s=scale * round_trip_s) as distant:
            shells.run(shell, probe, distant.address, ssl_context=context, **timeouts)


def test_two_probes_find_a_cluster_that_moved_behind_its_name(shell: str, resolver: Resolver) -> None:
    async def scenario(client: Any) -> None:
        for key in "abcdefghijk":
            assert await client.incr(key) == 1
        for server in old:
            server.script, server.slots = reply_sequence(b""), b""
            server.handshake_replies = dict.fromkeys(server.handshake_replies, b"")
        resolver.target = new.address
        await fail_fast(client)
        assert await recovers(client, probes=2)
        assert client.primaries == (new.address,)

    with contextlib.ExitStack() as stack:
        new, *old = (stack.enter_context(ScriptedServer(ONE)) for _ in range(7))
        old[0].slots, new.slots = slots_reply(*(server.address for server in old)), slots_reply(new.address)
        resolver.target = old[0].address
        shells.run(shell, scenario, SEED, **DEFAULTS)
