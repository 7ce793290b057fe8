"""Applies translated actions to the target in batches, and marks the keys of failed commands as dirty."""

from collections.abc import Sequence
from typing import Any

from pycluster.client import AsyncCluster, ClusterError, ResponseError
from pycluster.client.errors import OutOfMemoryError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import pack
from pycluster.transfer.copying import TARGET_FULL_MESSAGE
from pycluster.transfer.errors import TargetError
from pycluster.transfer.large_values import ALWAYS_ACCEPTED_BYTES, LargeValueWriter, run_requests_async
from pycluster.transfer.replies import as_target_error, raise_first_error
from pycluster.transfer.translation.command_catalog import (
    CommandCatalog,
    parse_getkeys_reply,
    unknown_keys_error,
)
from pycluster.transfer.translation.commands import CommandTable
from pycluster.transfer.translation.stream import KeyRecord
from pycluster.transfer.translation.translate import (
    RESTORE_FLAGS,
    Action,
    Flush,
    ResolveKeys,
    SendCommand,
    Transaction,
    Translator,
    restore_command,
)

BATCH_COMMANDS_MAX = 1_000
BATCH_BYTES_MAX = 4 * 1024 * 1024
FAILED_BATCHES_MAX = 3
"""After this many consecutive batches fail entirely, the target is considered down and the import aborts."""
TIMEOUT_S = 60.0
# Error codes that a retry cannot fix.
_FATAL_CODES = frozenset({"DENIED", "NOPERM", "NOAUTH", "WRONGPASS"})

# Error codes that concern only one command: the target is healthy, and the command's keys are copied instead.
_COMMAND_ERROR_CODES = frozenset({"ERR", "WRONGTYPE", "NOGROUP", "BUSYGROUP", "CROSSSLOT"})


