"""Compares the linearizability checker of `pycluster chaos` with Porcupine; see scripts/tools/cross-check."""

import argparse
import io
import json
import random
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from unit.chaos.histories import mutated, valid_history

from pycluster.chaos.counterexample import shrink
from pycluster.chaos.history import INDETERMINATE_END_TIME, Transaction, partition_by_key_group, write_history
from pycluster.chaos.linearizability import Result, check

PORCUPINE_RESULTS = {"Ok": Result.LINEARIZABLE, "Illegal": Result.NOT_LINEARIZABLE, "Unknown": Result.UNKNOWN}

Case = tuple[str, str, Sequence[Transaction]]
"""A category, a name that identifies the history, and the history."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/tools/cross-check", description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, help="histories from `pycluster chaos --history`")
    parser.add_argument("--seed", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--count", type=int, default=5_000, help="the number of seeds (default: 5000)")
    parser.add_argument("--timeout", type=float, default=10.0, help="seconds per history (default: 10)")
    parser.add_argument("--porcupine", required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    cases = [generated_cases(range(options.seed, options.seed + options.count))]
    cases += [saved_cases(path) for path in options.files]
    counts: dict[str, Counter[str]] = {}
    command = [options.porcupine, f"-timeout={options.timeout}s"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as porcupine:
        for category, name, history in (case for source in cases for case in source):
            ours, theirs = check(history, timeout_s=options.timeout), check_with_porcupine(porcupine, history)
            if Result.UNKNOWN in (ours, theirs):
                outcome = "unknown to " + (
                    "both" if ours is theirs else "us" if ours is Result.UNKNOWN else "Porcupine"
                )
            elif ours is theirs:
                outcome = ours.value
            else:
                outcome = "disagreements"
                print(f"{category} {name}: {ours.value}, but {theirs.value} according to Porcupine")
            counts.setdefault(category, Counter())[outcome] += 1
    for category, outcomes in counts.items():
        print(f"{category}: " + ", ".join(f"{count} {name}" for name, count in sorted(outcomes.items())))
    total = sum(counts.values(), Counter[str]())
    print(f"{total.total()} histories, {total['disagreements']} disagreements")
    return 1 if total["disagreements"] else 0


def generated_cases(seeds: range) -> Iterator[Case]:
    """Yield a valid history and a mutation of it for each seed."""
    for seed in seeds:
        rng = random.Random(seed)
        length = rng.choice((5, 20, 100))
        history = valid_history(rng, length=length, overlap=rng.randint(0, 4), indeterminate=2 / length)
        yield "generated", f"seed {seed}", history
        yield "mutated", f"seed {seed}", mutated(rng, mutated(rng, history))


def saved_cases(path: Path) -> Iterator[Case]:
    """Yield each key group of a saved history. Also yield a mutation of each valid group and the
    counterexample of each invalid group.
    """
    for name, history in partition_by_key_group(read_history(path)).items():
        label = f"{path} {name}"
        yield "saved", label, history
        if check(history) is Result.NOT_LINEARIZABLE:
            yield "counterexamples", label, shrink(history)
        else:
            yield "saved and mutated", label, mutated(random.Random(name), history)


def read_history(path: Path) -> Iterator[Transaction]:
    """Read a history saved by ``write_history``."""
    with path.open(encoding="utf-8") as file:
        for fields in map(json.loads, file):
            yield Transaction(
                begin=fields["begin"],
                end=INDETERMINATE_END_TIME if fields["end"] is None else fields["end"],
                reads=tuple(fields["reads"].items()),
                writes=tuple(fields["writes"].items()),
            )


def check_with_porcupine(porcupine: subprocess.Popen[str], history: Sequence[Transaction]) -> Result:
    """Return Porcupine's result for one history."""
    assert porcupine.stdin is not None
    assert porcupine.stdout is not None
    lines = io.StringIO()
    write_history(history, lines)
    print(f"[{','.join(lines.getvalue().splitlines())}]", file=porcupine.stdin, flush=True)
    return PORCUPINE_RESULTS[porcupine.stdout.readline().strip()]


if __name__ == "__main__":
    sys.exit(main())
