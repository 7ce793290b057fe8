"""Changes cluster-wide settings in two phases: every host validates the change, then it is committed."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import NamedTuple

import attrs
import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.failures import (
    NO_COORDINATOR_FAILURES,
    Failure,
    classify_failure,
    unknown_setting,
)
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.messages.settings import (
    AwaitSettings,
    ChangeSettingsRequest,
    SettingsReply,
    SettingsRequest,
    ValidateSettings,
)
from pycluster.supervisor.configuration.port_entries import entries_for_settings
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import (
    ConflictError,
    InputError,
    InvalidChangeError,
    RefusedChangeError,
    SupervisorError,
    UnresponsiveHostsError,
)
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.wording import group_by_problem, join_with_and

_Replies = Mapping[HostId, SettingsReply]

ATTEMPTS_MAX = 5
ATTEMPT_INTERVAL_S = 0.1
"""Retry limits for a change that loses the race against a concurrent change and has to be recomputed."""
REPLY_TIMEOUT_S = 10.0
"""Timeout for this host's bus, which uses a shorter timeout for other hosts."""
ELECTION_WAIT_S = 10.0
"""How long an interrupted change is sent again, while the coordinator restarts or is being replaced."""
_INTERRUPTIONS = (Failure.COORDINATOR_CHANGED, Failure.COORDINATOR_CLOSED, Failure.COORDINATOR_UNREACHABLE)

FAILURE_GRACE_S = 3.0
"""How long a host's failure to apply a fact may be temporary: a port's shard is added after the commit."""


class PartiallyAppliedError(SupervisorError):
    """The change was committed, or may still be committed, but not all nodes have applied it."""


class NotAppliedError(PartiallyAppliedError):
    """The change was committed, but the coordinator has not seen all nodes apply it."""


class Submitted(NamedTuple):
    """The result of `submit`.

    Attributes:
        since: The settings version before the commit, or None if the change was empty.
        warnings: A message for each host whose nodes have not applied the change yet.
    """

    since: int | None
    warnings: Sequence[str] = ()


def submit(
    directory: ClusterDirectory,
    build_change: Callable[[ClusterSettings], ChangeSettings],
    *,
    checks_hosts: bool = True,
) -> Submitted:
    """Commit the change that `build_change` computes from the current settings, unless it is empty. Blocks.

    After a concurrent change, `build_change` is called again. With `checks_hosts`, every host validates the
    change first, and this waits for their nodes to apply it. Otherwise it waits only until this host has
    stored the new map.

    Raises:
        InputError: a node cannot apply the change, or its host cannot validate it. Nothing was changed.
        ConflictError: concurrent changes have prevailed in every attempt.
        SupervisorError: the cluster could not commit the change, or nodes rejected it after the commit.
    """
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        cluster_map = load_cluster_map(directory)
        change = build_change(cluster_map.settings)
        if not (change.given or change.taken_back):
            return Submitted(None)
        # A cluster-wide value replaces those that clients have set at ports.
        replaced = entries_for_settings((each.name for each in cluster_map.settings.entries), change.given)
        replaced = [name for name in replaced if name not in change.given]
        change = attrs.evolve(change, taken_back=tuple(dict.fromkeys((*change.taken_back, *replaced))))
        _check_utf8(change)
        try:
            return trio.run(_submit_once, directory, cluster_map, change, checks_hosts)
        except ConflictError:
            if not attempts_left:
                raise
            time.sleep(ATTEMPT_INTERVAL_S)
    raise AssertionError("the last attempt returns or raises")


async def _submit_once(
    directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings, checks_hosts: bool
) -> Submitted:
    if checks_hosts:
        await validate_on_hosts(directory, cluster_map, change)
        await _commit(directory, change)
        return Submitted(change.since, await confirm_applied(directory, cluster_map, change.since))
    # The caller's wait for the hosts reports the nodes that lag.
    with suppress(NotAppliedError):
        await _commit(directory, change)
    if await _wait_for_later_settings(directory, change.since) is None:
        raise PartiallyAppliedError("the change was committed, but has not reached this host; repeat it")
    return Submitted(change.since)


def validate_cluster_settings(
    directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings, *, except_host: HostId = ""
) -> list[str]:
    """Run the checks of `submit` on every host and raise its errors. Changes nothing.

    Returns the hosts' `SettingsReply.losses`, except those of `except_host`. `submit` assumes that they are
    confirmed.
    """
    validations = trio.run(validate_on_hosts, directory, cluster_map, change, except_host)
    return [
        loss if len(cluster_map.hosts) == 1 else f"host {host.display_name}: {loss}"
        for host in cluster_map.hosts
        if host.host_id in validations
        for loss in validations[host.host_id].losses
    ]


