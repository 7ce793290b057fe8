"""Orchestrates a restore: inspect the target, run preflight checks, restore, and report the result."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import attrs

from pycluster.client import Cluster, ClusterError
from pycluster.runtime import clock
from pycluster.runtime.key_patterns import matcher
from pycluster.runtime.text import split_on_spaces
from pycluster.runtime.user_lines import user_name
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated, join_with_and, pluralize
from pycluster.transfer.backup.belongings import (
    load_functions,
    set_users,
    wanted_functions,
    wanted_users,
    why_refused,
    without_unknown_rules,
)
from pycluster.transfer.backup.cluster_changes import (
    before_and_after,
    change_cluster,
    check_change,
    give_users,
    has_user_file,
    stored_user,
)
from pycluster.transfer.backup.evictions import changes_eviction, why_exposed
from pycluster.transfer.backup.kept_settings import Settings, describe_wanted, differing_settings
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.origins import users_of
from pycluster.transfer.backup.reading import Backup, share_alive
from pycluster.transfer.backup.restoring import TIMEOUT_S, Counts, Restoring, Wish
from pycluster.transfer.backup.target_state import State, check_fits, check_room, state_of
from pycluster.transfer.ends import End, connected, ends_by_port
from pycluster.transfer.errors import TargetError, TargetFullError, TransferError
from pycluster.transfer.freshness import verify_primaries

REPEATS_MAX = 5
"""The maximum number of rounds in which keys are restored again after a target node restarted or failed
over.
"""
LOOK_AGAIN_S = 0.25
LOOK_BRIEFLY_S = 2.0


@attrs.frozen(kw_only=True)
class RestorePlan:
    """The options of a restore.

    Attributes:
        places: each data set and its target endpoint.
        path: the target's cluster directory, or None if the target was given by URL.
        patterns: restore only matching keys, and no functions or users. Empty restores everything.
        replace: overwrite what already exists in the target.
        missing: keep what already exists in the target.
        settings: also apply the backup's settings.
        is_dry: report without changing anything.
    """

    places: Sequence[tuple[DataSet, End]]
    path: Path | None = None
    patterns: Sequence[str] = ()
    replace: bool = False
    missing: bool = False
    settings: bool = False
    is_dry: bool = False


@attrs.frozen
class Place:
    """A data set, the connection to its target, and the target's state before the restore."""

    data: DataSet
    end: End
    client: Cluster[bytes]
    state: State
    functions: Sequence[str]
    """The names of the function libraries to load."""


