"""The cluster on which the procedures of the guides run, and the checks that end each procedure."""

import random
import re
import shlex
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis
from hosts.checklist import PASSWORD, Setup
from hosts.machines import Host, wait_for_placement
from support.advice import wait_for_clean_report
from support.waiting import wait_until

from pycluster.chaos.hosts import power_cut
from pycluster.chaos.namespaces import SUBNET, Lan
from pycluster.chaos.replicas.comparison import compare_cluster
from pycluster.chaos.topology import Topology
from pycluster.cluster.placement.layout import KEPT_SHARE_MIN
from pycluster.supervisor.hints import DIRECTORY_DEFAULT
from pycluster.supervisor.monitoring.connections.placement_requests import local_client

RUNBOOK_TIMEOUT_S = 900

REDIS_PORT, CACHE_PORT = 6379, 6380
PORTS_AND_CACHE = f"--redis-port {REDIS_PORT} --cache-port {CACHE_PORT} --cache 64mb"
"""The options of `up` that every runbook's cluster has, in addition to those of its `Setup`."""
AUTO_PLACEMENT = "--nodes 2 --placement auto --replicas 1"

VALUE_BYTES = 8_000
BATCH_KEYS_COUNT = 25
JOBS_COUNT = 100
EVICTED_SHARE_MAX = 0.05
"""A full node evicts a few keys whenever its buffers grow. A lost shard is a far larger share."""


