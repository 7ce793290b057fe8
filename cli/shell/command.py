"""`pycluster cli`: runs Redis commands through the Python client."""

import itertools
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from pycluster.cli.options.common import directory_option
from pycluster.runtime.secret_settings import client_password
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
lazy from pycluster.cli.shell.input import prompt_commands, read_commands
lazy from pycluster.cli.shell.output import format_raw, format_readable
lazy from pycluster.cli.shell.session import Session
lazy from pycluster.client import Address
lazy from pycluster.client.errors import ClusterError, UsageError
lazy from pycluster.client.url import parse_url
lazy from pycluster.supervisor.configuration.users import accepts_password, find_default_user_line
lazy from pycluster.supervisor.directory.records import is_running
lazy from pycluster.supervisor.monitoring.connections import probe
lazy from pycluster.supervisor.monitoring.connections.probe import Target, execute
lazy from pycluster.transfer.endpoints import connect_endpoint, endpoints_by_port
lazy from pycluster.transfer.errors import DisconnectedError, TransferError

if TYPE_CHECKING:
    from pycluster.supervisor.configuration.cluster_config import ClusterConfig
    from pycluster.supervisor.directory.layout import ClusterDirectory
    from pycluster.transfer.endpoints import Endpoint

REDIS_CLI_ALTERNATIVES = {
    "-h": "use --url redis://HOST:PORT, or --help for help",
    **dict.fromkeys(
        ("-a", "--pass", "--askpass", "--user"),
        "use --url redis://[USER:PASSWORD@]HOST:PORT or $REDISCLI_AUTH; --dir needs no password",
    ),
    **dict.fromkeys(
        ("--tls", "--cacert", "--cert", "--key"),
        "use --url rediss://HOST:PORT?ssl_ca_certs=FILE; --dir needs no TLS options",
    ),
    "-n": "use --url redis://HOST:PORT/DB",
    "-c": "omit it, because redirections are always followed",
    "-x": 'pass the value as an argument, such as "$(cat FILE)", or use redis-cli for binary data',
    "--scan": "use `KEYS PATTERN` for all shards, or `--port PORT SCAN 0` for one node",
    "--pipe": "omit it, and write one command per line to standard input",
}


class ShellCommand(click.Command):
    """A command that rejects the options of redis-cli with their alternatives."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse `args`. `-h` prints the help only if it is the sole argument."""
        try:
            return super().parse_args(ctx, ["--help"] if args == ["-h"] else args)
        except click.NoSuchOption as exc:
            if alternative := REDIS_CLI_ALTERNATIVES.get(exc.option_name):
                raise InputError(f"redis-cli's {exc.option_name} is not supported: {alternative}") from exc
            raise


@click.command(
    "cli",
    cls=ShellCommand,
    context_settings={"allow_interspersed_args": False, "help_option_names": ["--help"]},
)
@directory_option
@click.option(
    "-p",
    "--port",
    type=click.IntRange(1, 65_535),
    help="Use this Redis, cache, plain or proxy port, or send commands without a key to the node on "
    "this port.",
)
@click.option(
    "-u",
    "--url",
    metavar="URL",
    help="Connect to redis://[USER:PASSWORD@]HOST:PORT[/DB] instead of the local cluster, and send "
    "commands without a key to that node. The password defaults to $REDISCLI_AUTH.",
)
@click.option(
    "--raw/--no-raw",
    default=None,
    help="Print values unquoted, one per line.  [default: raw unless the output is a terminal]",
)
@click.argument("command", nargs=-1)
def cli(*, path: Path, port: int | None, url: str | None, raw: bool | None, command: tuple[str, ...]) -> None:
    """Run a Redis command, or read commands from standard input.

    Each command goes to the shard that owns its key. DBSIZE, KEYS, FLUSHALL, FLUSHDB and SCRIPT LOAD cover
    all shards, unless --port selects a node. Input has one command per line, quoted as for redis-cli. Unless
    the input is a terminal, the first error stops the run with exit status 1. Options must precede the
    command.

    \b
    Examples:
      pycluster cli SET greeting hello EX 60
      pycluster cli --port 7001 INFO memory
      pycluster cli --url redis://cache.example:6379 < commands.txt
    """
    if url is None and " ".join(command).upper() in ("SCRIPT KILL", "FUNCTION KILL"):
        _kill_script(path, port, command)
        return
    if url is None:
        endpoint, node = _local_endpoint(path, port)
    elif port or click.get_current_context().get_parameter_source("path") is ParameterSource.COMMANDLINE:
        raise InputError("--url cannot be combined with --dir or --port")
    else:
        endpoint = url_endpoint(url)
        node = endpoint[0][0] if len(endpoint[0]) == 1 else None
    is_raw = not sys.stdout.isatty() if raw is None else raw
    try:
        with connect_endpoint("server" if url else "cluster", endpoint, protocol=2) as client:
            session = Session(client, None if node is None else Address(*node), broadcasts=port is None)
            _run_commands(session, command, is_raw=is_raw)
    except DisconnectedError as exc:
        raise SupervisorError(_refusal(*endpoint[0][0]) or str(exc)) from exc
    except (TransferError, ClusterError) as exc:
        raise SupervisorError(str(exc)) from exc


