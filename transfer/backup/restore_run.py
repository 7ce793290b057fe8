"""Orchestrates a restore: inspect the target, run preflight checks, restore, and report the result."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import attrs

from pycluster.client import Cluster, ClusterError
from pycluster.cluster.slots import compress_to_ranges, key_slot, to_bitset
from pycluster.runtime.parsing.key_patterns import compile_matcher
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.polling import retry_on
from pycluster.runtime.user_lines import user_name
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.settings.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.settings.memory import NOEVICTION
from pycluster.supervisor.wording import join_truncated, join_with_and, pluralize
from pycluster.transfer.backup.availability import check_writable
from pycluster.transfer.backup.cluster_changes import (
    apply_settings,
    check_settings_change,
    configs_before_and_after,
    has_acl_file,
    normalize_user_line,
    set_cluster_users,
)
from pycluster.transfer.backup.early_settings import predict_state, split_early_settings
from pycluster.transfer.backup.evictions import changes_eviction_settings, eviction_exposure_error
from pycluster.transfer.backup.functions_and_users import (
    acl_rule_error,
    functions_missing_on_some_primaries,
    functions_to_restore,
    load_functions,
    set_users,
    users_to_restore,
    users_with_new_passwords,
    without_unknown_rules,
)
from pycluster.transfer.backup.key_restorer import TIMEOUT_S, KeyRestorer, RestoreCounts, RestoreOptions
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.reader import Backup, unexpired_fraction
from pycluster.transfer.backup.saved_settings import Settings, describe_changes, differing_settings
from pycluster.transfer.backup.sources import ALL_SLOTS, fetch_users
from pycluster.transfer.backup.target_state import (
    CAPACITY_REMEDY,
    TargetState,
    check_capacity,
    check_databases,
    describe_uncompressed_shortage,
    fetch_target_state,
    lacks_compression,
)
from pycluster.transfer.copying import TARGET_FULL_MESSAGE
from pycluster.transfer.endpoints import Endpoint, connect_endpoint, endpoints_by_port
from pycluster.transfer.errors import NotPersistedError, TargetError, TargetFullError, TransferError
from pycluster.transfer.freshness import verify_primaries
from pycluster.transfer.persistence import persist_target
from pycluster.transfer.replies import decode
from pycluster.transfer.search.copier import IndexCopier
from pycluster.transfer.search.definitions import Definitions
from pycluster.transfer.search.steps import run_blocking, without_changes
from pycluster.transfer.wording import join_counted

RETRY_ROUNDS_MAX = 5
"""The maximum number of rounds in which keys are restored again after a target node restarted or failed
over.
"""
RETRY_INTERVAL_S = 0.25
PROBE_TIMEOUT_S = 2.0


@attrs.frozen(kw_only=True)
class RestorePlan:
    """The options of a restore.

    Attributes:
        targets: each data set and its target endpoint.
        path: the target's cluster directory, or None if the target was given by URL.
        patterns: restore only matching keys, and no functions, indexes or users. Empty restores everything.
        lost: restore only these slots and ports, and no users. Empty restores everything.
        replace: overwrite what already exists in the target.
        missing: keep what already exists in the target.
        settings: also apply the backup's settings.
        dry_run: report without changing anything.
    """

    targets: Sequence[tuple[DataSet, Endpoint]]
    path: Path | None = None
    patterns: Sequence[str] = ()
    lost: KeyspaceGaps = attrs.field(factory=KeyspaceGaps)
    replace: bool = False
    missing: bool = False
    settings: bool = False
    dry_run: bool = False

    def slots_of(self, data: DataSet) -> int:
        """Return the bitmap of the slots to restore from a data set."""
        return to_bitset(self.lost.slots) if self.lost.slots and not data.plain_port else ALL_SLOTS


@attrs.frozen
class RestoreTarget:
    """A data set, the connection to its target, and the target's state before the restore."""

    data: DataSet
    endpoint: Endpoint
    client: Cluster[bytes]
    state: TargetState
    functions: Sequence[str]
    """The names of the function libraries to load."""
    definitions: Definitions
    """The search indexes of the backup."""
    indexes: IndexCopier


