"""The remedies that several checks share. No I/O."""

import shlex
from collections.abc import Callable, Mapping

from pycluster.cluster.messages.findings import Remedy
from pycluster.runtime.user_lines import DEFAULT_USER
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.open_users import passwordless_users
from pycluster.supervisor.configuration.tls_settings import client_files
from pycluster.supervisor.hints import down_warning, program_name, url_host

CommandFormatter = Callable[[str], str]
"""Expands a subcommand to the full shell command, including the program name and `--dir`."""


def start_cluster_remedy(format_cmd: CommandFormatter, action: str = "start the cluster") -> Remedy:
    """Start a supervisor, which adopts the running processes and starts the missing ones."""
    return Remedy(action, format_cmd("up --detach"))


def restart_cluster_remedy(config: ClusterConfig, format_cmd: CommandFormatter) -> Remedy:
    """Stop all processes of this host and start them again. A witness runs in the foreground."""
    if not config.nodes:
        return Remedy(f"stop the witness and start it again with `{format_cmd('witness')}`")
    action = f"stop and start this host's processes{down_warning(config)}"
    return Remedy(action, f"{format_cmd('down')} && {format_cmd('up --detach')}")


def restart_node_remedy(name: str, format_cmd: CommandFormatter) -> Remedy:
    """Restart a node of this host."""
    return Remedy(f"restart {name}", format_cmd(f"restart {name}"), needs_supervisor=True)


def remote_host_remedy(host: str, command: str) -> Remedy:
    """Run a command on another host, whose cluster directory is not known here."""
    return Remedy(f"run `{program_name()} {command}` on {host}")


def redis_cli_command(settings: Mapping[str, str]) -> str:
    """`redis-cli` with the login and TLS options that nodes with these settings require."""
    args = ["redis-cli"]
    if DEFAULT_USER not in passwordless_users(settings):
        args.append("--askpass")
    if (files := client_files(settings)) is not None:
        args += ["--tls", *(arg for name, path in files.items() for arg in (f"--{name}", path))]
    return shlex.join(args)


def redis_cli_for_node(config: ClusterConfig, plan: NodePlan) -> str:
    """`redis-cli` with the options that connect it to a node of this host."""
    host = url_host(config.host).strip("[]")
    return f"{redis_cli_command(config.settings)} -h {shlex.quote(host)} -p {plan.port}"
