"""Step 4 of `up` on a running host: sends the plan to `runner.plan_handler`, and reports the result."""

import json
from functools import partial
from typing import Any

import attrs
import trio

from pycluster.cluster.placement.messages import ChangePlacement
from pycluster.supervisor.changes.change_messages import (
    already_running_message,
    client_credentials,
    describe_backups,
    describe_overrides,
    describe_placement_change,
    describe_plan,
    describe_reloads,
    multi_host_advice,
)
from pycluster.supervisor.changes.cluster_wide_change import confirm_applied, wait_for_hosts
from pycluster.supervisor.changes.initial_persistence import (
    start_initial_files,
    wait_for_initial_files,
    wait_for_new_aofs,
)
from pycluster.supervisor.changes.live_settings import drop_node_overrides
from pycluster.supervisor.changes.plan import Plan, PlanOutcome
from pycluster.supervisor.configuration.facts import facts_among
from pycluster.supervisor.configuration.swaps import outstanding, without_facts
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory import config_file
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import ConflictError, RefusedChangeError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.placement_requests import local_client
from pycluster.supervisor.monitoring.connections.supervisor_wait import wait_until_up
from pycluster.supervisor.monitoring.convergence import wait_for_port_replicas
from pycluster.supervisor.monitoring.report.connection_help import connection_instructions
from pycluster.supervisor.wording import join_truncated, pluralize

OTHER_HOSTS_TIMEOUT_S = 60.0
"""How long a command waits for the other hosts. They may apply its change later."""


def commit(directory: ClusterDirectory, plan: Plan) -> None:
    """Have the supervisor commit and apply `plan`, and wait for all hosts. Raises `SupervisorError`."""
    check_can_commit(directory, plan)
    directory.make_directory()
    plan.options.hosts.direct_bus(directory.path)
    # Repeated options are sent too, to retry whatever has failed.
    has_options = plan.options.has_settings or plan.backups or plan.follower
    is_needed = has_options or not plan.is_empty or plan.record != plan.seen.last_start
    if not (is_needed and _apply(directory, plan)):
        # Another `up` may have just started the cluster.
        wait_until_up(directory)
        if plan.placement is None:
            print_notes([already_running_message(directory)])
    if (placement := plan.placement) is not None:
        local_client(directory).change(
            ChangePlacement(replicas=placement.replicas if placement.is_auto else None)
        )
        print_notes(describe_placement_change(plan))
    if plan.seen.has_other_hosts:
        print_notes(
            wait_for_port_replicas(directory, {*plan.config.plain_ports} - {*plan.before.plain_ports})
        )


def check_can_commit(directory: ClusterDirectory, plan: Plan) -> None:
    """Raise `SupervisorError` if a node's overrides are unreadable, or the plan needs a missing quorum."""
    drop_node_overrides(directory, plan.before, plan.options.settings_for, dry_run=True)
    if plan.placement or (plan.seen.has_other_hosts and plan.config.nodes != plan.before.nodes):
        # The placement and new nodes follow the swaps, and must not be the first to find the quorum missing.
        local_client(directory).query()


def _apply(directory: ClusterDirectory, plan: Plan) -> bool:
    """Send the plan and print the result. Return whether anything has happened."""
    outcome = PlanOutcome(**control.request(directory.control_socket, _to_request(plan))["outcome"])
    if outcome.conflicts:
        raise ConflictError(*outcome.conflicts)
    lines = [] if outcome.is_reverted else _describe_outcome(directory, plan, outcome)
    if plan.follower and plan.follower.subject is not None:
        lines.append(outcome.follower_message or "this host runs no follower")
    print_notes(lines)
    if outcome.since is not None:
        _wait_for_other_hosts(directory, plan, outcome.since)
    after = directory.load_config() or plan.result
    files = start_initial_files(
        directory, plan.before, after, given=plan.options.settings, dropped=outcome.dropped
    )
    if files and (unwritten := wait_for_initial_files(directory, files)):
        raise SupervisorError(join_truncated(unwritten))
    if plan.seen.has_other_hosts:
        wait_for_new_aofs(directory, plan.before, after)
    if files and not lines:
        print_notes(["the nodes have written their missing persistence files"])
    if outcome.has_failed:
        raise SupervisorError("some nodes did not apply these settings")
    if outcome.has_follower_failed:
        error = RefusedChangeError if outcome.is_reverted else SupervisorError
        raise error("the database is not followed with these options; fix the error above")
    return bool(lines or files) or not plan.is_empty


def _to_request(plan: Plan) -> dict[str, Any]:
    request: dict[str, Any] = {
        "t": "ApplyPlan",
        "before": json.dumps(config_file.to_plain(plan.before)),
        "config": json.dumps(config_file.to_plain(plan.config)),
        "swaps": {name: [*each] for name, each in plan.swaps.items()},
        "given": {each.node_id: plan.options.settings_for(each) for each in plan.before.nodes},
        "reloaded": plan.reloaded_files,
        "options": None if plan.record.options == plan.seen.last_start.options else plan.record.options,
    }
    if plan.backups:
        schedule = plan.backups.settings
        request["schedule"] = {"folder": schedule.folder, "every_s": schedule.every_s, "keep": schedule.keep}
    if plan.follower and plan.follower.subject is not None:
        request["follower"] = plan.follower.settings and attrs.asdict(plan.follower.settings)
    return request


def _wait_for_other_hosts(directory: ClusterDirectory, plan: Plan, since: int) -> None:
    notes = []
    if facts_among(plan.change.given):
        notes = trio.run(partial(wait_for_hosts, directory, since, timeout_s=OTHER_HOSTS_TIMEOUT_S))
    if outstanding(plan.config, without_facts(plan.swaps)):
        notes = trio.run(confirm_applied, directory, load_cluster_map(directory), since)
    if not notes and plan.follower and plan.follower.subject is None:
        notes = ["the followers of the other hosts have applied the change"]
    print_notes(notes)


def _describe_outcome(directory: ClusterDirectory, plan: Plan, outcome: PlanOutcome) -> list[str]:
    before, config = plan.before, plan.config
    lines = [*describe_plan(plan), *describe_overrides(directory, plan, outcome.dropped), *outcome.problems]
    committed = [f"{name} is now {each or 'none'}" for name, each in facts_among(plan.change.given).items()]
    lines = lines or describe_reloads(plan) or ([] if plan.backups or plan.follower else committed)
    if outcome.restarted:
        # The proxy keeps its clients' connections open.
        has_proxy = before.port_numbers("redis", "cache")
        clients = "clients of node ports and plain ports" if has_proxy else "clients"
        lines.append(
            f"restarted {pluralize(outcome.restarted, 'node')} to apply this change; {clients} must reconnect"
        )
    lines += multi_host_advice(directory, before, config)
    if config.makes_certificates and not before.makes_certificates:
        report, cli = control.request_report(directory.control_socket), format_command("cli", directory.path)
        lines.append(connection_instructions(report, client_credentials(config), cli))
    return [*lines, *describe_backups(plan)]
