"""Handles the control requests that change a host's processes, settings and membership."""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import attrs
import trio

from pycluster.cluster.wire import to_plain
from pycluster.supervisor.changes.checks.settings_validation import check_change
from pycluster.supervisor.changes.description.replicas import predict_replica_losses
from pycluster.supervisor.configuration.facts import facts_among
from pycluster.supervisor.directory.bus_state import recover_state
from pycluster.supervisor.errors import InputError, StartError
from pycluster.supervisor.runner.cluster_meet import meet
from pycluster.supervisor.runner.join_password import current_join_password
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.services import Services
from pycluster.supervisor.runner.settings_sync import APPLY_TIMEOUT_S
from pycluster.supervisor.runner.shard_recreation import recreate_shards

log = logging.getLogger(__name__)


async def handle_request(services: Services, request: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of the `Done` reply to a request. Raises `SupervisorError`."""
    match request.get("t"):
        case "Restart":
            if not request.get("force"):
                await services.committer.wait_for_compression()
            problem = await services.restarter.restart(
                str(request.get("node")),
                is_forced=bool(request.get("force")),
                needs_quorum=bool(request.get("needs_quorum")),
            )
            return {"problem": problem}
        case "RestartBus":
            await _restart_bus(services.tree)
        case "RestartProxy":
            async with services.tree.change_lock:
                if problems := await services.tree.proxy.restart():
                    raise StartError(problems[0])
        case "ReloadFollower":
            result = await services.tree.follower.reload(restarts=bool(request.get("restarts")))
            return attrs.asdict(result)
        case "ApplyPlan":
            return {"outcome": attrs.asdict(await services.plans.handle(request))}
        case "TrySettings":
            return {"losses": await trio.to_thread.run_sync(_check_entries, services, request)}
        case "AwaitSettings" if request.get("wants_report"):
            report = await services.settings_sync.report(request["since"], services.committer.problem)
            return {"report": to_plain(report), "is_refused": bool(services.settings_sync.failure)}
        case "AwaitSettings":
            return await _await_settings(services, request["since"])
        case "SetPortSettings" | "SetUser" | "DeleteUsers":
            return await services.port_changes.commit(request)
        case "ConfirmPortChange":
            await services.port_changes.confirm(request)
        case "AddNodes":
            async with services.tree.change_lock:
                return await services.membership.handle_add(request)
        case "RemoveNode":
            async with services.tree.change_lock:
                return await services.membership.handle_remove(request)
        case "Meet":
            await meet(services.tree, str(request["host"]), int(request["bus_port"]))
        case "GuestPassword":
            address = str(request["address"])
            password = await trio.to_thread.run_sync(current_join_password, services.tree.config, address)
            return {"password": password}
        case "Recover":
            lost = [str(each) for each in request["lost"]]
            log.warning("forcing a quorum on this host alone, without %s", ", ".join(lost))
            await _restart_bus(services.tree, partial(recover_state, services.directory, lost))
        case "RecreateShards":
            async with services.tree.change_lock:
                await recreate_shards(services.tree, services.membership, str(request["restore_command"]))
        case other:
            raise InputError(f"unknown request {other!r}")
    return {}


async def _await_settings(services: Services, since: int) -> dict[str, Any]:
    """Reply once this host has applied the settings and the description after version `since`."""
    deadline_s = trio.current_time() + APPLY_TIMEOUT_S
    problem, is_refused = await services.settings_sync.wait_applied(since)
    if not problem:
        problem = "it will apply the change as soon as it can"
        with trio.move_on_at(deadline_s):
            problem = await services.committer.wait_applied(since)
            is_refused = bool(problem)
    return {"problem": problem, "is_refused": is_refused}


async def _restart_bus(tree: ProcessTree, prepare: Callable[[], None] | None = None) -> None:
    async with tree.change_lock:
        if problems := await tree.restart_bus_with_timeout(prepare):
            raise StartError(problems[0])


def _check_entries(services: Services, request: Mapping[str, Any]) -> list[str]:
    """Validate a cluster-wide change, and return its losses. A plan's settings and facts arrive in turn."""
    config, given, unset = services.tree.config, request["given"], request["taken_back"]
    if facts_among(given):
        return predict_replica_losses(services.directory, config, given, unset)
    return check_change(services.directory, config, given, unset, is_forced=bool(request.get("is_forced")))
