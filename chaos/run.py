"""One chaos run: a workload, random or named faults with recovery after each, and the verdict."""

import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import partial

import attrs

from pycluster.chaos.direct_workload import DirectWorkload
from pycluster.chaos.exactly_once import CLIENT_SETTINGS, ExactlyOnceReport, ExactlyOnceWorkload
from pycluster.chaos.history import Transaction
from pycluster.chaos.scenarios import SkippedError
from pycluster.chaos.timeline import Event, FaultInjector
from pycluster.chaos.verdict import Verdict, as_transactions, check_run
from pycluster.chaos.workload import ClientRecord, NamespaceContext, Workload
from pycluster.client import Cluster

SETTLE_S = 1.0
"""Clients run undisturbed for this long before the first fault and after the last."""
FAULT_INTERVAL_MAX_S = 3.0

Actions = Mapping[str, Callable[[], None]]
"""Scenarios and probes by name, bound to their context."""


@attrs.frozen(kw_only=True)
class Outcome:
    """The recorded events, client histories and verdict of a run."""

    begin: float
    end: float
    events: tuple[Event, ...]
    records: tuple[ClientRecord, ...]
    verdict: Verdict
    transactions: Sequence[Transaction] = ()
    """The operations of the direct clients."""
    exactly_once: ExactlyOnceReport | None = None

    def history(self) -> list[Transaction]:
        """Return the operations of all clients."""
        registers = (each for record in self.records for each in as_transactions(record.by_key))
        return [*registers, *self.transactions]


@attrs.frozen(kw_only=True)
class RunOptions:
    """The options of a run.

    Attributes:
        kinds: Names of the faults to choose from.
        seconds: How long faults are injected.
        seed: Determines which faults occur, when, and on which node.
        clients: Number of clients that read and write.
        keys: Number of keys that the clients use in acknowledged mode.
        acknowledged: Whether the cluster guarantees that no acknowledged write is lost.
        is_planned: Whether all faults are planned steps, which must lose no write in either mode.
        exactly_once: Whether to add the clients of :class:`ExactlyOnceWorkload`.
        proxy: Whether the clients use the proxy ports and never retry.
        namespaces: Network namespaces, assigned to the clients round-robin. Defaults to the current one.
    """

    kinds: Sequence[str]
    seconds: float
    seed: int
    clients: int
    keys: int
    acknowledged: bool
    is_planned: bool = False
    exactly_once: bool = False
    proxy: bool = False
    namespaces: Sequence[NamespaceContext] = (nullcontext,)


def run(
    plan: RunOptions,
    scenario: str | None,
    faults: FaultInjector,
    connect: Callable[..., Cluster[str]],
    actions: Actions,
    direct: DirectWorkload | None = None,
) -> Outcome:
    """Run a scenario, or inject random faults, while clients read and write. Then check their history.

    Args:
        plan: The options of the run.
        scenario: The name of one of the ``actions``, or None for random faults.
        faults: The fault injector, which also holds the timeline of events.
        connect: Creates a client of the workloads.
        actions: The scenarios, and the faults in addition to those of ``faults``.
        direct: The additional workload of acknowledged mode.

    Raises:
        RecoveryTimeoutError: The cluster did not recover.
        SkippedError: The scenario, or every kind of fault, cannot run on this cluster.
    """
    direct = direct if plan.acknowledged else None
    workload = Workload(
        connect,
        clients=plan.clients,
        # If writes can be lost, give each write its own key, so that an overwrite cannot hide a loss.
        keys=plan.keys if plan.acknowledged else 0,
        pause_s=0.002,
        seed=plan.seed,
        namespaces=plan.namespaces,
        gate=direct.gate if direct else None,
    )
    once = None
    if plan.exactly_once:
        connect_once = connect if plan.proxy else partial(connect, **CLIENT_SETTINGS)
        once = ExactlyOnceWorkload(connect_once, plan.clients, plan.namespaces, restarts=plan.proxy)
    begin = time.monotonic()
    workload.start()
    try:
        with direct.running() if direct else nullcontext(), once.running() if once else nullcontext():
            time.sleep(SETTLE_S)
            if scenario is None:
                _inject_random_faults(plan, faults, actions, until=time.monotonic() + plan.seconds)
            else:
                actions[scenario]()
                faults.wait_until_healthy()
            time.sleep(SETTLE_S)
    finally:
        workload.stop()
    final_values = workload.read_all()
    end, transactions = time.monotonic(), direct.history if direct else ()
    verdict = check_run(
        workload.histories(),
        final_values,
        workload.records,
        [event.at for event in faults.events if event.is_fault and not plan.is_planned],
        acknowledged=plan.acknowledged,
        transactions=transactions,
    )
    return Outcome(
        begin=begin,
        end=end,
        events=tuple(faults.events),
        records=tuple(workload.records),
        verdict=verdict,
        exactly_once=once.report if once else None,
        transactions=transactions,
    )


def _inject_random_faults(plan: RunOptions, faults: FaultInjector, actions: Actions, *, until: float) -> None:
    rng = random.Random(plan.seed)
    skipped: set[str] = set()
    while time.monotonic() < until:
        kind = rng.choice(plan.kinds)
        try:
            if kind in actions:
                actions[kind]()
            else:
                faults.inject(kind)
        except SkippedError as exc:
            skipped.add(kind)
            if skipped.issuperset(plan.kinds) and not any(event.is_fault for event in faults.events):
                raise
            faults.record(f"{kind} is skipped: {exc}", is_fault=False)
        faults.wait_until_healthy()
        time.sleep(rng.uniform(0, FAULT_INTERVAL_MAX_S))
