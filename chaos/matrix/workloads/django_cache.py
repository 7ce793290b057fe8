"""The near cache and the queued deletions of the Django backend."""

import json
import socket
import subprocess
import sys
import tempfile
import time
from typing import Any

from pycluster.chaos.matrix.invariants import BoundedStaleness, Register, ViolationError
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.runtime.polling import poll

BOUND_S = 1.0
CALL_TIMEOUT_S = 60.0
COPY_TIMEOUT_S, COPY_INTERVAL_S = 1.0, 0.02
DELETED_KEYS = 600
COUNTERS = ("{a}", "{b}", "{c}")
"""One hash tag in each third of the slots, so that a fault of any shard affects a key."""


class DjangoWorkload(Workload):
    """Calls a Django cache in a child process, because a backend's clients cannot be closed."""

    ports = CLUSTER_PORTS
    needs_django = True
    _copies = 0

    def _start_process(self, **options: object) -> None:
        urls = [self.deployment.url(each, as_admin=False) for each in self.deployment.seeds]
        options["unix_sockets"] = self.port is Port.UNIX
        settings = json.dumps([urls, {"KEY_PREFIX": self.prefix, "OPTIONS": options}])
        self._log = self.resources.enter_context(tempfile.TemporaryFile("w+"))  # noqa: SIM115
        # Unlike a pipe, a socket supports a timeout.
        self._socket, child = socket.socketpair()
        self.resources.enter_context(self._socket).settimeout(CALL_TIMEOUT_S)
        self._outcomes = self.resources.enter_context(self._socket.makefile("rb"))
        argv = [sys.executable, "-m", f"{__package__}.django_process", settings]
        with child:
            process = subprocess.Popen(argv, stdin=child.fileno(), stdout=child.fileno(), stderr=self._log)
        self.resources.callback(self.resources.enter_context(process).kill)

    def _call(self, method: str, *args: object) -> Any:
        self._socket.sendall(json.dumps([method, *args]).encode() + b"\n")
        if not (line := self._outcomes.readline()):
            self._log.seek(0)
            raise ViolationError(f"the Django process exited in {method}: {self._log.read()[-300:]}")
        if "error" in (outcome := json.loads(line)):
            raise NoProgressError(outcome["error"])
        self._copies = outcome["copies"]
        return outcome["result"]


class DjangoNearCache(DjangoWorkload):
    """A process must read its own writes at once, and those of a second client within `bound`."""

    def prepare(self) -> None:
        self._writer = self.connect()
        self._counters = {key: BoundedStaleness(BOUND_S) for key in COUNTERS}
        self._own = Register("the process's own value")
        self._is_own_cached = True
        self._start_process(near_cache={"bound": BOUND_S, "hot_reads": 0}, ignore_exceptions=False)

    def step(self) -> None:
        for key, counter in self._counters.items():
            counter.committed(self._writer.incr(f"{self.prefix}:1:{key}"), time.monotonic())
        with self._own.writing(value := self.unique()):
            self._call("set", "own", value, None)
        self._is_own_cached = True
        self._read_until_local()

    def handle_restore(self) -> None:
        self._is_own_cached = False  # a restore skips cached values if any port has keys

    def verify(self, circumstances: Circumstances) -> None:
        if not self._is_own_cached:
            self.step()
        self._read_until_local()

    def _read_until_local(self) -> None:
        """Check reads until the near cache holds every key, so that the next writes have copies to drop."""
        for _ in poll(COPY_TIMEOUT_S, COPY_INTERVAL_S):
            self._own.check(self._call("get", "own"))
            for key, counter in self._counters.items():
                start_s = time.monotonic()
                counter.check(key, self._call("get", key, 0), start_s)
            if self._copies == len(COUNTERS) + 1:
                return
        raise NoProgressError("the near cache does not hold every key")


class DjangoDeletions(DjangoWorkload):
    """With `ignore_exceptions`, a process never reads a key that it has deleted, and the key disappears."""

    events = frozenset({"crash-primary", "suspend-primary", "blackout-*"})

    def prepare(self) -> None:
        self._reader, self._deleted = self.connect(), list[str]()
        self._remaining = [f"{COUNTERS[number % len(COUNTERS)]}{number}" for number in range(DELETED_KEYS)]
        self._reader.mset(dict.fromkeys(map(self._full_key, self._remaining), 1))
        self._start_process(ignore_exceptions=True)

    def step(self) -> None:
        if self._remaining:
            self._call("delete", key := self._remaining.pop())
            self._deleted.append(key)
            if self._call("get", key) is not None:
                raise ViolationError(f"the process has read {key} after deleting it")

    def verify(self, circumstances: Circumstances) -> None:
        if self._deleted and (count := self._reader.exists(*map(self._full_key, self._deleted))):
            raise NoProgressError(f"{count} deleted keys still exist")

    def _full_key(self, key: str) -> str:
        return f"{self.prefix}:1:{key}"