class Runbook:
    """Hosts with the production checklist's setup, a Redis port, a cache port and a full cache.

    Each host has a working directory with the files `password` and `secret`, and the default cluster
    directory. A procedure that changes the password or gives up data must update the attributes.

    Attributes:
        setup: The credentials that must work, and the client machine.
        revoked_passwords: The passwords that must not work.
        keys: The keys that each port must have, with the values of `value_of`.
    """

    def __init__(self, lan: Lan, folder: Path, setup: Setup) -> None:
        self.setup = setup
        self.hosts = tuple(
            Host(each, folder / f"host{number}" / DIRECTORY_DEFAULT, setup)
            for number, each in enumerate(lan.machines[:-1], start=1)
        )
        self.revoked_passwords: list[str] = []
        self.keys: dict[int, list[str]] = {REDIS_PORT: [], CACHE_PORT: []}
        for host in self.hosts:
            host.folder.mkdir()
            (host.folder / "password").touch(0o600)
            (host.folder / "password").write_text(f"{PASSWORD}\n")

    def create(self, count: int = 3, options: str = AUTO_PLACEMENT) -> tuple[Host, ...]:
        """Start a cluster on the first `count` hosts, fill it, and return those hosts."""
        first, *others = hosts = self.hosts[:count]
        first.up(*f"{PORTS_AND_CACHE} {options}".split(), "--requirepass-file", f"{first.folder}/password")
        self.copy_secret(first)
        for host in others:
            host.join(first)
        self.fill(*hosts)
        return hosts

    def copy_secret(self, source: Host) -> None:
        """Copy the cluster's secret to the working directory of every host."""
        for host in self.hosts:
            shutil.copy(source.cli.path / "secret", host.folder)

    def run(self, host: Host, line: str, *, stdin: str = "", status: int = 0) -> str:
        """Run a guide's command on `host`. The addresses 10.0.0.N and 10.0.N.1 stand for the Nth host."""
        line = re.sub(r"\b10\.0\.(?:0\.(\d)|(\d)\.1)\b", rf"{SUBNET}.\1\2", line)
        return host.cli.shell(line, stdin=stdin, status=status)

    def found(self, host: Host, line: str) -> str:
        """Run a guide's command that creates a cluster, with the options of `setup` that it lacks."""
        args = shlex.split(line)
        return self.run(host, shlex.join([*args, *self.setup.missing_options(args)]))

    def run_in_background(self, host: Host, line: str) -> None:
        """Start a command that stays in the foreground, such as `witness`. It runs until a power cut."""
        self.run(host, f"setsid {line} >> background.log 2>&1 &")

    def fill(self, *hosts: Host) -> None:
        """Write to the Redis port, fill the cache until it evicts, and save a snapshot on every node."""
        wait_for_placement(*hosts)
        self.keys[REDIS_PORT] = [f"job:{number}" for number in range(JOBS_COUNT)]
        with hosts[0].client(REDIS_PORT) as client:
            client.mset({key: value_of(key) for key in self.keys[REDIS_PORT]})
        with hosts[0].client(CACHE_PORT) as client:
            count = 0
            # The margin fills the other shards after the first has begun to evict.
            while client.dbsize() >= 0.9 * count:
                keys = [f"user:{count + index}" for index in range(BATCH_KEYS_COUNT)]
                client.mset({key: value_of(key) for key in keys})
                count += len(keys)
            self.keys[CACHE_PORT] = sorted({key.decode() for key in client.scan_iter(count=1_000)})
        self.save(*hosts)

    def wait_for_reported_sizes(self, host: Host) -> None:
        """Wait until the coordinator knows the size of the full cache. Nodes report it every few seconds."""
        cached_bytes = (1 - EVICTED_SHARE_MAX) * len(self.keys[CACHE_PORT]) * VALUE_BYTES

        def reported_bytes() -> int:
            shards = local_client(host.cli.directory).query().layout.shards
            return sum(min(shard.data_bytes, shard.capacity_bytes) for shard in shards if shard.slots)

        wait_until(lambda: reported_bytes() >= cached_bytes, "the nodes' memory reports")

    def accept_evictions(self, host: Host) -> None:
        """Expect only the cache's remaining keys, after shards have shrunk to fit smaller replicas."""
        with host.client(CACHE_PORT) as client:
            remaining = {key.decode() for key in client.scan_iter(count=1_000)}
        kept = [key for key in self.keys[CACHE_PORT] if key in remaining]
        assert len(kept) >= KEPT_SHARE_MIN * len(self.keys[CACHE_PORT])
        self.keys[CACHE_PORT] = kept

    def save(self, *hosts: Host) -> None:
        """Run `SAVE` on every node, so that the cache has a snapshot after a power cut."""
        for host in hosts:
            for plan in host.cli.config.active_nodes:
                with host.client(plan.port, is_admin=True) as client:
                    wait_until(partial(_try_save, client), f"a snapshot of {plan.name}")

    def finish(self, *hosts: Host) -> None:
        """Check the data, cut the power, start `hosts`, and check `doctor`, the data and the credentials."""
        wait_for_placement(*hosts)
        self.check_data([host for host in hosts if host.cli.config.nodes][-1])
        # A full sync after the power cut would hide a difference that the procedure has caused.
        _compare_replicas(*hosts)
        self.power_cut()
        self.start(*hosts)
        # A cache saves nothing in a planned step, so a shard that has moved is empty after a power cut.
        self.check(*hosts, cache_loss_max=1)

    def power_cut(self) -> None:
        """Reboot all hosts at once."""
        power_cut(*self.hosts)

    def start(self, *hosts: Host) -> None:
        """Start `hosts` concurrently, with their stored options."""

        def start_host(host: Host) -> None:
            if host.cli.config.nodes:
                self.run(host, "pycluster up --detach")
            else:
                self.run_in_background(host, "pycluster witness")

        with ThreadPoolExecutor() as pool:
            list(pool.map(start_host, hosts))

    def check(self, *hosts: Host, cache_loss_max: float = EVICTED_SHARE_MAX) -> None:
        """Check `doctor`, the data, the replicas, the credentials, and writes to both ports of every host."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(wait_for_clean_report, [host.cli for host in hosts]))
        hosts = tuple(host for host in hosts if host.cli.config.nodes)
        self.check_data(hosts[-1], cache_loss_max)
        _compare_replicas(*hosts)
        for host in hosts:
            self.check_credentials(host)
            for port in self.keys:
                with host.client(port) as client:
                    assert client.set("probe", "value")
                    client.delete("probe")

    def check_data(self, host: Host, cache_loss_max: float = EVICTED_SHARE_MAX) -> None:
        """Check that the Redis port has every key, that the cache has nearly all, and every value."""
        for port, keys in self.keys.items():
            missing_count = 0
            with host.client(port) as client:
                for start in range(0, len(keys), BATCH_KEYS_COUNT):
                    batch = keys[start : start + BATCH_KEYS_COUNT]
                    for key, value in zip(batch, client.mget(batch), strict=True):
                        assert value in (None, value_of(key)), f"{key} has a wrong value"
                        missing_count += value is None
            allowed = cache_loss_max * len(keys) if port == CACHE_PORT else 0
            assert missing_count <= allowed, f"port {port} has lost {missing_count} of {len(keys)} keys"

    def check_credentials(self, host: Host) -> None:
        """Check that every port of `host` requires the current password."""
        for port in (*self.keys, *(plan.port for plan in host.cli.config.active_nodes)):
            with host.client(port, is_admin=True) as client:
                assert client.ping()
            for password in (None, *self.revoked_passwords):
                with (
                    host.client(port, is_admin=True, password=password) as client,
                    pytest.raises(redis.AuthenticationError),
                ):
                    client.ping()


def value_of(key: str) -> bytes:
    """Return the value that `Runbook.fill` stores under `key`. It is incompressible."""
    return random.Random(key).randbytes(VALUE_BYTES)


def _compare_replicas(*hosts: Host) -> None:
    """Compare all replicas of the cluster, with the addresses and certificates that one host would use."""
    host = next(each for each in hosts if each.cli.config.nodes)
    with host.machine.in_namespace():
        compare_cluster(Topology([host.cli.directory]))


def _try_save(node: Any) -> bool:
    """Save a snapshot, unless the node is loading or is already writing one."""
    try:
        return bool(node.save())
    except (redis.BusyLoadingError, redis.ResponseError) as exc:
        if isinstance(exc, redis.ResponseError) and "in progress" not in str(exc):
            raise
        return False