def _refusal(host: str, port: int) -> str:
    """Return the refusal of a full or unavailable port, which the pipelined handshake loses; or empty."""
    try:
        [reply] = execute(Target(host, port), [("PING",)])
    except OSError:
        return ""  # the caller reports the original error
    if str(reply).startswith("CLUSTERDOWN"):
        return f"{host}:{port}: {reply}; run `pycluster status`"
    is_full = "max number of clients" in str(reply)
    return (
        f"{host}:{port}: max number of clients reached; close connections or raise maxclients"
        if is_full
        else ""
    )


def _run_commands(session: Session, command: tuple[str, ...], *, is_raw: bool) -> None:
    """Run `command`, or the commands on standard input if it is empty, and print the replies."""
    is_interactive = not command and sys.stdin.isatty()
    commands: Iterator[list[bytes]]
    if command:
        commands = iter([[os.fsencode(arg) for arg in command]])
    else:
        commands = prompt_commands() if is_interactive else read_commands(sys.stdin.buffer)
    for args in itertools.takewhile(lambda args: args[0].upper() not in (b"QUIT", b"EXIT"), commands):
        try:
            for reply in session.run(args):
                sys.stdout.buffer.write(format_raw(reply) if is_raw else format_readable(reply).encode())
                sys.stdout.buffer.flush()
        except ClusterError as exc:
            click.echo(f"(error) {exc}", err=True)
            if not is_interactive:
                sys.exit(1)
    if session.is_in_transaction:
        raise SupervisorError("the input ended before EXEC, so the transaction was not executed")


def _kill_script(path: Path, port: int | None, command: tuple[str, ...]) -> None:
    """Send SCRIPT KILL or FUNCTION KILL to the local nodes that `port` selects, or to all local nodes.

    This bypasses the client, which cannot connect while a node answers CLUSTER SLOTS with BUSY.
    """
    _directory, config = open_running_cluster(path, as_client=True)
    target = config.ports[port].plain_port if port in config.ports else port
    plans = [plan for plan in config.nodes if target in (None, plan.port, plan.plain_port)]
    if not plans:
        raise InputError(f"this host has no node{f' on port {port}' if port else 's'}")
    errors, is_killed = [], False
    for plan in plans:
        try:
            [reply] = probe.execute(probe.Target.for_local_node(config, plan), [command])
        except OSError as exc:
            reply = exc
        is_killed |= not isinstance(reply, Exception)
        if isinstance(reply, Exception) and not str(reply).startswith("NOTBUSY"):
            errors.append(f"node {plan.name}: {reply}")
    if errors or not is_killed:
        raise SupervisorError("; ".join(errors) or "NOTBUSY No scripts in execution right now.")
    click.echo("OK")


def _local_endpoint(path: Path, port: int | None) -> tuple[Endpoint, tuple[str, int] | None]:
    """Return the endpoint of the cluster in `path`, and the address of the node that `port` selects."""
    directory, config = open_running_cluster(path, as_client=True)
    endpoints = endpoints_by_port(path)
    if port is None:
        if not endpoints:
            raise InputError(f"the host in {path} has no nodes; use --url with the address of another host")
        return endpoints[min(endpoints)], None
    if port in endpoints and port not in config.port_numbers("redis"):
        return endpoints[port], None
    node_ports = [plan.port for plan in config.nodes]
    proxy_ports = config.port_numbers("redis", "cache", "proxy")
    if port not in (*node_ports, *proxy_ports):
        ports = ", ".join(map(str, sorted({*node_ports, *proxy_ports, *endpoints} - {0})))
        raise InputError(f"this cluster has no port {port}; its ports are {ports}")
    target = Target.from_bind(config.host, port)
    address = (target.host, target.port)
    if port in proxy_ports:
        # A proxy cannot prove that it knows the cluster secret, so log in like an application.
        return ([address], {"password": _proxy_password(directory, config, port)}), None
    return ([address], endpoints[min(endpoints)][1]), address


def _proxy_password(directory: ClusterDirectory, config: ClusterConfig, port: int) -> str | None:
    """Return the password for a local proxy port: REDISCLI_AUTH if it is set, otherwise the stored one."""
    password, stored = client_password(None), config.settings.get("requirepass")
    if password is not None or not stored:
        return password
    is_current = not find_default_user_line(config.settings) or accepts_password(config.settings, stored)
    problem = f"port {port} is a {config.ports[port].label} port, which needs the password in REDISCLI_AUTH"
    if not is_current:
        raise InputError(
            f"{problem}: only a hash of the current password is stored, as after `acl set` or "
            "CONFIG SET requirepass; node ports need no password"
        )
    # The supervisor holds the listening socket. Without it, another program could have bound the port.
    if not is_running(directory.supervisor_lock_path):
        raise InputError(f"{problem} while the supervisor is not running")
    return stored


def url_endpoint(url: str) -> Endpoint:
    """Parse a `--url` value. Raises InputError."""
    try:
        parsed = parse_url(url if "://" in url else f"redis://{url}")
    except UsageError as exc:
        raise InputError(f"invalid --url: {exc}") from exc
    settings = dict(parsed.settings)
    if settings.get("password") is None and (password := client_password(None)) is not None:
        settings["password"] = password
    return list(parsed.seeds), settings
