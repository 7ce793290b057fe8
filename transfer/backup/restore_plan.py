"""The options and the targets of a restore."""

from collections.abc import Callable, Sequence
from pathlib import Path

import attrs

from pycluster.client import Cluster, ClusterError
from pycluster.cluster.slots import to_bitset
from pycluster.runtime.parsing.key_patterns import compile_matcher
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.transfer.backup.key_restorer import TIMEOUT_S
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.backup.sources import ALL_SLOTS
from pycluster.transfer.backup.target_state import TargetState, query_state
from pycluster.transfer.endpoints import Endpoint, endpoints_by_port
from pycluster.transfer.errors import TransferError
from pycluster.transfer.search.copier import IndexCopier
from pycluster.transfer.search.definitions import Definitions


@attrs.frozen(kw_only=True)
class RestorePlan:
    """The options of a restore.

    Attributes:
        targets: each data set and its target endpoint.
        path: the target's cluster directory, or None if the target was given by URL.
        patterns: restore only matching keys, and no functions, indexes or users. Empty restores everything.
        lost: restore only these slots and ports, and no users. Empty restores everything.
        replace: overwrite what already exists in the target, except for users.
        missing: keep what already exists in the target.
        settings: also apply the backup's settings.
        users: restore all of the backup's users, even with `patterns` or `lost`.
        accepts_evictions: only warn if the restored keys cause evictions in a target that has data.
        dry_run: report without changing anything.
    """

    targets: Sequence[tuple[DataSet, Endpoint]]
    path: Path | None = None
    patterns: Sequence[str] = ()
    lost: KeyspaceGaps = attrs.field(factory=KeyspaceGaps)
    replace: bool = False
    missing: bool = False
    settings: bool = False
    users: bool = False
    accepts_evictions: bool = False
    dry_run: bool = False

    @property
    def is_port_restore(self) -> bool:
        """Whether only ports are restored, so that shared settings and the default user must not change."""
        return all(data.plain_port for data, _endpoint in self.targets)

    def slots_of(self, data: DataSet) -> int:
        """Return the bitmap of the slots to restore from a data set."""
        return to_bitset(self.lost.slots) if self.lost.slots and not data.plain_port else ALL_SLOTS

    def key_matcher(self) -> Callable[[bytes], object] | None:
        """Compile `patterns`. Return None if all keys are selected."""
        patterns = [each.encode("utf-8", "surrogateescape") for each in self.patterns]
        return compile_matcher(*patterns) if patterns else None

    def name_data_set(self, data: DataSet, message: str) -> str:
        """Prefix a message with the name of its data set, if there are several."""
        if len(self.targets) == 1:
            return message
        return f"{'port ' if data.plain_port else ''}{data.name}: {message}"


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

    @property
    def has_data(self) -> bool:
        """Whether the data set had keys before the restore."""
        return bool(self.state.keys)


def cluster_has_data(plan: RestorePlan, targets: Sequence[RestoreTarget]) -> bool:
    """Return whether any keyspace of the cluster has keys. An unavailable keyspace may have keys."""
    if any(each.has_data for each in targets):
        return True
    endpoints = [] if plan.path is None else endpoints_by_port(plan.path).values()
    try:
        return any(query_state(each, TIMEOUT_S).keys for each in endpoints)
    except TransferError, ClusterError:
        return True
