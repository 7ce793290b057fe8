"""Orchestrates a restore: inspect the target, run preflight checks, restore, and report the result."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial

import attrs

from pycluster.client import ClusterError
from pycluster.runtime.polling import retry_on
from pycluster.runtime.user_lines import user_name
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated, join_with_and, pluralize
from pycluster.transfer.backup.functions_and_users import (
    functions_missing_on_some_primaries,
    functions_to_restore,
    load_functions,
    users_with_new_passwords,
)
from pycluster.transfer.backup.key_restorer import TIMEOUT_S, KeyRestorer, RestoreCounts, RestoreOptions
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.restore_checks import RestoreChecks
from pycluster.transfer.backup.restore_plan import RestorePlan, RestoreTarget, cluster_has_data
from pycluster.transfer.backup.settings_restorer import SettingsChange, plan_settings
from pycluster.transfer.backup.sources import ALL_SLOTS, fetch_users
from pycluster.transfer.backup.target_state import (
    RETRY_INTERVAL_S,
    PrimaryDataset,
    TargetState,
    check_databases,
    fetch_target_state,
    query_state,
    wait_for_state,
)
from pycluster.transfer.backup.targets import resolve_targets
from pycluster.transfer.backup.user_restorer import UserRestorer
from pycluster.transfer.endpoints import Endpoint, connect_endpoint
from pycluster.transfer.errors import NotPersistedError, TargetError, TargetFullError, TransferError
from pycluster.transfer.freshness import verify_primaries
from pycluster.transfer.persistence import persist_target
from pycluster.transfer.replies import decode
from pycluster.transfer.search.copier import IndexCopier
from pycluster.transfer.search.definitions import Definitions
from pycluster.transfer.search.steps import run_blocking
from pycluster.transfer.wording import join_counted

RETRY_ROUNDS_MAX = 5
"""The maximum number of rounds in which keys are restored again after a target node restarted or failed
over.
"""
PROBE_TIMEOUT_S = 2.0
DELETED_KEYS_NOTE = (
    "a restore also brings back keys that were deleted after the backup, including cached values and "
    "sessions; a value stays invalid if its tag was invalidated"
)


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
        has_begun: The checks have passed, so the target may have changed.
    """

    def __init__(
        self,
        backup: Backup,
        plan: RestorePlan,
        report: Callable[[str], None],
        on_progress: Callable[[int, int], None],
        confirm: Callable[[Impact], None],
    ) -> None:
        self._plan = plan
        self._report = report
        self._backup = backup
        self._targets: list[RestoreTarget] = []
        self._evicted = 0
        self._eviction_advice = ""
        self._failures: list[str] = []
        self.warnings: list[str] = []
        self.has_begun = False
        self._confirm = confirm
        self._users = UserRestorer(backup, plan, report, self.warnings.append, self._failures.append)
        options = RestoreOptions(matches=plan.key_matcher(), replace=plan.replace, dry_run=plan.dry_run)
        keys = sum(data.keys for data, _endpoint in plan.targets)
        self._restorer = KeyRestorer(backup, options, lambda done: on_progress(done, keys))
        self._checks = RestoreChecks(backup, plan, report, self.warnings.append, confirm, self._restorer)

    @property
    def counts(self) -> RestoreCounts:
        """The key counts so far. Also valid after an error."""
        return self._restorer.counts

    def run(self) -> None:
        """Execute the plan.

        Raises:
            InputError: the target has data and neither `replace` nor `missing` is set, the settings are
                invalid, or a confirmation is missing.
            TransferError, ClusterError: the restore failed, possibly partway. ``counts`` has the progress.
        """
        plan = self._plan
        change = plan_settings(self._backup.manifest, plan, self._report)
        with ExitStack() as clients:
            targets = self._targets = [
                self._inspect_target(clients, data, endpoint, change) for data, endpoint in plan.targets
            ]
            existing_users, users = tuple[str, ...](), list[str]()
            if plan.users or not (plan.patterns or plan.lost):
                existing_users = fetch_users(targets[0].client)
                is_new = not cluster_has_data(plan, targets)
                users = self._users.users_to_restore(targets[0].client, existing_users, is_new=is_new)
            if change and plan.dry_run:
                self._report("\n".join(change.describe()))
            elif change:
                self._confirm(change.impact)
            self._checks.confirm_uncompressed_restore(self._targets)
            self._checks.check_targets(self._targets)
            self._checks.confirm_users(users, existing_users)
            self.has_begun = not plan.dry_run
            if change and not plan.dry_run:
                change.commit()
                self._targets = [self._reconnect(clients, each, change) for each in self._targets]
            # Users come first, because a resumed restore finds keys, and then creates no users.
            # With a URL they come last, because they may invalidate the URL's credentials.
            if plan.path is not None:
                self._restore_users(users, existing_users)
            restored = self._restore_all()
            if plan.path is None:
                self._restore_users(users, existing_users)
        self._report_result(restored)

    def _report_result(self, restored: Sequence[RestoreTarget]) -> None:
        plan = self._plan
        self._report(describe_counts(self.counts, dry_run=plan.dry_run))
        if self.counts.restored and any(each.has_data for each in restored):
            self._report(DELETED_KEYS_NOTE)
        if keys := ", ".join(self.counts.ambiguous_keys):
            self.warnings.append(f"skipped keys that are indistinguishable from cache tags, including {keys}")
        is_complete = len(restored) == len(self._targets)
        if plan.patterns and is_complete and self.counts.processed_count == self.counts.unmatched:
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

    def _restore_users(self, users: Sequence[str], existing: Sequence[str]) -> None:
        is_dry = self._plan.dry_run
        if not is_dry:
            self._users.apply(self._targets[0].client, users)
        if names := [user_name(line) for line in users]:
            self._report(f"users {'would be ' if is_dry else ''}restored: {join_counted(names)}")
        for name in users_with_new_passwords(users, existing):
            self._report(
                f"the password of user {name} {'would change' if is_dry else 'has changed'} to the one "
                "in the backup; clients must log in with that password"
            )

    @property
    def failure_reason(self) -> str:
        """Why the target lacks some keys or users after a completed run, or "" if nothing is missing."""
        problems = [*self._failures, *filter(None, (each.indexes.failure_reason for each in self._targets))]
        if count := self.counts.rejected:
            names = join_truncated(self._restorer.rejections)
            problems.append(f"the target cannot accept some keys ({count}), which were not restored: {names}")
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
                state = query_state(target.endpoint, PROBE_TIMEOUT_S)
                if state.lost_slots(target.state) or state.evicted_since(target.state):
                    return False
        except TransferError, ClusterError:
            return False
        return True

    def _restore_all(self) -> list[RestoreTarget]:
        """Restore and return the data sets that fit.

        The capacity check is an estimate, so a target can still fill up. Raises `TargetFullError` if all do.
        """
        plan, restored, failures = self._plan, [], []
        for target in self._targets:
            try:
                if plan.dry_run:
                    run_blocking(target.client, target.indexes.copy(target.definitions), dry_run=True)
                    self._restore_keys(target, plan.slots_of(target.data))
                else:
                    self._restore(target)
            except TargetFullError as exc:
                failures.append(self._checks.describe_shortage(target, exc))
                # A target with a `volatile` policy evicts what it can before it rejects a key.
                if evicted := wait_for_state(target.endpoint).evicted_since(target.state):
                    failures.append(f"it evicted {pluralize(evicted, 'key')} during the restore")
            else:
                restored.append(target)
        if not restored:
            raise TargetFullError("; ".join(failures))
        if failures and not plan.dry_run:
            rerun = "rerun the same command" if plan.lost or plan.replace else "use --missing"
            failures.append(f"the other data was restored; {rerun} to restore the rest")
        self._failures += failures
        return restored

    def _restore(self, target: RestoreTarget) -> None:
        """Restore functions, indexes and keys, then repeat for the slots whose primary restarted or failed
        over meanwhile.
        """
        load_functions(target.client, [target.data.functions[name] for name in target.functions])
        # Created before the keys arrive, the indexes need a backfill only for the target's own keys.
        run_blocking(target.client, target.indexes.copy(target.definitions))
        slots = self._plan.slots_of(target.data)
        self._restore_keys(target, slots)
        before, evicted = target.state, 0
        for _attempt in range(RETRY_ROUNDS_MAX):
            retry_on(
                (TransferError, ClusterError), partial(self._persist, target), TIMEOUT_S, RETRY_INTERVAL_S
            )
            state = wait_for_state(target.endpoint)
            evicted += state.evicted_since(before)
            if not (lost_slots := state.lost_slots(before) & slots):
                self._record_evictions(target, evicted)
                target.indexes.wait_for_backfill(target.client)
                return
            with connect_endpoint("target", target.endpoint, timeout_s=TIMEOUT_S) as client:
                names, _kept = functions_to_restore(
                    client, {name: target.data.functions[name] for name in target.functions}, replace=False
                )
                load_functions(client, [target.data.functions[name] for name in names])
                run_blocking(client, target.indexes.copy(target.definitions))
            self._restore_keys(target, lost_slots, is_retry=True)
            before = state
        raise TargetError("the target's servers keep restarting or failing over")

    def _restore_keys(self, target: RestoreTarget, slots: int, *, is_retry: bool = False) -> None:
        self._restorer.restore(
            target.data, target.endpoint, slots=slots, has_data=target.has_data, is_retry=is_retry
        )

    def _persist(self, target: RestoreTarget) -> None:
        """Wait until the target has its data on disk. After a disk error, the restore continues and fails."""
        with connect_endpoint("target", target.endpoint, timeout_s=TIMEOUT_S) as client:
            try:
                self.warnings += persist_target(client.options, client.primaries)
            except NotPersistedError as exc:
                self._failures.append(
                    self._plan.name_data_set(target.data, f"{exc}; then rerun with --missing")
                )

    def _reconnect(self, clients: ExitStack, target: RestoreTarget, change: SettingsChange) -> RestoreTarget:
        """Connect again after `change`, which may have opened the target's port or restarted its nodes."""
        [(_data, endpoint)] = resolve_targets(change.directory.path, [target.data], None)
        state = wait_for_state(endpoint)
        client = clients.enter_context(connect_endpoint("target", endpoint, timeout_s=TIMEOUT_S))
        return attrs.evolve(target, endpoint=endpoint, client=client, state=state)

    def _inspect_target(
        self, clients: ExitStack, data: DataSet, endpoint: Endpoint, change: SettingsChange | None
    ) -> RestoreTarget:
        """Connect to the target, predict its state after `change`, and check that it accepts `data`."""
        plan = self._plan
        client = clients.enter_context(connect_endpoint("target", endpoint, timeout_s=TIMEOUT_S))
        state = fetch_target_state(client, plan.slots_of(data))
        if plan.dry_run:
            # A primary without a lease rejects writes, but a dry run only reads, so check explicitly.
            verify_primaries(client.options, client.primaries)
        new_databases = change.new_databases(data.plain_port) if change else range(0)
        self._restorer.new_databases[data.plain_port] = new_databases
        check_databases(data, endpoint, new_databases)
        if is_new_port := 0 in new_databases:
            state = TargetState(keys=0, free_bytes=None, datasets={"": PrimaryDataset(ALL_SLOTS)})
        state = change.predict_state(state, data.plain_port) if change else state
        if state.keys and not (plan.replace or plan.missing):
            where = f" on port {data.plain_port}" if data.plain_port and plan.path is not None else ""
            if not data.plain_port and len(plan.targets) > 1:
                where = " in its hash slots"
            reason = f"the target already has data{where} (keys: {state.keys})"
            if not plan.dry_run:
                raise InputError(
                    f"{reason}: use --missing to add only missing keys, or --replace to also overwrite "
                    "existing keys"
                )
            self._report(f"{reason}, so --missing or --replace will be needed")
        names, definitions = list[str](), Definitions()
        if plan.slots_of(data) != ALL_SLOTS:
            # The remaining shards have newer functions and indexes than the backup. Indexes propagate
            # automatically.
            data = attrs.evolve(data, functions=functions_missing_on_some_primaries(client))
            names = [*data.functions]
        elif not plan.patterns:
            names, kept = functions_to_restore(client, data.functions, replace=plan.replace)
            if is_new_port:
                names = [*data.functions]
            elif kept:
                message = "the target keeps its own function libraries, unless you use --replace"
                self._report(plan.name_data_set(data, f"{message}: {join_truncated(kept)}"))
            definitions = self._backup.search_definitions(data)
        indexes = IndexCopier(plan.replace, self.warnings.append)
        return RestoreTarget(data, endpoint, client, state, names, definitions, indexes)

    def _record_evictions(self, target: RestoreTarget, evicted: int) -> None:
        if not evicted:
            return
        advice = self._checks.advise_compression(target, has_evicted=True)
        must_keep_keys = target.state.keys and target.data.plain_port not in self._checks.evictable_ports
        if must_keep_keys and not self._plan.accepts_evictions:
            # The evicted keys may include existing keys that are not in the backup, so this is a failure.
            self._evicted += evicted
            self._eviction_advice += advice
        else:
            warning = f"the target reached its maxmemory and evicted {pluralize(evicted, 'key')}{advice}"
            self.warnings.append(self._plan.name_data_set(target.data, warning))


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
        text += f"; skipped {pluralize(counts.follower_keys, 'key')} of a PostgreSQL follower"
    if counts.tag_keys:
        text += f"; skipped {pluralize(counts.tag_keys, 'cache tag')} that may have been invalidated"
    if counts.lock_keys:
        text += f"; skipped {pluralize(counts.lock_keys, 'lock key')} that may have been released"
    return text
