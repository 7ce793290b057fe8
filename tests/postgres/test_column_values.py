"""The canonical forms of column values, compared with PostgreSQL's own equality."""

import psycopg
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pycluster.client.patterns.freshness.column_values import Kind, from_postgres, from_python

TEXT = st.text(
    st.sampled_from("aAiI\u0131İkK\u212asS\u017fßẞ\u03c3ςΣé ")
    | st.characters(min_codepoint=1, codec="utf-8"),
    max_size=6,
)
DECIMALS = st.decimals(-(10**50), 10**50) | st.decimals(-10, 10, places=2) | st.just("NaN")


def respelled(values, *spellings):
    return st.tuples(values, st.sampled_from([lambda value: value, *spellings])).map(
        lambda pair: (pair[0], pair[1](pair[0]))
    )


CASES = {
    "int8": (Kind.INTEGER, respelled(st.integers(-(2**63), 2**63 - 1), str, "{:+025}".format, " {} ".format)),
    "numeric": (Kind.NUMERIC, respelled(DECIMALS, str, " {}".format)),
    "numeric(60, 5)": (Kind.NUMERIC, respelled(DECIMALS, str)),
    "text": (Kind.TEXT, respelled(TEXT)),
    "char(8)": (Kind.TEXT, respelled(TEXT, str.rstrip, "{} ".format)),
    "citext": (Kind.CITEXT, respelled(TEXT, str.upper, str.lower, str.swapcase, str.casefold)),
    "uuid": (Kind.UUID, respelled(st.uuids(), lambda one: one.hex.upper(), "{{{}}}".format)),
    "bool": (Kind.BOOLEAN, respelled(st.booleans())),
    "date": (Kind.DATE, respelled(st.dates(), str)),
}


@pytest.fixture(scope="module")
def connection(postgres):
    with psycopg.connect(postgres.dsn(), autocommit=True) as admin:
        # citext folds case with the database's locale, and the Turkish one is the least regular.
        locale = "LOCALE_PROVIDER icu ICU_LOCALE 'tr'" if admin.info.server_version >= 150_000 else ""
        admin.execute(f"CREATE DATABASE column_values TEMPLATE template0 {locale}")
    with psycopg.connect(postgres.dsn("column_values"), autocommit=True) as opened:
        opened.execute("CREATE EXTENSION citext")
        yield opened


@pytest.mark.parametrize("column_type", CASES)
@settings(max_examples=60, deadline=None, derandomize=True, database=None)
@given(data=st.data())
def test_values_that_postgresql_finds_equal_have_one_form(connection, column_type, data):
    kind, pairs = CASES[column_type]
    stored, wanted = data.draw(pairs)
    sql = f"SELECT value, value = %s FROM (SELECT %s::{column_type} AS value) AS t"
    result = connection.execute(sql, (wanted, stored), prepare=False).pgresult
    text, convert = result.get_value(0, 0), from_postgres(kind)
    if result.get_value(0, 1) == b"t":
        assert from_python(kind, wanted) == (text if convert is None else convert(text))
