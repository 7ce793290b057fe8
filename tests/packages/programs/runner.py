"""Runs programs concurrently, and records the first failure of each instead of stopping the others."""

import itertools
import threading
from functools import partial

import pytest
from support.waiting import WAIT_TIMEOUT_S, wait_until

ROUND_PAUSE_S = 0.1
START_TIMEOUT_S = 300


class Run:
    """A thread that performs the rounds of a workload until `stop` is called or a round fails.

    After the first round, the thread waits for `may_continue`.
    """

    def __init__(self, workload):
        self.has_started, self.may_continue = threading.Event(), threading.Event()
        self.rounds = 0
        self.error = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(workload,), daemon=True)
        self._thread.start()

    def has_reached(self, rounds):
        return self.rounds >= rounds or self.error is not None

    def stop(self):
        self._stopping.set()
        self.may_continue.set()
        self._thread.join(WAIT_TIMEOUT_S)

    def _run(self, workload):
        try:
            with workload as step:
                for number in itertools.count(1):
                    step(number)
                    self.rounds = number
                    self.has_started.set()
                    self.may_continue.wait()
                    if self._stopping.wait(ROUND_PAUSE_S):
                        return
        except Exception as exc:
            self.error = exc
            self.has_started.set()


class Runs:
    """The runs of several programs, by name."""

    def __init__(self):
        self.not_installed = {}
        self._runs = {}
        self._failures = {}

    def start(self, name, workload):
        """Start a program, and wait for its first round, so that programs do not compete while they start."""
        run = self._runs[name] = Run(workload)
        assert run.has_started.wait(START_TIMEOUT_S), f"{name} did not start"

    def require_progress(self, event):
        """Wait until every program has started and completed another round, and record new failures."""
        for run in self._runs.values():
            run.may_continue.set()
        for name, rounds in [(name, run.rounds + 2) for name, run in self._runs.items()]:
            run = self._runs[name]
            try:
                wait_until(partial(run.has_reached, rounds), "another round")
            except AssertionError as exc:
                run.error = exc
            if run.error is not None:
                self._failures.setdefault(name, (event, run.error))

    def check(self, name):
        """Raise the failure of a program."""
        if name in self.not_installed:
            pytest.skip(self.not_installed[name])
        if name in self._failures:
            event, error = self._failures[name]
            raise AssertionError(f"{name} failed during {event}") from error

    def close(self):
        for run in self._runs.values():
            run.stop()
