"""Checks that the targets of a restore accept writes and have capacity, and advises on a shortage."""

import math
from collections.abc import Callable, Sequence
from functools import partial

import attrs

from pycluster.cluster.slots import compress_to_ranges, to_bitset
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.memory import NOEVICTION
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.hints import format_command
from pycluster.transfer.backup.availability import check_writable
from pycluster.transfer.backup.functions_and_users import describe_user_changes
from pycluster.transfer.backup.key_restorer import MEMORY_TOLERANCE, KeyRestorer, RestoreCounts
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.restore_plan import RestorePlan, RestoreTarget
from pycluster.transfer.backup.sources import ALL_SLOTS
from pycluster.transfer.backup.target_state import (
    CAPACITY_REMEDY,
    TargetState,
    check_capacity,
    describe_uncompressed_shortage,
    fetch_target_state,
    fits_entirely,
    lacks_compression,
)
from pycluster.transfer.errors import TargetError, TargetFilledError, TargetFullError
from pycluster.transfer.snapshot_keys import MEMORY_BYTES_MAX


@attrs.define
class RestoreChecks:
    """The preflight checks of one restore.

    Attributes:
        evictable_ports: The targets whose evictions are no failure: the backup fits, or the user has agreed.
        has_compression_advice: A message has already advised compression.
    """

    _backup: Backup
    _plan: RestorePlan
    _report: Callable[[str], None]
    _warn: Callable[[str], None]
    _confirm: Callable[[Impact], None]
    _restorer: KeyRestorer
    evictable_ports: set[int] = attrs.field(factory=set)
    has_compression_advice: bool = False

    def confirm_uncompressed_restore(self, targets: Sequence[RestoreTarget]) -> None:
        """Require a confirmation if data that the source compressed does not fit without compression."""
        losses = []
        for target in targets:
            selected = partial(self._selected_fraction, target)
            shortage = describe_uncompressed_shortage(target.data, target.state, selected)
            if shortage and not (NOEVICTION in target.state.policies and self._lacks_capacity(target)):
                loss = f"without {COMPRESSION_SETTING} {shortage}, so {_describe_overflow(target.state)}"
                losses.append(self._plan.name_data_set(target.data, loss))
        if not losses:
            return
        problem = f"the backup does not fit without {COMPRESSION_SETTING}"
        if self._plan.dry_run:
            self.has_compression_advice = True
            self._report(f"{problem}: {self._compression_remedy}; otherwise --yes will be needed")
        else:
            refusal = f"{problem}: {self._compression_remedy}; or accept the loss of keys with --yes"
            notes = [f"the source had {COMPRESSION_SETTING} on, but the target does not"]
            remedy = f"to keep all keys, cancel and {self._compression_remedy}"
            self._confirm(Impact(notes=notes, losses=losses, refusal=refusal, remedy=remedy))

    def check_targets(self, targets: Sequence[RestoreTarget]) -> None:
        """Check that every target accepts writes and has capacity. Raises TargetError or ClusterError."""
        plan = self._plan
        failures, shortages, evictions = list[str](), list[str](), list[str]()
        # The memory of a part of the backup is extrapolated from its size on disk, so it can be far off.
        is_estimate_rough = bool(plan.patterns or plan.replace) and not plan.lost
        for target in targets:
            try:
                check_writable(
                    target.client, target.state, plan.slots_of(target.data) & _slots_in(target.data)
                )
                warning = self._check_capacity(target)
            except TargetFullError as exc:
                (shortages if is_estimate_rough else failures).append(self.describe_shortage(target, exc))
            except TargetError as exc:
                failures.append(self._plan.name_data_set(target.data, str(exc)))
            else:
                # A real run reports the actual number of evictions instead.
                if warning and plan.dry_run:
                    self._warn(self.describe_shortage(target, warning))
                elif warning and target.state.keys:
                    evictions.append(self._plan.name_data_set(target.data, warning))
        if failures:
            if len(failures) < len(targets):
                selection = "omit its --lost-slots or --lost-port" if plan.lost else "use --only"
                failures.append(f"to restore the other data sets alone, {selection}")
            raise TargetError("; ".join(failures))
        if shortages and plan.dry_run:
            self._warn(f"{'; '.join(shortages)}; otherwise --yes will be needed")
        elif shortages:
            refusal = "the keys are not expected to fit: add memory, or risk a partial restore with --yes"
            self._confirm(Impact(losses=shortages, refusal=refusal))
        remedy = "to keep the newer keys, first add hosts or raise the memory limit"
        if evictions:
            data = "lost data" if plan.lost else "backup"
            refusal = f"the {data} does not fit: {remedy}; or accept the eviction of keys with --yes"
            self._confirm(Impact(losses=evictions, refusal=refusal, remedy=remedy))
            self.evictable_ports |= {each.data.plain_port for each in targets}

    def confirm_users(self, users: Sequence[str], existing: Sequence[str]) -> None:
        """Report the access that the ACL lines `users` would restore, and prompt an interactive user to
        confirm.
        """
        changes = describe_user_changes(users, existing)
        if self._plan.dry_run:
            for change in changes:
                self._warn(change)
        elif changes:
            remedy = "to restore only the keys, cancel and add --match '*'"
            self._confirm(Impact(risks=changes, remedy=remedy))

    def advise_compression(self, target: RestoreTarget, *, has_evicted: bool = False) -> str:
        """Return a message suffix with the fixes for a target that lacks compression, once per restore."""
        if self.has_compression_advice or not lacks_compression(target.data, target.state):
            return ""
        self.has_compression_advice = True
        rerun = "; then rerun with --missing to restore the evicted keys" if has_evicted else ""
        return f"; the source had {COMPRESSION_SETTING} on, so {self._compression_remedy}{rerun}"

    def describe_shortage(self, target: RestoreTarget, shortage: TargetFullError | str) -> str:
        """Complete a message about a full target with a hint, and with the data set if there are several."""
        message = str(shortage)
        if advice := self.advise_compression(target):
            # The advice ends with the general remedy.
            problem = "the target is out of memory" if isinstance(shortage, TargetFilledError) else message
            message = problem.removesuffix(f"; {CAPACITY_REMEDY}") + advice
        return self._plan.name_data_set(target.data, message)

    def _count(self, target: RestoreTarget) -> RestoreCounts:
        slots = self._plan.slots_of(target.data)
        return self._restorer.count(target.data, target.endpoint, slots, has_data=target.has_data)

    def _selected_fraction(self, target: RestoreTarget, _unix_ms: float) -> float:
        """Return the fraction of the data, by size, that the target will have after the restore."""
        counts = self._count(target)
        return counts.selected_bytes / max(counts.total_bytes, 1)

    def _check_capacity(self, target: RestoreTarget) -> str:
        """Apply `check_capacity` to the selected keys that the target lacks.

        A key that `--replace` overwrites is assumed to keep its size.
        """
        data, state = target.data, attrs.evolve(target.state, keys=0)
        if state.free_bytes is None or fits_entirely(data, state):
            return ""
        counts = self._count(target)
        # A larger value is sent in chunks, and can use the memory of the key that it replaces.
        largest_bytes = max((size for size in counts.large_sizes if size <= MEMORY_BYTES_MAX), default=0)
        if self._plan.replace and largest_bytes > max(state.free_bytes, state.data_bytes / 2):
            problem = "replacing the largest key may fail with OOM; if it does, delete it or raise maxmemory"
            self._warn(self._plan.name_data_set(data, problem))

        def fraction(unix_ms: float) -> float:
            size_bytes = counts.persistent_bytes if unix_ms == math.inf else counts.written_bytes
            return size_bytes / max(counts.total_bytes, 1)

        if is_refill := counts.already_present >= fetch_target_state(target.client).keys:
            # The target has only keys of the backup, so it gets the tolerance of an empty target.
            spare_bytes = state.data_bytes * (MEMORY_TOLERANCE - 1 if counts.already_present else 1)
            state = attrs.evolve(state, free_bytes=state.free_bytes + int(spare_bytes))
        warning = check_capacity(data, state, fraction)
        if not warning and not self._plan.replace and (is_refill or not counts.restored):
            self.evictable_ports.add(data.plain_port)
        return warning

    def _lacks_capacity(self, target: RestoreTarget) -> bool:
        """Whether `check_targets` reports the target as too small."""
        try:
            self._check_capacity(target)
        except TargetFullError:
            return True
        return False

    @property
    def _compression_remedy(self) -> str:
        """The fixes that lose no keys, starting with the one that changes the least."""
        path, command = self._plan.path, f"config set {COMPRESSION_SETTING} yes"
        if path is None:
            fixes = [f"switch it on at the target (for a cluster, `pycluster {command}` with its --dir)"]
        else:
            fixes = [f"run `{format_command(command, path)}`"]
            can_apply = not (self._plan.settings or self._plan.is_port_restore)
            if can_apply and is_compression_on(self._backup.manifest.settings):
                fixes.append("pass --settings (which also applies the backup's other settings)")
        return ", or ".join([*fixes, CAPACITY_REMEDY])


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
