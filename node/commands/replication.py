"""``REPLICAOF``, its legacy alias ``SLAVEOF``, and ``FAILOVER``."""

import attrs

from pycluster.node.commands.handling import CommandCall, HandlerTable, parse_integer, require_integer
from pycluster.node.replication.failover import Failover, FailoverRequest
from pycluster.node.replication.primary_link import PrimaryAddress, PrimaryLink
from pycluster.node.replies import OK, CommandError, CommandReply, SimpleString
from pycluster.runtime.bind import PORT_MAX


class ReplicationCommands:
    """Handlers that control the replication link. In a cluster, they reject manual changes."""

    def __init__(self, link: PrimaryLink | None, failover: Failover | None = None) -> None:
        self._link = link
        self._failover = failover

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"REPLICAOF": self.replicaof, "SLAVEOF": self.replicaof, "FAILOVER": self.failover}

    def replicaof(self, call: CommandCall) -> CommandReply:
        """``REPLICAOF host port | NO ONE``. Replies immediately, whether or not the primary is reachable."""
        if self._link is None:
            raise CommandError("ERR REPLICAOF not allowed in cluster mode.")
        if self._failover is not None and self._failover.is_running:
            raise CommandError("ERR REPLICAOF not allowed while failing over.")
        primary = parse_address(call)
        if primary is None:
            self._link.become_primary()
            return OK
        if primary == self._link.primary and not self._link.is_stopped:
            return SimpleString("OK Already connected to specified master")
        self._link.replicate_from(primary, retry_if_stopped=True)
        return OK

    def failover(self, call: CommandCall) -> CommandReply:
        """``FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]``. Replies once the failover has
        started.
        """
        if self._failover is None:
            raise CommandError("ERR FAILOVER not allowed in cluster mode.")
        if [arg.lower() for arg in call.arguments] == [b"abort"]:
            self._failover.abort()
        else:
            self._failover.begin(_parse_failover_request(list(call.arguments)))
        return OK


def parse_address(call: CommandCall) -> PrimaryAddress | None:
    """Parse the REPLICAOF address, or return None for ``NO ONE``. Raises `CommandError` if it is invalid."""
    host, port = call.arguments
    if (host.lower(), port.lower()) == (b"no", b"one"):
        return None
    if parse_integer(port) is None or not 0 <= int(port) <= PORT_MAX:
        raise CommandError("ERR Invalid master port")
    return PrimaryAddress(host.decode("utf-8", "surrogateescape"), int(port))


def _parse_failover_request(args: list[bytes]) -> FailoverRequest:
    request = FailoverRequest()
    while args:
        match args.pop(0).lower():
            case b"timeout" if args and request.timeout_ms is None:
                timeout_ms = require_integer(args.pop(0))
                if timeout_ms <= 0:
                    raise CommandError("ERR FAILOVER timeout must be greater than 0")
                request = attrs.evolve(request, timeout_ms=timeout_ms)
            case b"to" if len(args) > 1 and request.target is None:
                host, port = args.pop(0).decode("utf-8", "surrogateescape"), require_integer(args.pop(0))
                request = attrs.evolve(request, target=PrimaryAddress(host, port))
            case b"force" if not request.force:
                request = attrs.evolve(request, force=True)
            case _:
                raise CommandError("ERR syntax error")
    return request