class RestoreRun:
    """A single restore operation.

    Args:
        backup: a verified backup.
        plan: the restore options.
        report: called with each line of the report.
        on_progress: called with the number of keys processed and the estimated total.
        confirm: called before any change if the restore needs a confirmation. It raises to cancel.

    Attributes:
        warnings: Messages that do not make the restore fail.
    """

    def __init__(
        self,
        backup: Backup,
        plan: RestorePlan,
        report: Callable[[str], None],
        on_progress: Callable[[int, int], None],
        confirm: Callable[[Impact], None],
    ) -> None:
        self._confirm = confirm
        self._plan = plan
        self._report = report
        self._backup = backup
        self._targets: list[RestoreTarget] = []
        self._evicted = 0
        self._accepts_evictions = False
        self._eviction_advice = ""
        self._kept_settings: Sequence[str] = ()
        self._has_compression_advice = False
        self._failures: list[str] = []
        self.warnings: list[str] = []
        patterns = [each.encode("utf-8", "surrogateescape") for each in plan.patterns]
        self._matches = compile_matcher(*patterns) if patterns else None
        options = RestoreOptions(
            matches=self._matches,
            existing="replaced" if plan.replace else "kept",
            dry_run=plan.dry_run,
        )
        keys = sum(data.keys for data, _endpoint in plan.targets)
        self._restorer = KeyRestorer(backup, options, lambda done: on_progress(done, keys))

    @property
    def counts(self) -> RestoreCounts:
        """The key counts so far. Also valid after an error."""
        return self._restorer.counts

    def run(self) -> None:
        """Execute the plan.

        Raises:
            InputError: the target has data and neither `replace` nor `missing` is set, the settings are
                invalid or would expose existing keys to eviction, or a confirmation is missing.
            TransferError, ClusterError: the restore failed, possibly partway. ``counts`` has the progress.
        """
        plan = self._plan
        with ExitStack() as clients:
            targets = self._targets = [
                self._inspect_target(clients, data, endpoint) for data, endpoint in plan.targets
            ]
            skips_users = bool(plan.patterns or plan.lost)
            existing_users = [] if skips_users else fetch_users(targets[0].client)
            users = [] if skips_users else self._users_to_restore(targets, existing_users)
            settings = self._settings_to_apply()
            if plan.path is not None and (settings.names or users):
                check_settings_change(plan.path, settings)
            watched = self._check_no_new_eviction(settings)
            early, settings = self._plan_early_settings(settings)
            self._confirm_uncompressed_restore()
            self._check_targets()
            restored = self._restore_all(self._targets, early)
            if not plan.dry_run:
                before = self._fetch_target_states(watched)
                self._apply_users_and_settings(targets[0].client, users, settings)
                for port, state in self._fetch_target_states(watched).items():
                    self._evicted += max(state.evicted_since(before[port]), 0)
        self._report_kept_settings()
        self._report(describe_counts(self.counts, dry_run=plan.dry_run))
        if plan.patterns and self.counts.processed_count == self.counts.unmatched:
            self._report(
                f"no key in the backup matches {join_with_and([repr(each) for each in plan.patterns])}"
            )
        if repeated := self._restorer.retried_key_count:
            self._report(
                f"a target server restarted or failed over: {pluralize(repeated, 'key')} "
                f"{'was' if repeated == 1 else 'were'} restored again"
            )
        would = "would be " if plan.dry_run else ""
        if functions := [name for each in restored for name in each.functions]:
            self._report(f"function libraries {would}restored: {join_counted(functions)}")
        if indexes := [decode(name) for each in restored for name in each.indexes.copied]:
            self._report(f"search indexes {would}restored: {join_counted(indexes)}")
        if aliases := [alias for each in restored for alias in each.indexes.alias_descriptions]:
            self._report(f"index aliases {would}restored: {join_counted(aliases)}")
        if users:
            names = [user_name(line) for line in users]
            self._report(f"users {would}restored: {join_counted(names)}")
        for name in users_with_new_passwords(users, existing_users):
            self._report(
                f"the password of user {name} {'would change' if plan.dry_run else 'has changed'} to the one "
                "in the backup; clients must log in with that password"
            )

    @property
    def failure_reason(self) -> str:
        """Why the target lacks some keys or users after a completed run, or "" if nothing is missing."""
        problems = [*self._failures, *filter(None, (each.indexes.failure_reason for each in self._targets))]
        if count := self.counts.rejected:
            names = join_truncated(self._restorer.rejections)
            problems.append(
                f"the target's version is too old for some keys ({count}), which were not restored: {names}"
            )
        if self._evicted:
            problems.append(
                "the target is too small: it reached maxmemory and evicted keys during the restore "
                f"({self._evicted}){self._eviction_advice}"
            )
        return "; ".join(problems)

    @property
    def is_target_intact(self) -> bool:
        """Whether the target still appears to have all restored keys. Used after an error."""
        try:
            for target in self._targets:
                state = _query_state(target.endpoint, PROBE_TIMEOUT_S)
                if state.lost_slots(target.state) or state.evicted_since(target.state):
                    return False
        except (TransferError, ClusterError):
            return False
        return True

    def _plan_early_settings(self, settings: Settings) -> tuple[Settings, Settings]:
        """Split `settings` into those to apply before and after the keys, and predict the targets' states."""
        path = self._plan.path
        if path is None or not settings.names:
            return Settings(), settings
        _directory, before = open_cluster(path)
        early, late = split_early_settings(
            settings, before, lambda some: configs_before_and_after(path, some)[1]
        )
        _before, after = configs_before_and_after(path, early)
        self._targets = [
            attrs.evolve(each, state=predict_state(each.state, early, before, after, each.data.plain_port))
            for each in self._targets
        ]
        return early, late

    def _confirm_uncompressed_restore(self) -> None:
        """Require a confirmation if data that the source compressed does not fit without compression."""
        losses = []
        for target in self._targets:
            if self._checks_capacity and NOEVICTION in target.state.policies:
                # `check_capacity` rejects such a target, which no confirmation can override.
                continue
            selected = self._selected_fraction(target.data)
            if shortage := describe_uncompressed_shortage(target.data, target.state, selected):
                loss = f"without {COMPRESSION_SETTING} {shortage}, so {_describe_overflow(target.state)}"
                losses.append(self._name_data_set(target, loss))
        if not losses:
            return
        problem = f"the backup does not fit without {COMPRESSION_SETTING}"
        if self._plan.dry_run:
            self._has_compression_advice = True
            self._report(f"{problem}: {self._compression_remedy}; otherwise --yes will be needed")
        else:
            refusal = f"{problem}: {self._compression_remedy}; or accept the loss of keys with --yes"
            notes = [f"the source had {COMPRESSION_SETTING} on, but the target does not"]
            remedy = f"to keep all keys, cancel and {self._compression_remedy}"
            self._confirm(Impact(notes=notes, losses=losses, refusal=refusal, remedy=remedy))

    def _selected_fraction(self, data: DataSet) -> Callable[[float], float]:
        """Return `unexpired_fraction` for the keys that the plan selects."""
        slots = self._plan.slots_of(data)
        matches = self._matches if slots == ALL_SLOTS else lambda key: slots >> key_slot(key) & 1
        return partial(unexpired_fraction, self._backup, data, matches=matches)

    def _check_targets(self) -> None:
        """Check that every target accepts writes and has capacity. Raises TargetError or ClusterError."""
        plan, failures, evictions = self._plan, [], []
        for target in self._targets:
            try:
                check_writable(
                    target.client, target.state, plan.slots_of(target.data) & _slots_in(target.data)
                )
                warning = self._check_capacity(target) if self._checks_capacity else ""
            except TargetFullError as exc:
                failures.append(self._describe_shortage(target, str(exc)))
            except TargetError as exc:
                failures.append(self._name_data_set(target, str(exc)))
            else:
                # A real run reports the actual number of evictions instead.
                if warning and plan.dry_run:
                    self.warnings.append(self._describe_shortage(target, warning))
                elif warning and plan.lost and target.state.keys:
                    evictions.append(self._name_data_set(target, warning))
        if failures:
            if len(failures) < len(self._targets):
                selection = "omit its --lost-slots or --lost-port" if plan.lost else "use --only"
                failures.append(f"to restore the other data sets alone, {selection}")
            raise TargetError("; ".join(failures))
        if evictions:
            remedy = "to keep the newer keys, first add hosts or raise the memory limit"
            refusal = f"the lost data does not fit: {remedy}; or accept the eviction of keys with --yes"
            self._confirm(Impact(losses=evictions, refusal=refusal, remedy=remedy))
            self._accepts_evictions = True

    def _check_capacity(self, target: RestoreTarget) -> str:
        """Apply `check_capacity` to the selected keys of a data set."""
        data, state = target.data, target.state
        if self._plan.lost and state.keys and state.free_bytes is not None:
            # Most keys of the target are not part of the lost data, so count those that are.
            counter = KeyRestorer(self._backup, RestoreOptions(dry_run=True), lambda _done: None)
            counter.restore(data, target.endpoint, slots=self._plan.slots_of(data))
            if not counter.counts.restored:
                return ""
            state = attrs.evolve(state, keys=counter.counts.already_present)
        return check_capacity(data, state, self._selected_fraction(data))

    @property
    def _checks_capacity(self) -> bool:
        """Whether `check_capacity` applies, which needs the number of keys that the target already has."""
        return bool(self._plan.lost) or not (self._plan.patterns or self._plan.replace)

    @property
    def _compression_remedy(self) -> str:
        """The fixes that lose no keys, starting with the one that changes the least."""
        path, command = self._plan.path, f"config set {COMPRESSION_SETTING} yes"
        if path is None:
            fixes = [f"switch it on at the target (for a cluster, `pycluster {command}` with its --dir)"]
        else:
            fixes = [f"run `{format_command(command, path)}`"]
            if is_compression_on(self._backup.manifest.settings) and not self._plan.settings:
                fixes.append("pass --settings (which also applies the backup's other settings)")
        return ", or ".join([*fixes, CAPACITY_REMEDY])

    def _advise_compression(self, target: RestoreTarget, *, has_evicted: bool = False) -> str:
        """Return a message suffix with the fixes for a target that lacks compression, once per restore."""
        if self._has_compression_advice or not lacks_compression(target.data, target.state):
            return ""
        self._has_compression_advice = True
        rerun = "; then rerun with --missing to restore the evicted keys" if has_evicted else ""
        return f"; the source had {COMPRESSION_SETTING} on, so {self._compression_remedy}{rerun}"

    def _restore_all(self, targets: Sequence[RestoreTarget], early: Settings) -> list[RestoreTarget]:
        """Apply the `early` settings, then restore and return the data sets that fit.

        The capacity check is an estimate, so a target can still fill up. Raises `TargetFullError` if all do.
        """
        plan, restored, failures = self._plan, [], []
        if plan.path is not None and not plan.dry_run:
            apply_settings(plan.path, early)
        for target in targets:
            try:
                if plan.dry_run:
                    run_blocking(target.client, without_changes(target.indexes.copy(target.definitions)))
                    self._restorer.restore(target.data, target.endpoint, slots=plan.slots_of(target.data))
                else:
                    self._restore(target)
            except TargetFullError as exc:
                failures.append(self._describe_shortage(target, str(exc)))
            else:
                restored.append(target)
        if not restored:
            raise TargetFullError("; ".join(failures))
        if failures and not plan.dry_run:
            rerun = "rerun the same command" if plan.lost else "use --missing"
            failures.append(f"the other data was restored; {rerun} to restore the rest")
        self._failures += failures
        return restored

    def _describe_shortage(self, target: RestoreTarget, message: str) -> str:
        """Complete a message about a full target with a hint, and with the data set if there are several."""
        if advice := self._advise_compression(target):
            # The advice ends with the general remedy.
            problem = "the target is out of memory" if message == TARGET_FULL_MESSAGE else message
            message = problem.removesuffix(f"; {CAPACITY_REMEDY}") + advice
        return self._name_data_set(target, message)

    def _name_data_set(self, target: RestoreTarget, message: str) -> str:
        if len(self._targets) == 1:
            return message
        return f"{'port ' if target.data.plain_port else ''}{target.data.name}: {message}"

    def _restore(self, target: RestoreTarget) -> None:
        """Restore functions, indexes and keys, then repeat for the slots whose primary restarted or failed
        over meanwhile.
        """
        load_functions(target.client, [target.data.functions[name] for name in target.functions])
        # Created before the keys arrive, the indexes need a backfill only for the target's own keys.
        run_blocking(target.client, target.indexes.copy(target.definitions))
        slots = self._plan.slots_of(target.data)
        self._restorer.restore(target.data, target.endpoint, slots=slots)
        before, evicted = target.state, 0
        for _attempt in range(RETRY_ROUNDS_MAX):
            retry_on(
                (TransferError, ClusterError), partial(self._persist, target), TIMEOUT_S, RETRY_INTERVAL_S
            )
            state = _wait_for_state(target.endpoint)
            evicted += state.evicted_since(before)
            if not (lost_slots := state.lost_slots(before) & slots):
                self._record_evictions(target, evicted)
                target.indexes.wait_for_backfill(target.client)
                return
            with connect_endpoint("target", target.endpoint, timeout_s=TIMEOUT_S) as client:
                names = functions_to_restore(
                    client, {name: target.data.functions[name] for name in target.functions}, replace=False
                )
                load_functions(client, [target.data.functions[name] for name in names])
                run_blocking(client, target.indexes.copy(target.definitions))
            self._restorer.restore(target.data, target.endpoint, slots=lost_slots, is_retry=True)
            before = state
        raise TargetError("the target's servers keep restarting or failing over")

    def _persist(self, target: RestoreTarget) -> None:
        """Wait until the target has its data on disk. After a disk error, the restore continues and fails."""
        with connect_endpoint("target", target.endpoint, timeout_s=TIMEOUT_S) as client:
            try:
                self.warnings += persist_target(client.options, client.primaries)
            except NotPersistedError as exc:
                self._failures.append(self._name_data_set(target, f"{exc}; then rerun with --missing"))

    def _inspect_target(self, clients: ExitStack, data: DataSet, endpoint: Endpoint) -> RestoreTarget:
        """Connect to the target, read its state, and check that `data` may be restored there."""
        plan = self._plan
        client = clients.enter_context(connect_endpoint("target", endpoint, timeout_s=TIMEOUT_S))
        state = fetch_target_state(client, plan.slots_of(data))
        if plan.dry_run:
            # A primary without a lease rejects writes, but a dry run only reads, so check explicitly.
            verify_primaries(client.options, client.primaries)
        check_databases(data, endpoint)
        if state.keys and not (plan.replace or plan.missing):
            where = f" on port {data.plain_port}" if data.plain_port and plan.path is not None else ""
            reason = f"the target already has data{where} (keys: {state.keys})"
            if not plan.dry_run:
                raise InputError(
                    f"{reason}: use --missing to add only missing keys, or --replace to also overwrite "
                    "existing keys"
                )
            self._report(f"{reason}, so --missing or --replace will be needed")
        names, definitions = list[str](), Definitions()
        if plan.slots_of(data) != ALL_SLOTS:
            # The remaining shards have newer functions and indexes than the backup. Indexes spread by
            # themselves.
            data = attrs.evolve(data, functions=functions_missing_on_some_primaries(client))
            names = [*data.functions]
        elif not plan.patterns:
            names = functions_to_restore(client, data.functions, replace=plan.replace)
            definitions = self._backup.search_definitions(data)
        indexes = IndexCopier(plan.replace, self.warnings.append)
        return RestoreTarget(data, endpoint, client, state, names, definitions, indexes)

    def _users_to_restore(self, targets: Sequence[RestoreTarget], existing: Sequence[str]) -> list[str]:
        is_new = not any(each.state.keys for each in targets) and not self._other_keyspace_has_data()
        lines = users_to_restore(
            self._backup.manifest.users, existing, replace=self._plan.replace, is_new=is_new
        )
        return [adapted for line in lines if (adapted := self._adapt_user(targets[0].client, line))]

    def _adapt_user(self, client: Cluster[bytes], line: str) -> str:
        """Return a user's line as the target accepts it, or record a failure and return an empty string."""
        line, removed = without_unknown_rules(client, line)
        name, *rules = split_on_spaces(line)
        path, problem = self._plan.path, ""
        if path is None or has_acl_file(path):
            problem = acl_rule_error(client, name, rules)
        else:
            try:
                normalize_user_line(line)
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

    def _other_keyspace_has_data(self) -> bool:
        """Return whether another keyspace of the cluster has keys. All keyspaces share the same users. Raises
        ClusterError.
        """
        if self._plan.path is None:
            return False
        known = [endpoint for _data, endpoint in self._plan.targets]
        others = (each for each in endpoints_by_port(self._plan.path).values() if each not in known)
        return any(_query_state(each, TIMEOUT_S, "cluster").keys for each in others)

    def _settings_to_apply(self) -> Settings:
        """Return the settings to apply. Without ``--settings``, only record the settings that differ."""
        if self._plan.path is None or (self._plan.patterns and not self._plan.settings):
            return Settings()
        data = [data for data, _endpoint in self._plan.targets]
        _directory, config = open_cluster(self._plan.path)
        differing = differing_settings(config, self._backup.manifest, data)
        if differing.names and not self._plan.settings:
            self._kept_settings = [*differing.names]
            return Settings()
        if self._plan.settings and self._plan.dry_run:
            for line in describe_changes(config, differing) or ["no setting would change"]:
                self._report(line)
        return differing

    def _report_kept_settings(self) -> None:
        """Report the settings that differ from the backup's, unless another message already covers them."""
        covered = COMPRESSION_SETTING if self._has_compression_advice else None
        if names := [name for name in self._kept_settings if name != covered]:
            self._report(
                f"the cluster keeps its own {join_with_and(names)}: use --settings to apply the "
                "backup's values"
            )

    def _check_no_new_eviction(self, settings: Settings) -> list[int]:
        """Raise InputError if `settings` would allow the eviction of keys that are currently safe from
        eviction.

        This also applies with ``replace``, which keeps the keys that are not in the backup. Returns the plain
        ports whose memory settings change, with 0 for the sharded keyspace.
        """
        path = self._plan.path
        if path is None or not settings.names:
            return []
        before, after = configs_before_and_after(path, settings)
        ports = [port for port in endpoints_by_port(path) if changes_eviction_settings(before, after, port)]
        for port, state in self._fetch_target_states(ports).items():
            for policy in sorted(state.policies):
                if state.keys and (reason := eviction_exposure_error(before, after, port, policy)):
                    raise InputError(reason)
        return ports

    def _fetch_target_states(self, ports: Sequence[int]) -> dict[int, TargetState]:
        """Return the state of these keyspaces by plain port. Raises TransferError or ClusterError."""
        if self._plan.path is None or not ports:
            return {}
        # Reload the endpoints: the new settings and users may have changed the credentials.
        endpoints = endpoints_by_port(self._plan.path)
        return {port: _wait_for_state(endpoints[port]) for port in ports}

    def _apply_users_and_settings(
        self, client: Cluster[bytes], users: Sequence[str], settings: Settings
    ) -> None:
        """Apply users and settings. This runs last, because it may invalidate the current credentials."""
        path = self._plan.path
        if users and path is not None and not has_acl_file(path):
            for line in set_cluster_users(path, users):
                self._report(line)
        elif users and not set_users(client, users):
            self._report(
                "the restored users will be lost when the servers restart: they have no ACL file "
                "or configuration file"
            )
        if path is not None:
            apply_settings(path, settings)

    def _record_evictions(self, target: RestoreTarget, evicted: int) -> None:
        if not evicted:
            return
        advice = self._advise_compression(target, has_evicted=True)
        if target.state.keys and not self._accepts_evictions:
            # The evicted keys may include existing keys that are not in the backup, so this is a failure.
            self._evicted += evicted
            self._eviction_advice += advice
        else:
            warning = f"the target reached its maxmemory and evicted {pluralize(evicted, 'key')}{advice}"
            self.warnings.append(self._name_data_set(target, warning))


