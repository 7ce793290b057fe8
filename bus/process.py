"""Entry point of the bus process, which runs the cluster logic and sends each node its view.

The bus listens on ``bus.sock`` for nodes, the supervisor and the CLI. It feeds their messages to the state
machine, persists durable state to ``bus.state``, and only then sends the new view to every node. A slow node
gets only the latest view, so no backlog builds up.
"""

import logging
import resource
import signal
import socket
import sys
from functools import partial
from pathlib import Path

import trio

from pycluster.bus.certificate_care import keep_new
from pycluster.bus.connections import Bus
from pycluster.bus.hosts import Peers
from pycluster.bus.peers.probation import Probation
from pycluster.bus.plain.loading_responder import LoadingResponder
from pycluster.bus.plain.relay import RelayRouteSender
from pycluster.bus.runner.runner import HostRunner
from pycluster.bus.runner.shared_lease import SharedLease
from pycluster.bus.spec import NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN, BusSpec
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.host import Host
from pycluster.cluster.messages.host_requests import ExecRequest
from pycluster.cluster.rules import FailoverRules
from pycluster.runtime import clock
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.runtime.sockets.shared_sockets import offer_socket_path, offer_sockets
from pycluster.runtime.sockets.tcp_links import LinkTimeout
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.lease_location import open_page, remove_page
from pycluster.shared_state.state_file import StateFile, load
from pycluster.shared_state.state_format import StateFileError

log = logging.getLogger(__name__)

SOCKET_NAME = "bus.sock"

FINAL_SYNC_TIMEOUT_S = 2.0
"""How long a stopping bus waits for the other hosts to acknowledge its last change. They acknowledge every
250 ms.
"""


class BusError(Exception):
    """The bus cannot start: its state file is corrupt or belongs to another cluster, or a bus is already
    running.
    """


def run(spec: BusSpec) -> ExecRequest | None:
    """Run the bus, blocking until SIGTERM or SIGINT. If it cannot start, log one line and exit with status 1.

    Returns the program that must replace this process, if a replacement was requested.
    """
    logs.setup("bus", log_format=spec.log_format, file=spec.log_file, output=logs.STDOUT_STDERR_FDS)
    # Keep running when the terminal closes.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    # Every node, peer and command needs a descriptor, and the usual soft limit is only 1,024.
    _soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except (OSError, ValueError) as exc:
        log.warning("cannot raise the open file limit to %d: %s", hard, exc)
    try:
        return trio.run(serve, spec)
    except (BusError, OSError) as exc:
        log.critical("cannot run: %s", exc)
        sys.exit(1)


