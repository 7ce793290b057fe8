"""Keeps an outdated start command from undoing a later change of the description.

`last-start.json` holds the facts that the host's start command stated. A start changes only the facts that
it states differently. The file is not part of `cluster.json`, because earlier releases reject unknown fields.
"""

import json
from collections.abc import Mapping
from typing import Self

import attrs

from pycluster.runtime.files import replace_file
from pycluster.supervisor.directory.facts import Facts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error


@attrs.frozen(kw_only=True)
class StartFacts:
    """The effect of a start command on the description.

    Attributes:
        previous: The facts that the previous start stated. None if the host has not started with this release
            and a bus port yet.
        stated: The facts that this start states.
        changed: The facts that the supervisor must commit before it stores `stated`.
        is_joining: The host is new, so it changes none of the cluster's facts.
    """

    previous: Facts | None = None
    stated: Facts = attrs.field(factory=dict)
    changed: Facts = attrs.field(factory=dict)
    is_joining: bool = False

    @classmethod
    def load(cls, directory: ClusterDirectory) -> Self:
        """Read the facts of the previous start. Raises `SupervisorError`."""
        path = directory.last_start_file
        try:
            return cls(previous={name: str(value) for name, value in json.loads(path.read_text()).items()})
        except FileNotFoundError:
            return cls()
        except OSError as exc:
            raise file_error(f"cannot read {path}", exc) from exc
        except (ValueError, AttributeError) as exc:
            raise InputError(
                f"{path} is corrupt; check that the options of the start command are current, and delete "
                "the file"
            ) from exc

    def review(self, stated: Facts, current: Facts) -> tuple[Self, list[str]]:
        """Add `stated` facts. Also return the outdated ones, which `current` facts have replaced."""
        previous = current if self.previous is None else self.previous
        changed = {name: value for name, value in stated.items() if previous.get(name) != value}
        outdated = [name for name in stated if name not in changed and current.get(name, "") != stated[name]]
        reviewed = attrs.evolve(self, stated={**self.stated, **stated}, changed={**self.changed, **changed})
        return reviewed, outdated

    def store(self, directory: ClusterDirectory, own: Mapping[str, str]) -> None:
        """Write the facts for the next start, given the host's `own` facts. Raises `SupervisorError`."""
        facts = {**(own if self.previous is None else self.previous), **self.stated}
        if facts != self.previous:
            try:
                replace_file(directory.last_start_file, f"{json.dumps(facts, indent=2)}\n".encode())
            except OSError as exc:
                raise file_error(f"cannot write {directory.last_start_file}", exc) from exc


def outdated_warning(options: str) -> str:
    """Return the warning of a start that ignores these options."""
    return (
        f"warning: ignoring {options}, because the cluster has been given other values since. "
        "Update the start command, or repeat it while the host is running to enforce it"
    )
