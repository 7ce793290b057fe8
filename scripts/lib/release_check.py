"""Runs the stages of `scripts/check-release` in the current directory, and records their results.

Usage: python release_check.py STAGE_PROGRAM [--list | --status] [STAGE ...]
"""

import argparse
import contextlib
import fcntl
import json
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Final, NamedTuple

RESULTS: Final = Path("build/release-check")
LOG_LINES_SHOWN: Final = 40
STOP_TIMEOUT_S: Final = 120
"""How long an interrupted stage may take to stop its clusters."""
STOP_SIGNALS: Final = {signal.SIGINT, signal.SIGTERM} | (
    # Keep the effect of nohup.
    set() if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN else {signal.SIGHUP}
)
SKIP_LINE: Final = re.compile(r"\s*([\w-]+: )?skipped\b", re.IGNORECASE)
"""Matches the line with which pytest, the matrix or a script reports a skip."""
NOT_APPLICABLE: Final = (
    # The test of a refused upgrade applies only to an incompatible release.
    ": nodes of the old version can be upgraded online",
)
"""The only reasons for which a stage may skip a test and still pass."""


class Record(NamedTuple):
    """The latest run of a stage."""

    commit: str = ""
    result: str = "not run"
    duration_s: int = 0

    def has_passed(self, commit: str) -> bool:
        """Return whether the stage has passed on `commit`."""
        return (self.commit, self.result) == (commit, "passed")


def main(program: str, args: list[str]) -> int:
    """Run or report the selected stages. Return 0 only if all have passed on the current commit."""
    known = _output(program, "--list").split()
    parser = argparse.ArgumentParser(prog="scripts/check-release")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--status", action="store_true")
    parser.add_argument("stages", nargs="*")
    options = parser.parse_args(args)
    if unknown := [each for each in options.stages if each not in known]:
        parser.error(f"unknown stage {', '.join(unknown)}; choose from {', '.join(known)}")
    if options.list:
        print("\n".join(known))
        return 0
    stages = options.stages or known
    if options.status:
        return _report(stages, _current_commit())
    _lock_results()
    for stage in stages:
        if (commit := _current_commit()).endswith("-dirty"):
            print("the checkout has uncommitted changes; commit or remove the files that `git status` lists")
            break
        if options.stages or not _load(stage).has_passed(commit):
            _run(program, stage, commit)
    return _report(stages, _current_commit())


def _lock_results() -> None:
    """Lock the results until this process exits, because a second check would overwrite its logs."""
    RESULTS.mkdir(parents=True, exist_ok=True)
    try:
        fcntl.flock(os.open(RESULTS, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("pycluster: another release check is running in this checkout")


def _run(program: str, stage: str, commit: str) -> None:
    log, begin = RESULTS / f"{stage}.log", time.monotonic()
    print(f"=== {stage} (output in {log})")
    _save(stage, Record(commit, "unfinished"))
    status = _run_process([program, stage], log)
    lines = log.read_text(encoding="utf-8", errors="replace").splitlines()
    skips = [line for line in lines if SKIP_LINE.match(line) and not line.endswith(NOT_APPLICABLE)]
    if status:
        result = "failed"
    elif skips:
        result = "skipped"
    elif _current_commit() != commit:
        result = "invalid, because the checkout changed during the stage"
    else:
        result = "passed"
    _save(stage, Record(commit, result, round(time.monotonic() - begin)))
    print(*(lines[-LOG_LINES_SHOWN:] if status else skips), f"{stage}: {result}", sep="\n")


def _run_process(argv: list[str], log: Path) -> int:
    """Run a stage in its own session and return its exit status. Stop it and raise after a signal."""
    # The signals stay pending until they are awaited. A handler could interrupt Popen and orphan the stage.
    awaited = {signal.SIGCHLD, *STOP_SIGNALS}
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    try:
        # A pipe would stay open for as long as any process that a failed stage leaves behind.
        with log.open("wb") as file:
            process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
                preexec_fn=lambda: signal.pthread_sigmask(signal.SIG_SETMASK, mask),
            )
        while (status := process.poll()) is None:
            if signal.sigwait(awaited) != signal.SIGCHLD:
                _stop_stage(process, awaited)
                raise KeyboardInterrupt
        return status
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _stop_stage(process: subprocess.Popen[bytes], awaited: set[signal.Signals]) -> None:
    """Interrupt a stage. Kill it if it has not exited in time, or after a second signal."""
    _signal_session(process.pid, signal.SIGINT)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    while process.poll() is None:
        received = signal.sigtimedwait(awaited, max(deadline - time.monotonic(), 0))
        if received is None or received.si_signo != signal.SIGCHLD:
            print("killing the stage, which may leave its clusters running")
            _signal_session(process.pid, signal.SIGKILL)
            process.wait()


def _signal_session(session: int, number: signal.Signals) -> None:
    """Send a signal to a whole session, because `timeout` moves its command into a new process group."""
    for path in Path("/proc").glob("[0-9]*"):
        # The process may have exited since the listing.
        with contextlib.suppress(ProcessLookupError):
            if os.getsid(pid := int(path.name)) == session:
                os.kill(pid, number)


def _report(stages: list[str], commit: str) -> int:
    print("=== summary")
    records = {stage: _load(stage) for stage in stages}
    for stage, record in records.items():
        note = "" if record.commit in ("", commit) else " (outdated)"
        print(f"{stage:12} {record.commit:12} {record.duration_s:6} s  {record.result}{note}")
    missing = [stage for stage, record in records.items() if not record.has_passed(commit)]
    print(f"{'NOT PASSED' if missing else 'passed'} on {commit}: {' '.join(missing or stages)}")
    return 1 if missing else 0


def _current_commit() -> str:
    """Return HEAD's hash, with the suffix `-dirty` if any file is changed or untracked."""
    # Without the first option, root would become the owner of another user's index.
    changes = _output("git", "--no-optional-locks", "status", "--porcelain", "--untracked-files=normal")
    return _output("git", "rev-parse", "HEAD")[:12] + ("-dirty" if changes else "")


def _load(stage: str) -> Record:
    path = RESULTS / f"{stage}.json"
    return Record(**json.loads(path.read_text())) if path.exists() else Record()


def _save(stage: str, record: Record) -> None:
    temporary = RESULTS / f"{stage}.tmp"
    temporary.write_text(json.dumps(record._asdict()) + "\n")
    temporary.replace(RESULTS / f"{stage}.json")


def _output(*argv: str) -> str:
    return subprocess.check_output(argv, text=True)


if __name__ == "__main__":
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main(sys.argv[1], sys.argv[2:]))
    except (OSError, subprocess.CalledProcessError) as exc:
        sys.exit(f"pycluster: the release check cannot run: {exc}")
    except KeyboardInterrupt:
        sys.exit("pycluster: interrupted; run scripts/check-release again to resume")
