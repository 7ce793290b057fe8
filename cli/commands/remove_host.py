"""`pycluster remove-host`: drains hosts and removes them from the cluster."""

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import click

from pycluster.cli.options.common import directory_option, settings_from_options
from pycluster.cli.slots.auto_placement import complete_state, print_preview
from pycluster.cli.slots.host_drain import (
    balance_warning,
    drain_hosts,
    preview_drain,
    quorum_warning,
    remote_client,
)
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.placement.messages import DrainHosts
from pycluster.node.settings.layers import Source
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.supervisor.changes.joining import JoinTarget
from pycluster.supervisor.changes.options.host_options import read_secret
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.duties import check_duties_continue
from pycluster.supervisor.directory.host_names import find_host, matching_hosts
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections.placement_requests import local_client


@click.command("remove-host")
@click.argument("names", nargs=-1, required=True, metavar="HOST...")
@click.option("--dry-run", is_flag=True, help="Print the plan without moving anything.")
@click.option(
    "--force", is_flag=True, help="Proceed even if shards end up unbalanced, or on fewer hosts or zones."
)
@click.option("--cancel", is_flag=True, help="Keep hosts that are being drained.")
@click.option("--missing-ok", is_flag=True, help="Skip addresses that belong to no host of the cluster.")
@directory_option
@click.option("--via", metavar="HOST:BUSPORT", help="From outside the cluster: the bus of a host that stays.")
@click.option(
    "--secret-file", type=click.Path(path_type=Path), help="With --via: a copy of the cluster's secret."
)
@click.option("--tls-cert-file", metavar="FILE", help="With --via: the certificate to present.")
@click.option("--tls-key-file", metavar="FILE", help="With --via: the private key of the certificate.")
@click.option("--tls-ca-cert-file", metavar="FILE", help="With --via: the CA certificate of the hosts.")
def remove_host(
    *,
    names: tuple[str, ...],
    dry_run: bool,
    force: bool,
    cancel: bool,
    missing_ok: bool,
    path: Path,
    via: str | None,
    secret_file: Path | None,
    **tls: str | None,
) -> None:
    """Move a host's data to the other hosts, and remove it.

    HOST is an address or a prefix of a host's id. The cluster must use `up --placement auto`, and keeps
    serving clients. Nothing moves if the data does not fit on the other hosts.

    The drain continues after Ctrl-C. For a host that is permanently down, use `recover`.

    \b
    Examples:
      pycluster remove-host 10.0.0.4
      pycluster remove-host 10.0.0.4 10.0.0.5 --dry-run
    """
    ignore_hangup()
    if cancel and dry_run:
        raise InputError("--cancel cannot be combined with --dry-run")
    if via is None:
        if secret_file or any(tls.values()):
            raise InputError("--secret-file and the TLS options require --via")
        directory, config = open_running_cluster(path)
        check_process_versions(directory, config)
        # Joining hosts inherit `--cache`, so assume that all hosts match this host.
        shares_cache = shard_settings(config, 0).source("maxmemory") is Source.CACHE
        client, known_map = local_client(directory), partial(load_cluster_map, directory)
    elif secret_file is None:
        raise InputError("--via requires --secret-file; use a copy of `secret` in the cluster's directory")
    else:
        target = JoinTarget.parse(via, read_secret(secret_file), settings_from_options(tls))
        client, known_map = remote_client(target), None
        shares_cache = False
    cluster_map = client.query().cluster_map
    if not cluster_map.placement.is_auto:
        command = format_command("up --placement auto --replicas N", path)
        raise InputError(f"hosts can only be drained with automatic placement; turn it on with `{command}`")
    if not (hosts := _find_hosts(names, cluster_map, missing_ok=missing_ok)):
        click.echo("none of these hosts is part of the cluster")
    elif cancel and cluster_map.draining_hosts.isdisjoint(hosts):
        click.echo("none of these hosts is being drained")
    elif cancel:
        client.change(DrainHosts(host_ids=tuple(hosts), is_draining=False))
        click.echo("cancelled the drain; the data is balanced again in the background")
    else:
        state = complete_state(client)
        preview = preview_drain(state, hosts, is_forced=force, shares_cache=shares_cache)
        check_duties_continue(state.cluster_map, hosts)
        if warning := quorum_warning(state.cluster_map, hosts):
            click.echo(warning, err=True)
        if preview.obstacle:
            click.echo(escape_line(f"warning: {balance_warning(preview)}"), err=True)
        if dry_run:
            print_preview(preview, state.cluster_map)
            return
        drain_hosts(client, hosts, known_map)
        for name in (host.display_name for host in hosts.values()):
            click.echo(f"host {name} has left the cluster; stop it with `down`, and delete its directory")


def _find_hosts(
    names: Iterable[str], cluster_map: ClusterMap, *, missing_ok: bool
) -> dict[HostId, HostRecord]:
    present = (name for name in names if not missing_ok or matching_hosts(name, cluster_map))
    return {host.host_id: host for host in (find_host(name, cluster_map, label="HOST") for name in present)}
