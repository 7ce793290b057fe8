"""Crashes the processes of a local cluster."""

import signal

from support.command_line import CommandLine

from pycluster.chaos.boot import record_holder
from pycluster.chaos.signals import stop_processes


def crash_host(cli: CommandLine) -> None:
    """Kill the supervisor, the bus, the proxy and all nodes, so that none reacts to another's exit."""
    directory = cli.directory
    nodes = map(directory.node_record_file, cli.config.nodes)
    holders = map(record_holder, (directory.bus_pid_file, directory.proxy_pid_file, *nodes))
    processes = [cli.supervisor, *filter(None, holders)]
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    assert stop_processes(*processes)
