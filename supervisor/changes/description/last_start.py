"""Records the previous start, so that an outdated start command cannot undo a newer change of the cluster's
description. It also preserves uncommitted changes across a restart.

A start changes a fact only if the command's value has changed since the previous start, and the cluster's
value has not. `last-start.json` holds both previous values, and the host's uncommitted changes. The file is
not part of `cluster.json`, because earlier releases reject unknown fields there.
"""

import json
from collections.abc import Mapping
from typing import NamedTuple, Self

import attrs

from pycluster.runtime.files import replace_file
from pycluster.supervisor.configuration.facts import Facts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error


class PendingFact(NamedTuple):
    """A change that applies only while the cluster's value is `base`, which is None for a missing fact."""

    base: str | None
    value: str


@attrs.frozen(kw_only=True)
class LastStart:
    """The contents of `last-start.json`.

    Attributes:
        stated: The facts that the start command stated. None until the host has compared its facts with the
            cluster's for the first time.
        seen: The cluster's facts at that start.
        pending: The changes that the host has applied, but not committed.
    """

    stated: Facts | None = None
    seen: Facts = attrs.field(factory=dict)
    pending: Mapping[str, PendingFact] = attrs.field(factory=dict)

    @classmethod
    def load(cls, directory: ClusterDirectory) -> Self:
        """Read the file, which may be missing. Raises `SupervisorError`."""
        path = directory.last_start_file
        try:
            fields = json.loads(path.read_text())
            return cls(
                stated=None if fields["stated"] is None else {**fields["stated"]},
                seen={**fields["seen"]},
                pending={name: PendingFact(*each) for name, each in fields["pending"].items()},
            )
        except FileNotFoundError:
            return cls()
        except OSError as exc:
            raise file_error(f"cannot read {path}", exc) from exc
        except (ValueError, KeyError, TypeError, AttributeError) as exc:
            raise InputError(
                f"{path} is corrupt; check that the options of the start command are current, and delete "
                "the file"
            ) from exc

    def store(self, directory: ClusterDirectory) -> None:
        """Write the file atomically. Raises `SupervisorError`."""
        text = json.dumps(attrs.asdict(self, recurse=False), indent=2) + "\n"
        try:
            replace_file(directory.last_start_file, text.encode(), mode=0o600)
        except OSError as exc:
            raise file_error(f"cannot write {directory.last_start_file}", exc) from exc

    def with_changes(self, facts: Facts, cluster: Facts) -> Self:
        """Return a copy in which `facts` are pending, as changes of the `cluster`'s facts."""
        changes = {name: PendingFact(cluster.get(name), value) for name, value in facts.items()}
        return attrs.evolve(self, pending={**self.pending, **changes})


@attrs.frozen(kw_only=True)
class StartFacts:
    """The effect of a start command on the description.

    Attributes:
        last: The record of the previous start.
        stated: The facts that this start states.
        changed: The facts that the supervisor must commit.
        is_joining: The host is new, so it changes none of the cluster's facts.
    """

    last: LastStart = attrs.field(factory=LastStart)
    stated: Facts = attrs.field(factory=dict)
    changed: Facts = attrs.field(factory=dict)
    is_joining: bool = False

    def review(self, stated: Facts, current: Facts, cluster: Facts) -> tuple[Self, list[str]]:
        """Add `stated` facts, given the host's `current` facts and those of the `cluster`.

        Also returns the names of the facts to ignore, because they would undo a later change.
        """
        last = self.last
        if self.is_joining:
            changed = {}
            outdated = [name for name, value in stated.items() if cluster.get(name, value) != value]
        else:
            previous, seen = (current, cluster) if last.stated is None else (last.stated, last.seen)
            changed = {
                name: value
                for name, value in stated.items()
                if previous.get(name) != value and seen.get(name) == cluster.get(name)
            }
            outdated = [
                name for name in stated if name not in changed and current.get(name, "") != stated[name]
            ]
        reviewed = attrs.evolve(self, stated={**self.stated, **stated}, changed={**self.changed, **changed})
        return reviewed, outdated

    def completed(self, own: Facts, cluster: Facts) -> LastStart:
        """Return the record for the next start, given the host's and the cluster's facts after the commit."""
        if self.last.stated is None:
            return LastStart(stated={**own, **self.stated}, seen=cluster)
        return LastStart(
            stated={**self.last.stated, **self.stated}, seen=cluster if self.stated else self.last.seen
        )


def outdated_warning(options: str) -> str:
    """Return the warning of a start that ignores these options."""
    return (
        f"warning: ignoring {options}, because the cluster has been given other values since the previous "
        "start. Update the start command, or repeat it while the host is running to enforce it"
    )
