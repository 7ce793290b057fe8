"""Commits the settings and users that clients change at a plain port or a proxy port to the cluster map.

A proxy sends `CONFIG SET` and `ACL DELUSER` to all of its nodes. The same change thus arrives several times,
also on other hosts. Only the first request commits it. A node sends a second request to wait until all nodes
have applied the change.
"""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, NamedTuple

import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.node._engine import read_setting
from pycluster.runtime.setting_scopes import FAILOVER_SETTINGS
from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USER_SETTING_PREFIX,
    user_line,
)
from pycluster.supervisor.changes.cluster_wide_change import (
    PartiallyAppliedError,
    submit,
    unapplied_problems,
)
from pycluster.supervisor.changes.initial_persistence import (
    check_complete,
    find_incomplete_aofs,
    poll_pending,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.local_users import registered_users
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.configuration.settings import hash_password_rule, setting_default
from pycluster.supervisor.configuration.user_rules import merged_rules
from pycluster.supervisor.configuration.users import lines_by_name, login_rule
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.settings_sync import SettingsSync

APPLY_TIMEOUT_S = 30.0
"""How long a client waits for this host's nodes after the commit. Another change may be in progress."""
POLL_INTERVAL_S = 0.2
"""Delay between queries of hosts whose nodes have not applied a change."""


class _Wanted(NamedTuple):
    """The cluster map entries that a command results in, and those that the requesting node already has."""

    entries: Mapping[str, str]
    unchanged: Collection[str]
    is_forced: bool = False


class _Outcome(NamedTuple):
    """A settings version before a change, the names of its entries, and how many this request has changed."""

    since: int
    names: Collection[str]
    changed_count: int


class PortChanges:
    """Handles the requests of `pycluster.node.commands.port_changes`."""

    def __init__(self, tree: ProcessTree, sync: SettingsSync) -> None:
        self._tree = tree
        self._sync = sync
        self._lock = trio.Lock()

    async def commit(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Commit a change, and try to apply it. Raises `SupervisorError` unless it is known to be committed.

        In the result, `since` is a settings version before the change, and `deleted` is the number of users
        that this request has deleted. The result is empty if the command changes nothing.
        """
        computations = {
            "SetPortSettings": _set_settings,
            "SetUser": _set_user,
            "DeleteUsers": _delete_users,
        }
        compute = partial(computations[request["t"]], request)
        applied_version = self._sync.version
        async with self._lock:
            outcome = await trio.to_thread.run_sync(self._commit, compute, applied_version)
        if not outcome.names:
            return {}
        with trio.move_on_after(APPLY_TIMEOUT_S):
            await self._sync.wait_for_version(outcome.since + 1)
        if request["t"] == "DeleteUsers":
            return {"since": outcome.since, "deleted": outcome.changed_count}
        return {"since": outcome.since}

    async def confirm(self, request: Mapping[str, Any]) -> None:
        """Wait until the running nodes of all hosts have applied a change. Raises `SupervisorError`."""
        deadline_s = trio.current_time() + request["timeout_s"]
        while problems := await unapplied_problems(self._tree.directory, request["since"]):
            if trio.current_time() >= deadline_s:
                raise SupervisorError("; ".join(problems))
            await trio.sleep(POLL_INTERVAL_S)
        if request.get("awaits_aofs"):
            tree, ports = self._tree, [request["port"]]
            files = await trio.to_thread.run_sync(find_incomplete_aofs, tree.directory, tree.config, ports)
            while await trio.to_thread.run_sync(poll_pending, files.values()):  # noqa: ASYNC110
                await trio.sleep(POLL_INTERVAL_S)
            check_complete(files)

    def _commit(self, compute: Callable[[ClusterConfig], _Wanted], applied_version: int) -> _Outcome:
        """Commit the change unless that is redundant.

        `applied_version` is the version that the nodes had when the request arrived. Blocks.
        """
        since = changed_count = 0
        entries: Mapping[str, str] = {}

        def build_change(common: ClusterSettings) -> ChangeSettings:
            nonlocal since, entries, changed_count
            config = self._tree.config.with_cluster_wide_settings(common)
            wanted = compute(config)
            since, entries = common.version, wanted.entries
            # An older entry is committed again if the node has deviated from it.
            changed_count = sum(
                not (entry := config.common.get(name))
                or entry.value != value
                or (name not in wanted.unchanged and entry.version <= applied_version)
                for name, value in entries.items()
            )
            if not changed_count:
                since = min((config.common[name].version - 1 for name in entries), default=since)
                return ChangeSettings(since=common.version)
            return ChangeSettings(since=common.version, given=wanted.entries, is_forced=wanted.is_forced)

        try:
            submit(self._tree.directory, build_change)
        except PartiallyAppliedError:
            # If the change is committed, `confirm` reports the nodes that lack it.
            committed = load_cluster_map(self._tree.directory).settings.entries
            if not entries.items() <= {(each.name, each.value) for each in committed if each.version > since}:
                raise
        return _Outcome(since, entries.keys(), changed_count)


def _set_user(request: Mapping[str, Any], config: ClusterConfig) -> _Wanted:
    name, exists = _decode(request["name"]), request["exists"]
    before, after = (_rules_of(request[key]) for key in ("before", "after"))
    key = USER_SETTING_PREFIX + name
    entry = config.common.get(key)
    # The node's copy of the user can be outdated, for example by a concurrent change.
    if entry and (entry.value or exists) and entry.value != before:
        after = _apply_rules(config, name, [*map(_decode, request["rules"])])
    # Rules that change nothing at this node are committed too, because another node may have others.
    return _Wanted({key: after}, ())


def _set_settings(request: Mapping[str, Any], config: ClusterConfig) -> _Wanted:
    given = {name: _decode(value) for name, value in request["given"].items()}
    port, unchanged = request["port"], request["unchanged"]
    entries = {}
    if (password := given.pop("requirepass", None)) is not None:
        rules = ["resetpass", login_rule(password)]
        entries[USER_SETTING_PREFIX + DEFAULT_USER] = _apply_rules(config, DEFAULT_USER, rules)
    for name, value in given.items():
        # The engine has already replaced any invalid bytes.
        if "\N{REPLACEMENT CHARACTER}" in value:
            raise InputError(f"{name}: the value is not valid UTF-8")
        if not (name in FAILOVER_SETTINGS and name in unchanged and value == _configured(config, port, name)):
            entries[PortEntry(port, name).name] = value
    return _Wanted(
        entries, [PortEntry(port, name).name for name in unchanged], request.get("is_forced", False)
    )


def _configured(config: ClusterConfig, port: int, name: str) -> str:
    """Return the normalized value that the nodes behind a port start with."""
    return read_setting(name, shard_settings(config, port).values.get(name, setting_default(name)))


def _delete_users(request: Mapping[str, Any], config: ClusterConfig) -> _Wanted:
    known = {*lines_by_name(config.settings), *registered_users(config.common)}
    known.update(map(_decode, request["existing"]))
    keys = {name: USER_SETTING_PREFIX + name for name in map(_decode, request["names"])}
    existing = [key for name, key in keys.items() if name in known]
    # A repeated command must wait for the nodes that have missed the earlier deletion.
    deleted = [key for name, key in keys.items() if name not in known and key in config.common]
    return _Wanted(dict.fromkeys((*existing, *deleted), ""), deleted)


def _apply_rules(config: ClusterConfig, name: str, rules: Collection[str]) -> str:
    """Return a configured user's complete rules after applying `rules`."""
    return merged_rules(config.settings, name, [*map(hash_password_rule, rules)])


def _rules_of(line: bytes) -> str:
    """Convert an ACL file line to the value of the user's entry."""
    return user_line(_decode(line).split(" ")[1:]).partition(" ")[2]


def _decode(argument: bytes) -> str:
    return argument.decode("utf-8", "surrogateescape")
