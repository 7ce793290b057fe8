"""Generates the Python API reference. This module assigns the public names to pages."""

import importlib
from collections.abc import Iterator
from typing import Final

import attrs

from manual import ManualError, markup
from manual.docstrings import Item, Renderer, load

CLIENT, PATTERNS = "pycluster.client", "pycluster.client.patterns"
PUBLIC_MODULES: Final = (CLIENT, PATTERNS, f"{CLIENT}.search", f"{PATTERNS}.django", "pycluster.supervisor")
"""Every name in the ``__all__`` of these modules must be on a page."""

# The classes of `client/commands/methods.pyi`, and the expression that has their methods.
COMMAND_FAMILIES: Final = {
    "commands.md": {
        "Generic": ("Keys", ""),
        "String": ("Strings and bitmaps", ""),
        "Hash": ("Hashes", ""),
        "List": ("Lists", ""),
        "Set": ("Sets", ""),
        "SortedSet": ("Sorted sets", ""),
        "Stream": ("Streams", ""),
        "Geo": ("Geospatial indexes", ""),
        "Script": ("Scripts and functions", ""),
        "Server": ("Server", ""),
    },
    "search.md": {"Json": ("JSON commands", "json()."), "Search": ("Search commands", "ft().")},
    "probabilistic.md": {
        "Bloom": ("Bloom filters", "bf()."),
        "Cuckoo": ("Cuckoo filters", "cf()."),
        "CountMin": ("Count-min sketches", "cms()."),
        "TopK": ("Top-k", "topk()."),
        "TDigest": ("t-digest", "tdigest()."),
        "VectorSet": ("Vector sets", "vset()."),
    },
}


@attrs.frozen
class Page:
    """A page, with the space-separated names that it documents for each module."""

    title: str
    introduction: str
    names: dict[str, str] = attrs.field(factory=dict)


def _pages() -> dict[str, Page]:
    errors = sorted(name for name in _exported(CLIENT) if name.endswith("Error"))
    return {
        "client.md": Page(
            "Clients and options",
            "See the [client guide](../../guides/client.md) for examples. A client also has one "
            "method for each [Redis command](commands.md).",
            {
                CLIENT: "Cluster AsyncCluster ClientOptions ReadFrom Address key_slot",
                f"{CLIENT}.events": "Redirected Retried Reconnected StaleHit",
            },
        ),
        "commands.md": Page(
            "Command methods",
            "These are the methods of [`Cluster`](client.md#cluster). On `AsyncCluster` they are "
            "coroutines, and on a pipeline they return a [`Queued`](pipelines.md#queued) result. `V` is "
            "`bytes`, or `str` with `decode_responses=True`.",
        ),
        "pipelines.md": Page(
            "Pipelines, transactions and pub/sub",
            "A [client](client.md) creates these objects.",
            {
                CLIENT: "Pipeline AsyncPipeline Queued Transaction AsyncTransaction PubSub AsyncPubSub "
                "DedicatedConnection AsyncDedicatedConnection"
            },
        ),
        "search.md": Page(
            "JSON and search",
            "See [JSON and search in the client](../client-search.md) for examples.",
            {f"{CLIENT}.search": " ".join(_exported(f"{CLIENT}.search"))},
        ),
        "probabilistic.md": Page(
            "Filters, sketches and vector sets",
            "See [filters and sketches](../probabilistic.md) and [vector sets](../vector-sets.md).",
        ),
        "cache.md": Page(
            "Caches",
            "See the [caching guide](../../guides/patterns.md) for examples.",
            {
                PATTERNS: "Cache AsyncCache Cached AsyncCached NearCache AsyncNearCache PenetrationGuard "
                "AsyncPenetrationGuard SemanticCache AsyncSemanticCache SemanticHit Serializer "
                "dropped_invalidations",
                f"{PATTERNS}.values.serializers": "JSON MSGPACK PICKLE",
                f"{PATTERNS}.cache.policy": "PolicySettings",
            },
        ),
        "database.md": Page(
            "Dependencies on PostgreSQL",
            "See the [PostgreSQL guide](../../guides/postgresql.md) for examples.",
            {PATTERNS: "Database Rows"},
        ),
        "locks.md": Page(
            "Locks and rate limiters",
            "See [locks](../../guides/locks.md) and [rate limiting](../../guides/locks.md#rate-limiting) "
            "for examples.",
            {
                PATTERNS: "Lock AsyncLock Held TokenBucket AsyncTokenBucket "
                "SlidingWindow AsyncSlidingWindow Permit"
            },
        ),
        "writing.md": Page(
            "Write patterns and key spreading",
            "See [database writes](../../guides/database-writes.md) and "
            "[hot keys](../../guides/hot-keys.md) for examples.",
            {
                PATTERNS: "WriteThrough AsyncWriteThrough WriteBehind AsyncWriteBehind "
                "Change Changes AsyncChanges SpreadKeys AsyncSpreadKeys Ring RingClient StaleRingWarning"
            },
        ),
        "django.md": Page(
            "Django cache backend",
            "See the [Django guide](../../guides/django.md) for the settings.",
            {f"{PATTERNS}.django": "ClusterCache"},
        ),
        "testing.md": Page(
            "Test servers and pytest fixtures",
            "See the [testing guide](../../guides/testing.md) for examples.",
            {"pycluster.supervisor": "LocalCluster LocalServer"},
        ),
        "errors.md": Page(
            "Exceptions",
            "All exceptions derive from `ClusterError`, and can be imported from `pycluster.client`.",
            {CLIENT: " ".join(errors)},
        ),
    }