class RestoreRun:
    """A single restore operation.

    Args:
        backup: a verified backup.
        plan: the restore options.
        say: called with each line of the report.
        show: called with the number of keys processed and the estimated total.

    Attributes:
        warnings: Messages that do not make the restore fail.
    """

    def __init__(
        self, backup: Backup, plan: RestorePlan, say: Callable[[str], None], show: Callable[[int, int], None]
    ) -> None:
        self._plan = plan
        self._say = say
        self._backup = backup
        self._places: list[Place] = []
        self._evicted = 0
        self._failures: list[str] = []
        self.warnings: list[str] = []
        patterns = [each.encode("utf-8", "surrogateescape") for each in plan.patterns]
        wish = Wish(
            matches=matcher(*patterns) if patterns else None,
            existing="replaced" if plan.replace else "kept",
            is_dry=plan.is_dry,
        )
        keys = sum(data.keys for data, _end in plan.places)
        self._restoring = Restoring(backup, wish, lambda done: show(done, keys))

    @property
    def counts(self) -> Counts:
        """The key counts so far. Also valid after an error."""
        return self._restoring.counts

    def run(self) -> None:
        """Execute the plan.

        Raises:
            InputError: the target has data and neither `replace` nor `missing` is set, or the settings are
                invalid or would expose existing keys to eviction.
            TransferError, ClusterError: the restore failed, possibly partway. ``counts`` has the progress.
        """
        plan = self._plan
        with ExitStack() as clients:
            places = self._places = [self._look(clients, data, end) for data, end in plan.places]
            users = [] if plan.patterns else self._wanted_users(places)
            settings = self._wanted_settings()
            if plan.path is not None and (settings.names or users):
                check_change(plan.path, settings)
            watched = self._check_keys_stay(settings)
            restored = self._restore_all(places)
            if not plan.is_dry:
                before = self._states(watched)
                self._change(places[0].client, users, settings)
                for port, state in self._states(watched).items():
                    self._evicted += max(state.evicted_since(before[port]), 0)
        self._say(describe(self.counts, is_dry=plan.is_dry))
        if plan.patterns and self.counts.done == self.counts.others:
            self._say(f"no key in the backup matches {join_with_and([repr(each) for each in plan.patterns])}")
        if repeated := self._restoring.repeated:
            self._say(
                f"a target server restarted or failed over: {pluralize(repeated, 'key')} "
                f"{'was' if repeated == 1 else 'were'} restored again"
            )
        would = "would be " if plan.is_dry else ""
        if functions := [name for each in restored for name in each.functions]:
            self._say(f"function libraries {would}restored: {join_truncated(functions)}")
        if users:
            names = [user_name(line) for line in users]
            self._say(f"users {would}restored: {join_truncated(names)}")

    @property
    def refusal(self) -> str:
        """Why the target lacks some keys or users after a completed run, or "" if nothing is missing."""
        problems = [*self._failures]
        if count := self.counts.refused:
            names = join_truncated(self._restoring.refusals)
            problems.append(
                f"the target's version is too old for some keys ({count}), which were not restored: {names}"
            )
        if self._evicted:
            problems.append(_too_full(self._evicted))
        return "; ".join(problems)

    @property
    def is_kept(self) -> bool:
        """Whether the target still appears to have all restored keys. Used after an error."""
        try:
            for place in self._places:
                with connected("target", place.end, timeout_s=LOOK_BRIEFLY_S) as client:
                    state = state_of(client)
                if state.lost_slots(place.state) or state.evicted_since(place.state):
                    return False
        except (TransferError, ClusterError):
            return False
        return True

    def _restore_all(self, places: Sequence[Place]) -> list[Place]:
        """Restore and return the data sets that fit. Raises `TargetFullError` if none fits."""
        plan, restored, failures = self._plan, [], []
        for place in places:
            try:
                if not plan.patterns and not plan.replace:
                    alive = partial(share_alive, self._backup, place.data)
                    # A real run reports the actual number of evictions instead.
                    if (warning := check_room(place.data, place.state, alive)) and plan.is_dry:
                        self.warnings.append(self._about(place, warning))
                if plan.is_dry:
                    self._restoring.restore(place.data, place.end)
                else:
                    self._restore(place)
            except TargetFullError as exc:
                failures.append(self._about(place, str(exc)))
            else:
                restored.append(place)
        if not restored:
            raise TargetFullError("; ".join(failures))
        if failures and not plan.is_dry:
            failures.append("the other data was restored; use --missing to restore the rest")
        self._failures += failures
        return restored

    def _about(self, place: Place, message: str) -> str:
        """Prefix `message` with the name of the data set, if there are several."""
        if len(self._places) == 1:
            return message
        return f"{'port ' if place.data.plain_port else ''}{place.data.name}: {message}"

    def _restore(self, place: Place) -> None:
        """Restore functions and keys, then repeat for the slots whose primary restarted or failed over
        meanwhile.
        """
        load_functions(place.client, [place.data.functions[name] for name in place.functions])
        self._restoring.restore(place.data, place.end)
        before, evicted = place.state, 0
        for _turn in range(REPEATS_MAX):
            state = _state_when_up(place.end)
            evicted += state.evicted_since(before)
            if not (lost_slots := state.lost_slots(before)):
                self._note_evictions(place, evicted)
                return
            with connected("target", place.end, timeout_s=TIMEOUT_S) as client:
                names = wanted_functions(
                    client, {name: place.data.functions[name] for name in place.functions}, replace=False
                )
                load_functions(client, [place.data.functions[name] for name in names])
            self._restoring.restore(place.data, place.end, lost_slots=lost_slots)
            before = state
        raise TargetError("the target's servers keep restarting or failing over")

    def _look(self, clients: ExitStack, data: DataSet, end: End) -> Place:
        """Connect to the target, read its state, and check that `data` may be restored there."""
        plan = self._plan
        client = clients.enter_context(connected("target", end, timeout_s=TIMEOUT_S))
        state = state_of(client)
        if plan.is_dry:
            # A primary without a lease rejects writes, but a dry run only reads, so check explicitly.
            verify_primaries(client.options, client.primaries)
        check_fits(data, state)
        if state.keys and not (plan.replace or plan.missing):
            where = f" on port {data.plain_port}" if data.plain_port and plan.path is not None else ""
            reason = f"the target already has data{where} (keys: {state.keys})"
            if not plan.is_dry:
                raise InputError(
                    f"{reason}: use --missing to add only missing keys, or --replace to also overwrite "
                    "existing keys"
                )
            self._say(f"{reason}, so --missing or --replace will be needed")
        functions = {} if plan.patterns else data.functions
        names = wanted_functions(client, functions, replace=plan.replace)
        return Place(data, end, client, state, names)

    def _wanted_users(self, places: Sequence[Place]) -> list[str]:
        is_new = not any(each.state.keys for each in places) and not self._has_data_elsewhere()
        there = users_of(places[0].client)
        lines = wanted_users(self._backup.manifest.users, there, replace=self._plan.replace, is_new=is_new)
        return [adapted for line in lines if (adapted := self._adapt_user(places[0].client, line))]

    def _adapt_user(self, client: Cluster[bytes], line: str) -> str:
        """Return a user's line as the target accepts it, or record a failure and return an empty string."""
        line, removed = without_unknown_rules(client, line)
        name, *rules = split_on_spaces(line)
        path, problem = self._plan.path, ""
        if path is None or has_user_file(path):
            problem = why_refused(client, name, rules)
        else:
            try:
                stored_user(line)
            except InputError as exc:
                problem = str(exc).removeprefix(f"{name}: ")
        if problem:
            self._failures.append(f"user {name} cannot be restored: {problem}")
            return ""
        if removed:
            self.warnings.append(
                f"user {name}: skipped rules for unknown commands: {join_truncated(removed)}"
            )
        return line

    def _has_data_elsewhere(self) -> bool:
        """Return whether another keyspace of the cluster, which shares the same users, has keys. Raises
        ClusterError.
        """
        if self._plan.path is None:
            return False
        known = [end for _data, end in self._plan.places]
        for end in ends_by_port(self._plan.path).values():
            if end not in known:
                with connected("cluster", end, timeout_s=TIMEOUT_S) as client:
                    if state_of(client).keys:
                        return True
        return False

    def _wanted_settings(self) -> Settings:
        """Return the settings to apply. Without ``--settings``, only report the settings that differ."""
        if self._plan.path is None or (self._plan.patterns and not self._plan.settings):
            return Settings()
        data = [data for data, _end in self._plan.places]
        _directory, config = open_cluster(self._plan.path)
        differing = differing_settings(config, self._backup.manifest, data)
        if differing.names and not self._plan.settings:
            self._say(
                f"the cluster keeps its own {join_with_and(differing.names)}: use --settings to apply the "
                "backup's values"
            )
            return Settings()
        if self._plan.settings and self._plan.is_dry:
            for line in describe_wanted(config, differing) or ["no setting would change"]:
                self._say(line)
        return differing

    def _check_keys_stay(self, settings: Settings) -> list[int]:
        """Raise InputError if `settings` would make keys evictable that are currently safe from eviction.

        This also applies with ``replace``, which keeps the keys that are not in the backup. Returns the plain
        ports whose memory settings change, with 0 for the sharded keyspace.
        """
        path = self._plan.path
        if path is None or not settings.names:
            return []
        before, after = before_and_after(path, settings)
        ports = [port for port in ends_by_port(path) if changes_eviction(before, after, port)]
        for port, state in self._states(ports).items():
            for policy in sorted(state.policies):
                if state.keys and (reason := why_exposed(before, after, port, policy)):
                    raise InputError(reason)
        return ports

    def _states(self, ports: Sequence[int]) -> dict[int, State]:
        """Return the state of these keyspaces by plain port. Raises TransferError or ClusterError."""
        if self._plan.path is None or not ports:
            return {}
        # Reload the endpoints: the new settings and users may have changed the credentials.
        ends = ends_by_port(self._plan.path)
        return {port: _state_when_up(ends[port]) for port in ports}

    def _change(self, client: Cluster[bytes], users: Sequence[str], settings: Settings) -> None:
        """Apply users and settings. This runs last, because it may invalidate the current credentials."""
        path = self._plan.path
        if users and path is not None and not has_user_file(path):
            for line in give_users(path, users):
                self._say(line)
        elif users and not set_users(client, users):
            self._say(
                "the restored users will be lost when the servers restart: they have no ACL file "
                "or configuration file"
            )
        if path is not None:
            change_cluster(path, settings)

    def _note_evictions(self, place: Place, evicted: int) -> None:
        if place.state.keys:
            # The evicted keys may include existing keys that are not in the backup, so this is a failure.
            self._evicted += evicted
        elif evicted:
            warning = f"the target reached its maxmemory and evicted {pluralize(evicted, 'key')}"
            self.warnings.append(self._about(place, warning))


