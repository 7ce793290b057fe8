"""Declares the options of `pycluster up`, and their layout in its help."""

from collections.abc import Callable
from typing import Any

import click

from pycluster.cli.options.common import YES_NO, host_options, tls_options
from pycluster.cli.options.follow import FOLLOW_OPTIONS, follow_options
from pycluster.cli.options.quantities import CountOrAuto
from pycluster.cli.options.settings_command import SettingsCommand
from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.node.proxy.spec import DERIVED_WORKERS_MAX, WORKERS_MAX
from pycluster.runtime.bind import PORT_MAX
from pycluster.supervisor.changes.options.up_options import (
    ACK_REPLICAS_MAX,
    NODES_DEFAULT,
    PORT_DEFAULT,
    REPLICAS_DEFAULT,
)
from pycluster.supervisor.confirmation import yes_option
from pycluster.supervisor.duties.backup_schedule import INTERVAL_DEFAULT, KEEP_COUNT_DEFAULT
from pycluster.supervisor.hints import BIND_DEFAULT, DIRECTORY_DEFAULT

# The rows of `pycluster up --help`, which must fit on a screen of 80 by 24 characters.
COMMON_OPTIONS = (
    ("--nodes N|auto", f"Number of nodes, or one per core.  [default: {NODES_DEFAULT}]"),
    ("--replicas N", f"Replicas per primary.  [default: {REPLICAS_DEFAULT}]"),
    ("--cache SIZE|PERCENT%", "Run as a cache with this total memory."),
    ("--redis-port PORT", "Drop-in for one Redis server, as for job queues."),
    ("--cache-port PORT", "All shards, for clients without cluster support."),
    ("--port PORT", f"Port of the first node.  [default: {PORT_DEFAULT}]"),
    ("--bind ADDRESS...", f"Addresses to listen on.  [default: {BIND_DEFAULT}]"),
    ("--requirepass-file FILE", "Require the password in this file."),
    ("--tls", "Enable TLS with generated certificates."),
    ("--dir DIRECTORY", f"Cluster directory.  [default: ./{DIRECTORY_DEFAULT}]"),
    ("-d, --detach", "Run in the background."),
    ("--dry-run", "Print the changes without making them."),
    ("--help-all", "Show all options, such as for several hosts."),
)

# The sections of `pycluster up --help-all`.
OPTION_GROUPS = {
    "General": ("--dir", "--detach", "--config", "--dry-run", "--yes", "--help", "--help-all"),
    "Topology": ("--nodes", "--replicas", "--placement"),
    "Network": ("--bind", "--port", "--redis-port", "--cache-port", "--memcached-port", "--proxy-workers"),
    "Memory": ("--cache", "--maxmemory", "--maxmemory-policy"),
    "Durability": ("--consistency", "--ack-replicas", "--appendonly", "--appendfsync"),
    "Backups and recovery": ("--backup-dir", "--backup-every", "--backup-keep", "--rebuild-state"),
    "Multiple hosts": (
        "--bus-port",
        "--join",
        "--secret-file",
        "--announce-host",
        "--zone",
        "--primaries",
        "--separate-cluster",
    ),
    "TLS": ("--tls", "--tls-name", "--tls-cert-file", "--tls-key-file", "--tls-ca-cert-file"),
    "PostgreSQL": FOLLOW_OPTIONS,
    "Monitoring": ("--metrics-port", "--console-port", "--log-format"),
    "Advanced ports": ("--plain-port", "--proxy-port"),
}


