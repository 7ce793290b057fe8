"""Rebuilding FT.CREATE from replies in the formats of Redis's FT.INFO."""

from typing import Any

import pytest

from pycluster.client import ResponseError
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.info import create_args


def words(text: str) -> list[Any]:
    return list(text.encode().split())


def resp2_info(*fields: list[Any], definition: str = "") -> list[Any]:
    properties = [*words(f"key_type HASH {definition} default_score 1 indexes_all false prefixes"), [b""]]
    return [b"index_options", [], b"index_definition", properties, b"attributes", list(fields)]


def test_resp2_and_resp3_give_the_same_arguments() -> None:
    resp2 = resp2_info(
        words("identifier type attribute SORTABLE type TEXT WEIGHT 2 SORTABLE UNF NOSTEM"),
        [*words("identifier t attribute t type TAG SEPARATOR"), b"", b"CASESENSITIVE"],
        words("identifier n attribute n type NUMERIC SORTABLE UNF"),
        words("identifier v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 4 M 8 INDEXMISSING"),
    )
    vector = {b"algorithm": b"HNSW", b"data_type": b"FLOAT32", b"dim": 4, b"M": 8}
    fields: list[tuple[bytes, bytes, bytes, Any, str]] = [
        (b"type", b"SORTABLE", b"TEXT", {b"WEIGHT": 2}, "SORTABLE UNF NOSTEM"),
        (b"t", b"t", b"TAG", {b"SEPARATOR": b""}, "CASESENSITIVE"),
        (b"n", b"n", b"NUMERIC", {}, "SORTABLE UNF"),
        (b"v", b"v", b"VECTOR", vector, "INDEXMISSING"),
    ]
    resp3 = {
        b"index_definition": {b"key_type": b"HASH", b"prefixes": [b""], b"default_score": 1},
        b"attributes": [
            {b"identifier": identifier, b"attribute": name, b"type": kind, **options, b"flags": words(flags)}
            for identifier, name, kind, options, flags in fields
        ],
    }
    expected = (
        "ON HASH SCORE 1 SCHEMA type AS SORTABLE TEXT WEIGHT 2 NOSTEM SORTABLE UNF t AS t TAG CASESENSITIVE "
        "n AS n NUMERIC SORTABLE v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 4 M 8 INDEXMISSING"
    )
    assert list(create_args(resp2)) == list(create_args(resp3)) == words(expected)


def test_unknown_options_are_passed_on_and_reported_defaults_are_not() -> None:
    field = words("identifier n attribute n type NUMERIC FUTURE")
    info = resp2_info(field, definition="filter @n>1 language_field __language score_field rank")
    expected = "ON HASH FILTER @n>1 SCORE_FIELD rank SCORE 1 STOPWORDS 0 SCHEMA n AS n NUMERIC FUTURE"
    assert list(create_args([*info, b"stopwords_list", []])) == words(expected)


@pytest.mark.parametrize(
    ("reported", "expected"),
    [
        ("compression NO_COMPRESSION", "4 TYPE FLOAT32 DIM 8"),
        ("compression GlobalSQ8 reduced_dim 4", "6 TYPE FLOAT32 COMPRESSION LVQ8 DIM 8"),
        ("compression LeanVec4x8 reduced_dim 0", "6 TYPE FLOAT32 COMPRESSION LeanVec4x8 DIM 8"),
        ("compression LeanVec4x8 reduced_dim 4", "8 TYPE FLOAT32 COMPRESSION LeanVec4x8 REDUCE 4 DIM 8"),
    ],
)
def test_vamana_compression_gets_the_names_of_ft_create(reported: str, expected: str) -> None:
    field = f"identifier v attribute v type VECTOR algorithm SVS-VAMANA data_type FLOAT32 dim 8 {reported}"
    assert b" ".join(create_args(resp2_info(words(field)))).endswith(f"SVS-VAMANA {expected}".encode())


def test_vector_field_without_parameters_is_unreadable() -> None:
    with pytest.raises(ValueError, match="does not report its algorithm"):
        create_args(resp2_info(words("identifier v attribute v type VECTOR")))


@pytest.mark.parametrize(
    "reply", [None, 7, [], [b"index_definition"], resp2_info([7]), resp2_info([b"type"])]
)
def test_malformed_reply_is_unreadable(reply: Any) -> None:
    with pytest.raises(ValueError, match=r"FT\.INFO"):
        create_args(reply)


def test_index_whose_synonyms_are_denied_is_unreadable() -> None:
    steps = read_definitions()
    assert next(steps) == ("FT._LIST",)
    assert steps.send([b"idx"]) == ("FT._CATALOG",)
    assert steps.throw(ResponseError("ERR unknown command")) == ("FT.INFO", b"idx")
    assert steps.send(resp2_info(words("identifier t attribute t type TEXT"))) == ("FT.SYNDUMP", b"idx")
    with pytest.raises(StopIteration) as stop:
        steps.throw(ResponseError("NOPERM this user cannot run the command"))
    assert stop.value.value.indexes == {}
    assert "synonyms cannot be read" in stop.value.value.unreadable[b"idx"]
