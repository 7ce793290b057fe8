"""Tracks the committed settings that running nodes have not applied, in `unapplied-settings.json`.

The file lets the next supervisor retry them. A restarted node gets all settings at startup.
"""

import json
import logging
from collections.abc import Collection, Iterable, Iterator, Mapping

import attrs

from pycluster.runtime.files import replace_file
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, USERS
from pycluster.supervisor.directory.records import read_record
from pycluster.supervisor.provisioning.live_settings import ApplyResult
from pycluster.supervisor.supervision.process_tree import ProcessTree
from pycluster.supervisor.wording import join_truncated

log = logging.getLogger(__name__)

FILE_NAME = "unapplied-settings.json"


@attrs.define
class _Unapplied:
    """The names that a process has missed, and the error for each name that it has rejected."""

    pending: set[str] = attrs.field(factory=set)
    rejected: dict[str, str] = attrs.field(factory=dict)

    def discard(self, names: Collection[str]) -> None:
        """Forget these names. `USERS` stands for every user."""
        for name in [*self.pending, *self.rejected]:
            if name in names or (USERS in names and name.startswith(USER_SETTING_PREFIX)):
                self.pending.discard(name)
                self.rejected.pop(name, None)


class UnappliedSettings:
    """The settings and users (`user NAME`) that the current process of each local node lacks."""

    def __init__(self, tree: ProcessTree) -> None:
        self._tree = tree
        self._path = tree.directory.path / FILE_NAME
        self._saved = read_record(self._path)
        self._processes = {
            (node_id, identity): _Unapplied(pending=set(fields["names"]))
            for node_id, fields in self._saved.items()
            if (identity := ProcessIdentity.from_record(fields))
        }

    def pending_names(self, node_id: str) -> frozenset[str]:
        """Return the names that a node has missed, because it was not responding."""
        return frozenset(name for each in self._of(node_id) for name in each.pending)

    def rejected_names(self, node_id: str) -> frozenset[str]:
        """Return the names that a node has rejected."""
        return frozenset(name for each in self._of(node_id) for name in each.rejected)

    def describe_rejections(self, node_id: str) -> str:
        """Describe the settings that a node has rejected; empty if there are none."""
        errors = [f"{name} ({text})" for each in self._of(node_id) for name, text in each.rejected.items()]
        return f"rejected the new value of {join_truncated(errors)}" if errors else ""

    def record(self, outcome: ApplyResult) -> None:
        """Record the result of an attempt to apply settings."""
        for node_id, names in outcome.sent_settings.items():
            for each in self._of(node_id):
                each.discard(names)
                each.rejected |= outcome.rejections.get(node_id, {})
        self.record_pending(outcome.unapplied_settings)

    def record_pending(self, missed: Mapping[str, Iterable[str]]) -> None:
        """Record, by node id, the names that nodes have missed."""
        for node_id, names in missed.items():
            for each in self._of(node_id):
                each.pending.update(names)
        self._save()

    def discard(self, node_id: str, names: Collection[str]) -> None:
        """Record that a node no longer lacks these names."""
        for each in self._of(node_id):
            each.discard(names)
        self._save()

    def _of(self, node_id: str) -> Iterator[_Unapplied]:
        """Yield the entry of a node's current process, if it is running."""
        for each in self._tree.nodes:
            if each.plan and each.identity and each.plan.node_id == node_id:
                yield self._processes.setdefault((node_id, each.identity), _Unapplied())

    def _save(self) -> None:
        self._processes = {
            process: each
            for process, each in self._processes.items()
            if (each.pending or each.rejected) and process[1].is_alive()
        }
        content = {
            node_id: {**identity.to_record(), "names": sorted({*each.pending, *each.rejected})}
            for (node_id, identity), each in self._processes.items()
        }
        if content == self._saved:
            return
        try:
            if content:
                replace_file(self._path, json.dumps(content).encode())
            else:
                self._path.unlink(missing_ok=True)
            self._saved = content
        except OSError as exc:
            log.error("cannot write %s: %s", self._path, exc)
