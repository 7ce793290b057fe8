"""The results of search commands, and their decoders for RESP2 and RESP3."""

from collections.abc import Iterator
from typing import Any

import attrs

from pycluster.client.commands.replies import as_nested_strs, as_str, as_str_dict


@attrs.frozen
class Document[V: (bytes, str)]:
    """One match of a search. A field can also be read as ``document.title`` or ``document["title"]``.

    Attributes:
        id: The key.
        fields: The returned fields. An entire JSON document is the text in the field ``$``, which
            ``document.json`` returns as ``str``.
        score: The relevance score as a float, if ``with_scores`` was set. Otherwise the field named
            ``score``, as after ``KNN ... AS score``, or None.
    """

    id: V
    fields: dict[str, V]
    score: Any = None

    def __getitem__(self, name: str) -> V:
        return self.fields[name]

    @property
    def json(self) -> str:
        """The text of an entire JSON document, as in redis-py, or else the field named ``json``."""
        return as_str(self.fields["$"] if "$" in self.fields else self.__getattr__("json"))

    def __getattr__(self, name: str) -> V:
        if name == "fields" or name not in self.fields:
            raise AttributeError(f"the document has no field {name!r}")
        return self.fields[name]


@attrs.frozen
class SearchResult[V: (bytes, str)]:
    """The result of a search.

    Attributes:
        total: The number of matches, regardless of ``offset`` and ``limit``.
        docs: The requested page of matches.
    """

    total: int
    docs: list[Document[V]]

    def __iter__(self) -> Iterator[Document[V]]:
        return iter(self.docs)


@attrs.frozen
class AggregateResult:
    """The result of an aggregation, or one page of it.

    Attributes:
        rows: One dict of values per row.
        cursor: The ID to pass to ``cursor_read`` for the next page, or 0 if no rows remain.
    """

    rows: list[dict[str, Any]]
    cursor: int = 0


def search_result(reply: Any, *, with_scores: bool, with_content: bool) -> SearchResult[Any]:
    """Decode the reply of FT.SEARCH. The options determine the layout of a RESP2 reply."""
    if isinstance(reply, dict):
        result = as_str_dict(reply)
        docs = [_document_from_map(as_str_dict(item)) for item in _required(result, "results")]
        return SearchResult(int(_required(result, "total_results")), docs)
    total, *items = reply
    width = 1 + with_scores + with_content
    docs = [
        _document(row[0], as_str_dict(row[-1]) if with_content else {}, row[1] if with_scores else None)
        for row in zip(*[iter(items)] * width, strict=True)
    ]
    return SearchResult(int(total), docs)


def _document_from_map(item: dict[str, Any]) -> Document[Any]:
    return _document(_required(item, "id"), as_str_dict(item.get("extra_attributes")), item.get("score"))


def _document(key: Any, fields: dict[str, Any], relevance: Any) -> Document[Any]:
    return Document(key, fields, fields.get("score") if relevance is None else float(relevance))


def aggregate_result(reply: Any) -> AggregateResult:
    """Decode the reply of FT.AGGREGATE without a cursor."""
    if isinstance(reply, dict):
        results = _required(as_str_dict(reply), "results")
        rows = [as_str_dict(item).get("extra_attributes") for item in results]
    else:
        _count, *rows = reply
    return AggregateResult([as_str_dict(row) for row in rows])


def cursor_result(reply: Any) -> AggregateResult:
    """Decode a page of rows and the cursor ID that follows it."""
    page, cursor = reply
    return AggregateResult(aggregate_result(page).rows, int(cursor))


def hybrid_result(reply: Any) -> list[dict[str, Any]]:
    """Decode the rows of FT.HYBRID."""
    return [as_str_dict(row) for row in _required(as_str_dict(reply), "results")]


def index_info(reply: Any) -> dict[str, Any]:
    """Decode the reply of FT.INFO, with all strings as ``str``."""
    return {name: as_nested_strs(value) for name, value in as_str_dict(reply).items()}


def profile(reply: Any) -> dict[str, Any]:
    """Decode the timings in the reply of FT.PROFILE, with all strings as ``str``."""
    timings = as_str_dict(_required(as_str_dict(reply), "Profile") if isinstance(reply, dict) else reply[1])
    shards = [index_info(shard) for shard in _required(timings, "Shards")]
    return {"Shards": shards, "Coordinator": index_info(_required(timings, "Coordinator"))}


def synonyms(reply: Any) -> dict[str, list[str]]:
    """Decode the reply of FT.SYNDUMP."""
    return {word: as_nested_strs(groups) for word, groups in as_str_dict(reply).items()}


def index_names(reply: Any) -> list[str]:
    """Decode the reply of FT._LIST."""
    return sorted(map(as_str, reply))


def _required(fields: dict[str, Any], name: str) -> Any:
    if name not in fields:
        raise ValueError(f"the reply has no {name}")
    return fields[name]
