"""Blocking and async clients for clusters and standalone servers, built on a shared sans-I/O core."""

from typing import TYPE_CHECKING, Any, Final

from pycluster.client.lazy_exports import load_export

if TYPE_CHECKING:
    from pycluster.client.address import Address
    from pycluster.client.async_cluster import AsyncCluster
    from pycluster.client.cluster import Cluster
    from pycluster.client.connections.async_dedicated import AsyncDedicatedConnection
    from pycluster.client.connections.dedicated import DedicatedConnection
    from pycluster.client.errors import (
        ArgumentError,
        AskError,
        AuthenticationError,
        ClosedError,
        ClusterDownError,
        ClusterError,
        ConnectionFailedError,
        ConnectionLostError,
        CrossSlotError,
        DeadlineExceededError,
        InvalidCallError,
        LoadingError,
        LockError,
        LockLostError,
        LockTimeoutError,
        MasterDownError,
        MovedError,
        NoAckError,
        NodeError,
        NoNodeReachableError,
        NoPermissionError,
        NoReplicasError,
        NoScriptError,
        NotExecutedError,
        OutOfMemoryError,
        PatternError,
        PipelineError,
        PipelineFullError,
        ProtocolError,
        ReadOnlyError,
        RedirectError,
        ResponseError,
        SlotNotCoveredError,
        TlsError,
        TooManyRedirectsError,
        TryAgainError,
        UnansweredError,
        UnencodableError,
        UnexpectedReplyError,
        UnsupportedCommandError,
        UsageError,
        WatchError,
        WrongTypeError,
    )
    from pycluster.client.options import ClientOptions, ReadFrom
    from pycluster.client.patterns.errors import (
        JournalFullError,
        LoadFailedError,
        LoadTimeoutError,
        PendingChangeError,
        RateLimitedError,
        SerializationError,
        StaleCacheError,
        StaleRingWarning,
        UnpicklableError,
        UnreadableValueError,
        WriteBehindError,
    )
    from pycluster.client.pipelines.async_pipeline import AsyncPipeline
    from pycluster.client.pipelines.async_transaction import AsyncTransaction
    from pycluster.client.pipelines.pipeline import Pipeline
    from pycluster.client.pipelines.queue import Queued
    from pycluster.client.pipelines.transaction import Transaction
    from pycluster.client.pubsub.async_pubsub import AsyncPubSub
    from pycluster.client.pubsub.pubsub import PubSub
    from pycluster.client.slots import key_slot

__all__ = [
    "Address",
    "ArgumentError",
    "AskError",
    "AsyncCluster",
    "AsyncDedicatedConnection",
    "AsyncPipeline",
    "AsyncPubSub",
    "AsyncTransaction",
    "AuthenticationError",
    "ClientOptions",
    "ClosedError",
    "Cluster",
    "ClusterDownError",
    "ClusterError",
    "ConnectionFailedError",
    "ConnectionLostError",
    "CrossSlotError",
    "DeadlineExceededError",
    "DedicatedConnection",
    "InvalidCallError",
    "JournalFullError",
    "LoadFailedError",
    "LoadTimeoutError",
    "LoadingError",
    "LockError",
    "LockLostError",
    "LockTimeoutError",
    "MasterDownError",
    "MovedError",
    "NoAckError",
    "NoNodeReachableError",
    "NoPermissionError",
    "NoReplicasError",
    "NoScriptError",
    "NodeError",
    "NotExecutedError",
    "OutOfMemoryError",
    "PatternError",
    "PendingChangeError",
    "Pipeline",
    "PipelineError",
    "PipelineFullError",
    "ProtocolError",
    "PubSub",
    "Queued",
    "RateLimitedError",
    "ReadFrom",
    "ReadOnlyError",
    "RedirectError",
    "ResponseError",
    "SerializationError",
    "SlotNotCoveredError",
    "StaleCacheError",
    "StaleRingWarning",
    "TlsError",
    "TooManyRedirectsError",
    "Transaction",
    "TryAgainError",
    "UnansweredError",
    "UnencodableError",
    "UnexpectedReplyError",
    "UnpicklableError",
    "UnreadableValueError",
    "UnsupportedCommandError",
    "UsageError",
    "WatchError",
    "WriteBehindError",
    "WrongTypeError",
    "key_slot",
]

_MODULE_BY_NAME: Final = {
    **dict.fromkeys(__all__, "errors"),
    "Address": "address",
    "AsyncCluster": "async_cluster",
    "AsyncDedicatedConnection": "connections.async_dedicated",
    "AsyncPipeline": "pipelines.async_pipeline",
    "AsyncPubSub": "pubsub.async_pubsub",
    "AsyncTransaction": "pipelines.async_transaction",
    "ClientOptions": "options",
    "Cluster": "cluster",
    "DedicatedConnection": "connections.dedicated",
    "Pipeline": "pipelines.pipeline",
    "PubSub": "pubsub.pubsub",
    "Queued": "pipelines.queue",
    "ReadFrom": "options",
    "Transaction": "pipelines.transaction",
    "key_slot": "slots",
    "JournalFullError": "patterns.errors",
    "LoadFailedError": "patterns.errors",
    "LoadTimeoutError": "patterns.errors",
    "PendingChangeError": "patterns.errors",
    "RateLimitedError": "patterns.errors",
    "SerializationError": "patterns.errors",
    "StaleCacheError": "patterns.errors",
    "StaleRingWarning": "patterns.errors",
    "UnpicklableError": "patterns.errors",
    "UnreadableValueError": "patterns.errors",
    "WriteBehindError": "patterns.errors",
}
"""The submodule that defines each exported name.

Submodules are imported on first use. A blocking program does not need the async client, whose import takes
longer than many CLI commands take to run.
"""


def __getattr__(name: str) -> Any:
    return load_export(globals(), name, _MODULE_BY_NAME)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