def generate() -> dict[str, str]:
    """Return the pages by file name. Raises `ManualError` if an exported name is on no page."""
    pages = _pages()
    items = {
        file: [Item(module, name) for module, names in page.names.items() for name in names.split()]
        for file, page in pages.items()
    }
    files = {item.name: file for file, each in items.items() for item in each}
    if missing := [name for module in PUBLIC_MODULES for name in _exported(module) if name not in files]:
        raise ManualError(f"add {', '.join(missing)} to a page in scripts/lib/manual/api_pages.py")
    renderer = Renderer(files)
    texts = {
        file: markup.page(
            "the docstrings", page.title, (page.introduction, *_body(file, items[file], renderer))
        )
        for file, page in pages.items()
    }
    contents = ((f"[{page.title}]({file})", _contents(file, items[file])) for file, page in pages.items())
    index = markup.page("the docstrings", "Python API", (markup.table(("Page", "Contents"), contents),))
    return {**texts, "index.md": index}


def _contents(file: str, items: list[Item]) -> str:
    families = [title for title, _ in COMMAND_FAMILIES.get(file, {}).values()]
    names = [f"`{item.name}`" for item in items if not item.name.startswith("Async")]
    return "`ClusterError` and its subclasses" if file == "errors.md" else ", ".join(families + names)


def _body(file: str, items: list[Item], renderer: Renderer) -> Iterator[str]:
    for family, (title, prefix) in COMMAND_FAMILIES.get(file, {}).items():
        yield f"## {title}"
        stub = load(f"{CLIENT}.commands.methods", suffix=".pyi")
        yield from renderer.methods(stub.classes[f"_Blocking{family}Commands"], prefix)
    for item in items:
        yield from renderer.item(item)
    if file == "testing.md":
        plugin = load("pycluster.supervisor.pytest_plugin")
        fixtures = [each for name, each in plugin.functions.items() if name.startswith("pycluster_")]
        yield "## Pytest fixtures"
        yield from renderer.docstring(plugin)
        rows = ((f"`{each.name}`", " ".join(renderer.docstring(each))) for each in fixtures)
        yield markup.table(("Fixture", "Description"), rows)


def _exported(module: str) -> list[str]:
    return list(importlib.import_module(module).__all__)