def _too_full(evicted: int) -> str:
    return f"the target is too small: it reached maxmemory and evicted keys during the restore ({evicted})"


def _state_when_up(end: End) -> State:
    """Return the target's state, retrying until all servers respond. Raises TransferError or ClusterError."""
    deadline_ms = clock.monotonic_ms() + round(1_000 * TIMEOUT_S)
    while True:
        try:
            with connected("target", end, timeout_s=TIMEOUT_S) as client:
                return state_of(client)
        except (TransferError, ClusterError):
            if clock.monotonic_ms() > deadline_ms:
                raise
        time.sleep(LOOK_AGAIN_S)


def describe(counts: Counts, *, is_dry: bool) -> str:
    """Summarize the key counts of a restore or dry run."""
    text = f"{pluralize(counts.restored, 'key')} {'would be ' if is_dry else ''}restored"
    if counts.replaced == 1:
        text += f",{'' if counts.restored == 1 else ' 1 of them'} replacing an existing key"
    elif counts.replaced:
        text += f", {counts.replaced} of them replacing existing keys"
    if counts.kept == 1:
        text += "; 1 already existed and is unchanged"
    elif counts.kept:
        text += f"; {counts.kept} already existed and are unchanged"
    if counts.expired:
        text += f"; {counts.expired} {'has' if counts.expired == 1 else 'have'} expired"
    return text
