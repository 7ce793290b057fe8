"""Changes cluster-wide settings in two phases: every host validates the change, then it is committed."""

import time
from collections.abc import Callable, Collection, Mapping
from functools import partial

import trio

from pycluster.bus.runner.runner import COULD_NOT_DECIDE
from pycluster.bus.runner.shared_lease import host_display_name
from pycluster.cluster.charter.charter import ClusterMap, HostId, HostRecord
from pycluster.cluster.charter.common_settings import ClusterSettings
from pycluster.cluster.charter.setting_changes import SETTINGS_CONFLICT, ChangeSettings
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.messages.settings import (
    AwaitSettings,
    ChangeSettingsRequest,
    SettingsReply,
    SettingsRequest,
    ValidateSettings,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.state import load_cluster_map
from pycluster.supervisor.errors import NOTHING_CHANGED, InputError, SupervisorError
from pycluster.supervisor.links.bus_watch import NoStatusError, ask
from pycluster.supervisor.wording import by_reason, listed

ATTEMPTS_MAX = 5
ATTEMPT_INTERVAL_S = 0.1
"""Retry limits for a change that loses the race against a concurrent one and has to be recomputed."""
ANSWER_S = 10.0
"""Timeout for this host's bus, which uses a shorter timeout for other hosts."""


class HalfWayError(SupervisorError):
    """The change was committed, or may still be, but not all nodes have applied it."""


class SilentHostsError(SupervisorError):
    """Some hosts are not responding and are not fenced yet. Nothing was changed."""


class _OvertakenError(SupervisorError):
    """The settings were changed concurrently after this change was computed."""


def change_all(
    directory: ClusterDirectory, change_of: Callable[[ClusterSettings], ChangeSettings]
) -> list[str]:
    """Change the cluster-wide settings, and block until the nodes have applied them.

    `change_of` computes the change from the current settings. Returns a message for each host whose nodes
    have not applied it yet.

    Raises:
        InputError: a node cannot apply the change, or its host cannot validate it. Nothing was changed.
        SupervisorError: the cluster could not commit the change, or nodes rejected it after the commit.
    """
    for left in reversed(range(ATTEMPTS_MAX)):
        cluster_map = load_cluster_map(directory)
        change = change_of(cluster_map.settings)
        _check_utf8(change)
        try:
            return trio.run(_change, directory, cluster_map, change)
        except _OvertakenError:
            if not left:
                raise
            time.sleep(ATTEMPT_INTERVAL_S)
    raise AssertionError("the last attempt returns or raises")


def try_all(directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings) -> None:
    """Run the checks of `change_all` on every host without changing anything; raises the same errors."""
    _check_utf8(change)
    trio.run(_try, directory, cluster_map, change)


def _check_utf8(change: ChangeSettings) -> None:
    """Raise InputError for command-line bytes that the cluster map, which holds text, cannot store."""
    for name, value in change.given.items():
        try:
            (name + value).encode()
        except UnicodeEncodeError:
            raise InputError(f"{name}: the name or value is not valid UTF-8") from None


async def _try(directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings) -> None:
    hosts = [host for host in cluster_map.hosts if not host.is_fenced]
    tried = await _ask_all(
        directory, hosts, lambda host: ValidateSettings(host_id=host.host_id, change=change)
    )
    if (error := error_of_trial(cluster_map, tried)) is not None:
        raise error


async def _change(directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings) -> list[str]:
    await _try(directory, cluster_map, change)
    hosts = [host for host in cluster_map.hosts if not host.is_fenced]
    request = ChangeSettingsRequest(request_id=0, change=change)
    try:
        answer = await ask(directory.bus_socket, request, RequestDone, timeout_s=ANSWER_S)
    except NoStatusError as exc:
        raise SupervisorError(f"this host's bus is not responding: {exc}") from exc
    if answer.problem.startswith(COULD_NOT_DECIDE):
        # The coordinator keeps trying to commit it.
        raise HalfWayError(
            f"{answer.problem}. The change may still be committed later; check the current value before "
            "retrying"
        )
    if answer.problem == SETTINGS_CONFLICT:
        raise _OvertakenError(answer.problem)
    if answer.problem:
        raise SupervisorError(answer.problem)
    followed = await _ask_all(
        directory, hosts, lambda host: AwaitSettings(host_id=host.host_id, base_version=change.since)
    )
    if any(each.is_failure for each in followed.values()):
        lines = "; ".join(_lines(cluster_map, followed))
        raise HalfWayError(f"the change was committed on all hosts, but some nodes cannot apply it: {lines}")
    away = [
        f"host {host_display_name(host)} is unreachable and will apply the change when it returns"
        for host in cluster_map.hosts
        if host.is_fenced
    ]
    return [*_lines(cluster_map, followed), *away]


def error_of_trial(cluster_map: ClusterMap, tried: Mapping[HostId, SettingsReply]) -> SupervisorError | None:
    """Return the error that the hosts' validation replies imply, or None if the change can proceed."""
    if refusals := {host: each for host, each in tried.items() if each.problem and not each.is_unreachable}:
        is_failure = all(each.is_failure for each in refusals.values())
        text = "; ".join(_lines(cluster_map, refusals))
        text = text if text.endswith("...") else text.removesuffix(".")
        return (SupervisorError if is_failure else InputError)(f"{text}{NOTHING_CHANGED}")
    silent = [
        host for host in cluster_map.hosts if host.host_id in tried and tried[host.host_id].is_unreachable
    ]
    if not silent:
        return None
    names = listed([f"host {host_display_name(host)}" for host in silent])
    missing = {host.host_id for host in cluster_map.hosts if host.is_fenced or host in silent}
    if 2 * len(missing.intersection(cluster_map.voters)) >= len(cluster_map.voters):
        return SilentHostsError(f"no quorum of voting hosts: no response from {names}{NOTHING_CHANGED}")
    return SilentHostsError(
        f"no response from {names}{NOTHING_CHANGED}; retry in a few seconds, once the cluster "
        "has marked the missing hosts as unreachable"
    )


async def _ask_all(
    directory: ClusterDirectory,
    hosts: Collection[HostRecord],
    question_of: Callable[[HostRecord], SettingsRequest],
) -> dict[HostId, SettingsReply]:
    """Query the hosts concurrently."""
    answers: dict[HostId, SettingsReply] = {}

    async def ask_one(host: HostRecord) -> None:
        question = partial(ask, directory.bus_socket, question_of(host), SettingsReply, timeout_s=ANSWER_S)
        try:
            answers[host.host_id] = await question()
        except NoStatusError as exc:
            problem = f"this host's bus is not responding ({exc}) or runs an older version"
            answers[host.host_id] = SettingsReply(problem=problem, is_failure=True)

    async with trio.open_nursery() as tasks:
        for host in hosts:
            tasks.start_soon(ask_one, host)
    return answers


def _lines(cluster_map: ClusterMap, answers: Mapping[HostId, SettingsReply]) -> list[str]:
    """Return one line per distinct problem, naming the affected hosts."""
    found = [
        (host_display_name(host), answers[host.host_id].problem)
        for host in cluster_map.hosts
        if host.host_id in answers and answers[host.host_id].problem
    ]
    if len(cluster_map.hosts) == 1:
        return [problem for _name, problem in found]
    return [f"host {line}" for line in by_reason(found, ": ")]
