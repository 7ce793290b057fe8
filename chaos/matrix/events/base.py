"""The interface between an event and the runner."""

import random
from collections.abc import Callable
from contextlib import closing

import attrs

from pycluster.chaos.matrix.deployments import STORE, Deployment, Profile
from pycluster.chaos.matrix.load import PROGRESS_TIMEOUT_S, Load
from pycluster.chaos.matrix.ports import ALL_PORTS, Port
from pycluster.client import ClusterError
from pycluster.runtime.polling import retry_on


class NotCarriedOutError(Exception):
    """An event did not take place as intended, so its cells prove nothing."""


@attrs.frozen
class Stage:
    """The cluster and the workloads on which an event acts, and the source of its random choices."""

    deployment: Deployment
    load: Load
    rng: random.Random

    def run(self, *args: str) -> None:
        """Run a pycluster command on the first host. Raises `NotCarriedOutError` if it fails."""
        if error := self.deployment.first_host.run_command(*args):
            raise NotCarriedOutError(error)

    def flush(self, port: Port) -> None:
        """Delete all keys and indexes that ``port`` serves. Raises `ClusterError`."""
        with closing(self.deployment.connect(port)) as client:
            retry_on((ClusterError,), client.flushall, PROGRESS_TIMEOUT_S, 0.1)


@attrs.frozen
class Event:
    """A fault or an operation that every workload must survive.

    Attributes:
        act: Causes the event, and returns when its cause is removed. The runner waits for the recovery.
        is_planned: Whether the event must deliver the reply of every command that has run.
        closes_ports: Whether the event, although planned, disconnects the clients of some ports.
        restarts_bus: Whether the event, although planned, restarts a bus while its nodes keep running.
        reboots: Whether a host gets a new `/tmp`, in which the runner cannot reach its sockets and backups.
        ports: The ports whose data the event affects.
        workloads: The only workloads to run, if the event affects no others or may lose their writes.
        program: A command that the event needs, from `OPTIONAL_PROGRAMS`.
    """

    act: Callable[[Stage], None]
    is_planned: bool = attrs.field(default=False, kw_only=True)
    closes_ports: bool = attrs.field(default=False, kw_only=True)
    restarts_bus: bool = attrs.field(default=False, kw_only=True)
    reboots: bool = attrs.field(default=False, kw_only=True)
    ports: frozenset[Port] = attrs.field(default=ALL_PORTS, kw_only=True)
    workloads: frozenset[str] | None = attrs.field(default=None, kw_only=True)
    profile: Profile = attrs.field(default=STORE, kw_only=True)
    program: str = attrs.field(default="", kw_only=True)
    needs_hosts: bool = attrs.field(default=False, kw_only=True)
    needs_disks: bool = attrs.field(default=False, kw_only=True)
