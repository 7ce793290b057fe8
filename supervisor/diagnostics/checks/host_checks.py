"""Checks the quorum, the addresses of the hosts and the links between them, and merges their findings."""

from collections.abc import Iterator
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.constants import OTHER_CLUSTER_ERROR
from pycluster.cluster.messages.failures import LinkFault, classify_link_error
from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy
from pycluster.cluster.messages.versions import Versions
from pycluster.runtime import clock
from pycluster.runtime.bind import is_foreign_ip
from pycluster.shared_state.join_files import read_probation
from pycluster.shared_state.lease_page import RECENT_EXPIRIES_MAX, read_expiries
from pycluster.supervisor.diagnostics.checks.context import ISOLATION, CheckContext, address_of
from pycluster.supervisor.diagnostics.checks.delay_checks import BUS_QUOTA, check_bus_quota
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter, remote_host_remedy
from pycluster.supervisor.diagnostics.hosts import (
    REMOVED_PROBLEM,
    REMOVED_REMEDY,
    is_removed,
    recover_subcommand,
)
from pycluster.supervisor.diagnostics.outage import find_outage
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.monitoring.host import HostState

EXPIRY_WINDOW_MINUTES = 10
LOSS_WARNING = (
    "that loses the writes that only those hosts have, as does CLUSTER FAILOVER FORCE, after which a replica "
    "with old files serves overwritten values"
)