class Sink:
    """Writes to one database of the target for all sources. Each source waits for its own batches.

    Args:
        cluster: The target.
        catalog: The sources' command metadata.
    """

    def __init__(self, cluster: AsyncCluster[bytes], catalog: CommandCatalog) -> None:
        self._cluster = cluster
        self._catalog = catalog
        self._large_values = LargeValueWriter()
        self._failed_batches = 0
        self.first_error = ""

    async def command_table(self) -> CommandTable:
        """Fetch the target's command table. Raises TargetError."""
        try:
            return CommandTable.from_reply(await self._cluster.execute("COMMAND"))
        except (ClusterError, ValueError) as exc:
            raise TargetError(f"cannot list the cluster's commands: {exc}") from exc

    async def apply(self, actions: Sequence[Action], translator: Translator) -> None:
        """Apply actions, preserving their order per key. The keys of rejected commands become dirty.

        Raises:
            TargetError: the target is unreachable or out of memory.
            SourceError: too many keys are dirty, or a command's keys cannot be determined.
            ClusterError: the source is not responding.
        """
        batch: list[SendCommand | Transaction] = []
        size = 0
        for action in actions:
            if isinstance(action, SendCommand | Transaction):
                action_bytes = _action_size_bytes(action)
                if action_bytes > ALWAYS_ACCEPTED_BYTES and not await self._accepts(action, action_bytes):
                    # A copy of the keys can be sent in chunks.
                    translator.changes.mark_dirty(action.keys)
                    continue
                batch.append(action)
                size += action_bytes
                if len(batch) >= BATCH_COMMANDS_MAX or size >= BATCH_BYTES_MAX:
                    await self._send(batch, translator)
                    batch, size = [], 0
                continue
            await self._send(batch, translator)
            batch, size = [], 0
            if isinstance(action, Flush):
                await self._flush_target()
            elif isinstance(action, KeyRecord):
                await self._restore_large_value(action, translator)
            else:
                # The batch was sent first because it may have dirtied a key that this action uses.
                batch += await self._resolve_keys(action, translator)
        await self._send(batch, translator)

    async def _accepts(self, action: SendCommand | Transaction, size_bytes: int) -> bool:
        limit = await run_requests_async(self._cluster, self._large_values.request_limit(action.keys[0]))
        return size_bytes <= limit.size_bytes

    async def _restore_large_value(self, record: KeyRecord, translator: Translator) -> None:
        steps = self._large_values.restore(record.key, record.expiry_ms or 0, record.payload, RESTORE_FLAGS)
        reply = await run_requests_async(self._cluster, steps)
        if reply is None:
            await self._send([restore_command(record)], translator)
        elif isinstance(reply, TargetError):
            raise TargetError(f"the cluster rejected key {_format_key(record.key)}: {reply}") from reply
        elif isinstance(reply, Exception):
            self._record_error(SendCommand((b"RESTOREFROM",), (record.key,)), reply)
            translator.changes.mark_dirty((record.key,))

    async def _resolve_keys(self, action: ResolveKeys, translator: Translator) -> list[SendCommand]:
        if action.args is not None and (keys := await self._query_keys(action.args)) is not None:
            return [each for each in translator.route(action.args, keys) if isinstance(each, SendCommand)]
        keys = await self._catalog.keys(action.original)
        if not keys:
            raise unknown_keys_error(action.original)
        translator.changes.mark_dirty(keys)
        return []

    async def _send(self, batch: Sequence[SendCommand | Transaction], translator: Translator) -> None:
        if not batch:
            return
        pipeline = self._cluster.pipeline(raise_on_error=False)
        for send in batch:
            if isinstance(send, Transaction):
                pipeline.run(_transaction_request(send))
            else:
                pipeline.queue(*send.args)
        results = await pipeline.execute(timeout_s=TIMEOUT_S)
        outage_errors = 0
        for send, result in zip(batch, results, strict=True):
            if isinstance(send, Transaction) and isinstance(result, list):
                result = next((each for each in result if isinstance(each, Exception)), result)
            if isinstance(result, Exception):
                outage_errors += not (
                    isinstance(result, ResponseError) and result.code in _COMMAND_ERROR_CODES
                )
                self._record_error(send, result)
                translator.changes.mark_dirty(send.keys)
        self._failed_batches = self._failed_batches + 1 if outage_errors == len(batch) else 0
        if self._failed_batches >= FAILED_BATCHES_MAX:
            raise TargetError(f"the cluster is no longer accepting writes: {self.first_error}")

    def _record_error(self, send: SendCommand | Transaction, error: Exception) -> None:
        if isinstance(error, OutOfMemoryError):
            raise TargetError(TARGET_FULL_MESSAGE) from error
        if isinstance(error, ResponseError) and error.code in _FATAL_CODES:
            raise TargetError(f"the cluster rejected key {_format_key(send.keys[0])}: {error}") from error
        if not self.first_error:
            first = b"a transaction" if isinstance(send, Transaction) else send.args[0]
            name = str(first, "ascii", "replace") if isinstance(first, bytes) else first
            self.first_error = f"{name} on key {_format_key(send.keys[0])}: {error}"

    async def _query_keys(self, args: Sequence[bytes]) -> list[bytes] | None:
        """Return a command's keys according to the target, or None if the target does not know the
        command.
        """
        try:
            return parse_getkeys_reply(await self._cluster.execute("COMMAND", "GETKEYS", *args))
        except ResponseError as exc:
            return parse_getkeys_reply(exc)
        except ClusterError as exc:
            raise TargetError(f"the cluster is not responding: {exc}") from exc

    async def _flush_target(self) -> None:
        with as_target_error("cannot flush the cluster"):
            raise_first_error(await self._cluster.execute_all("FLUSHDB"))


def _action_size_bytes(action: SendCommand | Transaction) -> int:
    sends = action.sends if isinstance(action, Transaction) else (action,)
    return sum(len(arg) for send in sends for arg in send.args if isinstance(arg, bytes))


def _transaction_request(transaction: Transaction) -> Request[Any]:
    """Build one MULTI/EXEC request for a transaction. Errors of individual commands appear in the reply."""
    before = (pack((b"MULTI",)), *(pack(tuple(send.args)) for send in transaction.sends))
    return Request((b"EXEC",), transaction.keys[0], Access.WRITE, prelude=before)


def _format_key(key: bytes) -> str:
    return repr(key[:60])[1:]
