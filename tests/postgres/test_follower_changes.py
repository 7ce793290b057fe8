"""The changes that a follower turns into invalidations."""

from support.cached_queries import ORDERS, CachedQuery


def test_insert_update_and_delete_invalidate_only_the_old_and_new_values(database):
    database.execute(ORDERS)
    follower = database.follow("orders:id,user_id")
    queries = [CachedQuery(database, user_id=user).warm() for user in (1, 2, 3, None)]
    table = CachedQuery(database).warm()
    for sql, hits in (
        ("INSERT INTO orders VALUES (3, 3, 'c')", [True, True, False, True]),
        ("UPDATE orders SET user_id = 2 WHERE id = 1", [False, False, True, True]),
        ("UPDATE orders SET user_id = NULL WHERE id = 2", [True, False, True, False]),
        ("DELETE FROM orders WHERE id = 3", [True, True, False, True]),
        ("TRUNCATE orders", [False] * 4),
    ):
        database.execute(sql)
        assert [query.is_hit() for query in queries] == hits, sql
        assert not table.is_hit()
    follower.stop()
    assert (follower.status()["state"], follower.status()["changed_rows"]) == ("stopped", 4)
