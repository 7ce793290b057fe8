"""`RingClient` returns a key's latest value or a miss, under random faults of in-memory servers."""

import random
from collections import Counter, defaultdict
from functools import cache, partial
from itertools import product
from types import SimpleNamespace
from typing import Any

import pytest

from pycluster.client import Address
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    NoNodeReachableError,
    NoPermissionError,
    UsageError,
)
from pycluster.client.patterns import Ring, RingClient
from pycluster.client.patterns.spreading import missed_writes, ring_client
from pycluster.client.patterns.spreading.membership import RECORD_KEY
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

SEEDS = 12
STEPS = 200
KEYS = ["a", "b", "c"]
SERVERS_MAX = 5
NODES = [Address("host", port) for port in (1, 2, 3)]


@cache
def small_ring(*nodes: Address) -> Ring[Address]:
    """Return a ring that is quick to build."""
    return Ring(nodes, points=3)


class Servers:
    """In-memory servers and a fake clock, which replace those of every `RingClient`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.data: defaultdict[Address, dict[bytes, Any]] = defaultdict(dict)
        self.down: set[Address] = set()
        self.restarts: Counter[Address] = Counter()
        self.denied_command = ""
        self.commands_until_outage = 0
        """If positive, the server that receives the last of these commands becomes unreachable."""
        self.now_ms = 0
        monkeypatch.setattr(ring_client, "Cluster", self.connect)
        monkeypatch.setattr(ring_client, "Ring", lambda weights: small_ring(*weights))
        monkeypatch.setattr(missed_writes, "time", self)
        monkeypatch.setattr(clock, "monotonic_ms", lambda: self.now_ms)

    def sleep(self, seconds: float) -> None:
        self.now_ms += round(seconds * 1_000)

    def connect(self, host: str, port: int, **_settings: object) -> SimpleNamespace:
        return SimpleNamespace(execute=partial(self.execute, Address(host, port)))

    def execute(self, node: Address, name: str, *args: Argument, **_options: object) -> Any:
        self.commands_until_outage -= 1
        if self.commands_until_outage == 0:
            self.down.add(node)
        if node in self.down:
            raise ConnectionFailedError(node, "partitioned")
        if name == self.denied_command:
            raise NoPermissionError("NOPERM")
        data, (key, *rest) = self.data[node], map(encode, args)
        match name:
            case "INFO":
                return f"run_id:run-{self.restarts[node]}\r\n".encode()
            case "GET":
                return data.get(key)
            case "SET":
                data[key] = rest[0]
            case "INCRBY":
                data[key] = encode(int(data.get(key, 0)) + int(rest[0]))
                return int(data[key])
            case "DEL":
                return sum(data.pop(one, None) is not None for one in (key, *rest))
            case "SADD":
                data.setdefault(key, set()).update(rest)
            case "SREM":
                data.get(key, set()).difference_update(rest)
            case "SCARD":
                return len(data.get(key, ()))
            case "SMEMBERS":
                return set(data.get(key, ()))
            case "SISMEMBER":
                return rest[0] in data.get(key, ())
            case _:
                assert name == "SRANDMEMBER"
                return sorted(data.get(key, ()))
        return None


class Scenario:
    """Three clients, random faults, and a model of the values that each key may have."""

    def __init__(self, servers: Servers, seed: int, server_count: int, copies: int) -> None:
        self.servers, self.seed, self.copies = servers, seed, copies
        self.random = random.Random(seed)
        self.nodes = [Address(f"host-{seed}", port) for port in self.random.sample(range(1, 99), SERVERS_MAX)]
        self.spare_nodes = [self.nodes.pop() for _ in range(SERVERS_MAX - server_count)]
        self.clients = [self.new_client() for _ in range(3)]
        self.possible: dict[str, set[int]] = {key: set() for key in KEYS}
        """The last acknowledged value of each key, and the results of later writes that raised."""
        self.reads: Counter[str] = Counter()

    def new_client(self) -> RingClient:
        return RingClient(self.nodes, copies=self.copies, strict=False)

    def run(self) -> None:
        for step in range(1, STEPS):
            if self.random.random() < 0.25:
                self.inject_fault()
                continue
            call = self.random.choices([self.get, self.set, self.increment, self.delete], [10, 6, 3, 1])[0]
            try:
                call(self.random.choice(self.clients), self.random.choice(KEYS), step)
            except ClusterError:
                self.reads["error"] += call == self.get

    def inject_fault(self) -> None:
        servers = self.servers
        weights = {"outage": 10, "pause": 10, "outage in a call": 2, "new client": 2, "restart": 1, "add": 1}
        match self.random.choices(list(weights), list(weights.values()))[0]:
            case "outage":
                servers.down = set(self.random.sample(self.nodes, self.random.choice([0, 0, 1, 1, 1, 2])))
                servers.sleep(self.random.choice([0, 1.1, 1.1]))
            case "pause":
                servers.sleep(self.random.choice([0.1, 0.3, 1.1]))
            case "outage in a call":
                servers.commands_until_outage = self.random.randint(1, 20)
            case "new client":
                self.clients[self.random.randrange(len(self.clients))] = self.new_client()
            case "restart":
                servers.data[self.random.choice(self.nodes)].clear()
            case "add" if self.spare_nodes:
                self.add_server()

    def add_server(self) -> None:
        self.nodes.append(self.spare_nodes.pop())
        self.clients = [self.new_client() for _ in self.clients]

    def get(self, client: RingClient, key: str, step: int) -> None:
        value = client.get(key)
        assert value is None or int(value) in self.possible[key], f"seed {self.seed}, step {step}"
        if self.possible[key]:
            self.reads["miss" if value is None else "hit"] += 1

    def set(self, client: RingClient, key: str, step: int) -> None:
        value = step * STEPS**2
        self.possible[key].add(value)
        client.set(key, value)
        self.possible[key] = {value}

    def increment(self, client: RingClient, key: str, step: int) -> None:
        results = {value + step for value in (0, *self.possible[key])}
        self.possible[key] |= results
        value = client.execute("INCRBY", key, step)
        assert value in results, f"seed {self.seed}, step {step}"
        self.possible[key] = {value}

    def delete(self, client: RingClient, key: str, _step: int) -> None:
        client.delete(key)
        self.possible[key].clear()


class StrictScenario(Scenario):
    """Strict clients, which also run with different rings, with and without a flush."""

    def new_client(self) -> RingClient:
        return RingClient(self.nodes, copies=self.copies)

    def inject_fault(self) -> None:
        everyone = [*self.nodes, *self.spare_nodes]
        if self.random.random() < 0.8:
            super().inject_fault()
        elif self.random.random() < 0.5:
            nodes = self.random.sample(everyone, self.random.randint(3, SERVERS_MAX))
            if len({*nodes} & {*self.nodes}) > 1:
                self.clients[0] = RingClient(nodes, copies=self.random.choice([1, 2]), strict=True)
        else:
            self.random.shuffle(everyone)
            self.nodes, self.spare_nodes = everyone[: len(self.nodes)], everyone[len(self.nodes) :]
            for node in self.nodes:
                self.servers.data[node].clear()
            self.clients = [self.new_client() for _ in self.clients]

    def add_server(self) -> None:
        self.servers.data[self.spare_nodes[-1]].clear()
        for node in self.nodes:
            self.servers.data[node].pop(RECORD_KEY.encode(), None)
        super().add_server()


@pytest.mark.parametrize("copies", [1, 2])
@pytest.mark.parametrize("server_count", [2, 3, 4])
def test_strict_reads_are_never_stale_when_rings_differ(
    monkeypatch: pytest.MonkeyPatch, server_count: int, copies: int
) -> None:
    reads = Counter[str]()
    for seed in range(SEEDS):
        scenario = StrictScenario(Servers(monkeypatch), seed, server_count, copies)
        scenario.run()
        reads += scenario.reads
    assert reads["hit"] > reads.total() / 10


def test_strict_ring_needs_all_servers_only_for_its_first_use(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    scenario = StrictScenario(servers, 0, server_count=3, copies=2)
    servers.down = {scenario.nodes[0]}
    with pytest.raises(ClusterError, match="needs all servers"):
        scenario.new_client().set("key", "value")
    servers.down = set()
    scenario.new_client().set("key", "value")
    servers.down = {scenario.nodes[0]}
    assert scenario.new_client().get("key") == b"value"


def test_strict_client_restores_the_record_of_a_restarted_server(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    scenario = StrictScenario(servers, 0, server_count=3, copies=1)
    client, restarted = scenario.new_client(), scenario.nodes[0]
    client.get("key")
    servers.data[restarted].clear()
    servers.sleep(1)
    client.get("key")
    with pytest.raises(UsageError, match="another ring"):
        RingClient([restarted], strict=True).get("key")


def test_strict_ring_of_two_does_not_use_a_server_without_its_set(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    writer, reader, _other = StrictScenario(servers, 0, server_count=2, copies=2).clients
    owner, keeper = writer.ring.nodes("key", 2)
    writer.set("key", "old")
    servers.down = {owner}
    writer.set("key", "new")  # within the writer's lease on the keeper
    servers.down = {keeper}
    with pytest.raises(NoNodeReachableError):
        reader.get("key")
    servers.down = set()
    servers.data[keeper].clear()
    servers.sleep(2)
    assert (reader.get("key"), servers.data[owner][b"key"]) == (None, b"old")


def test_strict_read_is_one_command_during_a_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    client = StrictScenario(servers, 0, server_count=3, copies=1).new_client()
    client.set("key", "value")
    servers.commands_until_outage = 2
    assert (client.get("key"), servers.commands_until_outage) == (b"value", 1)


@pytest.mark.parametrize("copies", [1, 2])
@pytest.mark.parametrize("server_count", [3, 4, 5])
def test_reads_mostly_hit_and_are_never_stale(
    monkeypatch: pytest.MonkeyPatch, server_count: int, copies: int
) -> None:
    reads = Counter[str]()
    for seed in range(SEEDS):
        scenario = Scenario(Servers(monkeypatch), seed, server_count, copies)
        scenario.run()
        reads += scenario.reads
    assert reads["hit"] > reads.total() / 2


@pytest.mark.parametrize("copies", [1, 2])
@pytest.mark.parametrize("server_count", [2, 3, 4, 5])
def test_clients_share_their_writes_during_a_single_outage(
    monkeypatch: pytest.MonkeyPatch, server_count: int, copies: int
) -> None:
    servers = Servers(monkeypatch)
    scenario = Scenario(servers, 0, server_count, copies)
    writer, counter, reader = scenario.clients
    for value, node in enumerate(scenario.nodes):
        servers.down = {node}
        writer.set("key", value)
        assert counter.execute("INCRBY", "key", 10) == value + 10
        assert reader.get("key") == reader.execute("GET", "key") == encode(value + 10)
        servers.down = set()
        servers.sleep(2)
        for client, other_key in product(scenario.clients, range(50)):  # traffic on all servers
            client.get(other_key)


def test_excluded_server_is_used_again_when_an_intact_set_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    client = Scenario(servers, 0, server_count=3, copies=1).new_client()
    _owner, partitioned, restarted = client.ring.nodes("key", 3)
    client.set("key", "value")
    servers.down = {partitioned}
    servers.data[restarted].clear()
    servers.sleep(2)
    assert client.get("key") is None
    servers.down = set()
    servers.sleep(2)
    assert client.get("key") == b"value"


def expose_old_value(servers: Servers, cause: str, **options: Any) -> RingClient:
    """Return a client for which "key" has an old value."""
    nodes = NODES[:2] if cause == "ring of two" else NODES
    writer = RingClient(nodes, **options)
    owner, other = writer.ring.nodes("key", 2)
    writer.set("key", "old")
    if cause == "another ring":
        RingClient([other], **options).set("key", "new")
    elif cause == "earlier process":
        snapshot = servers.data[owner].copy()
        writer.set("key", "new")
        servers.data[owner] = snapshot
        servers.restarts[owner] += 1
    else:
        servers.down = {owner}
        writer.set("key", "new")
        servers.data[other].clear()
        servers.down = set()
    servers.sleep(2)
    return RingClient(nodes, **options)


@pytest.mark.parametrize("cause", ["another ring", "earlier process", "ring of two"])
def test_old_value_is_returned_only_with_strict_false(monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    assert expose_old_value(Servers(monkeypatch), cause, strict=False).get("key") == b"old"
    for options in ({}, {"strict": None}):
        with pytest.raises(ClusterError):
            expose_old_value(Servers(monkeypatch), cause, **options).get("key")


def test_strict_client_refuses_a_restored_server_until_it_is_flushed(monkeypatch: pytest.MonkeyPatch) -> None:
    servers = Servers(monkeypatch)
    reader = expose_old_value(servers, "earlier process")
    with pytest.raises(UsageError, match="earlier process"):
        reader.get("key")
    servers.data[reader.ring.node("key")].clear()
    assert reader.get("key") is None


def test_client_raises_if_it_may_not_check_for_restarts(monkeypatch: pytest.MonkeyPatch) -> None:
    Servers(monkeypatch).denied_command = "INFO"
    with pytest.raises(NoPermissionError):
        RingClient(NODES).get("key")


def test_outage_and_empty_restart_of_one_of_three_servers_cause_no_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    servers = Servers(monkeypatch)
    client = RingClient(NODES)
    owner = client.ring.node("key")
    client.set("key", "old")
    servers.down = {owner}
    client.set("key", "new")
    servers.down = set()
    servers.data[owner].clear()
    servers.restarts[owner] += 1
    servers.sleep(2)
    assert client.get("key") is None