def check_hosts(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    """Report the findings of the other hosts, and the hosts and nodes that are unreachable. Blocks."""
    if (state := host.state) is None:
        return
    # Without a quorum, no host can be fenced, so the cluster map does not show which hosts are missing.
    outage = find_outage(host.directory)
    disconnected = host.versions.problems if outage and host.versions else ()
    recover = cluster.format_cmd(recover_subcommand(state.committed_map, disconnected))
    findings = [*check_addresses(host, cluster.format_cmd, is_cut_off=outage is not None)]
    if outage or any(each.is_unreachable for each in host.peers.values()):
        findings += check_bus_quota(host, cluster)
    for peer in host.hosts:
        if peer.host_id != state.host_id:
            ids = tuple(each.node_id for each in state.committed_map.members if each.host_id == peer.host_id)
            findings += _check_peer(cluster, peer, ids, host.peers.get(peer), recover)
    if outage:
        problem = outage.with_recover_command(host, cluster.format_cmd).reason
        causes = [ISOLATION]
        reached = {
            state.host_id,
            *(peer.host_id for peer, each in host.peers.items() if not each.is_unreachable),
        }
        if cluster.bus and cluster.bus.unlinked and state.committed_map.has_quorum(reached):
            problem = "has no write lease until all its nodes have received the current cluster map"
            causes += cluster.bus.unlinked
        elif any(ISOLATION in each.explains for each in findings):
            # Drop the advice to recover, which would split a cluster whose hosts are up.
            problem = problem.partition(". ")[0]
        action = "start the missing hosts, or repair the network between their bus ports"
        remedy = Remedy(f"{action}; recovery loses the writes that only they have")
        quorum = Finding("quorum", "this host", problem, remedy, "all writes here", symptom_of=(*causes,))
        yield attrs.evolve(quorum, explains=("quorum", *cluster.errors.keys() - cluster.names))
    yield from findings
    replies = host.peers.values() if cluster.bus and not cluster.bus.is_coordinator else ()
    if replies and all(each.waits is None for each in replies):
        problem = "cannot query the coordinator, so shards that wait for a primary may be unreported"
        remedy = Remedy("wait for the election or the upgrade, or restore the links between the hosts")
        is_connected = not any(each.is_unreachable for each in replies)
        yield Finding(
            "coordinator",
            "this host",
            problem,
            remedy,
            symptom_of=("quorum", BUS_QUOTA),
            is_note=is_connected,
        )


def _check_peer(
    cluster: CheckContext, peer: HostRecord, ids: tuple[str, ...], reply: FindingsReply | None, recover: str
) -> Iterator[Finding]:
    """Check another host, whose nodes have these `ids`."""
    address, where, affects = peer.bus_host, f"host {peer.display_name}", cluster.impact(*ids)
    has_replies = any(each in cluster.replies for each in ids)
    if reply and reply.is_unreachable and (cause := _link_cause(peer, reply.problem, has_replies)):
        kind, problem, action = cause
        problem = f"{problem}: {reply.problem}"
        causes = (BUS_QUOTA,) if kind == "bus-port" else ()
        yield Finding(
            kind, where, problem, Remedy(action), affects, explains=(*ids, ISOLATION), symptom_of=causes
        )
    elif peer.is_fenced:
        remedy = Remedy(
            f"start that host with `{program_name()} up --detach` or `{program_name()} witness`, or repair "
            f"the network; if the unreachable hosts are permanently lost, run `{recover}`; {LOSS_WARNING}"
        )
        yield Finding("host-away", where, "unreachable from the other hosts", remedy, affects, explains=ids)
    elif reply and reply.problem and not reply.findings:
        problem, remedy = f"was not checked: {reply.problem}", remote_host_remedy(address, "doctor")
        yield Finding("unchecked", where, problem, remedy, symptom_of=("quorum",), is_note=True)
    failed = cluster.bus.failed_nodes.intersection(ids) if cluster.bus else ()
    for each in reply.findings if reply else ():
        name = f"{address}:{each.where}" if each.where.isdecimal() else f"{each.where} on {address}"
        # A failed supervisor cannot report its settings or its dead nodes, and does not restart them.
        explains = (where, *failed) if each.kind == "supervisor" else each.explains
        remedy, impact = Remedy(f"on {address}, {each.remedy}"), each.affects or cluster.impact(*explains)
        yield attrs.evolve(each, where=name, remedy=remedy, affects=impact, explains=explains)
    for key in ids:
        if key not in cluster.replies and (node := cluster.view.get(key)):
            problem, remedy = "not responding", cluster.recovery_remedy(node)
            if reply and not reply.problem and key in cluster.errors:
                problem += f" to this host, although its own host reaches it: {cluster.errors[key]}"
                remedy = Remedy(f"allow connections to {address_of(node)} in firewalls and routes")
            name = cluster.node_name(node)
            yield Finding("silent", name, problem, remedy, cluster.impact(key), symptom_of=(key,))


def _link_cause(peer: HostRecord, error: str, has_replies: bool) -> tuple[str, str, str] | None:
    """Return the kind, the problem and the action for a failed bus link to a host that is evidently up."""
    fault = classify_link_error(error)
    if fault is LinkFault.OUTDATED_HOST:
        return "version", "is refused", "install this release there, then run `down` and start the host again"
    if fault is LinkFault.WRONG_SECRET:
        action = "stop the host whose secret changed, restore bus_secret in its cluster.json, and start it"
        return "secret", "has another secret than this host", action
    if fault is LinkFault.CERTIFICATE:
        return "certificate", "TLS fails", "replace the rejected certificate, or correct the hosts' clocks"
    action = (
        f"allow connections to {peer.bus_host}:{peer.bus_port} in firewalls and routes; if they are allowed, "
        f"its bus is down or its CPU is throttled or overloaded, so "
        f"{remote_host_remedy(peer.bus_host, 'doctor')}"
    )
    return ("bus-port", "its nodes respond, but its bus port does not", action) if has_replies else None


def check_lease_expiries(directory: Path, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report a lease that expires frequently. Clients notice only latency, so the cause is hard to find."""
    since_ms = clock.boottime_ms() - EXPIRY_WINDOW_MINUTES * 60_000
    if sum(at_ms > since_ms for at_ms in read_expiries(directory)[1]) == RECENT_EXPIRIES_MAX:
        problem = (
            f"has expired at least {RECENT_EXPIRIES_MAX} times in the last {EXPIRY_WINDOW_MINUTES} minutes, "
            "which delays writes"
        )
        action = "check for packet loss between the hosts and for a CPU shortage at the times in the log"
        remedy = Remedy(action, format_cmd("logs bus"))
        yield Finding("lease-expiries", "write lease", problem, remedy, is_note=True)


def check_membership(host: HostState) -> Finding | None:
    """Report a removed host, or a new cluster that refuses writes because another has connected to it."""
    if host.config.bus_port and is_removed(host.directory):
        return Finding("removed", "this host", REMOVED_PROBLEM, Remedy(REMOVED_REMEDY), "all its clients")
    if not host.config.bus_port or not (claimant := read_probation(host.directory.path)):
        return None
    problem = f"has founded a second cluster and refuses writes: {claimant} expects one of its hosts here"
    remedy = Remedy(
        "if this host has lost its disk, follow the advice of `doctor` on a host of that cluster; if the "
        "new cluster is intended, confirm it",
        host.format_cmd("up --detach --separate-cluster"),
    )
    return Finding("second-cluster", "this host", problem, remedy, "all writes here")


def check_addresses(host: HostState, format_cmd: CommandFormatter, *, is_cut_off: bool) -> Iterator[Finding]:
    """Find the addresses that two clusters use. If the host `is_cut_off`, also find outdated addresses."""
    if not host.config.bus_port or host.bus is None or (links := host.versions) is None:
        return
    yield from _check_replaced_hosts(host, links, format_cmd)
    if links.claimant and not read_probation(host.directory.path):
        problem = (
            f"{links.claimant} expects one of its hosts at this address, so its clients may be "
            "writing to the wrong cluster"
        )
        remedy = Remedy("follow the advice of `doctor` on that host, or stop it")
        yield Finding("claimed", "this host", problem, remedy)
    if is_cut_off:
        yield from _check_moved_hosts(host, links, format_cmd)


def _check_moved_hosts(host: HostState, links: Versions, format_cmd: CommandFormatter) -> Iterator[Finding]:
    command, restart = ("up --detach", "") if host.config.nodes else ("witness", "stop the witness and ")
    if len(host.hosts) > 1 and is_foreign_ip(host.config.announce_host):
        problem = f"announces {host.config.announce_host}, which is not an address of this machine"
        remedy = Remedy(
            f"unless NAT forwards that address, {restart}pass the current one",
            format_cmd(f"{command} --announce-host ADDRESS"),
        )
        yield Finding("announce-host", "this host", problem, remedy)
    if links.problems:
        problem = links.seed_problem or "other hosts do not respond at their known addresses"
        remedy = Remedy(
            f"if they have moved, {restart}pass the new address of one of them",
            format_cmd(f"{command} --join HOST:BUSPORT"),
        )
        yield Finding("addresses", "this host", problem, remedy, symptom_of=(ISOLATION,))


def _check_replaced_hosts(
    host: HostState, links: Versions, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    for each in host.hosts:
        if classify_link_error(links.problems.get(each.host_id, "")) is LinkFault.OTHER_CLUSTER:
            remedy = Remedy(
                f"if that host has lost its disk, run `{program_name()} down` there and delete its "
                "directory; it can start with --join and this cluster's --secret-file once you have "
                "declared it lost",
                format_cmd(f"recover --lost {each.host_id:.8}"),
            )
            yield Finding("replaced", f"host {each.display_name}", OTHER_CLUSTER_ERROR, remedy)