async def serve(
    spec: BusSpec, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> ExecRequest | None:
    """Run the bus until SIGTERM, SIGINT or cancellation. Reports started once it is listening.

    Returns the same as :func:`run`.

    Raises:
        BusError: the bus cannot start.
        OSError: the directory is not writable, or the socket cannot be bound.
    """
    state_file, persistent_state = open_state(spec)
    node_timeout_ms = spec.node_timeout_ms
    if spec.bus_port:
        node_timeout_ms = max(node_timeout_ms, NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN)
    LinkTimeout.node_timeout_ms = node_timeout_ms
    rules = FailoverRules(
        ack_replicas=spec.ack_replicas,
        fsync_always=spec.files_first,
        node_timeout_ms=node_timeout_ms,
        min_replicas_kept=spec.copies_kept,
        zone=spec.zone,
    )
    host = Host(persistent_state, rules, clock.new_rng(), now_ms=clock.boottime_ms())
    bus = Bus(host, state_file, node_timeout_ms=node_timeout_ms, has_supervisor=spec.has_supervisor)
    if spec.bus_port or host.lease_until_ms is not None:
        # Even without a bus port, nodes need a lease whenever other hosts are voters.
        bus.runner.lease = SharedLease(open_page(spec.directory), node_timeout_ms=node_timeout_ms)
    else:
        remove_page(spec.directory)
    # Created before the runner starts, which would otherwise publish a lease.
    probation = Probation(spec.directory, bus.runner) if spec.bus_port else None
    listener = _listen(spec.directory / SOCKET_NAME)
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as tasks:
            await tasks.start(bus.runner.run)
            await tasks.start(bus.conversations.handler.run)
            memcached = {port: plain_port for port, (plain_port, _) in spec.memcached_ports.items()}
            if spec.plain_sockets:
                tasks.start_soon(offer_sockets, offer_socket_path(spec.directory, "bus"), spec.plain_sockets)
                responder = LoadingResponder(
                    spec.plain_sockets,
                    lambda: bus.runner.published.view,
                    lambda: bus.runner.newly_published,
                    memcached,
                )
                tasks.start_soon(responder.run)
            if spec.plain_sockets and spec.bus_port:
                route_sender = RelayRouteSender(
                    spec.directory,
                    spec.node_secret,
                    host.host_id,
                    lambda: (host.cluster_map, bus.runner.published.view),
                    lambda: bus.runner.newly_published,
                    memcached,
                )
                tasks.start_soon(route_sender.run)
            if spec.certificate_names:
                tasks.start_soon(keep_new, spec.directory, spec.secret, spec.certificate_names)
            tasks.start_soon(bus.run_pubsub)
            tasks.start_soon(bus.watch_lease_page)
            if probation is not None:
                bus.peers = Peers(spec, bus.runner, bus.pubsub, bus.serve_host, probation)
                await tasks.start(bus.peers.run)
            await tasks.start(partial(trio.serve_listeners, bus.serve_connection, [listener]))
            log.info("the bus is serving %d nodes", len(host.cluster_map.members))
            task_status.started()
            tasks.start_soon(_cancel_when_set, bus.replacement_requested, tasks.cancel_scope)
            async for signum in signals:
                log.info("stopping on %s", signal.Signals(signum).name)
                await _wait_for_map_propagation(bus.runner)
                if bus.peers is not None:
                    await bus.peers.flush_messages()
                break
            tasks.cancel_scope.cancel()
    (spec.directory / SOCKET_NAME).unlink(missing_ok=True)
    return bus.replacement


async def _wait_for_map_propagation(runner: HostRunner) -> None:
    """Wait until all hosts have the latest cluster map, which may name new primaries in place of this host's
    nodes.

    Otherwise the hosts would receive that map only once a new coordinator is elected.
    """
    with trio.move_on_after(FINAL_SYNC_TIMEOUT_S):
        await runner.wait_until(lambda: not runner.host.outdated_hosts)
    if lagging := runner.host.outdated_hosts:
        log.warning(
            "stopping before %s acknowledged the last cluster map change",
            ", ".join(host.display_name for host in lagging),
        )


async def _cancel_when_set(event: trio.Event, scope: trio.CancelScope) -> None:
    await event.wait()
    scope.cancel()


def open_state(spec: BusSpec) -> tuple[StateFile, PersistentState]:
    """Load the persistent state written by an earlier bus or prepared by the supervisor.

    Raises:
        BusError: the file is missing, corrupt, of another version or from another cluster. It cannot be
            rebuilt from the plan, because only this file records which nodes have the newest data.
        OSError: the file cannot be read.
    """
    path = spec.directory / STATE_FILE_NAME
    try:
        state_file, persistent_state = load(path)
    except FileNotFoundError as exc:
        raise BusError(f"{path} is missing") from exc
    except StateFileError as exc:
        raise BusError(f"{path}: {exc}") from exc
    if persistent_state.committed_map.cluster_id != spec.cluster_id:
        raise BusError(f"{path} belongs to cluster {persistent_state.committed_map.cluster_id}")
    return state_file, persistent_state


def _listen(path: Path) -> trio.SocketListener:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        try:
            probe.connect(str(path))
        except FileNotFoundError:
            pass
        except ConnectionRefusedError:
            path.unlink()
        else:
            raise BusError(f"another bus is already listening on {path}")
    server = trio.socket.from_stdlib_socket(listen_privately(path))
    return trio.SocketListener(server)
