import pytest

from pycluster.client.patterns.database.references import References, find_references, is_self_contained
from pycluster.client.patterns.database.statements import classify


def references(sql) -> References:
    found = find_references(sql)
    assert found is not None
    return found


@pytest.mark.parametrize(
    ("sql", "name"),
    [
        ("SELECT * FROM Orders", ("", "orders")),
        ('TABLE "Sales" . "Or""ders"', ("Sales", 'Or"ders')),
        ("SELECT 1.FROM shop.public.orders", ("public", "orders")),
        ("SELECT e'\\'', '\\', $a$ ' $a$ FROM/* ' */orders -- '", ("", "orders")),
        ("SELECT E'a' -- b\n 'c\\'', n FROM orders --'", ("", "orders")),
        ("SELECT FROM orders WHERE a LIKE b ESCAPE '\\' OR a LIKE c ESCAPE '\\'", ("", "orders")),
        ('SELECT FROM "order" GROUP BY 1 ORDER BY 1', ("", "order")),
        ("SELECT FROM public.order ORDER BY 1", ("public", "order")),
        ("SELECT 5 %(SELECT max(id) FROM orders)s", ("", "orders")),
        ("SELECT 1 AS as FROM ONLY(ÄRGER)", ("", "Ärger")),
        (f"SELECT FROM {'x' * 70}", ("", "x" * 63)),
        (b"WITH a AS (TABLE orders) SELECT * FROM a", ("", "orders")),
    ],
)
def test_table_is_listed_however_it_is_written(sql, name):
    found = references(sql)
    assert (name in found.relations, name in found.repeated, found.doubt) == (True, False, "")


def test_qualifiers_aliases_and_strings_do_not_repeat_a_table():
    sql = "SELECT orders.*, orders.id AS orders, 'orders' FROM orders WHERE orders.id = %(orders)s"
    assert ("", "orders") not in references(sql).repeated
    assert ("", "orders") in references("SELECT (SELECT 1 FROM orders o) FROM orders").repeated


def test_reserved_word_is_not_a_table():
    assert references("SELECT FROM t ORDER BY 1 LIMIT 1").relations == {("", "t"), ("", "by")}


@pytest.mark.parametrize("text", ["'a\\''", "E'a'\n'\\''"])
def test_escaped_quote_hides_neither_a_write_nor_an_or(text):
    assert classify(f"SELECT {text}; DELETE FROM t --'").writes
    assert not is_self_contained(f"a = {text} OR b /*'*/")


def test_queries_that_differ_in_their_values_have_one_shape():
    assert references("SELECT a FROM t WHERE b IN (%s)") == references(
        "SELECT a FROM t WHERE b IN (1, $2, 'x')"
    )


def test_operators_include_those_of_keywords():
    assert {"<->", "=", "<>", "~~*"} <= references("SELECT a <-> b, a=-1, a != b, a ILIKE b").operators


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT CURRENT_DATE",
        "SELECT * FROM t WHERE at < 'Today'",
        "SELECT 't'::regclass",
        "WITH gone AS (DELETE FROM t RETURNING *) TABLE gone",
        "SELECT 1; TABLE t",
        "SET x = 1; TABLE t",
        "SELECT 'a\\'', n FROM orders --'",
        "SET a = 'b\\''; TABLE orders --'",
        "EXECUTE prepared",
        "FETCH ALL FROM c",
        "SHOW TimeZone",
        'TABLE U&"\\0074"',
        "SELECT /* /* */ */ 1",
        b"TABLE \xe4",
        object(),
    ],
)
def test_text_that_hides_its_inputs_is_in_doubt(sql):
    assert references(sql).doubt


@pytest.mark.parametrize("sql", ["", ";", 'SAVEPOINT "a"', "BEGIN; SET LOCAL search_path = a;"])
def test_control_statement_has_no_references(sql):
    assert find_references(sql) is None
