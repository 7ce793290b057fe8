"""``pycluster import``: parses the command line and connects to the source and the target."""

import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import attrs
import click
lazy import trio

from pycluster.cli.options.common import directory_option, password_file_option
from pycluster.cli.options.endpoints import SingleEndpointCommand
from pycluster.cli.options.quantities import Seconds
from pycluster.runtime.reporting.output import enable_output_dropping
from pycluster.runtime.secret_settings import client_password, read_password
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.wording import pluralize
from pycluster.transfer.endpoints import (
    CONNECT_TIMEOUT_S,
    Endpoint,
    cluster_endpoint,
    connect_endpoint,
    endpoint_from_url,
    shard_address,
    shards_target_warning,
    translate_tls_file_errors,
    unreachable_message,
)
from pycluster.transfer.errors import TransferError
lazy from pycluster.client import AsyncCluster, ClusterError
lazy from pycluster.client.errors import NoNodeReachableError
lazy from pycluster.transfer.direct_addresses import DirectAddresses
lazy from pycluster.transfer.plain_port import PlainPortImportPlan, Server, import_into_plain_port
lazy from pycluster.transfer.progress import import_progress
lazy from pycluster.transfer.run import Import, ImportPlan

PAUSE_S_DEFAULT = 10.0
PAUSE_S_MAX = 600.0


@click.command("import", cls=SingleEndpointCommand)
@click.argument("source", metavar="redis://[USER:PASSWORD@]HOST:PORT")
@password_file_option("the source's password")
@click.option(
    "--to",
    "target",
    metavar="HOST:PORT",
    help="Any node of the target, or its redis:// URL.  [default: the cluster in --dir]",
)
@click.option(
    "--to-password-file", type=click.Path(dir_okay=False), help="Read the password for --to from this file."
)
@directory_option
@click.option(
    "--redis-port",
    "--plain-port",
    "plain_port",
    type=int,
    help="Import a standalone server, with all its databases, into this Redis or plain port of the cluster "
    "in --dir.",
)
@click.option(
    "--replace",
    is_flag=True,
    help="Allow a target that already has data. Keys and search indexes with the same name are overwritten. "
    "With --redis-port, all of the port's data is replaced.",
)
@click.option("--follow", is_flag=True, help="Keep replicating until Ctrl-C, then verify and exit.")
@click.option(
    "--cut-over",
    is_flag=True,
    help="Leave writes on the source paused after verification, until --pause expires.",
)
@click.option(
    "--pause",
    "pause_s",
    type=Seconds(0.1, PAUSE_S_MAX),
    default=PAUSE_S_DEFAULT,
    show_default=True,
    help="Maximum time to pause writes on the source, in seconds.",
)
def import_command(
    *,
    source: str,
    password_file: str | None,
    target: str | None,
    to_password_file: str | None,
    path: Path,
    plain_port: int | None,
    replace: bool,
    follow: bool,
    cut_over: bool,
    pause_s: float,
) -> None:
    """Copy a running Redis or Valkey into a cluster.

    The source can be a standalone server or a cluster. The import acts as a replica: it copies all data, then
    streams every change. Finally, it briefly pauses writes on the source and verifies that both sides match.

    Exit status: 0 if both sides match, 1 if not, 2 for invalid input.

    \b
    Examples:
      pycluster import redis://10.0.0.5:6379
      pycluster import redis://10.0.0.5:6379 --follow --cut-over
      pycluster import redis://10.0.0.5:6379 --redis-port 6379
    """
    # Keep importing even if the progress output is no longer being read.
    enable_output_dropping()
    plan = ImportPlan(replace=replace, follow=follow, cut_over=cut_over, pause_ms=round(1_000 * pause_s))
    if plain_port is not None:
        _import_to_plain_port(source, client_password(password_file), target, path, plain_port, plan)
        return
    try:
        source_seeds, source_settings = endpoint_from_url(source, client_password(password_file))
        target_password = read_password(to_password_file) if to_password_file else None
        target_endpoint = endpoint_from_url(target, target_password) if target else cluster_endpoint(path)
    except ValueError as exc:
        raise InputError(str(exc)) from exc
    if not target and (warning := shards_target_warning(path)):
        click.echo(f"warning: {warning}", err=True)
    user, password = source_settings.get("username"), source_settings.get("password")
    plan = attrs.evolve(plan, user=user or "", password=password or "")
    endpoints = ((source_seeds, source_settings), target_endpoint)
    trio.run(_run, endpoints, plan, restrict_keyboard_interrupt_to_checkpoints=True)