async def unapplied_problems(directory: ClusterDirectory, since: int) -> list[str]:
    """Return a message for each host whose nodes lack a change that is newer than settings version `since`.

    Fenced hosts are skipped, because their nodes do not serve.
    """
    cluster_map = await trio.to_thread.run_sync(load_cluster_map, directory)
    replies = await _await_hosts(directory, cluster_map.hosts, since)
    return _problem_lines(cluster_map, replies)


async def wait_for_hosts(
    directory: ClusterDirectory, since: int, *, timeout_s: float, before_host: HostId = ""
) -> list[str]:
    """Wait until each reachable host has applied the changes after version `since`, or has failed to.

    `before_host` restricts this to the hosts that precede it in the cluster map. Returns a message for each
    host that lacks the changes.
    """
    started_s = trio.current_time()
    # A host that restarts its nodes reports its first failure late, and still needs the time to retry.
    first_failure_s: dict[HostId, float] = {}
    while True:
        cluster_map = await trio.to_thread.run_sync(load_cluster_map, directory)
        hosts = takewhile(lambda host: host.host_id != before_host, cluster_map.hosts)
        replies = await _await_hosts(directory, hosts, since)
        waited_s = trio.current_time() - started_s
        first_failure_s = {host: waited_s for host in replies if replies[host].is_failure} | first_failure_s
        is_settled = all(
            (each.is_failure and waited_s - first_failure_s[host] >= FAILURE_GRACE_S)
            or not each.problem
            or classify_failure(each.problem) is Failure.NO_SUPERVISOR
            for host, each in replies.items()
        )
        if is_settled or waited_s >= timeout_s:
            problems = (f"warning: {line}" for line in _problem_lines(cluster_map, replies))
            return [*problems, *_fenced_notes(cluster_map)]
        await trio.sleep(ATTEMPT_INTERVAL_S)


def _check_utf8(change: ChangeSettings) -> None:
    """Raise `InputError` for command-line bytes that are not text, which the cluster map cannot store."""
    for name, value in change.given.items():
        try:
            (name + value).encode()
        except UnicodeEncodeError:
            raise InputError(f"{name}: the name or value is not valid UTF-8") from None


async def validate_on_hosts(
    directory: ClusterDirectory, cluster_map: ClusterMap, change: ChangeSettings, except_host: HostId = ""
) -> _Replies:
    """Return the replies of the unfenced hosts to a change, or raise their `validation_error`."""
    _check_utf8(change)
    hosts = [host for host in cluster_map.hosts if not host.is_fenced and host.host_id != except_host]
    requests = (ValidateSettings(host_id=host.host_id, change=change) for host in hosts)
    validations = await _query_hosts(directory, requests)
    if (error := validation_error(cluster_map, validations)) is not None:
        raise error
    return validations


async def _commit(directory: ClusterDirectory, change: ChangeSettings) -> None:
    problem = await _request_commit(directory, change)
    failure = classify_failure(problem)
    if failure in NO_COORDINATOR_FAILURES:
        # The coordinator keeps trying to commit it, and its successor completes a proposal in flight.
        raise PartiallyAppliedError(
            f"{problem}. The change may still be committed later; check the current value before retrying"
        )
    if failure is Failure.NOT_APPLIED:
        raise NotAppliedError(problem)
    if failure is Failure.SETTINGS_CONFLICT:
        raise ConflictError("the settings")
    if problem:
        raise SupervisorError(problem)


async def _request_commit(directory: ClusterDirectory, change: ChangeSettings) -> str:
    """Send a change to the coordinator, and to its successor if necessary. Return the problem, or "".

    A change names the version that it replaces, so it cannot be committed twice.
    """

    async def send() -> str:
        request = ChangeSettingsRequest(request_id=0, change=change)
        try:
            reply = await query_bus(directory.bus_socket, request, RequestDone, timeout_s=REPLY_TIMEOUT_S)
        except BusUnresponsiveError as exc:
            return f"{Failure.COORDINATOR_UNREACHABLE.value}: this host's bus is not responding ({exc})"
        return reply.problem

    problem, interruption = await send(), ""
    deadline_s = trio.current_time() + ELECTION_WAIT_S
    while classify_failure(problem) in _INTERRUPTIONS and trio.current_time() < deadline_s:
        await trio.sleep(ATTEMPT_INTERVAL_S)
        interruption, problem = problem, await send()
    if not interruption or classify_failure(problem) is not Failure.SETTINGS_CONFLICT:
        return problem
    # The conflicting version may be the commit of an interrupted attempt.
    if (settings := await _wait_for_later_settings(directory, change.since)) is None:
        return interruption
    written = {each.name: each.value for each in settings.entries if each.version > change.since}
    is_committed = change.given.items() <= written.items() and not any(map(settings.find, change.taken_back))
    return "" if is_committed else problem


