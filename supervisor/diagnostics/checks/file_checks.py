"""Reads and checks the files in a cluster directory."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.view import ClusterView
from pycluster.node.data_files.scan import scan
from pycluster.node.data_files.set_aside import next_set_aside_path
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.view_file import VIEW_FILE_NAME, load_view
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.remedies import (
    CommandFormatter,
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import state_file_problem
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.hints import down_warning, program_name
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.wording import join_truncated, join_with_and


@attrs.frozen(kw_only=True)
class ClusterFiles:
    """The contents of the files in a cluster directory.

    Attributes:
        config: The contents of `cluster.json`.
        state_path: The path of `bus.state`.
        is_up: Whether a supervisor or a bus is running.
        state_problem: The problem with `bus.state`, such as `is lost`; empty if it is intact.
        is_state_accessible: False if the operating system refuses to open `bus.state`.
        committed_view: The view stored in `bus.state`; None if it is unreadable.
        local_ids: The ids of this host's nodes according to `bus.state`.
        saved_views: Each node's saved view by node name; None if the file is damaged. Nodes without a file
            are omitted.
    """

    config: ClusterConfig
    state_path: Path
    is_up: bool
    state_problem: str = ""
    is_state_accessible: bool = True
    committed_view: ClusterView | None = None
    local_ids: frozenset[str] = frozenset()
    saved_views: Mapping[str, ClusterView | None] = attrs.field(factory=dict)

    @property
    def newest_view(self) -> ClusterView | None:
        """The newest view in any of the files."""
        views = [self.committed_view, *self.saved_views.values()]
        own_views = [view for view in views if view is not None and view.cluster_id == self.config.cluster_id]
        return max(own_views, key=lambda view: view.current_epoch, default=None)


def check_files(files: ClusterFiles, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Find damaged files and inconsistencies between files."""
    if files.state_problem:
        remedy = _rebuild_remedy(files, format_cmd)
        yield Finding("state", "bus.state", files.state_problem, remedy)
    elif files.committed_view is not None:
        yield from _check_node_lists(files, files.committed_view, format_cmd)
    for name, view in files.saved_views.items():
        if view is None:
            problem = "its cluster.view file is damaged; that file is needed to rebuild a lost bus.state"
            remedy = (
                restart_node_remedy(name, format_cmd) if files.is_up else start_cluster_remedy(format_cmd)
            )
            yield Finding("kept-view", name, problem, remedy)


def check_damaged_files(directory: ClusterDirectory, cluster: CheckContext) -> Iterator[Finding]:
    """Report the data files that this host's nodes could not load, unless a sync is replacing them."""
    shards: dict[str, dict[NodePlan, Sequence[Path]]] = {}
    for plan, reply in cluster.local_replies:
        if reply.link in ("up", "sync") or reply.is_loading:
            continue
        if paths := scan(directory.node_directory(plan), {}).damaged:
            record = cluster.view.get(plan.node_id)
            shards.setdefault(plan.node_id if record is None else record.shard_id, {})[plan] = paths
    for nodes in shards.values():
        for plan, paths in nodes.items():
            names = join_with_and([each.stem for each in paths])
            logs, restart = (cluster.format_cmd(f"{command} {plan.name}") for command in ("logs", "restart"))
            if len(nodes) > 1:
                # The first node to restart would not serve until the other repaired copies have been loaded.
                restart = f"{cluster.format_cmd('down')} && {cluster.format_cmd('up --detach')}"
            problem = f"cannot load its damaged {names}, and has no primary to copy: see `{logs}`"
            remedy = _repair_remedy([path for each in nodes.values() for path in each], restart)
            yield Finding("damaged-file", plan.name, problem, remedy, explains=(plan.node_id,))


