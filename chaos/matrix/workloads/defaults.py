"""What the default settings guarantee: a queue keeps its jobs, and a cache revives no deleted value."""

import time
from collections import deque

from pycluster.chaos.matrix.invariants import AgingWrites, GrowingSet, ViolationError
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, Crash, Workload

README_EVENTS = frozenset({"readme-*"})
SESSION_COUNT = 200
"""So many that a session is deleted long after its creation, and a snapshot in between contains it."""
SESSION_TTL_S = 14 * 86_400


class Backlog(Workload):
    """A job queue without workers, so that every lost job shows.

    Only a power cut may lose jobs, and only recent ones.
    """

    ports = frozenset({Port.REDIS})
    events = README_EVENTS
    pause_s = 0.02

    def prepare(self) -> None:
        self._client, self._key = self.connect(idempotency_tokens=False), f"{self.name}:jobs"
        self._jobs, self._pushes = GrowingSet("jobs"), AgingWrites()

    def step(self) -> None:
        job, sent_s = self.unique(), time.monotonic()
        with self._jobs.adding(job):
            self._client.execute("LPUSH", self._key, job)
        self._pushes.record(job, sent_s=sent_s, acknowledged_s=time.monotonic())

    def handle_crash(self, crash: Crash) -> None:
        if crash.cuts_power:
            self._pushes.record_crash(crash.begin_s, crash.end_s)

    def verify(self, circumstances: Circumstances) -> None:
        queued = self._client.execute("LRANGE", self._key, 0, -1)
        if repeated := len(queued) - len(set(queued)):
            raise ViolationError(f"{repeated} jobs were duplicated")
        self._jobs.check(queued, required=self._pushes.durable())


class Sessions(Workload):
    """Creates a session and deletes the oldest one in each step. A deleted session must stay deleted.

    Recent deletions may be undone only if no replica on another host survives, and never by a cache's files.
    """

    ports = frozenset({Port.NODE, Port.CACHE})
    events = README_EVENTS
    pause_s = 0.05

    def prepare(self) -> None:
        self._client, self._deletions = self.connect(), AgingWrites()
        self._sessions: deque[str] = deque()
        for _ in range(SESSION_COUNT):
            self._log_in()

    def step(self) -> None:
        self._log_in()
        key, sent_s = self._sessions.popleft(), time.monotonic()
        self._client.delete(key)
        self._deletions.record(key, sent_s=sent_s, acknowledged_s=time.monotonic())

    def handle_crash(self, crash: Crash) -> None:
        if not (crash.is_total and self.deployment.profile.has_cache_budget):
            self._deletions.record_crash(crash.begin_s, crash.end_s)

    def verify(self, circumstances: Circumstances) -> None:
        deleted = self._deletions.durable()
        values = self._client.mget(deleted) if deleted else []
        if revived := [key for key, value in zip(deleted, values, strict=True) if value is not None]:
            raise ViolationError(
                f"{len(revived)} of {len(deleted)} deleted sessions exist again, such as {revived[0]}"
            )

    def _log_in(self) -> None:
        key = f"{self.name}:{self.unique()}"
        self._client.set(key, "logged in", ex=SESSION_TTL_S)
        self._sessions.append(key)