async def _wait_for_later_settings(directory: ClusterDirectory, since: int) -> ClusterSettings | None:
    """Return this host's settings once they are newer than version `since`, or None after a timeout."""
    with trio.move_on_after(REPLY_TIMEOUT_S):
        while (settings := load_cluster_map(directory).settings).version == since:  # noqa: ASYNC110
            await trio.sleep(ATTEMPT_INTERVAL_S)
        return settings
    return None


async def confirm_applied(directory: ClusterDirectory, cluster_map: ClusterMap, since: int) -> list[str]:
    """Return a message for each host that lacks a committed change. Raises `PartiallyAppliedError`."""
    applied = await _await_hosts(directory, cluster_map.hosts, since)
    if any(each.is_failure for each in applied.values()):
        lines = "; ".join(_problem_lines(cluster_map, applied))
        raise PartiallyAppliedError(
            f"the change was committed on all hosts, but some nodes cannot apply it: {lines}"
        )
    return [*_problem_lines(cluster_map, applied), *_fenced_notes(cluster_map)]


def _fenced_notes(cluster_map: ClusterMap) -> list[str]:
    return [
        f"host {host.display_name} is unreachable and will apply the change when it returns"
        for host in cluster_map.hosts
        if host.is_fenced
    ]


def validation_error(cluster_map: ClusterMap, validations: _Replies) -> SupervisorError | None:
    """Return the error that the hosts' validation replies imply, or None if the change can proceed."""
    if refusals := {
        host: _decode_refusal(each)
        for host, each in validations.items()
        if each.problem and not each.is_unreachable
    }:
        is_failure = all(each.is_failure for each in refusals.values())
        text = "; ".join(_problem_lines(cluster_map, refusals))
        text = text if text.endswith("...") else text.removesuffix(".")
        if all(classify_failure(each.problem) is Failure.NO_SUPERVISOR for each in refusals.values()):
            return UnresponsiveHostsError(text)
        return (RefusedChangeError if is_failure else InvalidChangeError)(text)
    unresponsive = [
        host
        for host in cluster_map.hosts
        if host.host_id in validations and validations[host.host_id].is_unreachable
    ]
    if not unresponsive:
        return None
    names = join_with_and([f"host {host.display_name}" for host in unresponsive])
    missing = {host.host_id for host in cluster_map.hosts if host.is_fenced or host in unresponsive}
    if 2 * len(missing.intersection(cluster_map.voters)) >= len(cluster_map.voters):
        return UnresponsiveHostsError(f"no quorum of voting hosts: no response from {names}")
    return UnresponsiveHostsError(
        f"no response from {names}",
        "retry in a few seconds, once the cluster has marked the missing hosts as unreachable",
    )


def _decode_refusal(reply: SettingsReply) -> SettingsReply:
    """The requester has checked the settings' names, so a host that lacks one runs an older release."""
    if (name := unknown_setting(reply.problem)) is None:
        return reply
    return attrs.evolve(
        reply, problem=f"runs an older version that does not support {name}; upgrade it first"
    )


async def _await_hosts(directory: ClusterDirectory, hosts: Iterable[HostRecord], since: int) -> _Replies:
    requests = (
        AwaitSettings(host_id=host.host_id, base_version=since) for host in hosts if not host.is_fenced
    )
    return await _query_hosts(directory, requests)


async def _query_hosts(directory: ClusterDirectory, requests: Iterable[SettingsRequest]) -> _Replies:
    """Query the hosts concurrently."""
    replies = {}

    async def query_one(request: SettingsRequest) -> None:
        try:
            reply = await query_bus(directory.bus_socket, request, SettingsReply, timeout_s=REPLY_TIMEOUT_S)
        except BusUnresponsiveError as exc:
            reply = SettingsReply(problem=f"this host's bus is not responding ({exc})", is_failure=True)
        replies[request.host_id] = reply

    async with trio.open_nursery() as tasks:
        for request in requests:
            tasks.start_soon(query_one, request)
    return replies


def _problem_lines(cluster_map: ClusterMap, replies: _Replies) -> list[str]:
    """Return one line per distinct problem, naming the affected hosts."""
    found = [
        (host.display_name, replies[host.host_id].problem)
        for host in cluster_map.hosts
        if host.host_id in replies and replies[host.host_id].problem
    ]
    if len(cluster_map.hosts) == 1:
        return [problem for _name, problem in found]
    return [f"host {line}" for line in group_by_problem(found, ": ")]
