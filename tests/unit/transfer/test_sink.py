"""Handling of commands that the target cluster rejects."""

from collections.abc import Sequence
from typing import Any

import pytest

from pycluster.client import ResponseError
from pycluster.client.errors import error_from_reply
from pycluster.transfer.changes import ChangeTracker
from pycluster.transfer.errors import TargetError
from pycluster.transfer.sink import FAILED_BATCHES_MAX, Sink
from pycluster.transfer.translation.command_catalog import CommandCatalog
from pycluster.transfer.translation.commands import CommandTable
from pycluster.transfer.translation.translate import SendCommand, Translator


class RefusingCluster:
    """A fake cluster that fails every command with the same error. It also acts as its own pipeline."""

    def __init__(self, error: str) -> None:
        self._error = error
        self._queued = 0

    def pipeline(self, *, raise_on_error: bool) -> RefusingCluster:
        return self

    def queue(self, *args: object) -> None:
        self._queued += 1

    async def execute(self, *, timeout_s: float) -> list[ResponseError]:
        count, self._queued = self._queued, 0
        return [error_from_reply(self._error)] * count


async def apply_failing(error: str) -> ChangeTracker:
    """Apply many small batches that all fail with `error`, and return the change tracker."""
    cluster: Any = RefusingCluster(error)
    catalog = CommandCatalog(cluster)
    sink, changes = Sink(cluster, catalog), ChangeTracker()
    translator = Translator(CommandTable({}), catalog, changes, may_flush=True)
    for number in range(3 * FAILED_BATCHES_MAX):
        key = b"key:%d" % number
        actions: Sequence[SendCommand] = [SendCommand((b"SET", key, b"v", b"LATER"), (key,))]
        await sink.apply(actions, translator)
    return changes


async def test_keys_of_rejected_commands_are_marked_for_copying() -> None:
    changes = await apply_failing("ERR syntax error")
    assert len(changes.stale) == 3 * FAILED_BATCHES_MAX


@pytest.mark.parametrize(
    ("error", "message"),
    [
        ("CLUSTERDOWN Hash slot not served", "no longer accepting writes: SET on key 'key:0': CLUSTERDOWN"),
        ("OOM command not allowed", "out of memory: raise its maxmemory"),
        ("NOPERM no permissions", "rejected key 'key:0': NOPERM"),
    ],
)
async def test_import_aborts_if_cluster_rejects_all_writes(error: str, message: str) -> None:
    with pytest.raises(TargetError, match=message):
        await apply_failing(error)
