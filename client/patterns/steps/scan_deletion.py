"""Deletes the results of a key scan in batches."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Final

from pycluster.client.patterns.steps.confirmation import confirm_deletions
from pycluster.client.patterns.steps.outages import AnyCluster
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.slots import hash_tag_for_slot

DELETE_BATCH_SIZE: Final = 1_000
"""Number of keys deleted per batch."""
PASSES_MAX: Final = 3
"""Bounds the scans of a deletion during a rolling restart, whose switchovers lose nothing."""


class ScanDeletion(ABC):
    """Groups the results of a scan into batches. A subclass decides which keys of a batch to delete.

    Args:
        glob: The pattern to scan for.
        type: The only data type to scan for, if any.
    """

    def __init__(self, glob: str, type: str | None) -> None:
        self.glob: Final = glob
        self.type: Final = type
        self._batch: list[str] = []
        self._deleted = 0

    def passes(self, client: AnyCluster) -> Iterator[None]:
        """Yield before each scan. A failover repeats it, as the new primary may lack recent deletions."""
        for _ in range(PASSES_MAX):
            primaries = {*client.primaries}
            yield
            if primaries.issubset(client.primaries):
                return

    def add(self, key: str) -> bool:
        """Add a result of the scan, and return whether a batch is full."""
        if self._is_candidate(key):
            self._batch.append(key)
        return len(self._batch) >= DELETE_BATCH_SIZE

    def delete_batch(self) -> Steps[None]:
        """Delete the selected keys among those added since the previous batch."""
        keys, self._batch = self._batch, []
        if keys:
            self._deleted += yield from self._delete(keys)

    def finish_pass(self, client: AnyCluster) -> Steps[None]:
        """Delete the last batch, and wait until no failover can bring back a key that the scan has missed."""
        yield from self.delete_batch()
        slots = map(client._executor.router.slots.any_slot_of, client.primaries)
        tags = [f"{{{hash_tag_for_slot(slot)}}}" for slot in slots if slot is not None]
        # Any key of a shard will do. These are likely to be allowed for the user.
        yield from confirm_deletions(
            [tag + self.glob if "{" in self.glob else self.glob + tag for tag in tags]
        )

    def finish(self) -> int:
        """Return the number of deleted values."""
        return self._deleted

    @abstractmethod
    def _is_candidate(self, key: str) -> bool:
        """Return whether a key's name allows its deletion."""

    @abstractmethod
    def _delete(self, keys: list[str]) -> Steps[int]:
        """Delete those of the candidates whose values qualify, and return the number of deleted values."""


def escape_glob(text: str) -> str:
    """Escape glob characters, so that the pattern matches ``text`` literally."""
    return "".join(f"\\{character}" if character in "*?[]^\\" else character for character in text)
