"""JSON documents with a search index, and filters."""

import json
import struct
from collections.abc import Iterator
from typing import Any

from pycluster.chaos.matrix.invariants import GrowingSet, ViolationError
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.chaos.matrix.workloads.scans import Scan
from pycluster.client import ClusterError, LoadingError

FIRST_DOCUMENTS, CURSOR_PAGE = 8, 2
RESULTS_MAX = 10_000
SEARCH_TIMEOUT_S, CONNECT_TIMEOUT_S, SEARCH_RETRIES_MAX = 25, 10, 1_000
"""Generous, so that a slow machine does not make a search fail."""
_SCHEMA = "$.n AS n NUMERIC $.v AS v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 EF_RUNTIME 1000"


class Search(Workload):
    """JSON documents that every later search must find, and a cursor that stays open during the event.

    During a planned event, no search may fail or find an index that is still being built.
    """

    pause_s = 0.6

    def prepare(self) -> None:
        self._client, self._documents = self.connect(protocol=2), GrowingSet("indexed documents")
        self._without_retries = self.connect(protocol=2, retries_max=0)
        self._patient = self.connect(
            protocol=2,
            timeout_s=SEARCH_TIMEOUT_S,
            connect_timeout_s=CONNECT_TIMEOUT_S,
            retries_max=SEARCH_RETRIES_MAX,
        )
        self._failures: list[ClusterError] = []
        schema = ("SCHEMA", *_SCHEMA.split())
        self._client.execute("FT.CREATE", self.name, "ON", "JSON", "PREFIX", 1, self.prefix, *schema)
        for _ in range(FIRST_DOCUMENTS):
            self._add()
        first = set(self._documents.acknowledged)
        self._cursor: Scan | None = Scan(GrowingSet("rows of a cursor", first, first), self._aggregate())
        self._cursor.advance(CURSOR_PAGE)

    def step(self) -> None:
        number = self._add()
        reply = self._search("*", "LIMIT", 0, RESULTS_MAX)
        self._documents.check(key.removeprefix(self.prefix) for key in reply[1:])
        if reply[0] != len(set(reply[1:])):
            raise ViolationError(f"a search counted {reply[0]} results for {len(set(reply[1:]))} documents")
        vector = struct.pack("<2f", *_document(number)["v"])
        nearest = self._search("*=>[KNN 1 @v $vector]", "PARAMS", 2, "vector", vector, "DIALECT", 2)[1:]
        if nearest != [f"{self.prefix}{number}"]:
            raise ViolationError(f"the vector of document {number} is nearest to {nearest}")

    def handle_restore(self) -> None:
        self._cursor = None

    def verify(self, circumstances: Circumstances) -> None:
        if self._failures and circumstances.is_planned and not circumstances.closes_ports:
            raise ViolationError(f"{len(self._failures)} searches failed, first with {self._failures[0]!r}")
        cursor, self._cursor = self._cursor, None
        if cursor is not None:
            cursor.advance()
        for number in self._documents.acknowledged:
            text = self._client.execute("JSON.GET", f"{self.prefix}{number}")
            if text is None or json.loads(text) != _document(number):
                raise ViolationError(f"document {number} is {text}")

    def _search(self, query: str, *options: str | int | bytes) -> Any:
        """Run a search and record its failure. Retries may hide a redirect, but not an incomplete index."""
        args = ("FT.SEARCH", self.name, query, "NOCONTENT", "TIMEOUT", 0, *options)
        try:
            return self._without_retries.execute(*args)
        except ClusterError as exc:
            if isinstance(exc, LoadingError) and "search index" in str(exc):
                self._failures.append(exc)
        try:
            return self._patient.execute(*args)
        except ClusterError as exc:
            self._failures.append(exc)
            raise

    def _add(self) -> str:
        number = self.unique()
        with self._documents.adding(number):
            self._client.execute("JSON.SET", f"{self.prefix}{number}", "$", json.dumps(_document(number)))
        return number

    def _aggregate(self) -> Iterator[str]:
        node = self._client.primary_of(self.name)
        query = ("FT.AGGREGATE", self.name, f"@n:[1 {FIRST_DOCUMENTS}]", "LOAD", 1, "@n")
        page, cursor = self._client.execute(*query, "WITHCURSOR", "COUNT", CURSOR_PAGE, node=node)
        yield from (row[1] for row in page[1:])
        while cursor:
            page, cursor = self._client.execute("FT.CURSOR", "READ", self.name, cursor, node=node)
            yield from (row[1] for row in page[1:])


def _document(number: str) -> dict[str, Any]:
    return {"n": int(number), "v": [int(number), int(number) % 7]}


class Filters(Workload):
    """Bloom and cuckoo filters, which may have false positives but no false negatives."""

    def prepare(self) -> None:
        self._client = self.connect()
        self._filters = {kind: GrowingSet(f"items of the {kind} filter") for kind in ("BF", "CF")}

    def step(self) -> None:
        for kind, items in self._filters.items():
            item = self.unique()
            with items.adding(item):
                self._client.execute(f"{kind}.ADD", f"{self.prefix}{kind}", item)
        self._check(self.rng.choice([*self._filters]))

    def verify(self, circumstances: Circumstances) -> None:
        for kind in self._filters:
            self._check(kind)

    def _check(self, kind: str) -> None:
        items = sorted(self._filters[kind].acknowledged)
        found = self._client.execute(f"{kind}.MEXISTS", f"{self.prefix}{kind}", *items)
        self._filters[kind].check(item for item, is_found in zip(items, found, strict=True) if is_found)
