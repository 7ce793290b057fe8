"""``pycluster bench``: generate load against a server or cluster and print the results."""

import importlib.util
import json
import os
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import attrs
import click

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.load import LoadSettings
from pycluster.bench.load_report import to_tables
from pycluster.cli.options.quantities import Bytes, Seconds, WholeSeconds
from pycluster.runtime.secret_settings import client_password
from pycluster.supervisor.terminal import Terminal
lazy from pycluster.bench import _loadgen

RATE_DEFAULT = 10_000.0
FILL_CONNECTIONS = 8
FILL_PIPELINE = 32
# Output width in columns when writing to a file or pipe.
OUTPUT_WIDTH = 120
CHECKOUT = Path(__file__).resolve().parents[2]


@attrs.frozen
class Address:
    """A server address with optional credentials."""

    host: str
    port: int
    username: str | None
    password: str | None = attrs.field(repr=False)


def parse_address(_ctx: click.Context, _argument: click.Parameter, value: str) -> Address:
    """Parse ``HOST:PORT`` or ``redis://[USER]:PASSWORD@HOST:PORT``. An IPv6 address may be in brackets."""
    if value.startswith("rediss://"):
        raise click.BadParameter("bench does not support TLS")
    credentials, at, host_port = value.removeprefix("redis://").rstrip("/").rpartition("@")
    host, colon, port = host_port.rpartition(":")
    if not (colon and host and port.isdecimal() and 0 < int(port) < 65_536):
        raise click.BadParameter(f"{host_port} is not HOST:PORT")
    username, _, password = credentials.partition(":")
    return Address(
        host=host.removeprefix("[").removesuffix("]"),
        port=int(port),
        username=unquote(username) or None,
        password=unquote(password) if at else None,
    )


class ReadWriteRatio(click.ParamType[tuple[int, int]]):
    """A ``READS:WRITES`` ratio of two integers, at least one of them nonzero."""

    name = "reads:writes"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[int, int]:
        """Parse the ratio into ``(reads, writes)``."""
        reads, colon, writes = str(value).partition(":")
        if not (colon and reads.isdecimal() and writes.isdecimal() and int(reads) + int(writes) > 0):
            self.fail(f"{value} is not READS:WRITES", param, ctx)
        return int(reads), int(writes)