_PARAMETERS: tuple[Callable[[Any], Any], ...] = (
    click.option(
        "--nodes",
        metavar="N|auto",
        type=CountOrAuto(1, NODE_COUNT_MAX),
        help="Number of sharded nodes, including replicas. Each Redis port, and each memcached port with its "
        "own cache, adds its own nodes. With auto, a new host runs one node per usable core, as far as its "
        f"memory allows.  [default: {NODES_DEFAULT}]",
    ),
    click.option(
        "--replicas",
        metavar="N",
        type=click.IntRange(0),
        help=f"Replicas per primary.  [default: {REPLICAS_DEFAULT}]",
    ),
    click.option(
        "--placement",
        type=click.Choice(["auto", "manual"]),
        help="With auto, the cluster keeps --replicas replicas of each shard on other hosts, and grows when "
        "a host joins.  [default: manual]",
    ),
    click.option(
        "--port",
        metavar="PORT",
        type=click.IntRange(1, PORT_MAX),
        help=f"Port of the first node; the rest use consecutive ports.  [default: {PORT_DEFAULT}]",
    ),
    click.option(
        "--redis-port",
        "redis_ports",
        metavar="PORT[,maxmemory=SIZE...]",
        multiple=True,
        help="Drop-in for one Redis server, such as for job queues: a dedicated shard that evicts nothing by "
        "default and hides failovers. Also takes timeout=SECONDS. PORT=0 closes PORT and deletes its data.",
    ),
    click.option(
        "--cache-port",
        "cache_ports",
        metavar="PORT[,OPTION=VALUE...]",
        multiple=True,
        help="Serves all shards to clients without cluster support, for caches and sessions, and "
        "hides failovers. Options: transactions=per-shard, timeout=SECONDS. PORT=0 closes PORT.",
    ),
    click.option(
        "--proxy-port",
        "proxy_ports",
        metavar="PORT[=PLAINPORT][,OPTION=VALUE...]",
        multiple=True,
        help="Port that serves all shards, or a plain port's data, as one Redis server and hides failovers. "
        "Options: transactions=per-shard, timeout=SECONDS. PORT=0 closes PORT; 0 closes all.",
    ),
    click.option(
        "--proxy-workers",
        metavar="N",
        type=click.IntRange(0, WORKERS_MAX),
        help="Proxy threads per Redis, cache or proxy port; 0 restores the default.  "
        f"[default: half of the cores, at most {DERIVED_WORKERS_MAX}]",
    ),
    click.option(
        "--plain-port",
        "plain_ports",
        metavar="PORT[,maxmemory=SIZE...]",
        multiple=True,
        help="Like --redis-port, but served directly by the shard's primary, so a failover disconnects the "
        "clients. PORT=0 closes PORT.",
    ),
    click.option(
        "--memcached-port",
        "memcached_ports",
        metavar="PORT[=TARGET/DATABASE][,maxmemory=SIZE...]",
        multiple=True,
        help="Port for memcached clients, with a dedicated cache or the data of TARGET: a Redis port, or "
        "`cluster` for all shards. PORT=0 closes PORT; 0 closes all.",
    ),
    click.option(
        "--bus-port",
        metavar="PORT",
        type=click.IntRange(0, PORT_MAX),
        help="Port for connections from other hosts; 0 disables it.  [default: 0; with --join, --port "
        "plus 10000]",
    ),
    click.option(
        "--metrics-port",
        metavar="PORT",
        type=click.IntRange(0, PORT_MAX),
        help="Port that serves Prometheus /metrics for this host's nodes; 0 disables it.  [default: 0]",
    ),
    click.option(
        "--console-port",
        metavar="[ADDRESS:]PORT",
        help="Port of the web console; 0 disables it. Without ADDRESS, only this host can connect.",
    ),
    host_options,
    click.option(
        "--primaries",
        metavar="N",
        type=click.IntRange(0, NODE_COUNT_MAX),
        default=0,
        help="With --join: how many of the new nodes become primaries without slots instead of replicas.",
    ),
    click.option(
        "--detach", "-d", is_flag=True, help="Run in the background; return once all nodes are serving."
    ),
    click.option(
        "--cache",
        metavar="SIZE|PERCENT%",
        help="Run as a cache with this total memory for all nodes of this host, such as 8gb or 80%.",
    ),
    click.option("--maxmemory", metavar="SIZE", help="Memory limit per node, such as 100mb."),
    click.option(
        "--maxmemory-policy",
        metavar="POLICY",
        help="Eviction policy at the memory limit, such as allkeys-lru.",
    ),
    click.option(
        "--appendonly",
        type=YES_NO,
        help="Log every write to an append-only file (AOF).  [default: yes, except for a cache]",
    ),
    click.option(
        "--appendfsync",
        type=click.Choice(["always", "everysec", "no"]),
        help="When to fsync the AOF.  [default: everysec]",
    ),
    click.option(
        "--config",
        metavar="FILE",
        expose_value=False,
        help="Read options and settings from a file in redis.conf syntax.",
    ),
    tls_options,
    click.option(
        "--backup-dir", metavar="FOLDER", help='Write scheduled backups to this folder; "" disables them.'
    ),
    click.option(
        "--backup-every",
        metavar="TIME",
        help=f"Interval between backups, such as 6h.  [default: {INTERVAL_DEFAULT}]",
    ),
    click.option(
        "--backup-keep",
        type=click.IntRange(1),
        help=f"Number of backups to keep.  [default: {KEEP_COUNT_DEFAULT}]",
    ),
    follow_options,
    click.option(
        "--consistency",
        type=click.Choice(["eventual", "acknowledged"]),
        help="Reply to a write immediately (eventual), or after replicas have acknowledged it.  "
        "[default: eventual, but deletions and a Redis port's writes wait for a replica on another host]",
    ),
    click.option(
        "--ack-replicas",
        metavar="N",
        type=click.IntRange(1, ACK_REPLICAS_MAX),
        help="Replicas that must acknowledge each write in acknowledged mode.  [default: 1]",
    ),
    click.option("--rebuild-state", is_flag=True, help="Rebuild a lost bus.state from the nodes' files."),
    click.option(
        "--separate-cluster",
        "is_separate",
        is_flag=True,
        help="Accept writes in a new cluster although another cluster expects one of its hosts at this "
        "address.",
    ),
    click.option(
        "--dry-run",
        is_flag=True,
        help="Print the changes, and any data that they would evict or delete, without making them.",
    ),
    yes_option,
    click.option("--lifeline", type=int, hidden=True),
    click.option("--successor", "is_successor", is_flag=True, hidden=True),
    click.option("--only-check", "is_check", is_flag=True, hidden=True),
    click.argument("options", nargs=-1, type=click.UNPROCESSED, metavar="[--NAME VALUE]..."),
)


def up_command(callback: Callable[..., None]) -> click.Command:
    """Return the `up` command, which passes the values of its options to `callback`."""
    for declare in reversed(_PARAMETERS):
        callback = declare(callback)
    return click.command(cls=SettingsCommand, option_groups=OPTION_GROUPS, common_options=COMMON_OPTIONS)(
        callback
    )
