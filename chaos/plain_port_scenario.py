"""Helpers for the scenario in which the host of a plain port's primary is lost. The clients know only one
address.
"""

from contextlib import closing

import hiredis

from pycluster.chaos.access import APPLICATION_USER, Access
from pycluster.chaos.connections import IndeterminateError, NotExecutedError, RespConnection
from pycluster.chaos.hosts import Host
from pycluster.chaos.scenarios import RECOVERY_TIMEOUT_S, UnexpectedBehaviorError
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.monitoring.connections.probe import PROBE_TIMEOUT_S, Target

PLAIN_PORT = 6379
KEY = "chaos:plain"
WRITE_COUNT = 20


def add_plain_port(hosts: list[Host]) -> None:
    """Make every host serve the plain port and hold its data. Raises `UnexpectedBehaviorError` on failure."""
    for host in hosts:
        if problem := host.run_command("up", "--plain-port", str(PLAIN_PORT)):
            raise UnexpectedBehaviorError(f"cannot add a plain port to host {host.name}: {problem}")


def increment_via(host: Host, previous: int) -> int:
    """Increment a counter through ``host``, retrying until it succeeds, and return the new value.

    Raises:
        UnexpectedBehaviorError: An acknowledged increment was lost, or none succeeded within
            ``RECOVERY_TIMEOUT_S``.
    """
    target = Target.for_node(open_cluster(host.directory.path)[1], host.name, PLAIN_PORT)
    access = Access(APPLICATION_USER, host.directory.path)
    reply: object = None
    for _ in poll(RECOVERY_TIMEOUT_S):
        try:
            with closing(RespConnection(target, PROBE_TIMEOUT_S, access)) as connection:
                [reply] = connection.execute(("INCR", KEY))
        except (NotExecutedError, IndeterminateError) as exc:
            reply = exc
            continue
        if isinstance(reply, int):
            if reply <= previous:
                raise UnexpectedBehaviorError(
                    f"{previous - reply + 1} acknowledged writes to the plain port were lost"
                )
            return reply
        if not isinstance(reply, hiredis.ReplyError):
            raise UnexpectedBehaviorError(
                f"unexpected reply from the plain port of host {host.name}: {reply!r}"
            )
    raise UnexpectedBehaviorError(
        f"no write to the plain port of host {host.name} succeeded within {RECOVERY_TIMEOUT_S:.0f} s: {reply}"
    )
