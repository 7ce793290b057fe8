"""Diagnoses hosts that have moved, or whose address another cluster uses, for `status` and `doctor`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from pycluster.cluster.messages.constants import OTHER_CLUSTER_ERROR
from pycluster.runtime.bind import is_foreign_ip
from pycluster.shared_state.join_files import read_probation
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.state.host import HostState, query_versions

if TYPE_CHECKING:
    from pycluster.cluster.messages.versions import Versions


def check_probation(host: HostState, format_cmd: CommandFormatter) -> Finding | None:
    """Report a new cluster that refuses writes because another cluster has connected to it."""
    if not host.config.bus_port or not (claimant := read_probation(host.directory.path)):
        return None
    return Finding(
        kind="second-cluster",
        where="this host",
        problem=f"has founded a second cluster and refuses writes: {claimant} expects one of its hosts here",
        remedy=Remedy(
            "if this host has lost its disk, follow the advice of `doctor` on a host of that cluster; if the "
            "new cluster is intended, confirm it",
            format_cmd("up --detach --separate-cluster"),
        ),
    )


def check_addresses(host: HostState, format_cmd: CommandFormatter, *, is_cut_off: bool) -> Iterator[Finding]:
    """Find the addresses that two clusters use. If the host `is_cut_off`, also find outdated addresses."""
    if not host.config.bus_port or host.bus is None:
        return
    if (links := host.versions if len(host.hosts) > 1 else query_versions(host.directory)) is None:
        return
    yield from _check_replaced_hosts(host, links, format_cmd)
    if links.claimant and not read_probation(host.directory.path):
        yield Finding(
            kind="claimed",
            where="this host",
            problem=f"{links.claimant} expects one of its hosts at this address, so its clients may be "
            "writing to the wrong cluster",
            remedy=Remedy("follow the advice of `doctor` on that host, or stop it"),
        )
    if is_cut_off:
        yield from _check_moved_hosts(host, links, format_cmd)


def _check_moved_hosts(host: HostState, links: "Versions", format_cmd: CommandFormatter) -> Iterator[Finding]:
    command, restart = ("up --detach", "") if host.config.nodes else ("witness", "stop the witness and ")
    if len(host.hosts) > 1 and is_foreign_ip(host.config.announce_host):
        yield Finding(
            kind="announce-host",
            where="this host",
            problem=f"announces {host.config.announce_host}, which is not an address of this machine",
            remedy=Remedy(
                f"unless NAT forwards that address, {restart}pass the current one",
                format_cmd(f"{command} --announce-host ADDRESS"),
            ),
        )
    if links.problems:
        yield Finding(
            kind="addresses",
            where="this host",
            problem=links.seed_problem or "other hosts do not respond at their known addresses",
            remedy=Remedy(
                f"if they have moved, {restart}pass the new address of one of them",
                format_cmd(f"{command} --join HOST:BUSPORT"),
            ),
        )


def _check_replaced_hosts(
    host: HostState, links: "Versions", format_cmd: CommandFormatter
) -> Iterator[Finding]:
    from pycluster.bus.runner.shared_lease import host_display_name

    for each in host.hosts:
        if OTHER_CLUSTER_ERROR in links.problems.get(each.host_id, ""):
            yield Finding(
                kind="replaced",
                where=f"host {host_display_name(each)}",
                problem=OTHER_CLUSTER_ERROR,
                remedy=Remedy(
                    f"if that host has lost its disk, run `{program_name()} down` there and delete its "
                    "directory; it can start with --join and this cluster's --secret-file once you have "
                    "declared it lost",
                    format_cmd(f"recover --lost {each.host_id:.8}"),
                ),
            )