def _repair_remedy(paths: Sequence[Path], restart: str) -> Remedy:
    """Return the remedy for all damaged files of a shard, each of which prevents a node's promotion."""
    moves = {
        path: shlex.join(("mv", str(path), str(next_set_aside_path(path.with_suffix(""))))) for path in paths
    }
    fixes = {
        path: f"{program_name()} check --fix {shlex.quote(str(manifest))}"
        for path in paths
        for manifest in path.glob("*.manifest")
        if not manifest.name.startswith("temp-")
    }
    if fixes:
        others = "" if len(fixes) == len(paths) else ", and give up the other damaged files"
        action = f"repair the AOF, which asks before it discards writes{others}"
    else:
        action = f"replace {join_with_and([*map(str, paths)])} and run `{restart}`, or give up the data"
    return Remedy(
        f"unless another node has an intact copy, {action}",
        " && ".join((*(moves | fixes).values(), restart)),
        needs_supervisor=True,
    )


def _check_node_lists(
    files: ClusterFiles, committed_view: ClusterView, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Find nodes that are listed in only one of `cluster.json` and `bus.state`. A start reconciles them."""
    remedy = (
        restart_cluster_remedy(files.config, format_cmd) if files.is_up else start_cluster_remedy(format_cmd)
    )
    planned = {plan.node_id: plan for plan in files.config.nodes}
    unknown = [
        plan.name
        for plan in planned.values()
        if not plan.is_leaving and committed_view.get(plan.node_id) is None
    ]
    if unknown:
        problem = f"does not list {join_truncated(unknown)}, although cluster.json does"
        yield Finding("nodes", "bus.state", problem, remedy)
    surplus = [node for node in committed_view.nodes if node.node_id in files.local_ids - planned.keys()]
    if surplus:
        problem = (
            f"does not list {join_truncated([node.name for node in surplus])}, although "
            "bus.state does for this host"
        )
        yield Finding("nodes", "cluster.json", problem, remedy)


def _rebuild_remedy(files: ClusterFiles, format_cmd: CommandFormatter) -> Remedy:
    """Return the remedy for a lost `bus.state`. With several hosts, rebuilding it could cause a split
    brain.
    """
    loss = down_warning(files.config) if files.is_up else ""
    if files.config.bus_port:
        config, down = files.config, format_cmd("down")
        recover = f"{program_name()} recover --lost {config.public_host}:{config.bus_port}"
        join = f"--join HOST:BUSPORT --secret-file FILE --bind {shlex.quote(config.bind)}"
        start = format_cmd(f"{'up --detach' if config.nodes else 'witness'} {join}")
        return Remedy(
            f"if other hosts are running without this one, run `{down}`, move this host's directory away, "
            f"run `{recover}` on another host, and rejoin with `{start}` and this host's other options; only "
            f"if this is the sole host, run `{down}` and `{format_cmd('up --detach --rebuild-state')}`{loss}"
        )
    stop = [format_cmd("down")] if files.is_up else []
    action = f"rebuild it from the nodes' files{loss}"
    if not files.is_state_accessible:
        action = f"make {files.state_path} readable and writable for this user, or remove it and {action}"
    return Remedy(action, " && ".join([*stop, format_cmd("up --detach --rebuild-state")]))


def read_cluster_files(host: HostState) -> ClusterFiles:
    """Read the files in the cluster directory, recording any that are damaged or inaccessible."""
    directory, config = host.directory, host.config
    folders = {plan.name: directory.node_directory(plan) for plan in config.active_nodes}
    files = ClusterFiles(
        config=config,
        state_path=directory.path / STATE_FILE_NAME,
        is_up=adoption.is_up(directory, config),
        saved_views={
            name: load_view(folder) for name, folder in folders.items() if (folder / VIEW_FILE_NAME).exists()
        },
    )
    try:
        problem = state_file_problem(directory, config)
    except OSError as exc:
        return attrs.evolve(
            files, state_problem=f"cannot be accessed: {exc.strerror}", is_state_accessible=False
        )
    if problem or (state := host.state) is None:
        # Only a new host with nodes may lack the file. A witness writes it when it joins.
        return attrs.evolve(files, state_problem=problem or ("" if config.nodes else "is missing"))
    local_ids = frozenset(
        each.node_id for each in state.committed_map.members if each.host_id == state.host_id
    )
    return attrs.evolve(files, committed_view=host.view, local_ids=local_ids)
