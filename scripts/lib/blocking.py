"""Generate the client's blocking modules from its async modules. Implements ``scripts/generate blocking``.

Formatting and comments are preserved. A statement whose first line ends with ``# async only`` is omitted
entirely.
"""

import ast
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

CLIENT_DIR: Final = Path(__file__).parents[2] / "client"
RUFF: Final = Path(sys.executable).parent / "ruff"

BLOCKING_MODULES: Final = {
    "async_cluster.py": "cluster.py",
    "connections/async_dedicated.py": "connections/dedicated.py",
    "commands/async_iteration.py": "commands/iteration.py",
    "executors/async_broadcast.py": "executors/broadcast.py",
    "executors/async_observed.py": "executors/observed.py",
    "locks/async_plain_lock.py": "locks/plain_lock.py",
    "pipelines/async_pipeline.py": "pipelines/pipeline.py",
    "pubsub/async_pubsub.py": "pubsub/pubsub.py",
    "pipelines/async_transaction.py": "pipelines/transaction.py",
    "patterns/cache/async_cache.py": "patterns/cache/cache.py",
    "patterns/cache/guard/async_guard.py": "patterns/cache/guard/guard.py",
    "patterns/writing/async_changes.py": "patterns/writing/changes.py",
    "patterns/limits/async_limits.py": "patterns/limits/limits.py",
    "patterns/semantic/async_semantic_cache.py": "patterns/semantic/semantic_cache.py",
    "patterns/spreading/async_spread_keys.py": "patterns/spreading/spread_keys.py",
    "patterns/writing/async_write_through.py": "patterns/writing/write_through.py",
}
"""Maps each async module to the blocking module generated from it, relative to ``client/``."""

NAME_REPLACEMENTS: Final = {
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "aclose": "close",
    "async_driver": "blocking_driver",
    "AsyncCommands": "BlockingCommands",
    "AsyncDriver": "BlockingDriver",
    "check_async": "check_blocking",
    "make_async_executor": "make_executor",
}
"""Names whose blocking counterpart differs by more than the "async" prefix."""

REGEX_REPLACEMENTS: Final = {
    r"\ban (?=``async with)": "a ",
    r"\basync (?=def|for|with)": "",
    r"\bawait ": "",
    r"\bAwaitable\[((?:[^][]|\[[^][]*\])+)\]": r"\1",
    r"\bCoroutine\[Any, Any, (\w+)\]": r"\1",
    r"\banyio\.Event\b": "threading.Event",
    r"\banyio\.sleep\b": "time.sleep",
    # Threads cannot be cancelled. The shielded block must be a single line.
    r"\bwith anyio\.CancelScope\(shield=True\):\n *": "",
    # Ruff later removes whichever of these imports is unused.
    r"(?m)^import anyio$": "import threading\nimport time",
    # In docstrings and comments.
    r"\basync (?=cache|client|semantic)": "blocking ",
    r"\bTasks of one event loop\b": "Threads",
    r"\btask(?=s?\b)": "thread",
    r", for trio and asyncio\b": "",
    r"; may be awaited, as in redis-py\b": "",
    r"\n *Queued commands may be awaited, too\.": "",
    r"\bis awaited after a commit\b": "runs after a commit: ``transaction.on_commit(changes.apply)``",
    r", as is always so before the client has connected\b": "",
}
"""Regular expressions and their replacements."""

ASYNC_ONLY_MARKER: Final = "  # async only"


def to_blocking_source(source: str) -> str:
    """Convert an async module's source to its blocking counterpart. Unused imports are not removed here."""
    generated = re.sub(r"\w+", lambda word: blocking_name(word[0]), without_async_only(source))
    for pattern, replacement in REGEX_REPLACEMENTS.items():
        generated = re.sub(pattern, replacement, generated)
    return generated


def blocking_name(name: str) -> str:
    """Return the blocking counterpart of an identifier. Most are unchanged."""
    return NAME_REPLACEMENTS.get(name) or re.sub(r"^(_?)(Async|async_)(?=\w)", r"\1", name)


def without_async_only(source: str) -> str:
    """Return ``source`` without the statements marked ``# async only``.

    Raises:
        ValueError: A marker is on a line where no statement begins.
    """
    lines = source.splitlines(keepends=True)
    marked = {number for number, line in enumerate(lines, 1) if line.rstrip().endswith(ASYNC_ONLY_MARKER)}
    omitted: set[int] = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.stmt) and node.lineno in marked:
            decorators: list[ast.expr] = getattr(node, "decorator_list", [])
            first = min([node.lineno, *(one.lineno for one in decorators)])
            omitted.update(range(first, (node.end_lineno or first) + 1))
    if misplaced := marked - omitted:
        raise ValueError(
            f"line {min(misplaced)} ends with {ASYNC_ONLY_MARKER.strip()}, but no statement begins on it"
        )
    return "".join(line for number, line in enumerate(lines, 1) if number not in omitted)


def format_source(source: str, name: str) -> str:
    """Format ``source`` with Ruff and remove unused imports.

    Async generators cannot use ``yield from``, so Ruff also converts the equivalent loops (UP028).
    """
    for command in (["check", "--fix-only", "--unsafe-fixes", "--select=F401,I,UP028"], ["format"]):
        arguments = [str(RUFF), *command, "--quiet", f"--stdin-filename={CLIENT_DIR / name}", "-"]
        source = subprocess.run(arguments, input=source, capture_output=True, text=True, check=True).stdout
    return source


def main(*, check: bool) -> int:
    """Regenerate outdated modules, or only list them if ``check`` is set. Return the exit status."""
    status = 0
    for origin, name in BLOCKING_MODULES.items():
        header = f"# Generated from {Path(origin).name} by scripts/generate blocking. Do not edit.\n"
        generated = format_source(header + to_blocking_source((CLIENT_DIR / origin).read_text()), name)
        target = CLIENT_DIR / name
        if target.exists() and target.read_text() == generated:
            continue
        if check:
            status = 1
            print(
                f"client/{name} is out of date with client/{origin}: run scripts/generate blocking",
                file=sys.stderr,
            )
        else:
            target.write_text(generated)
            print(f"generated client/{name}")
    return status


if __name__ == "__main__":
    sys.exit(main(check="--check" in sys.argv))
