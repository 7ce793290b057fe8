"""Previews and follows the plans of automatic placement."""

import time
from collections.abc import Callable

import attrs
import click

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement import PortReplica
from pycluster.cluster.placement.assessment import describe_weaknesses
from pycluster.cluster.placement.layout import Layout, capacity_of
from pycluster.cluster.placement.messages import PlacementState
from pycluster.cluster.placement.preview import Preview, preview_plan
from pycluster.cluster.placement.steps import MoveSlots, Step
from pycluster.runtime import clock
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.diagnostics.auto_placement import report_of
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.placement_requests import PlacementClient
from pycluster.supervisor.progress import LINE_INTERVAL_MS
from pycluster.supervisor.wording import join_truncated, pluralize

POLL_INTERVAL_S = 0.5
READY_TIMEOUT_MS = 15_000
"""How long the nodes may take to report, as they must after an election or a change of the placement."""
STUCK_TIMEOUT_MS = 120_000
"""How long a command follows a plan that has a problem and makes no progress."""
CONTINUES_HINT = "the plan continues in the background, and `status` shows its progress"


def complete_state(client: PlacementClient) -> PlacementState:
    """Return the coordinator's state once every node has reported. Raises `SupervisorError`."""
    started_ms, is_announced = clock.monotonic_ms(), False
    while (state := client.query()).missing_report and state.cluster_map.placement.is_auto:
        waited_ms = clock.monotonic_ms() - started_ms
        if waited_ms >= READY_TIMEOUT_MS:
            raise SupervisorError(f"cannot plan: waiting for {state.missing_report}")
        if waited_ms >= LINE_INTERVAL_MS and not is_announced:
            is_announced = True
            click.echo(escape_line(f"waiting for {state.missing_report}"), err=True)
        time.sleep(POLL_INTERVAL_S)
    return state


def describe_steps(preview: Preview, cluster_map: ClusterMap) -> list[str]:
    """Return one line for each step of a plan. The slots that move between two primaries share a line."""
    steps: dict[object, Step | PortReplica] = {}
    for index, step in enumerate(preview.steps):
        if isinstance(step, MoveSlots):
            route = (step.shard.primary.node_id, step.target.primary.node_id)
            earlier = steps.get(route)
            slots = earlier.slots if isinstance(earlier, MoveSlots) else ()
            steps[route] = attrs.evolve(step, slots=(*slots, *step.slots))
        else:
            steps[index] = step
    return [
        f"host {cluster_map.hosts_by_id[step.host_id].bus_host} starts a replica of port {step.plain_port}"
        if isinstance(step, PortReplica)
        else str(step)
        for step in steps.values()
    ]


def describe_effect(layout: Layout) -> list[str]:
    """Describe the shards and the capacity before and after the next plan, and the remaining weaknesses."""
    preview = preview_plan(layout)
    summary = f"the plan leads from {_describe_size(layout)} to {_describe_size(preview.result)}"
    return [summary, *_describe_shortcomings(preview)]


def describe_rebuild(client: PlacementClient) -> list[str]:
    """Describe what the plan will do about the lost replicas. Blocks until the nodes have reported."""
    try:
        cluster_map = client.query().cluster_map
        staying = {member.host_id for member in cluster_map.members} - cluster_map.draining_hosts
        if down := [host for host in cluster_map.hosts if host.is_fenced and host.host_id in staying]:
            return [
                "warning: no replica is rebuilt, and the lost hosts remain members, while other hosts are "
                f"down: {join_truncated([host.display_name for host in down])}; start them, or name "
                "each with --lost"
            ]
        layout = complete_state(client).layout
    except SupervisorError as exc:
        return [f"warning: the rebuild of the lost replicas has not started: {exc}"]
    preview = preview_plan(layout)
    shards = [shard for shard in preview.result.shards if shard.holds_data]
    if all(len(shard.staying_nodes) >= layout.copies for shard in shards):
        summary = "the lost replicas are being rebuilt"
    else:
        summary = "warning: the remaining hosts lack the nodes or the memory to rebuild all lost replicas"
    return [summary, *_describe_shortcomings(preview)]


def _describe_shortcomings(preview: Preview) -> list[str]:
    lines = [f"warning: the plan will stop early: {preview.obstacle}"] if preview.obstacle else []
    return [*lines, *(f"after the plan, {line}" for line in describe_weaknesses(preview.result))]


def _describe_size(layout: Layout) -> str:
    capacities = [capacity_of(shard.nodes) for shard in layout.shards if shard.slots]
    return f"{pluralize(len(capacities), 'shard')} with a capacity of {sum(capacities) / 2**20:.0f} MiB"


def print_preview(preview: Preview, cluster_map: ClusterMap) -> None:
    """Print the steps of a plan, their total, and the obstacle or the weaknesses that remain."""
    for line in describe_steps(preview, cluster_map):
        click.echo(escape_line(line))
    shards_count = sum(bool(shard.slots) for shard in preview.result.shards)
    total = f"would copy about {preview.copied_bytes / 2**20:.1f} MiB, for {pluralize(shards_count, 'shard')}"
    click.echo(total if preview.steps else "nothing would move")
    if preview.obstacle:
        click.echo(escape_line(f"the plan would stop there: {preview.obstacle}"))
    else:
        for line in describe_weaknesses(preview.result):
            click.echo(escape_line(f"after the plan, {line}" if preview.steps else line))


def follow_plan(client: PlacementClient, is_done: Callable[[PlacementState | None], bool]) -> None:
    """Print the progress until `is_done`, which receives None while the coordinator does not reply.

    Raises:
        SupervisorError: the plan is stuck.
    """
    printed_ms = progress_ms = clock.monotonic_ms()
    last_position: object = None
    try:
        while True:
            state, problem, line, position = _poll(client)
            if is_done(state):
                return
            now_ms = clock.monotonic_ms()
            if not problem or position not in (None, last_position):
                last_position, progress_ms = position, now_ms
            if now_ms - progress_ms >= STUCK_TIMEOUT_MS:
                raise SupervisorError(f"{problem}; {CONTINUES_HINT}")
            if now_ms - printed_ms >= LINE_INTERVAL_MS:
                printed_ms = now_ms
                click.echo(escape_line(problem or line), err=True)
            time.sleep(POLL_INTERVAL_S)
    except KeyboardInterrupt:
        click.echo(f"interrupted: {CONTINUES_HINT}", err=True)
        raise


def _poll(client: PlacementClient) -> tuple[PlacementState | None, str, str, object]:
    """Return the state, its first problem, a line of progress, and a value that changes with progress."""
    try:
        state = client.query()
    except SupervisorError as exc:
        return None, str(exc), "", None
    report = report_of(state)
    problem = next(
        iter(state.problems), f"waiting for {state.missing_report}" if state.missing_report else ""
    )
    return state, problem, report.progress, (state.cluster_map.members, report.slots_left)
