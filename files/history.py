"""``history.jsonl``: each change of owner, for people: why, what may be lost, and how long each step took."""

import json
import logging
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import attrs

from pycluster.cluster.care.shard_care import OwnerChange
from pycluster.cluster.charter.charter import Charter
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import LATER
from pycluster.runtime.text import lines_of

log = logging.getLogger(__name__)

HISTORY_NAME = "history.jsonl"
EARLIER_NAME = "history.log"
"""The name of the file in earlier versions. Tools that rotate all logs removed it, and the history was
lost."""
HISTORY_BYTES_MAX = 16 * 1024 * 1024
"""The file is renamed at this size, and one earlier file is kept."""


@attrs.frozen(kw_only=True)
class Passage:
    """One line of the file.

    Attributes:
        unix_ms: When the change counted.
        slots: The shard's, such as ``0-5460``; or ``port 6379``, if it is behind a plain port.
        reason: ``handed over``, ``exited``, ``hung``, ``not heard`` (its host is not), or ``unreachable``
            (its replicas cannot connect to it). After a stop of all processes, ``started`` if the old owner
            leads again, and else ``stopped``. A first owner has ``started`` too.
        before: The old owner's name; None if there was none.
        after: The new owner's name.
        command: What the old owner was doing when it ended; empty if nothing or unknown.
        offsets: Of the copies that were compared, by name.
        lost_bytes: What the old owner had and the new one lacks; None if that is not known.
        decided_ms: From the end (or the request) to the choice.
        counted_ms: To when the change counted.
        first_write_ms: To the new owner's first write; None if none came within a second.
        before_id: The old owner, where the cluster has several hosts; and ``after_id`` the new one.
        before_at: Where it was reached, as ``HOST:PORT``; and ``after_at`` the new one.
    """

    unix_ms: int
    slots: str
    reason: str
    before: str | None
    after: str
    command: str = ""
    offsets: Mapping[str, int]
    lost_bytes: int | None = None
    decided_ms: int
    counted_ms: int
    first_write_ms: int | None = None
    before_id: NodeId = attrs.field(default="", metadata={LATER: True})
    after_id: NodeId = attrs.field(default="", metadata={LATER: True})
    before_at: str = attrs.field(default="", metadata={LATER: True})
    after_at: str = attrs.field(default="", metadata={LATER: True})


def passage(change: OwnerChange, charter: Charter, **seen: object) -> Passage:
    """The entry for a change; ``seen`` are the fields that the core doesn't know."""
    names = {member.node_id: member.name for member in charter.members}
    shard = charter.shards_by_id[change.shard_id]
    before_id = "" if change.before is None else change.before.node_id
    after_id = change.run.node_id
    fields: dict[str, object] = {
        "slots": shard.title,
        "before": names.get(before_id),
        "after": names[after_id],
        "offsets": {charter.names[node_id]: offset for node_id, offset in change.offsets.items()},
        "decided_ms": change.decided_ms - change.began_ms,
        **seen,
    }
    if len({member.host_id for member in charter.members}) > 1:
        fields |= {
            "before_id": before_id,
            "after_id": after_id,
            "before_at": charter.names.get(before_id, ""),
            "after_at": charter.names[after_id],
        }
    return Passage(**fields)  # type: ignore[arg-type]


class HistoryFile:
    """Appends lines; if the disk refuses one, only that line is lost."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def append(self, line: attrs.AttrsInstance) -> None:
        """Write a line."""
        text = json.dumps(attrs.asdict(line, filter=_is_written), ensure_ascii=False) + "\n"
        try:
            if self.path.exists() and self.path.stat().st_size > HISTORY_BYTES_MAX:
                self.path.replace(_full(self.path))
            with self.path.open("a", encoding="utf-8") as file:
                file.write(text)
        except OSError as exc:
            log.error("cannot write %s: %s", self.path, exc)


def read_history(path: Path, *, bytes_max: int = HISTORY_BYTES_MAX) -> list[Passage]:
    """Read all valid lines, oldest first; a line that was cut off by a crash is left out.

    Args:
        path: The file; earlier ones beside it are read too.
        bytes_max: How much of the end of each is read.
    """
    earlier = path.with_name(EARLIER_NAME)
    files = (_full(earlier), earlier, _full(path), path)
    return passages_of(line for file in files for line in last_lines(file, bytes_max))


def newest_lines(path: Path, bytes_max: int) -> list[str]:
    """The last lines of the file, and of earlier ones while there is room for them."""
    lines = last_lines(path, bytes_max)
    left = bytes_max - sum(len(line.encode()) + 1 for line in lines)
    return [*last_lines(path.with_name(EARLIER_NAME), left), *lines] if left > 0 else lines


def _full(path: Path) -> Path:
    """The name that a file gets when it has reached its full size."""
    return path.with_name(f"{path.name}.1")


def passages_of(lines: Iterable[str]) -> list[Passage]:
    """The entries in lines of such files, oldest first."""
    known = {field.name for field in attrs.fields(Passage)}
    passages: list[Passage] = []
    for line in lines:
        try:
            # A later version may have more fields.
            fields = {name: value for name, value in json.loads(line).items() if name in known}
            passages.append(Passage(**fields))
        except (ValueError, TypeError, AttributeError):
            log.warning("left out a damaged line of the history: %.80s", line)
    # Some are written late, after waiting for the first write.
    return sorted(passages, key=lambda each: each.unix_ms)


def _is_written(field: "attrs.Attribute[Any]", value: object) -> bool:
    """Whether a field is written. Those for several hosts are left out at their defaults, as the first
    version skips lines with fields that it does not know."""
    return LATER not in field.metadata or value != field.default


def last_lines(path: Path, bytes_max: int) -> list[str]:
    """The complete lines in the last bytes of a file; none if it does not exist."""
    if not path.exists():
        return []
    with path.open("rb") as file:
        begin = max(file.seek(0, os.SEEK_END) - bytes_max, 0)
        file.seek(begin)
        lines = lines_of(file.read().decode("utf-8", "replace"))
    return lines[1:] if begin else lines
