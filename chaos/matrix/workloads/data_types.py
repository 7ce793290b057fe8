"""JSON documents with a search index, and filters."""

import json
from collections.abc import Iterator

from pycluster.chaos.matrix.invariants import GrowingSet, ViolationError
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.chaos.matrix.workloads.scans import Scan

FIRST_DOCUMENTS, CURSOR_PAGE = 8, 2
RESULTS_MAX = 10_000


class Search(Workload):
    """JSON documents that every later search must find, and a cursor that stays open during the event."""

    pause_s = 0.6

    def prepare(self) -> None:
        self._client, self._documents = self.connect(protocol=2), GrowingSet("indexed documents")
        schema = ("SCHEMA", "$.n", "AS", "n", "NUMERIC")
        self._client.execute("FT.CREATE", self.name, "ON", "JSON", "PREFIX", 1, self.prefix, *schema)
        for _ in range(FIRST_DOCUMENTS):
            self._add()
        first = set(self._documents.acknowledged)
        self._cursor: Scan | None = Scan(GrowingSet("rows of a cursor", first, first), self._aggregate())
        self._cursor.advance(CURSOR_PAGE)

    def step(self) -> None:
        self._add()
        reply = self._client.execute("FT.SEARCH", self.name, "*", "NOCONTENT", "LIMIT", 0, RESULTS_MAX)
        self._documents.check(key.removeprefix(self.prefix) for key in reply[1:])
        if reply[0] != len(set(reply[1:])):
            raise ViolationError(f"a search counted {reply[0]} results for {len(set(reply[1:]))} documents")

    def handle_restore(self) -> None:
        self._cursor = None

    def verify(self, circumstances: Circumstances) -> None:
        cursor, self._cursor = self._cursor, None
        if cursor is not None:
            cursor.advance()
        for number in self._documents.acknowledged:
            text = self._client.execute("JSON.GET", f"{self.prefix}{number}")
            if text is None or json.loads(text) != {"n": int(number)}:
                raise ViolationError(f"document {number} is {text}")

    def _add(self) -> None:
        number = self.unique()
        with self._documents.adding(number):
            self._client.execute("JSON.SET", f"{self.prefix}{number}", "$", json.dumps({"n": int(number)}))

    def _aggregate(self) -> Iterator[str]:
        node = self._client.primary_of(self.name)
        query = ("FT.AGGREGATE", self.name, f"@n:[1 {FIRST_DOCUMENTS}]", "LOAD", 1, "@n")
        page, cursor = self._client.execute(*query, "WITHCURSOR", "COUNT", CURSOR_PAGE, node=node)
        yield from (row[1] for row in page[1:])
        while cursor:
            page, cursor = self._client.execute("FT.CURSOR", "READ", self.name, cursor, node=node)
            yield from (row[1] for row in page[1:])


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
