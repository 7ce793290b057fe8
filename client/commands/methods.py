"""The base class that gives every client its command methods.

At runtime the three names refer to one class. ``methods.pyi`` distinguishes them for type checkers and
editors.
"""

import functools
import importlib
from typing import Any

from pycluster.client.commands.generic import GenericCommands
from pycluster.client.commands.geo import GeoCommands
from pycluster.client.commands.hashes import HashCommands
from pycluster.client.commands.lists import ListCommands
from pycluster.client.commands.scripts import ScriptCommands
from pycluster.client.commands.server import ServerCommands
from pycluster.client.commands.sets import SetCommands
from pycluster.client.commands.sorted_sets import SortedSetCommands
from pycluster.client.commands.streams import StreamCommands
from pycluster.client.commands.strings import StringCommands
from pycluster.client.forks import defer_forks, preload_for_c_forks
lazy from pycluster.client.commands.namespaces import (
    BloomNamespace,
    CountMinNamespace,
    CuckooNamespace,
    JsonNamespace,
    SearchNamespace,
    TDigestNamespace,
    TopKNamespace,
    VectorSetNamespace,
)


class BlockingCommands[V: (bytes, str)](
    StringCommands[V],
    GenericCommands[V],
    HashCommands[V],
    ListCommands[V],
    SetCommands[V],
    SortedSetCommands[V],
    StreamCommands[V],
    GeoCommands[V],
    ScriptCommands[V],
    ServerCommands[V],
):
    """The command methods of all families."""

    def json(self) -> JsonNamespace[V]:
        """Return the JSON commands: ``client.json().get(key)``."""
        return _namespaces().JsonNamespace(self)

    def ft(self, index_name: str = "idx") -> SearchNamespace[V]:
        """Return the search commands for an index: ``client.ft("products").search(query)``."""
        return _namespaces().SearchNamespace(self, index_name)

    def bf(self) -> BloomNamespace[V]:
        """Return the Bloom filter commands: ``client.bf().exists(key, item)``."""
        return _namespaces().BloomNamespace(self)

    def cf(self) -> CuckooNamespace[V]:
        """Return the cuckoo filter commands: ``client.cf().delete(key, item)``."""
        return _namespaces().CuckooNamespace(self)

    def cms(self) -> CountMinNamespace[V]:
        """Return the count-min sketch commands: ``client.cms().query(key, item)``."""
        return _namespaces().CountMinNamespace(self)

    def topk(self) -> TopKNamespace[V]:
        """Return the top-k commands: ``client.topk().list(key)``."""
        return _namespaces().TopKNamespace(self)

    def tdigest(self) -> TDigestNamespace[V]:
        """Return the t-digest commands: ``client.tdigest().quantile(key, 0.99)``."""
        return _namespaces().TDigestNamespace(self)

    def vset(self) -> VectorSetNamespace[V]:
        """Return the vector set commands: ``client.vset().vsim(key, vector)``."""
        return _namespaces().VectorSetNamespace(self)


AsyncCommands = QueuedCommands = BlockingCommands


@functools.cache
@defer_forks()
def _namespaces() -> Any:
    """Import the commands that most programs never use."""
    return importlib.import_module("pycluster.client.commands.namespaces")


preload_for_c_forks("commands.namespaces")
