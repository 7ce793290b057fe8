"""The command line of `scripts/tools/simulate`."""

import argparse
import random
import sys
import time

import attrs
from simulation.faults import FAULT_KINDS
from simulation.invariants import InvariantViolationError
from simulation.runs import PAUSE_MS, Plan, run_plan, shrink
from simulation.traffic import measure
from simulation.world import NODE_TIMEOUT_MS


def main() -> int:
    """Run the simulation that the command line describes; return 1 if an invariant is violated."""
    options = _parse_options()
    if options.traffic:
        print(measure(options.seed or 0, hosts=options.hosts, nodes=options.nodes))
        return 0
    plan = Plan(
        seed=random.SystemRandom().randrange(2**32) if options.seed is None else options.seed,
        hosts=options.hosts,
        nodes=options.nodes,
        ack_replicas=options.copies,
        steps=options.steps,
        pause_ms=options.pause,
        pace=max(options.nodes / 20, 1.0),
        node_timeout_ms=options.node_timeout,
        kept_faults=options.keep,
        only=options.only,
        is_auto_placement=options.auto_placement,
        is_replicated=options.replicated,
        has_aof=options.aof,
    )
    runs = violations = 0
    deadline = time.monotonic() + options.seconds
    while runs < options.runs or time.monotonic() < deadline:
        seeded_plan = attrs.evolve(plan, seed=plan.seed + runs)
        runs += 1
        cpu_start = time.process_time()
        try:
            run = run_plan(seeded_plan)
        except InvariantViolationError as exc:
            print(f"{exc}\n{_notes(exc)}")
            if options.shrink:
                _print_shrunk(seeded_plan)
            violations += 1
            continue
        if options.verbose:
            print("\n".join(run.log))
        print(
            f"{seeded_plan.command}\n    {run.summary()}, {time.process_time() - cpu_start:.1f} s of CPU",
            flush=True,
        )
    if runs > 1:
        print(f"{violations} of {runs} runs violated an invariant")
    return 1 if violations else 0


def _print_shrunk(plan: Plan) -> None:
    print("\nshrinking the fault sequence", flush=True)
    found = shrink(plan)
    if found is not None:
        print(f"\n{found[1]}\n{_notes(found[1])}")


def _notes(error: InvariantViolationError) -> str:
    return "\n".join(getattr(error, "__notes__", ()))


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/tools/simulate",
        description="Simulate the cluster protocol under injected faults. A seed replays a run exactly.",
    )
    parser.add_argument("--seed", type=_non_negative_int, help="seed of the run (default: random)")
    parser.add_argument(
        "--runs", type=_non_negative_int, default=1, help="number of runs, with consecutive seeds"
    )
    parser.add_argument(
        "--seconds", type=_non_negative_int, default=0, help="start further runs until this time has passed"
    )
    parser.add_argument("--hosts", type=_non_negative_int, default=3)
    parser.add_argument("--nodes", type=_non_negative_int, default=6)
    parser.add_argument("--steps", type=_non_negative_int, default=30, help="number of faults to inject")
    parser.add_argument(
        "--pause", type=_non_negative_int, default=PAUSE_MS, help="mean time between faults, in milliseconds"
    )
    parser.add_argument(
        "--copies",
        type=_non_negative_int,
        default=0,
        help="use acknowledged mode: replicas that must acknowledge a write",
    )
    parser.add_argument("--replicated", action="store_true", help="use replicated mode")
    parser.add_argument("--aof", action="store_true", help="give the nodes an AOF instead of snapshots")
    parser.add_argument(
        "--only",
        type=_fault_kinds,
        default=(),
        help="inject only these fault kinds, such as kill_node,cut_link",
    )
    parser.add_argument(
        "--node-timeout", type=_non_negative_int, default=NODE_TIMEOUT_MS, help="node timeout in milliseconds"
    )
    parser.add_argument(
        "--keep",
        type=_fault_numbers,
        help="inject only the faults with these numbers, as printed by --shrink",
    )
    parser.add_argument(
        "--shrink",
        action="store_true",
        help="if an invariant is violated, search for a shorter fault sequence that violates one",
    )
    parser.add_argument(
        "--traffic",
        action="store_true",
        help="inject no faults: measure idle bus traffic and how fast all hosts learn of a crash",
    )
    parser.add_argument(
        "--auto-placement",
        action="store_true",
        help="use automatic placement, and also add, drain and lose hosts and zones",
    )
    parser.add_argument("--verbose", action="store_true", help="print the injected faults")
    options = parser.parse_args()
    if not options.hosts or options.nodes < options.copies + 1:
        parser.error("--hosts must be at least 1, and --nodes must be greater than --copies")
    if options.traffic and options.nodes < 2:
        parser.error("--traffic needs at least two nodes: a primary and its replica")
    return options


def _non_negative_int(text: str) -> int:
    number = int(text)
    if number < 0:
        raise ValueError(text)
    return number


def _fault_kinds(text: str) -> tuple[str, ...]:
    names = tuple(text.split(","))
    if not FAULT_KINDS.issuperset(names):
        raise ValueError(text)
    return names


def _fault_numbers(text: str) -> tuple[int, ...]:
    return tuple(_non_negative_int(part) for part in text.split(",") if part)


if __name__ == "__main__":
    sys.exit(main())
