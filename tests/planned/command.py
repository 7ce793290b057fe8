"""The planned-operations mode of `scripts/tools/storm`. Runs plans that are given as text or generated from a
seed.
"""

import argparse
import random
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from planned.plans import Plan, random_plan, shorten
from planned.runner import run_plan
from planned.states import STATES
from planned.steps import STEPS, fits

JOBS = 3
"""The number of concurrent runs. They spend most of their time waiting."""


def main() -> int:
    """Run the plans. Return 1 if any of them failed."""
    parser = argparse.ArgumentParser(prog="scripts/tools/storm")
    parser.add_argument("plans", nargs="*", type=_plan)
    parser.add_argument("--seconds", type=float, default=0)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    if options.plans:
        return int(sum(map(_fails, options.plans)) > 0)
    deadline_s = time.monotonic() + options.seconds
    with ThreadPoolExecutor(JOBS) as threads:
        plan_streams = [_random_plans(f"{options.seed}/{job}", deadline_s) for job in range(JOBS)]
        return int(any(list(threads.map(_run_all, plan_streams))))


def _plan(text: str) -> Plan:
    try:
        plan = Plan.parse(text)
    except ValueError as exc:
        raise argparse.ArgumentTypeError(str(exc)) from exc
    for event in plan.events:
        if event.state not in STATES or event.step not in STEPS:
            known = f"states {', '.join(STATES)}; steps {', '.join(STEPS)}"
            raise argparse.ArgumentTypeError(f"{event} is not a valid STATE+STEP; choose from {known}")
    if not fits(plan):
        raise argparse.ArgumentTypeError(f"{text} needs more shards or replicas")
    return plan


def _random_plans(seed: str, deadline_s: float) -> Iterator[Plan]:
    """Yield random plans until the deadline. The same seed yields the same plans."""
    rng = random.Random(seed)
    while time.monotonic() < deadline_s:
        yield random_plan(rng, fits, (list(STATES), list(STEPS)))


def _run_all(plans: Iterable[Plan]) -> bool:
    """Run the plans, shrink each one that fails, and return whether any failed."""
    failed = False
    for plan in plans:
        if _fails(plan):
            failed = True
            print(f"shortest failing plan: scripts/tools/storm {shorten(plan, _fails)}", flush=True)
    return failed


def _fails(plan: Plan) -> bool:
    """Run a plan, print the result, and return whether it failed."""
    begin_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="pycluster-storm-") as folder:
        try:
            run_plan(plan, Path(folder))
        except Exception as exc:
            notes = "\n".join(getattr(exc, "__notes__", ()))
            print(f"FAILED {plan}: {type(exc).__name__}: {exc}\n{notes}", flush=True)
            return True
    print(f"passed {plan} in {time.monotonic() - begin_s:.0f} s", flush=True)
    return False


if __name__ == "__main__":
    sys.exit(main())
