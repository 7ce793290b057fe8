"""`scripts/tools/storm --rounds`: kills and restarts under expiring writes leave no replica different."""

import argparse
import random
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos import planned_steps
from pycluster.chaos.local_host import LocalHost
from pycluster.chaos.replicas.comparison import compare_cluster
from pycluster.chaos.replicas.expiring_writes import ExpiringWrites
from pycluster.chaos.signals import paused, stop_processes
from pycluster.chaos.timeline import wait_for_health
from pycluster.chaos.topology import Topology
from pycluster.client import Cluster, ClusterError
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range

PERSISTENCE = {"snapshots": ("--appendonly", "no"), "aof": ("--appendonly", "yes")}
NODE_COUNT = 6
ROUNDS_PER_CLUSTER = 20
BATCHES_BEFORE, BATCHES_AFTER, BATCH_PAUSE_S = 20, 4, 0.03
STALL_S = 0.5
SAVE_PROBABILITY = 0.7
MIGRATED_SLOTS_MAX = 2_000


class Rounds:
    """Three shards with one replica each, and a client that writes all the time."""

    def __init__(self, folder: Path, seed: str) -> None:
        self._host = LocalHost(folder / "data")
        self._seed, self._rng = seed, random.Random(seed)
        self._batch_count = 0
        self._last_error: ClusterError | None = None

    @contextmanager
    def running(self, persistence: str) -> Iterator[None]:
        """Run the cluster and the client during the block."""
        port, stop = find_free_port_range(NODE_COUNT), threading.Event()
        shape = f"--nodes {NODE_COUNT} --replicas 1 --port {port} --cluster-databases 2".split()
        self._save_command = "BGREWRITEAOF" if persistence == "aof" else "BGSAVE"
        with closing(self._host):
            self._host.start(*shape, *PERSISTENCE[persistence])
            self._topology = Topology([self._host.directory])
            with Cluster("127.0.0.1", port, decode_responses=True) as client, ThreadPoolExecutor(1) as thread:
                writes = ExpiringWrites(client, "storm:", random.Random(self._seed))
                writes.create_indexes()
                writer = thread.submit(self._write, writes, stop)
                try:
                    self._wait_until_healthy()
                    yield
                finally:
                    stop.set()
                    writer.result()

    def play(self, fault: str) -> int:
        """Cause a fault in a random shard, compare all replicas, and return the number of compared items."""
        cluster_map = self._topology.cluster_map
        members = sorted(cluster_map.members_by_id.values(), key=lambda each: each.port)
        shard = cluster_map.shards_by_id[self._rng.choice(members).shard_id]
        node_ids = [each.node_id for each in cluster_map.members_by_shard[shard.shard_id]]
        self._nodes = {"primary" if each == shard.primary_id else "replica": each for each in node_ids}
        self._wait_for_batches(BATCHES_AFTER)
        for node_id in node_ids:
            # A refusal means that the node is already writing a file, which serves the same purpose.
            if self._rng.random() < SAVE_PROBABILITY:
                planned_steps.send(self._topology, node_id, self._save_command)
        self._wait_for_batches(BATCHES_BEFORE)
        FAULTS[fault](self)
        self._wait_until_healthy()
        self._wait_for_batches(BATCHES_AFTER)
        count = compare_cluster(self._topology)
        assert count, "the cluster has no data to compare"
        return count

    def kill(self, *, roles: Iterable[str]) -> None:
        """Kill nodes with SIGKILL. They are suspended first, so that none can react."""
        processes = [self._process(role) for role in roles]
        with paused(*processes):
            assert stop_processes(*processes)

    def kill_stalled_replica(self) -> None:
        """Kill a replica that has missed writes, and delay its link by suspending the primary."""
        primary, replica = self._process("primary"), self._process("replica")
        with paused(replica):
            time.sleep(STALL_S)
            with paused(primary):
                replica.send_signal(signal.SIGKILL)
                time.sleep(STALL_S)

    def restart(self, *, role: str) -> None:
        """Restart a node gracefully."""
        result = planned_steps.restart(self._topology, self._nodes[role])
        assert result.is_ok, str(result)

    def down_and_up(self) -> None:
        """Stop the cluster, and start it from its files."""
        self._run("down")
        self._host.start()

    def migrate(self) -> None:
        """Move slots from the largest other shard into the chosen shard."""
        target = self._nodes["primary"]
        others = [each for each in self._topology.cluster_map.shards if each.primary_id != target]
        slots = max((each for shard in others for each in shard.slots), key=lambda it: it.end - it.start)
        count = min((slots.end - slots.start) // 2, MIGRATED_SLOTS_MAX)
        self._run("move-slots", f"{slots.start}-{slots.start + count}", "--to", target)

    def migrate_and_kill(self) -> None:
        """Move slots, and kill the replica of their new shard."""
        self.migrate()
        self.kill(roles=["replica"])

    def _process(self, role: str) -> ProcessIdentity:
        process = self._topology.process(self._nodes[role])
        assert process is not None, f"the {role} is not running"
        return process

    def _run(self, *args: str) -> None:
        error = self._host.run_command(*args)
        assert not error, error

    def _wait_until_healthy(self) -> None:
        wait_for_health(partial(self._host.health_problems, replicas=1), WAIT_TIMEOUT_S, AssertionError)

    def _write(self, writes: ExpiringWrites, stop: threading.Event) -> None:
        while not stop.wait(BATCH_PAUSE_S):
            try:
                writes.write_batch()
                self._batch_count += 1
            except ClusterError as exc:
                self._last_error = exc

    def _wait_for_batches(self, count: int) -> None:
        goal = self._batch_count + count
        try:
            wait_until(lambda: self._batch_count >= goal, "successful writes")
        except AssertionError as exc:
            raise exc from self._last_error


FAULTS: Mapping[str, Callable[[Rounds], None]] = {
    "kill-primary": partial(Rounds.kill, roles=["primary"]),
    "kill-replica": partial(Rounds.kill, roles=["replica"]),
    "kill-stalled-replica": Rounds.kill_stalled_replica,
    "kill-shard": partial(Rounds.kill, roles=["replica", "primary"]),
    "restart-primary": partial(Rounds.restart, role="primary"),
    "restart-replica": partial(Rounds.restart, role="replica"),
    "down-up": Rounds.down_and_up,
    "migrate": Rounds.migrate,
    "migrate+kill-replica": Rounds.migrate_and_kill,
}


def main() -> int:
    """Run the rounds, alternately on clusters with snapshots and with the AOF. Return 1 if any failed."""
    parser = argparse.ArgumentParser(prog="scripts/tools/storm --rounds")
    parser.add_argument("count", type=int)
    parser.add_argument("seed", type=int, nargs="?", default=random.randrange(100_000))
    options = parser.parse_args()
    if options.count < 1:
        parser.error("the number of rounds must be at least 1")
    print(f"seed {options.seed}", flush=True)
    weights = [1 if "migrate" in name else 3 for name in FAULTS]
    faults = list(enumerate(random.Random(options.seed).choices([*FAULTS], weights, k=options.count), 1))
    size, failure_count = min(ROUNDS_PER_CLUSTER, (options.count + 1) // 2), 0
    for index, start in enumerate(range(0, options.count, size)):
        remaining = faults[start : start + size]
        # A difference would persist, so the rounds after a failure get a new cluster.
        while remaining:
            failure_count += not _play_until_failure(remaining, [*PERSISTENCE][index % 2], options.seed)
    print(f"{failure_count} of {options.count} rounds failed with seed {options.seed}")
    return int(failure_count > 0)


def _play_until_failure(remaining: list[tuple[int, str]], persistence: str, seed: int) -> bool:
    """Take rounds from `remaining`, play them on one cluster, and return whether all of them passed."""
    folder = Path(tempfile.mkdtemp(prefix="pycluster-storm-"))
    rounds = Rounds(folder, f"{seed}/{remaining[0][0]}")
    with rounds.running(persistence):
        while remaining:
            (number, fault), begin_s = remaining.pop(0), time.monotonic()
            name = f"round {number} ({persistence}, {fault})"
            try:
                count = rounds.play(fault)
            except Exception as exc:
                print(f"FAILED {name}: {exc}\nthe cluster's files and logs are in {folder}", flush=True)
                return False
            print(f"passed {name}: {count} items are equal, {time.monotonic() - begin_s:.1f} s", flush=True)
    shutil.rmtree(folder)
    return True


if __name__ == "__main__":
    sys.exit(main())
