"""The `Finding` type of `doctor`, and the checks of the files in a cluster directory. No I/O."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.charter.slot_changes import CloseSlots
from pycluster.cluster.view import ClusterView, NodeRecord
from pycluster.supervisor.advice import program
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.look.remedies import (
    Remedy,
    Words,
    cli_of_node,
    restart_cluster,
    restart_node,
    start_cluster,
)
from pycluster.supervisor.wording import few


@attrs.frozen(kw_only=True)
class Finding:
    """A problem that `doctor` has found.

    Attributes:
        kind: The machine-readable category.
        where: The affected node, file or slots.
        problem: A description of the problem.
        remedy: The action that resolves it.
        closes: The change that `doctor --fix` can safely apply, if any.
        is_note: The state is harmless and may be intentional.
    """

    kind: str
    where: str
    problem: str
    remedy: Remedy = attrs.field(validator=attrs.validators.instance_of(Remedy))
    closes: CloseSlots | None = None
    is_note: bool = False

    @property
    def command(self) -> str:
        """The command of the remedy; empty for a manual action."""
        return self.remedy.command

    def __str__(self) -> str:
        return f"{self.where}: {self.problem}; remedy: {self.remedy}"


def lasting(before: Sequence[Finding], after: Sequence[Finding]) -> list[Finding]:
    """Return the findings of the second run whose kind and location also occurred in the first."""
    known = {(finding.kind, finding.where) for finding in before}
    return [finding for finding in after if (finding.kind, finding.where) in known]


@attrs.frozen(kw_only=True)
class Files:
    """The contents of the files in a cluster directory.

    Attributes:
        config: The contents of `cluster.json`.
        state_path: The path of `bus.state`.
        is_up: Whether a supervisor or a bus is running.
        state_problem: The problem with `bus.state`, such as `is lost`; empty if it is intact.
        is_state_accessible: False if the operating system refuses to open `bus.state`.
        agreed: The view stored in `bus.state`; None if it is unreadable.
        local_ids: The ids of this host's nodes according to `bus.state`.
        kept: Each node's saved view by node name; None if the file is damaged. Nodes without a file are
            omitted.
    """

    config: ClusterConfig
    state_path: Path
    is_up: bool
    state_problem: str = ""
    is_state_accessible: bool = True
    agreed: ClusterView | None = None
    local_ids: frozenset[str] = frozenset()
    kept: Mapping[str, ClusterView | None] = attrs.field(factory=dict)

    @property
    def newest(self) -> ClusterView | None:
        """The newest view in any of the files."""
        views = [self.agreed, *self.kept.values()]
        mine = [view for view in views if view is not None and view.cluster_id == self.config.cluster_id]
        return max(mine, key=lambda view: view.current_epoch, default=None)


def in_files(files: Files, words: Words) -> Iterator[Finding]:
    """Find damaged files and inconsistencies between files."""
    if files.state_problem:
        remedy = _rebuild(files, words)
        yield Finding(kind="state", where="bus.state", problem=files.state_problem, remedy=remedy)
    elif files.agreed is not None:
        yield from _different_nodes(files, files.agreed, words)
    for name, view in files.kept.items():
        if view is None:
            yield Finding(
                kind="kept-view",
                where=name,
                problem="its cluster.view file is damaged; that file is needed to rebuild a lost bus.state",
                remedy=restart_node(name, words) if files.is_up else start_cluster(words),
            )


def _different_nodes(files: Files, agreed: ClusterView, words: Words) -> Iterator[Finding]:
    """Find nodes that are listed in only one of `cluster.json` and `bus.state`."""
    planned = {plan.node_id: plan for plan in files.config.nodes}
    unknown = [
        plan.name for plan in planned.values() if not plan.is_leaving and agreed.get(plan.node_id) is None
    ]
    if unknown:
        yield Finding(
            kind="nodes",
            where="bus.state",
            problem=f"does not list {few(unknown)}, although cluster.json does",
            remedy=restart_cluster(words) if files.is_up else start_cluster(words),
        )
    surplus = [node for node in agreed.nodes if node.node_id in files.local_ids - planned.keys()]
    if surplus:
        yield Finding(
            kind="nodes",
            where="cluster.json",
            problem=f"does not list {few([node.name for node in surplus])}, although bus.state does "
            "for this host",
            remedy=_forget(files, agreed, surplus[0]),
        )


def _forget(files: Files, agreed: ClusterView, node: NodeRecord) -> Remedy:
    """Return the remedy that removes a defunct node from the cluster map."""
    plan = next((plan for plan in files.config.sharded_nodes if agreed.get(plan.node_id)), None)
    if plan is None:
        return Remedy(f"restore a copy of cluster.json that lists {node.name}")
    command = f"{cli_of_node(files.config, plan)} cluster forget {node.node_id}"
    return Remedy(f"remove {node.name} from the cluster", command, needs_supervisor=True)


def _rebuild(files: Files, words: Words) -> Remedy:
    """Return the remedy for a lost `bus.state`. With several hosts, rebuilding it could cause a split
    brain.
    """
    if files.config.bus_port:
        return Remedy(
            f"if other hosts are running without this one, run `{words('down')}`, delete this "
            f"host's directory and rejoin with `{program()} up --join HOST`; only if this is the "
            f"sole host, run `{words('down')}` and `{words('up --detach --rebuild-state')}`"
        )
    stop = [words("down")] if files.is_up else []
    action = "rebuild it from the nodes' files"
    if not files.is_state_accessible:
        action = f"make {files.state_path} readable and writable for this user, or remove it and {action}"
    return Remedy(action, " && ".join([*stop, words("up --detach --rebuild-state")]))
