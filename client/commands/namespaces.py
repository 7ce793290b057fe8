"""The objects that ``json()``, ``bf()`` and similar methods return. Their commands run on the client."""

from typing import Any

from pycluster.client.commands.filters import BloomCommands, CuckooCommands
from pycluster.client.commands.json_documents import JsonCommands
from pycluster.client.commands.search import SearchCommands
from pycluster.client.commands.sketches import CountMinCommands, TDigestCommands, TopKCommands
from pycluster.client.commands.vector_sets import VectorSetCommands
from pycluster.client.protocol.request import Operation, OperationRunner


class _Namespace(OperationRunner):
    def __init__(self, runner: Any) -> None:
        self._runner: OperationRunner = runner

    def run(self, operation: Operation[Any]) -> Any:
        return self._runner.run(operation)


class JsonNamespace[V: (bytes, str)](JsonCommands[V], _Namespace):
    """The JSON commands of a client or pipeline."""


class SearchNamespace[V: (bytes, str)](SearchCommands[V], _Namespace):
    """The search commands of a client or pipeline, for one index."""

    def __init__(self, runner: Any, index_name: str) -> None:
        super().__init__(runner)
        self.index_name = index_name


class BloomNamespace[V: (bytes, str)](BloomCommands[V], _Namespace):
    """The Bloom filter commands of a client or pipeline."""


class CuckooNamespace[V: (bytes, str)](CuckooCommands[V], _Namespace):
    """The cuckoo filter commands of a client or pipeline."""


class CountMinNamespace[V: (bytes, str)](CountMinCommands[V], _Namespace):
    """The count-min sketch commands of a client or pipeline."""


class TopKNamespace[V: (bytes, str)](TopKCommands[V], _Namespace):
    """The top-k commands of a client or pipeline."""


class TDigestNamespace[V: (bytes, str)](TDigestCommands[V], _Namespace):
    """The t-digest commands of a client or pipeline."""


class VectorSetNamespace[V: (bytes, str)](VectorSetCommands[V], _Namespace):
    """The vector set commands of a client or pipeline."""