def _import_to_plain_port(
    source: str, password: str | None, target: str | None, path: Path, plain_port: int, options: ImportPlan
) -> None:
    """Import an entire standalone server into a Redis port or a plain port."""
    if target is not None:
        raise InputError("--redis-port cannot be used with --to: it refers to the cluster in --dir")
    directory, config = open_cluster(path)
    plain_ports = config.port_numbers("plain", "redis")
    if plain_port not in plain_ports:
        ports = ", ".join(map(str, plain_ports)) or "none"
        raise InputError(f"the cluster has no Redis or plain port {plain_port}; it has {ports}")
    try:
        [(host, port), *_others], settings = endpoint_from_url(source, password)
    except ValueError as exc:
        raise InputError(str(exc)) from exc
    tls = {name: value for name, value in settings.items() if name.startswith("ssl")}
    local_host, local_port = shard_address(directory, config, plain_port)
    login = tuple(settings[name] for name in ("username", "password") if settings.get(name))
    plan = PlainPortImportPlan(
        port=plain_port,
        replace=options.replace,
        cut_over=options.cut_over,
        pause_ms=options.pause_ms,
        follow=_wait_for_interrupt if options.follow else None,
    )
    local_server = Server(
        host=local_host,
        port=local_port,
        secret=config.secret,
        address_remap=DirectAddresses(directory, config),
    )
    try:
        # This reports a wrong password or certificate together with its fix.
        with connect_endpoint("source", ([(host, port)], settings)):
            pass
        keys = import_into_plain_port(
            Server(host=host, port=port, login=login, tls=tls), local_server, plan, click.echo
        )
    except TransferError as exc:
        raise SupervisorError(str(exc)) from exc
    summary = ", ".join(f"{count} in database {number}" for number, count in sorted(keys.items()))
    click.echo(f"port {plain_port} has all data: {summary or 'no keys'}")


def _wait_for_interrupt() -> None:
    """Block until SIGINT or SIGTERM."""

    # Unlike `sigwait`, a handler also works if the kernel delivers the signal to another thread.
    async def wait() -> None:
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            await anext(signals)

    trio.run(wait)


async def _run(endpoints: tuple[Endpoint, Endpoint], plan: ImportPlan) -> None:
    stop_requested = trio.Event()
    try:
        with import_progress() as progress:
            async with trio.open_nursery() as tasks:
                if plan.follow:
                    await tasks.start(_watch_interrupts, stop_requested)
                async with (
                    _connect("source", *endpoints[0]) as source,
                    _connect("cluster", *endpoints[1]) as target,
                ):
                    result = await Import(source, target, plan, progress, stop_requested).run()
                tasks.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        if group.subgroup(KeyboardInterrupt):
            raise KeyboardInterrupt from None
        _expected, unexpected = group.split((TransferError, ClusterError))
        if unexpected:
            raise
        # The CLI prints a `SupervisorError` without a traceback.
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise SupervisorError(str(first)) from first
    verdict = (
        "the target has all keys of the source, and kept its other keys"
        if plan.replace
        else "both sides are equal"
    )
    print(
        f"{verdict}: {pluralize(result.keys, 'key')}, "
        f"{pluralize(result.compared_values, 'value')} compared"
        + (f", {pluralize(result.recopied_keys, 'key')} copied again" if result.recopied_keys else "")
    )
    if plan.cut_over:
        print("writes on the source stay paused until --pause expires: switch its clients to the cluster now")


@asynccontextmanager
async def _connect(side: str, seeds: list[tuple[str, int]], settings: dict[str, Any]) -> AsyncIterator[Any]:
    """Connect to the source or target. Raises a TransferError that names `side` if it is unreachable."""
    (host, port), *others = seeds
    with translate_tls_file_errors(side):
        client = AsyncCluster(
            host,
            port,
            seeds=others,
            client_name="pycluster-import",
            connect_timeout_s=CONNECT_TIMEOUT_S,
            **settings,
        )
    try:
        await client.connect()
    except NoNodeReachableError as exc:
        raise TransferError(unreachable_message(side, exc, settings)) from exc
    async with client:
        yield client


async def _watch_interrupts(stop_requested: Any, *, task_status: Any) -> None:
    """Stop following on the first SIGINT or SIGTERM, and abort the import on the second."""
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        task_status.started()
        async for _signum in signals:
            if stop_requested.is_set():
                raise KeyboardInterrupt
            stop_requested.set()
