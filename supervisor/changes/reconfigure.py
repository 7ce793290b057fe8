"""Handles `up` on a running cluster by sending the changes to its supervisor."""

from collections.abc import Sequence

from pycluster.supervisor.changes.change_messages import (
    already_running_message,
    client_credentials,
    describe_config_changes,
    describe_dropped_overrides,
    multi_host_advice,
    plain_port_addresses,
    print_notes,
)
from pycluster.supervisor.changes.configure_ports import encode_ports
from pycluster.supervisor.changes.description.start import facts_for_other_hosts
from pycluster.supervisor.changes.live_settings import drop_node_overrides
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import POLICY_SETTING
from pycluster.supervisor.configuration.port_entries import PortEntry, port_entries
from pycluster.supervisor.configuration.tls_settings import TLS_FILE_SETTINGS
from pycluster.supervisor.diagnostics.versions import check_running_processes
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.supervisor_wait import wait_for_supervisor, wait_until_up
from pycluster.supervisor.wording import join_truncated, pluralize

_LIMIT_SETTINGS = ("maxmemory", POLICY_SETTING)


def reconfigure_running_cluster(
    directory: ClusterDirectory, before: ClusterConfig, config: ClusterConfig, up_options: UpOptions
) -> None:
    """Apply the new settings through the running supervisor. Raises `SupervisorError` on failure."""
    from pycluster.supervisor.changes.initial_persistence import write_initial_files

    dropped = drop_node_overrides(directory, before, up_options.settings_for)
    # The certificate and ACL files may have been replaced even though their paths are unchanged.
    reloaded_files = [name for name in TLS_FILE_SETTINGS if name in up_options.settings]
    reloads = ["the nodes have reloaded their certificate"] if reloaded_files else []
    if up_options.settings.get("aclfile"):
        reloaded_files.append("aclfile")
        reloads.append("the nodes of this host have reloaded the ACL file")
    facts = facts_for_other_hosts(before, config, up_options)
    is_new = config != before or dropped or reloaded_files or facts
    if not (is_new or up_options.has_settings):
        _print_already_running(directory, up_options)
        return
    check_running_processes(directory, before)
    request = {
        "t": "Configure",
        "settings": up_options.settings,
        "log_format": config.log_format,
        **encode_ports(up_options.ports, before, config),
        "cache": up_options.cache,
        "port_settings": {str(port): dict(own) for port, own in up_options.port_settings.items()},
        "proxy_workers": config.proxy_workers,
        "bus_port": config.bus_port,
        "bus_secret": config.bus_secret,
        "announce_host": config.announce_host,
        "is_announce_host_detected": config.is_announce_host_detected,
        "metrics_port": config.metrics_port,
        "console_port": config.console_port,
        "console_bind": config.console_bind,
        "makes_certificates": up_options.makes_certificates,
        "tls_names": up_options.tls_names,
        "facts": facts,
    }
    reply = control.request(directory.control_socket, {**request, "dropped": [*dropped, *reloaded_files]})
    _check_options_applied(directory, config)
    has_output = bool(is_new or reply["problems"])
    if has_output:
        changes = [
            *describe_config_changes(before, config),
            *describe_dropped_overrides(dropped),
            *reply["problems"],
        ]
        print_notes(changes or reloads)
        if restarted := reply.get("restarted"):
            # The proxy keeps its clients' connections open.
            clients = (
                "clients of node ports and plain ports"
                if before.port_numbers("redis", "cache")
                else "clients"
            )
            print_notes(
                [f"restarted {pluralize(restarted, 'node')} to apply this change; {clients} must reconnect"]
            )
        print_notes(multi_host_advice(directory, before, config))
        if config.makes_certificates and not before.makes_certificates:
            print_notes(_connection_instructions(directory, config))
    unwritten = write_initial_files(directory, before, config, given=up_options.settings, dropped=dropped)
    if unwritten:
        raise SupervisorError(join_truncated(unwritten))
    if not has_output:
        if unwritten is None:
            # Nothing changed, and no node had earlier changes pending.
            _print_already_running(directory, up_options)
        else:
            print_notes(["the nodes have written their missing persistence files"])
    if reply.get("has_failed"):
        raise SupervisorError("some nodes did not apply these settings")


def apply_cluster_wide_options(
    directory: ClusterDirectory, before: ClusterConfig, up_options: UpOptions
) -> tuple[ClusterConfig, list[PortEntry]]:
    """Apply the cluster-wide options to all hosts of a running cluster.

    Returns:
        The updated config, and the `CONFIG SET` overrides of memory limits and policies that the options
        replace. Pass them to `discard_replaced_limits` once the options apply: any earlier, the nodes would
        briefly return to an older limit, and evict keys or refuse writes.
    """
    if not (before.common or has_other_hosts(directory)) or not (
        up_options.settings or port_entries(before.common)
    ):
        return before, []
    from pycluster.supervisor.changes.options.cluster_wide_options import (
        apply_to_all_hosts,
        discard_port_entries,
        obsolete_port_entries,
    )

    wait_for_supervisor(directory)
    obsolete = obsolete_port_entries(directory, before, up_options)
    local_ports = {plan.plain_port for plan in before.active_nodes}
    limits = [each for each in obsolete if each.setting in _LIMIT_SETTINGS and each.port in local_ports]
    print_notes(discard_port_entries(directory, [each for each in obsolete if each not in limits]))
    print_notes(apply_to_all_hosts(directory, before, up_options.settings))
    return directory.load_config() or before, limits


def discard_replaced_limits(directory: ClusterDirectory, limits: Sequence[PortEntry]) -> None:
    """Remove the overrides that `apply_cluster_wide_options` has returned. Raises `SupervisorError`."""
    if limits:
        from pycluster.supervisor.changes.options.cluster_wide_options import discard_port_entries

        print_notes(discard_port_entries(directory, limits))


def _connection_instructions(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return the connection instructions that `up` prints at startup, because clients now need TLS."""
    from pycluster.supervisor.monitoring.report.connection_help import connection_instructions

    report = control.request_report(directory.control_socket)
    return connection_instructions(
        report, client_credentials(config), format_command("cli", directory.path)
    ).splitlines()


def _check_options_applied(directory: ClusterDirectory, wanted: ClusterConfig) -> None:
    """Raise `InputError` if an older supervisor ignored the memory, port or certificate options."""
    after = directory.load_config()
    if after and any(
        one != other
        for one, other in (
            (after.cache, wanted.cache),
            (after.port_settings, wanted.port_settings),
            (plain_port_addresses(after), plain_port_addresses(wanted)),
            (after.proxy_workers, wanted.proxy_workers),
            (after.certificate_names, wanted.certificate_names),
        )
    ):
        restart_command = format_command("restart --rolling", directory.path)
        raise InputError(
            "the running supervisor is an older version that does not support these options; upgrade "
            f"it with `{restart_command}`"
        )


def _print_already_running(directory: ClusterDirectory, up_options: UpOptions) -> None:
    """Report that nothing had to change. Waits for startup first, as another `up` may have just started the
    cluster.
    """
    wait_until_up(directory)
    # The caller applies and reports a changed placement.
    placement = up_options.placement
    if placement.mode is None or not placement.differs_from(load_cluster_map(directory).placement):
        print_notes([already_running_message(directory)])
