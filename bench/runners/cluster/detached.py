"""A cluster that is started and operated with the `pycluster` command, as a user would."""

import contextlib
import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import attrs

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.servers import pycluster_command


@attrs.frozen
class DetachedCluster:
    """The cluster in ``directory``. Each of its commands is an argument of the command ``wrapper``."""

    directory: Path
    wrapper: Sequence[str] = ()
    timeout_s: float | None = None

    @contextlib.contextmanager
    def running(self, *options: object) -> Iterator[None]:
        """Start the cluster with the options of `up`, and stop it without saving its data."""
        has_succeeded = False
        try:
            started = self.run("up", "--detach", *options)
            log(started.stderr + started.stdout)
            yield
            has_succeeded = True
        finally:
            # A failure to stop must not hide an earlier error.
            try:
                self.run("config", "set", "save", "", "appendonly", "no", check=has_succeeded)
            finally:
                self.run("down", check=has_succeeded)

    def run(self, *args: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run a command. Raises `BenchError` if it times out, or if it fails and ``check`` is true."""
        argv = [*self.wrapper, *pycluster_command(), *map(str, args), "--dir", str(self.directory)]
        try:
            done = subprocess.run(
                argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.timeout_s
            )
        except subprocess.TimeoutExpired as exc:
            raise BenchError(f"`{args[0]}` timed out after {self.timeout_s} s") from exc
        if check and done.returncode:
            raise BenchError(f"`{args[0]}` exited with status {done.returncode}: {done.stderr.strip()}")
        return done

    def status(self) -> Any:
        """Return the JSON of `status`, whose exit status is ignored because a full port makes it fail."""
        return json.loads(self.run("status", "--json", check=False).stdout)
