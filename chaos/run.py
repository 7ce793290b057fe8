"""One run: a workload, random or named faults, healing after each, and the verdict."""

import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext

import attrs

from pycluster.chaos.direct_workload import DirectWorkload
from pycluster.chaos.history import Transaction
from pycluster.chaos.scenarios import SkippedError
from pycluster.chaos.timeline import Event, Timeline
from pycluster.chaos.verdict import Verdict, as_transactions, judge
from pycluster.chaos.workload import Place, Record, Workload
from pycluster.client import Cluster

SETTLE_S = 1.0
"""Clients write undisturbed for this long before the first fault, and after the last."""
CALM_MAX_S = 3.0


@attrs.frozen(kw_only=True)
class Outcome:
    """Everything that is known of a run."""

    begin: float
    end: float
    events: tuple[Event, ...]
    records: tuple[Record, ...]
    verdict: Verdict
    transactions: Sequence[Transaction] = ()
    """The operations of the direct clients."""

    def history(self) -> list[Transaction]:
        """The operations of all clients."""
        registers = (each for record in self.records for each in as_transactions(record.by_key))
        return [*registers, *self.transactions]


@attrs.frozen(kw_only=True)
class Plan:
    """The options of a run.

    Attributes:
        kinds: Names of faults to choose from.
        seconds: How long faults happen.
        seed: Decides which ones, when, and to which node.
        clients: How many clients write and read.
        keys: How many keys they use in acknowledged mode.
        acknowledged: Whether the cluster promises that no confirmed write is lost.
        places: For each client in turn, a context in which it runs; by default where this process is.
    """

    kinds: Sequence[str]
    seconds: float
    seed: int
    clients: int
    keys: int
    acknowledged: bool
    places: Sequence[Place] = (nullcontext,)


def run(
    plan: Plan,
    faults: Timeline,
    connect: Callable[[], Cluster[str]],
    direct: DirectWorkload | None = None,
    probes: Mapping[str, Callable[[], None]] | None = None,
) -> Outcome:
    """Cause random faults.

    Args:
        plan: The options.
        faults: Causes them.
        connect: Makes a client.
        direct: The additional workload of acknowledged mode.
        probes: Further faults by name, which use that workload.
    Raises:
        HealError: the cluster did not become whole again.
    """
    rng = random.Random(plan.seed)

    def harm(begin: float) -> None:
        while time.monotonic() - begin < plan.seconds:
            kind = rng.choice(plan.kinds)
            try:
                if probes and kind in probes:
                    probes[kind]()
                else:
                    faults.happen(kind)
            except SkippedError as exc:
                faults.note(f"{kind} is skipped: {exc}", is_fault=False)
            faults.wait_healed()
            time.sleep(rng.uniform(0, CALM_MAX_S))

    return watch(plan, faults, connect, harm, direct)


def watch(
    plan: Plan,
    faults: Timeline,
    connect: Callable[[], Cluster[str]],
    harm: Callable[[float], None],
    direct: DirectWorkload | None = None,
) -> Outcome:
    """Cause faults while clients write and read, and judge what they saw.

    Args:
        plan: Its clients and keys.
        faults: Has the timeline.
        connect: Makes a client.
        harm: Called with the time of the beginning; returns when the cluster is whole again.
        direct: The additional workload of acknowledged mode.
    """
    workload = Workload(
        connect,
        clients=plan.clients,
        # If writes may be lost, each has to be visible, so none may overwrite another.
        keys=plan.keys if plan.acknowledged else 0,
        pause_s=0.002,
        seed=plan.seed,
        places=plan.places,
        gate=direct.gate if direct else None,
    )
    begin = time.monotonic()
    workload.start()
    try:
        with direct.running() if direct else nullcontext():
            time.sleep(SETTLE_S)
            harm(begin)
            time.sleep(SETTLE_S)
    finally:
        workload.stop()
    last = workload.read_all()
    end, transactions = time.monotonic(), direct.history if direct else ()
    verdict = judge(
        workload.histories(),
        last,
        workload.records,
        [event.at for event in faults.events if event.is_fault],
        acknowledged=plan.acknowledged,
        transactions=transactions,
    )
    return Outcome(
        begin=begin,
        end=end,
        events=tuple(faults.events),
        records=tuple(workload.records),
        verdict=verdict,
        transactions=transactions,
    )