def _slots_in(data: DataSet) -> int:
    """Return the bitmap of the slots that a data set covers."""
    covered = [part.covered_slots for part in data.parts]
    if None in covered:
        return ALL_SLOTS
    return to_bitset(compress_to_ranges(slot for slots in covered for slot in slots or ()))


def _describe_overflow(state: TargetState) -> str:
    """Describe the effect of restoring more data than the target's `maxmemory` allows."""
    if all(policy.startswith("allkeys") for policy in state.policies):
        return "keys will be evicted"
    return "keys will be rejected" if state.policies == {NOEVICTION} else "keys will be evicted or rejected"


def _wait_for_state(endpoint: Endpoint) -> TargetState:
    """Return the target's state, retrying until all servers respond. Raises TransferError or ClusterError."""
    attempt = partial(_query_state, endpoint, TIMEOUT_S)
    return retry_on((TransferError, ClusterError), attempt, TIMEOUT_S, RETRY_INTERVAL_S)


def _query_state(endpoint: Endpoint, timeout_s: float, side: str = "target") -> TargetState:
    with connect_endpoint(side, endpoint, timeout_s=timeout_s) as client:
        return fetch_target_state(client)


def describe_counts(counts: RestoreCounts, *, dry_run: bool) -> str:
    """Summarize the key counts of a restore or dry run."""
    text = f"{pluralize(counts.restored, 'key')} {'would be ' if dry_run else ''}restored"
    if counts.replaced == 1:
        text += f",{'' if counts.restored == 1 else ' 1 of them'} replacing an existing key"
    elif counts.replaced:
        text += f", {counts.replaced} of them replacing existing keys"
    if counts.already_present == 1:
        text += "; 1 already existed and is unchanged"
    elif counts.already_present:
        text += f"; {counts.already_present} already existed and are unchanged"
    if counts.expired:
        text += f"; {counts.expired} {'has' if counts.expired == 1 else 'have'} expired"
    if counts.follower_keys:
        text += f"; skipped {counts.follower_keys} that `pycluster follow` maintains"
    return text
