"""Why an import cannot be done, or was not completed."""


class TransferError(Exception):
    """The import has failed; the text says why, and what the user can do."""


class SourceError(TransferError):
    """The source cannot be followed, or its data cannot be moved."""


class StaleError(SourceError):
    """A node cannot prove that its data is current."""

    def __init__(self, node: object, reason: str) -> None:
        super().__init__(f"{node} may have stale data: {reason}")


class TargetError(TransferError):
    """The cluster cannot take the data."""


class ProofError(TransferError):
    """Everything was copied as far as known, but both sides are not equal."""


class TargetFullError(TargetError):
    """The target's `maxmemory` is too low for the data, and the target cannot evict enough keys."""
