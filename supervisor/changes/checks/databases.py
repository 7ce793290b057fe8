"""Checks that `databases` or `cluster-databases` can be lowered: the removed databases must be empty."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, translate_file_errors
from pycluster.supervisor.hints import format_command
lazy from pycluster.node._engine import check_aof, check_rdb
lazy from pycluster.node.data_files.scan import scan
lazy from pycluster.supervisor.monitoring.collector import probe_nodes

# The engine's default, which matches Redis.
DATABASES_DEFAULT = 16
CLUSTER_DATABASES = "cluster-databases"


def check_databases(directory: ClusterDirectory, before: ClusterConfig, after: ClusterConfig) -> None:
    """Check that no node has keys in a database that `after` removes.

    Such a node could neither load its data nor replicate from a primary that has such keys. Every node's
    snapshot and AOF are scanned too, with no time limit, because a node cannot load a key of a removed
    database, even if the key has been deleted since.

    Raises:
        InputError: a node has such keys, or cannot be checked.
    """
    if (count := databases_count(after.settings)) < databases_count(before.settings):
        _check_nodes(directory, before, [plan for plan in before.nodes if plan.plain_port], count)
    if (count := cluster_databases_count(after.settings)) < cluster_databases_count(before.settings):
        _check_nodes(directory, before, [plan for plan in before.nodes if not plan.plain_port], count)


def _check_nodes(
    directory: ClusterDirectory, before: ClusterConfig, plans: Sequence[NodePlan], count: int
) -> None:
    alive = adoption.running_nodes(directory, before) if plans else {}
    running_plans = [plan for plan in plans if plan.node_id in alive]
    for plan, reply in zip(running_plans, probe_nodes(before, running_plans), strict=True):
        if reply is None or reply.is_loading:
            raise InputError(
                f"{_option(plan)} {count}: cannot check which databases node {plan.name} uses, because it "
                "is loading or not responding; try again later"
            )
        _check_keys_in_range(
            plan, count, {number: state.keys_count for number, state in reply.databases.items()}
        )
    for plan in plans:
        files = scan(directory.node_directory(plan), before.settings)
        # A running node can replace an AOF's base at any time, so its manifest is checked instead.
        bases = [] if plan.node_id in alive else [each for each in files.aof_parts if each.suffix == ".rdb"]
        for dump in (*files.snapshots, *bases):
            with translate_file_errors(f"cannot read {dump}"):
                stored = {number: keys for number, (keys, _) in check_rdb(dump)["databases"].items()}
            _check_keys_in_range(plan, count, stored, is_snapshot=True)
        if files.has_manifest and (highest := _highest_database(files.manifest)) >= count:
            raise InputError(
                f"{_option(plan)} {count} is too low: the AOF of node {plan.name} has writes to database "
                f"{highest}; use at least {_option(plan)} {highest + 1}, or empty that database, write "
                "to database 0, and then run BGREWRITEAOF on the node"
            )


def _highest_database(manifest: Path) -> int:
    with translate_file_errors(f"cannot read {manifest}"):
        try:
            return max((file["highest_database"] for file in check_aof(manifest, False)), default=0)
        except ValueError as exc:
            raise InputError(f"cannot check which databases {manifest} uses: {exc}") from exc


def databases_count(settings: Mapping[str, str]) -> int:
    """Return the number of databases of a plain port under these settings."""
    return int(settings.get("databases", DATABASES_DEFAULT))


def cluster_databases_count(settings: Mapping[str, str]) -> int:
    """Return the number of databases of the sharded nodes under these settings."""
    return int(settings.get(CLUSTER_DATABASES, 1))


def cache_database_warnings(path: Path, config: ClusterConfig) -> list[str]:
    """Warn if the cache ports lack database 1, which frameworks select by default."""
    if not (ports := config.port_numbers("cache")) or cluster_databases_count(config.settings) > 1:
        return []
    command = format_command(f"up --{CLUSTER_DATABASES} {DATABASES_DEFAULT}", path)
    return [
        f"warning: cache port {ports[0]} has only database 0, so clients that select another "
        f"database fail. To add databases, run `{command}` before clients use them"
    ]


def _option(plan: NodePlan) -> str:
    return "--databases" if plan.plain_port else "--cluster-databases"


def _check_keys_in_range(
    plan: NodePlan, count: int, keys: Mapping[int, int], *, is_snapshot: bool = False
) -> None:
    highest = max((number for number, keys_count in keys.items() if keys_count), default=0)
    if highest >= count:
        owner = f"the snapshot of node {plan.name}" if is_snapshot else f"node {plan.name}"
        remedy = ", or empty that database and then run SAVE on the node" if is_snapshot else ""
        raise InputError(
            f"{_option(plan)} {count} is too low: {owner} has keys in database {highest}; use "
            f"at least {_option(plan)} {highest + 1}{remedy}"
        )
