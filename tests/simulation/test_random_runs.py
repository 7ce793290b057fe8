"""Random faults on one and several hosts, in each consistency mode: invariants hold and the cluster
recovers.

A failure prints the command that replays it. `scripts/tools/simulate` runs fresh seeds.
"""

import os
import subprocess
import sys
from pathlib import Path

import attrs
import pytest
from simulation.runs import PAUSE_MS, Plan, run_plan, shrink
from support.tiers import RUN_ALL, SEED

TESTS = Path(__file__).resolve().parents[1]
SEEDS = range(SEED, SEED + 5, 1 if RUN_ALL else 3)
PLANS = [
    Plan(seed=0, hosts=1),
    Plan(seed=0, hosts=1, ack_replicas=1),
    Plan(seed=0, hosts=2),
    Plan(seed=0, hosts=3),
    Plan(seed=0, hosts=3, ack_replicas=1),
    Plan(seed=0, hosts=3, nodes=9, ack_replicas=2),
    Plan(seed=0, hosts=5, nodes=9, ack_replicas=2),
    Plan(seed=0, hosts=2, nodes=9, is_replicated=True),
    Plan(seed=0, hosts=3, is_replicated=True),
    Plan(seed=0, hosts=5, nodes=9, is_replicated=True),
    Plan(seed=0, hosts=1, has_aof=True),
    Plan(seed=0, hosts=1, is_replicated=True, has_aof=True),
    Plan(seed=0, hosts=3, has_aof=True),
    Plan(seed=0, hosts=5, nodes=9, is_replicated=True, has_aof=True),
]


def plan_id(plan: Plan) -> str:
    mode = "replicated" if plan.is_replicated else f"{plan.ack_replicas}-acks"
    return f"{plan.hosts}-hosts-{mode}{'-aof' if plan.has_aof else ''}"


@pytest.mark.gate_cases("1-hosts-0-acks", "3-hosts-1-acks", "3-hosts-replicated", "5-hosts-2-acks")
@pytest.mark.parametrize("plan", PLANS, ids=plan_id)
def test_invariants_hold_under_random_faults(plan):
    for seed in SEEDS:
        # With the short pause, faults arrive before the cluster has recovered from the previous one.
        pause_ms = PAUSE_MS if seed < SEED + 2 else 400
        run = run_plan(attrs.evolve(plan, seed=seed, pause_ms=pause_ms))
        assert run.world.invariants.committed


def test_invariants_hold_if_buses_crash_with_their_nodes():
    faults = ("kill_bus_and_node", "slow_copy", "block_replication", "delay_node")
    assert run_plan(Plan(seed=1, hosts=2, pause_ms=700, only=faults)).world.invariants.primary_changes


def test_invariants_hold_if_a_primary_crashes_just_after_a_stall_of_its_host():
    assert run_plan(Plan(seed=1_220_926_663, hosts=1)).world.invariants.primary_changes


@pytest.mark.extended
def test_seed_replays_a_run_exactly():
    """The replay is identical across processes with different string hash seeds."""
    code = (
        "from simulation.runs import *; run = run_plan(Plan(seed=7, steps=10)); "
        "print(run.world.timeline.now, run.world.network.messages, run.world.rng.random())"
    )
    runs = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(TESTS)},
            capture_output=True,
            text=True,
            check=False,
        )
        for hash_seed in ("1", "2", "3")
    ]
    assert [run.stderr for run in runs] == [""] * 3
    outputs = {run.stdout for run in runs}
    assert len(outputs) == 1


def test_shrinking_a_passing_plan_returns_none():
    assert shrink(Plan(seed=1, steps=3)) is None
