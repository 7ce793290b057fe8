"""The `Finding` type of `doctor`, and the checks of the files in a cluster directory. No I/O."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.map.slot_changes import CloseSlots
from pycluster.cluster.view import ClusterView
from pycluster.supervisor.diagnostics.remedies import (
    CommandFormatter,
    Remedy,
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.wording import join_truncated

STOPPED_KIND = "stopped"
"""The kind of the note that this host is not running."""
CONCLUSIVE_KINDS = ("quorum", "removed", "namespace", STOPPED_KIND)
"""The kinds of findings that need no confirmation by a second run."""


@attrs.frozen(kw_only=True)
class Finding:
    """A problem that `doctor` has found.

    Attributes:
        kind: The machine-readable category.
        where: The affected node, file or slots.
        problem: A description of the problem.
        remedy: The action that resolves it.
        auto_fix: The change that `doctor --fix` can safely apply, if any.
        is_note: The state is harmless and may be intentional.
    """

    kind: str
    where: str
    problem: str
    remedy: Remedy = attrs.field(validator=attrs.validators.instance_of(Remedy))
    auto_fix: CloseSlots | None = None
    is_note: bool = False

    @property
    def command(self) -> str:
        """The command of the remedy; empty for a manual action."""
        return self.remedy.command

    def __str__(self) -> str:
        return f"{self.where}: {self.problem}; remedy: {self.remedy}"


def persistent_findings(before: Sequence[Finding], after: Sequence[Finding]) -> list[Finding]:
    """Return each finding of the second run if the first run had a finding of the same kind and location.

    Findings of the `CONCLUSIVE_KINDS` are always returned.
    """
    known = {(finding.kind, finding.where) for finding in before}
    return [each for each in after if each.kind in CONCLUSIVE_KINDS or (each.kind, each.where) in known]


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
        yield Finding(kind="state", where="bus.state", problem=files.state_problem, remedy=remedy)
    elif files.committed_view is not None:
        yield from _check_node_lists(files, files.committed_view, format_cmd)
    for name, view in files.saved_views.items():
        if view is None:
            yield Finding(
                kind="kept-view",
                where=name,
                problem="its cluster.view file is damaged; that file is needed to rebuild a lost bus.state",
                remedy=restart_node_remedy(name, format_cmd)
                if files.is_up
                else start_cluster_remedy(format_cmd),
            )


def _check_node_lists(
    files: ClusterFiles, committed_view: ClusterView, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Find nodes that are listed in only one of `cluster.json` and `bus.state`. A start reconciles them."""
    remedy = restart_cluster_remedy(format_cmd) if files.is_up else start_cluster_remedy(format_cmd)
    planned = {plan.node_id: plan for plan in files.config.nodes}
    unknown = [
        plan.name
        for plan in planned.values()
        if not plan.is_leaving and committed_view.get(plan.node_id) is None
    ]
    if unknown:
        yield Finding(
            kind="nodes",
            where="bus.state",
            problem=f"does not list {join_truncated(unknown)}, although cluster.json does",
            remedy=remedy,
        )
    surplus = [node for node in committed_view.nodes if node.node_id in files.local_ids - planned.keys()]
    if surplus:
        yield Finding(
            kind="nodes",
            where="cluster.json",
            problem=f"does not list {join_truncated([node.name for node in surplus])}, although "
            "bus.state does for this host",
            remedy=remedy,
        )


def _rebuild_remedy(files: ClusterFiles, format_cmd: CommandFormatter) -> Remedy:
    """Return the remedy for a lost `bus.state`. With several hosts, rebuilding it could cause a split
    brain.
    """
    if files.config.bus_port:
        config, down = files.config, format_cmd("down")
        recover = f"{program_name()} recover --lost {config.public_host}:{config.bus_port}"
        join = f"--join HOST:BUSPORT --secret-file FILE --bind {shlex.quote(config.bind)}"
        start = format_cmd(f"{'up --detach' if config.nodes else 'witness'} {join}")
        return Remedy(
            f"if other hosts are running without this one, run `{down}`, move this host's directory away, "
            f"run `{recover}` on another host, and rejoin with `{start}` and this host's other options; only "
            f"if this is the sole host, run `{down}` and `{format_cmd('up --detach --rebuild-state')}`"
        )
    stop = [format_cmd("down")] if files.is_up else []
    action = "rebuild it from the nodes' files"
    if not files.is_state_accessible:
        action = f"make {files.state_path} readable and writable for this user, or remove it and {action}"
    return Remedy(action, " && ".join([*stop, format_cmd("up --detach --rebuild-state")]))
