"""The exceptions raised by import, backup and restore."""


class TransferError(Exception):
    """The transfer failed. The message gives the cause and what the user can do."""


class DisconnectedError(TransferError):
    """The server closed a new connection, as it does at its client limit."""


class SourceError(TransferError):
    """The source cannot be replicated, or its data cannot be transferred."""


class StaleDataError(SourceError):
    """A node cannot prove that its data is current."""

    def __init__(self, node: object, reason: str) -> None:
        super().__init__(f"{node} may have stale data: {reason}")


class TargetError(TransferError):
    """The target cannot accept the data."""


class VerificationError(TransferError):
    """The copy completed without errors, but verifying that both sides match failed."""


class TargetFullError(TargetError):
    """The target's `maxmemory` is too low for the data, and the target cannot evict enough keys."""


class TargetFilledError(TargetFullError):
    """The target passed the capacity check, but then refused a key with OOM."""


class NotPersistedError(TargetError):
    """The target has the data in memory, but could not write it to disk."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the target has the data in memory, but not on disk: {reason}")
