"""Search commands, which ``client.ft(index_name)`` provides.

Any primary can execute them: index definitions are cluster-wide, and the node that receives a query merges
the results of all shards.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Any, Literal

from pycluster.client.commands import replies, search_results
from pycluster.client.commands.arguments import (
    CommandArgs,
    OneOrMany,
    flag_args,
    flatten_args,
    flatten_mapping,
    options,
)
from pycluster.client.commands.builders import request
from pycluster.client.commands.search_results import AggregateResult, SearchResult
from pycluster.client.commands.search_schema import SchemaField
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.protocol.search_routing import route_by_name


class SearchCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for one search index."""

    index_name: str

    @command
    def create_index(
        self,
        fields: SchemaField | Iterable[SchemaField],
        *,
        prefix: OneOrMany = (),
        on: Literal["HASH", "JSON"] | None = None,
        language: str | None = None,
        stopwords: Iterable[str] | None = None,
        skip_initial_scan: bool = False,
        filter: str | None = None,
    ) -> Request[bool]:
        """Create the index and return True. Raises ``ResponseError`` if it already exists.

        Args:
            fields: The schema.
            prefix: Index the keys that start with one of these prefixes. The default is all keys.
            on: The type of the indexed keys. The default is HASH, but a schema with a JSONPath must set it.
            language: The language for stemming. The default is English.
            stopwords: The words that are not indexed, or None for the default list.
            skip_initial_scan: Index only the keys that are written from now on.
            filter: Index only the documents for which this expression is true, such as ``@stock > 0``.
        """
        schema: list[Sequence[Argument]] = _field_args(fields)
        if on is None:
            _reject_json_paths(schema)
        args: CommandArgs = ("ON", on or "HASH", *_counted("PREFIX", flatten_args(prefix)))
        args += options(language=language, filter=filter)
        if stopwords is not None:
            words: CommandArgs = flatten_args(stopwords)
            args += ("STOPWORDS", len(words), *words)
        args += (*flag_args(skipinitialscan=skip_initial_scan), "SCHEMA", *chain(*schema))
        return _request("FT.CREATE", self.index_name, *args, decode=replies.as_bool)

    @command
    def alter_schema_add(self, fields: SchemaField | Iterable[SchemaField]) -> Request[bool]:
        """Add fields to the index and return True."""
        args = chain(*_field_args(fields))
        return _request("FT.ALTER", self.index_name, "SCHEMA", "ADD", *args, decode=replies.as_bool)

    @command
    def dropindex(self, delete_documents: bool = False) -> Request[bool]:
        """Drop the index and return True. With ``delete_documents``, also delete the indexed keys."""
        args = flag_args(dd=delete_documents)
        return _request("FT.DROPINDEX", self.index_name, *args, decode=replies.as_bool)

    @command
    def info(self) -> Request[dict[str, Any]]:
        """Return the definition and the statistics of the index, such as ``num_docs`` and ``indexing``."""
        return _request("FT.INFO", self.index_name, decode=search_results.index_info)

    @command
    def list_indexes(self) -> Request[list[str]]:
        """Return the sorted names of all indexes."""
        return _request("FT._LIST", decode=search_results.index_names)

    @command
    def search(
        self,
        query: str,
        query_params: Mapping[str, Argument] | None = None,
        *,
        return_fields: OneOrMany | None = None,
        sort_by: str | None = None,
        asc: bool = True,
        offset: int = 0,
        limit: int = 10,
        with_scores: bool = False,
        scorer: str | None = None,
        verbatim: bool = False,
        highlight: OneOrMany | bool = False,
        highlight_tags: tuple[str, str] = ("<b>", "</b>"),
        summarize: OneOrMany | bool = False,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> Request[SearchResult[V]]:
        """Return the number of documents that match a query, and one page of them.

        Args:
            query: The query, such as ``@price:[0 $limit]``.
            query_params: The values of the query's ``$name`` parameters.
            return_fields: The fields to return: all if None, and none if empty.
            sort_by: The field to sort by. The default is the relevance score.
            asc: Whether ``sort_by`` sorts in ascending order.
            offset: The number of matches to skip.
            limit: The maximum number of documents to return.
            with_scores: Also return each document's relevance score.
            scorer: The scoring function, such as BM25STD or TFIDF.
            verbatim: Match the words of the query without stemming or synonyms.
            highlight: The text fields in which to mark the matching words, or True for all.
            highlight_tags: The strings before and after each marked word.
            summarize: The text fields to shorten to the fragments around the matches, or True for all.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
        fields = None if return_fields is None else flatten_args(return_fields)
        args = flag_args(nocontent=fields == (), verbatim=verbatim, withscores=with_scores)
        args += _counted("RETURN", fields or ()) + options(scorer=scorer, timeout=timeout_ms)
        args += _markup("HIGHLIGHT", highlight, "TAGS", *highlight_tags) + _markup("SUMMARIZE", summarize)
        if sort_by is not None:
            args += ("SORTBY", sort_by, "ASC" if asc else "DESC")
        args += ("LIMIT", offset, limit, *_params(query_params), "DIALECT", dialect)
        decode = partial(search_results.search_result, with_scores=with_scores, with_content=fields != ())
        return _request("FT.SEARCH", self.index_name, query, *args, decode=decode)

    @command
    def aggregate(
        self,
        query: str,
        *steps: Sequence[Argument],
        query_params: Mapping[str, Argument] | None = None,
        cursor_count: int | None = None,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> Request[AggregateResult]:
        """Run the matches of a query through a pipeline of steps, and return the resulting rows.

        Args:
            query: The query.
            steps: The arguments of each step, such as ``("GROUPBY", 1, "@city")``.
            query_params: The values of the query's ``$name`` parameters.
            cursor_count: Return only this many rows, and a cursor for :meth:`cursor_read`.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
        args: CommandArgs = ("FT.AGGREGATE", self.index_name, query, *options(timeout=timeout_ms))
        if cursor_count is not None:
            args += ("WITHCURSOR", "COUNT", cursor_count)
        args += (*_params(query_params), "DIALECT", dialect)
        # The steps come last, so that an incomplete step cannot consume the options as its arguments.
        args += tuple(arg for step in steps for arg in flatten_args(step))
        decode = search_results.aggregate_result if cursor_count is None else search_results.cursor_result
        return _request(*args, decode=decode)

    @command
    def cursor_read(self, cursor: int, count: int | None = None) -> Request[AggregateResult]:
        """Return the next rows of a cursor. This is not retried after a lost reply, which would skip rows."""
        args = ("READ", self.index_name, cursor, *options(count=count))
        return _request("FT.CURSOR", *args, decode=search_results.cursor_result)

    @command
    def cursor_delete(self, cursor: int) -> Request[bool]:
        """Release a cursor that has unread rows, and return True."""
        return _request("FT.CURSOR", "DEL", self.index_name, cursor, decode=replies.as_bool)

    @command
    def hybrid_search(
        self,
        query: str,
        vector_field: str,
        vector: bytes,
        *,
        query_params: Mapping[str, Argument] | None = None,
        limit: int = 10,
        load: Iterable[str] = (),
        timeout_ms: int | None = None,
    ) -> Request[list[dict[str, Any]]]:
        """Combine a text query and a nearest-neighbour query by reciprocal rank fusion.

        Args:
            query: The text query, in query syntax. Pass user input as a parameter, such as ``$text``.
            vector_field: The name of the vector field, with or without ``@``.
            vector: The result of ``pack_vector``.
            query_params: The values of the query's ``$name`` parameters.
            limit: The maximum number of rows to return.
            load: The fields to return.
            timeout_ms: The time limit on the server.

        Returns:
            The best rows. Each has ``__key``, ``__score`` and the fields named in ``load``.
        """
        # Each ranking must supply at least as many candidates as there are rows to return.
        window = max(limit, 20)
        args: CommandArgs = ("SEARCH", query, "VSIM", _field_reference(vector_field), "$__vector")
        args += ("KNN", 2, "K", window, "COMBINE", "RRF", 2, "WINDOW", window)
        args += _counted(
            "LOAD", [_field_reference(name) for name in ("__key", "__score", *flatten_args(load))]
        )
        args += ("LIMIT", 0, limit, *_params({**(query_params or {}), "__vector": vector}))
        args += options(timeout=timeout_ms)
        return _request("FT.HYBRID", self.index_name, *args, decode=search_results.hybrid_result)

    @command
    def explain(self, query: str, query_params: Mapping[str, Argument] | None = None) -> Request[str]:
        """Return the execution plan of a query."""
        args = (*_params(query_params), "DIALECT", 2)
        return _request("FT.EXPLAIN", self.index_name, query, *args, decode=replies.as_str)

    @command
    def profile(
        self, query: str, query_params: Mapping[str, Argument] | None = None, *, limited: bool = False
    ) -> Request[dict[str, Any]]:
        """Run a search, and return only its timings: ``Shards`` has one entry per shard.

        With ``limited``, the alternatives of a union are not listed.
        """
        args = ("SEARCH", *flag_args(limited=limited), "QUERY", query, *_params(query_params), "DIALECT", 2)
        return _request("FT.PROFILE", self.index_name, *args, decode=search_results.profile)

    @command
    def synupdate(self, groupid: str, skipinitial: bool = False, *terms: str) -> Request[bool]:
        """Add words to a synonym group and return True.

        Synonyms apply to all documents at once. ``skipinitial`` only keeps the signature of redis-py.
        """
        if not isinstance(skipinitial, bool):
            raise UsageError('the words follow skipinitial: use synupdate("group", False, "word", ...)')
        return _request("FT.SYNUPDATE", self.index_name, groupid, *terms, decode=replies.as_bool)

    @command
    def syndump(self) -> Request[dict[str, list[str]]]:
        """Return the groups of each synonym."""
        return _request("FT.SYNDUMP", self.index_name, decode=search_results.synonyms)

    @command
    def tagvals(self, tagfield: str) -> Request[list[V]]:
        """Return the distinct values of a tag field."""
        return _request("FT.TAGVALS", self.index_name, tagfield, decode=list)

    @command
    def aliasadd(self, alias: str) -> Request[bool]:
        """Add an alias for the index and return True. Raises ``ResponseError`` if the alias exists."""
        return _request("FT.ALIASADD", alias, self.index_name, decode=replies.as_bool)

    @command
    def aliasupdate(self, alias: str) -> Request[bool]:
        """Point a new or existing alias at the index, and return True."""
        return _request("FT.ALIASUPDATE", alias, self.index_name, decode=replies.as_bool)

    @command
    def aliasdel(self, alias: str) -> Request[bool]:
        """Delete an alias and return True."""
        return _request("FT.ALIASDEL", alias, decode=replies.as_bool)


def _request(*args: Argument, decode: Callable[[Any], Any]) -> Request[Any]:
    return route_by_name(request(*args, decode=decode))


def _field_args(fields: SchemaField | Iterable[SchemaField]) -> list[Sequence[Argument]]:
    """Return the arguments of each field."""
    return [field.redis_args() for field in (fields if isinstance(fields, Iterable) else [fields])]


def _reject_json_paths(schema: Iterable[Sequence[Argument]]) -> None:
    """Raise ``UsageError`` for a JSONPath, which a hash index would accept as the name of a hash field."""
    for identifier, *_options in schema:
        if encode(identifier).startswith((b"$.", b"$[")):
            raise UsageError(
                f'the field {identifier!r} is a JSONPath: pass on="JSON" to index JSON documents, '
                'or on="HASH" if a hash field has this name'
            )


def _field_reference(name: Argument) -> bytes:
    return b"@" + encode(name).removeprefix(b"@")


def _counted(name: str, args: Sequence[Argument]) -> CommandArgs:
    """Return an option that is followed by its number of arguments, or nothing if there are none."""
    return (name, len(args), *args) if args else ()


def _markup(name: str, fields: OneOrMany | bool, *more: Argument) -> CommandArgs:
    """Return HIGHLIGHT or SUMMARIZE for these fields, or nothing if there are none."""
    if isinstance(fields, bool):
        return (name, *more) if fields else ()
    names = flatten_args(fields)
    return (name, *_counted("FIELDS", names), *more) if names else ()


def _params(values: Mapping[str, Argument] | None) -> CommandArgs:
    return _counted("PARAMS", flatten_mapping(values or {}))
