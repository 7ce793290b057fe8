"""A replica applies the index changes that RediSearch replicates.

No test server has the module, so Redis sends its commands with `DEBUG REPLICATE`.
"""

from collections.abc import Iterator
from itertools import count
from typing import Any

import attrs
import pytest
import redis
from replication.servers import Peer, start
from search.standalone import found, run, running_node, wait_until_indexed
from support.waiting import wait_until

MARKERS = count()


@attrs.frozen
class Pair:
    primary: Peer
    replica: Peer

    def replicate(self, *commands: str) -> None:
        """Send commands to the replica, and check that it continues without another full sync."""
        for command in commands:
            self.primary.command("DEBUG", "REPLICATE", *command.split())
        marker = f"marker:{next(MARKERS)}"
        self.primary.client.set(marker, "x")
        wait_until(lambda: self.replica.client.exists(marker) == 1, "the marker")
        wait_until_indexed(self.replica)
        assert self.primary.client.info("stats")["sync_full"] == 1

    def indexes(self) -> Any:
        return run(self.replica, "FT._LIST")

    def wait_logged(self, text: str) -> None:
        wait_until(lambda: any(text in path.read_text() for path in self.replica.folder.rglob("*.log")), text)


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    primary = start("redis 8.8", tmp_path_factory.mktemp("primary"))
    try:
        with running_node(tmp_path_factory.mktemp("replica")) as replica:
            replica.replicate_from(primary.port)
            yield Pair(primary, replica)
    finally:
        primary.client.close()
        primary.process.stop()


@pytest.fixture
def pair(servers: Pair) -> Pair:
    servers.primary.client.flushall()
    servers.primary.client.hset("doc:1", mapping={"title": "tide", "shelf": "low"})
    return servers


@pytest.mark.parametrize("prefix", ["FT.", "_FT."], ids=["Redis Stack", "Redis 8"])
def test_indexes_and_aliases_follow_the_primary(pair: Pair, prefix: str) -> None:
    changes = [
        f"{prefix}_CREATEIFNX idx PREFIX 1 doc: SCHEMA title TEXT",
        f"{prefix}_ALTERIFNX idx SCHEMA ADD shelf AS place TAG",
        f"{prefix}_ALIASADDIFNX first idx",
        f"{prefix}ALIASUPDATE second idx",
    ]
    pair.replicate(*changes, *changes)
    assert (
        found(pair.replica, "tide @place:{low}", "first") == found(pair.replica, "*", "second") == ["doc:1"]
    )

    pair.replicate(*[f"{prefix}_ALIASDELIFX first"] * 2)
    with pytest.raises(redis.ResponseError, match=r"(?i)no such index"):
        found(pair.replica, "*", "first")

    pair.replicate("MULTI", *[f"{prefix}_DROPINDEXIFX idx _FORCEKEEPDOCS"] * 2, "EXEC")
    assert (pair.indexes(), pair.replica.client.exists("doc:1")) == ([], 1)


@pytest.mark.parametrize(
    ("drop", "kept_count"),
    [("FT._DROPINDEXIFX idx DD", 0), ("FT._DROPIFX idx", 0), ("FT._DROPIFX idx KEEPDOCS", 1)],
)
def test_older_forms_of_a_drop_delete_documents_as_in_redis(pair: Pair, drop: str, kept_count: int) -> None:
    pair.replicate("FT._CREATEIFNX idx PREFIX 1 doc: SCHEMA title TEXT", drop)
    assert (pair.indexes(), pair.replica.client.exists("doc:1")) == ([], kept_count)


def test_changes_that_cannot_be_applied_are_logged_and_leave_nothing_outdated(pair: Pair) -> None:
    pair.replicate(
        "_FT._CREATEIFNX shapes SCHEMA area GEOSHAPE",
        "_FT._CREATEIFNX kept SCHEMA title TEXT",
        "_FT._ALIASADDIFNX current kept",
        "FT.ALIASUPDATE current shapes",
        "_FT.SYNUPDATE shapes sea tide wave",
        "_FT._ALTERIFNX shapes SCHEMA ADD title TEXT",
        "_FT._CREATEIFNX altered SCHEMA title TEXT",
        "_FT._ALTERIFNX altered SCHEMA ADD name TEXT PHONETIC dm:en",
        "FT.DICTADD words tide",
        "_FT.DICTDEL words tide",
        "_FT._RESTOREIFNX SCHEMA 25 binary",
    )
    assert pair.indexes() == [b"kept"]
    with pytest.raises(redis.ResponseError, match=r"(?i)no such index"):
        found(pair.replica, "*", "current")
    pair.wait_logged("skipped RediSearch's FT.CREATE 'shapes'")
    pair.wait_logged("skipped RediSearch's FT.DICTADD 'words': dictionaries are not supported")


def test_clients_cannot_send_the_internal_commands(tmp_path_factory: pytest.TempPathFactory) -> None:
    with running_node(tmp_path_factory.mktemp("node")) as node:
        with pytest.raises(redis.ResponseError, match="unknown command"):
            run(node, "_FT._CREATEIFNX idx SCHEMA title TEXT")
        with pytest.raises(redis.ResponseError, match="is internal"):
            run(node, "FT._REPLAY idx")