@click.command()
@click.argument("address", callback=parse_address, metavar="HOST:PORT")
@click.option(
    "--password-file",
    type=click.Path(dir_okay=False),
    help="File containing the password [default: $REDISCLI_AUTH].",
)
@click.option(
    "--rate",
    type=click.FloatRange(min=0, min_open=True),
    help=f"Total operations per second [default: {RATE_DEFAULT:,.0f}].",
)
@click.option(
    "--pipeline",
    type=click.IntRange(min=1),
    help="Run a closed loop with this pipeline depth instead of a fixed rate.",
)
@click.option(
    "--connections",
    "-c",
    type=click.IntRange(min=1),
    default=50,
    show_default=True,
    help="Total connections, spread over the primaries.",
)
@click.option("--duration", "duration_s", type=Seconds(min=0, min_open=True), help="Seconds [10].")
@click.option(
    "--ops", type=click.IntRange(min=1), help="Stop after this many operations instead of after --duration."
)
@click.option(
    "--warm-up",
    "warmup_s",
    type=Seconds(min=0),
    default=1.0,
    show_default=True,
    help="Seconds of load before measurement starts.",
)
@click.option(
    "--keys", type=click.IntRange(min=1), default=100_000, show_default=True, help="Number of distinct keys."
)
@click.option("--key-size", type=Bytes(min=1), default=16, show_default=True, help="Bytes.")
@click.option("--value-size", type=Bytes(min=0), default=100, show_default=True, help="Bytes.")
@click.option(
    "--mix", type=ReadWriteRatio(), default="10:1", show_default=True, help="Ratio of reads to writes."
)
@click.option(
    "--distribution",
    type=click.Choice(["uniform", "zipf", "sequential"]),
    default="uniform",
    show_default=True,
)
@click.option("--zipf-exponent", type=click.FloatRange(min=0), default=0.99, show_default=True)
@click.option("--expire", "expire_s", type=WholeSeconds(min=1), help="TTL of written keys, in seconds.")
@click.option(
    "--cluster/--single", default=None, help="Route by slot, or use a single server [default: auto-detect]."
)
@click.option(
    "--fill/--no-fill", default=True, show_default=True, help="Write every key once before the run."
)
@click.option("--core", type=int, help="Pin the load generator to this CPU core.")
@click.option(
    "--spin/--no-spin",
    default=None,
    help="Busy-poll for precise timing [default: on at a fixed rate with two or more cores].",
)
@click.option(
    "--lag-max",
    "lag_max_s",
    type=Seconds(min=0),
    default=1.0,
    show_default=True,
    help="Skip operations that fall more than this many seconds behind schedule.",
)
@click.option("--seed", type=click.IntRange(min=0), default=1, show_default=True)
@click.option("--json", "as_json", is_flag=True, help="Print the result as one JSON object.")
def bench(
    *,
    address: Address,
    password_file: str | None,
    rate: float | None,
    pipeline: int | None,
    duration_s: float | None,
    ops: int | None,
    mix: tuple[int, int],
    fill: bool,
    core: int | None,
    spin: bool | None,
    as_json: bool,
    **load_options: Any,
) -> None:
    """Benchmark a server or cluster and report its latency.

    HOST:PORT is the server, or any node of the cluster. To authenticate, use
    redis://[USER]:PASSWORD@HOST:PORT. Operations are scheduled at a fixed rate, regardless of the server's
    speed, and latency is measured from the scheduled time. Keys named key:000... to key:999... are
    overwritten.

    \b
    Examples:
      pycluster bench 127.0.0.1:7000
      pycluster bench 127.0.0.1:7000 --rate 50000 --duration 30
      pycluster bench 127.0.0.1:7000 --pipeline 16 --mix 1:1 --json
    """
    if rate is not None and pipeline is not None:
        raise click.UsageError("--rate (open loop) and --pipeline (closed loop) cannot be used together")
    if duration_s is not None and ops is not None:
        raise click.UsageError("--duration and --ops cannot be used together")
    if core is not None and core not in os.sched_getaffinity(0):
        raise click.BadParameter(f"core {core} is not available", param_hint="--core")
    open_loop = pipeline is None
    settings = LoadSettings(
        host=address.host,
        port=address.port,
        username=address.username,
        password=address.password or client_password(password_file),
        rate=(rate if rate is not None else RATE_DEFAULT) if open_loop else None,
        pipeline=pipeline if pipeline is not None else 1,
        duration_s=duration_s if duration_s is not None or ops is not None else 10.0,
        ops=ops,
        reads=mix[0],
        writes=mix[1],
        # On a single core, busy polling would starve the server.
        spin=open_loop and len(os.sched_getaffinity(0)) > 1 if spin is None else spin,
        **load_options,
    )
    _build_load_generator()
    try:
        with pinned_to_core(core):
            if fill:
                _fill(settings)
            report = _loadgen.run(**settings.arguments())
    except ValueError as exc:
        raise click.UsageError(str(exc)) from exc
    except OSError as exc:
        raise click.ClickException(str(exc)) from exc
    if as_json:
        public_settings = {name: value for name, value in settings.arguments().items() if name != "password"}
        click.echo(json.dumps({"settings": public_settings, "report": report}, indent=1))
        return
    console = Terminal()
    if not console.is_terminal:
        console = Terminal(width=OUTPUT_WIDTH)
    for part in to_tables(settings, report):
        console.print(part)


def _build_load_generator() -> None:
    """Build the load generator if it is missing, as it is after the first build of a checkout."""
    if importlib.util.find_spec("pycluster.bench._loadgen") is None:
        script = 'set -euo pipefail; root="$0"; source "$root/scripts/lib/venv.sh"; ensure_venv loadgen'
        if status := subprocess.call(["bash", "-c", script, CHECKOUT]):
            raise SystemExit(status)
        importlib.invalidate_caches()


def _fill(settings: LoadSettings) -> None:
    """Write every key once, as fast as possible."""
    one_pass = attrs.evolve(settings, ops=settings.keys, duration_s=None, warmup_s=0.0)
    writes = attrs.evolve(one_pass, reads=0, writes=1, distribution="sequential")
    fill = attrs.evolve(writes, rate=None, spin=False, connections=FILL_CONNECTIONS, pipeline=FILL_PIPELINE)
    report = _loadgen.run(**fill.arguments())
    if report["ops_done"] < settings.keys:
        error_counts = ", ".join(f"{kind} ({count:,})" for kind, count in report["errors"].items())
        raise click.ClickException(
            f"the initial fill wrote only {report['ops_done']:,} of {settings.keys:,} keys: {error_counts}"
        )
