"""`backup`, `restore` and `import` carry JSON documents and the definitions of search indexes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from differential.server import oracle_binary, start_subject
from support.backups import output_of
from support.following_import import following_import
from support.real_server import server

from pycluster.client import Cluster
from pycluster.client.search import pack_vector
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.steps import run_blocking

pytestmark = pytest.mark.extended

KEYS = 20
INDEXES = (
    "people ON JSON PREFIX 1 person: SCHEMA $.age AS age NUMERIC SORTABLE $.roles[*] AS role TAG",
    "notes PREFIX 2 note: memo: LANGUAGE german STOPWORDS 1 und SCHEMA body TEXT WEIGHT 2 NOSTEM SORTABLE "
    "kind TAG SEPARATOR ; CASESENSITIVE INDEXMISSING place GEO "
    "v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8",
)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=0, plain_port=0) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    with start_subject(tmp_path_factory.mktemp("source")) as node:
        yield node


def connect_empty(url: str) -> Iterator[Cluster[bytes]]:
    with Cluster.from_url(url) as client:
        client.flushall()
        yield client


@pytest.fixture
def sharded(cluster: LocalCluster) -> Iterator[Cluster[bytes]]:
    yield from connect_empty(cluster.url)


@pytest.fixture
def plain(cluster: LocalCluster) -> Iterator[Cluster[bytes]]:
    yield from connect_empty(cluster.plain_url)


@pytest.fixture
def standalone(node: Any) -> Iterator[Cluster[bytes]]:
    yield from connect_empty(f"redis://127.0.0.1:{node.port}")


def address(client: Cluster[bytes]) -> str:
    return str(client.primaries[0])


def fill(client: Cluster[bytes]) -> None:
    for index in INDEXES:
        client.execute("FT.CREATE", *index.split())
    client.ft("people").aliasadd("staff")
    client.ft("notes").synupdate("writing", False, "text", "prose")
    for number in range(KEYS):
        client.json().set(f"person:{number}", "$", {"age": number, "roles": ["é"], "height": 1.75})
        client.hset(f"note:{number}", mapping={"body": "text", "v": pack_vector([number, 0])})


def assert_copied(source: Cluster[bytes], target: Cluster[bytes]) -> None:
    assert (
        run_blocking(target, read_definitions()).indexes == run_blocking(source, read_definitions()).indexes
    )
    assert target.json().get("person:3") == source.json().get("person:3")
    assert target.ft("people").search("@role:{é}").total == KEYS
    assert target.ft("notes").search("prose").total == KEYS
    [nearest] = target.ft("notes").search("*=>[KNN 1 @v $v]", {"v": pack_vector([7, 0])})
    assert nearest.id == b"note:7"


def test_backup_restores_into_more_and_fewer_shards(standalone: Any, sharded: Any, tmp_path: Path) -> None:
    fill(standalone)
    output_of("backup", tmp_path / "one", "--from", address(standalone))
    restore = ("restore", tmp_path / "one", "--to", address(sharded))
    assert "search indexes would be restored: notes" in output_of(*restore, "--dry-run")
    assert sharded.ft().list_indexes() == []
    assert "search indexes restored: notes" in output_of(*restore)
    assert_copied(standalone, sharded)

    output_of("backup", tmp_path / "two", "--from", address(sharded))
    # The flush drops the indexes later than the backup defined them, which must not prevent their restore.
    standalone.flushall()
    output_of("restore", tmp_path / "two", "--to", address(standalone))
    assert_copied(sharded, standalone)
    assert standalone.ft("staff").search("*").total == KEYS


def test_rdb_file_overwrites_an_index_only_with_replace(node: Any, standalone: Any, sharded: Any) -> None:
    fill(standalone)
    standalone.execute("SAVE")
    restore = ("restore", Path(standalone.config_get("dir")["dir"]) / "dump.rdb", "--to", address(sharded))
    output_of(*restore, "--match", "person:*")
    assert sharded.ft().list_indexes() == []
    sharded.execute("FT.CREATE", "people", "SCHEMA", "other", "TAG")
    sharded.ft("people").aliasadd("own")
    assert "keeps its own search index 'people'" in output_of(*restore, "--missing")
    output_of(*restore, "--replace")
    assert_copied(standalone, sharded)
    assert sharded.ft("own").search("@age:[0 0]").total == 1


def test_dry_run_reports_the_same_indexes_and_aliases_as_the_restore(standalone: Any, tmp_path: Path) -> None:
    fill(standalone)
    output_of("backup", tmp_path / "backup", "--from", address(standalone))
    standalone.execute("FT.ALTER", "notes", "SCHEMA", "ADD", "extra", "TAG")
    standalone.ft("notes").aliasupdate("staff")
    restore = ("restore", tmp_path / "backup", "--to", address(standalone), "--replace")
    dry_run = output_of(*restore, "--dry-run")
    for output in (dry_run.replace("would be ", ""), output_of(*restore)):
        assert "search indexes restored: notes\nindex aliases restored: staff -> people\n" in output


def test_restore_names_the_indexes_that_the_target_rejects(standalone: Any, tmp_path: Path) -> None:
    standalone.execute("FT.CREATE", *INDEXES[1].split())
    standalone.hset("note:1", "body", "text")
    output_of("backup", tmp_path / "backup", "--from", address(standalone))
    with server(str(oracle_binary()), tmp_path) as valkey:
        port = valkey.get_connection_kwargs()["port"]
        output = output_of("restore", tmp_path / "backup", "--to", f"127.0.0.1:{port}", status=1)
        assert "search index 'notes' was not copied: the target rejected it" in output
        assert valkey.hget("note:1", "body") == b"text"


def test_import_follows_documents_and_definitions(
    cluster: LocalCluster, standalone: Any, sharded: Any, tmp_path: Path
) -> None:
    fill(standalone)
    standalone.execute("FT.CREATE", "old", "PREFIX", 1, "old:", "SCHEMA", "n", "NUMERIC")
    standalone.hset("old:1", "n", 1)
    standalone.json().set("large", "$", {"text": "x" * 300_000})
    with following_import(address(standalone), cluster, tmp_path / "output"):
        assert_copied(standalone, sharded)
        standalone.json().numincrby("person:3", "$.age", 100)
        standalone.json().mset([(f"person:{number}", "$.name", "Ada") for number in range(KEYS)])
        standalone.execute("FT.ALTER", "people", "SCHEMA", "ADD", "$.name", "AS", "name", "TAG")
        standalone.ft("old").dropindex(delete_documents=True)
    assert_copied(standalone, sharded)
    assert sharded.ft("staff").search("@name:{ada}").total == KEYS
    assert not sharded.exists("old:1")
    assert "copied again" not in (tmp_path / "output").read_text()


def test_import_from_a_sharded_source(standalone: Any, sharded: Any) -> None:
    fill(sharded)
    assert "search indexes were copied" in output_of("import", address(sharded), "--to", address(standalone))
    assert_copied(sharded, standalone)


def test_import_into_a_plain_port(cluster: LocalCluster, standalone: Any, plain: Any) -> None:
    fill(standalone)
    port = cluster.status().redis_ports[0]
    output = output_of("import", address(standalone), "--plain-port", port, "--dir", cluster.directory)
    assert "search indexes were copied: notes, people" in output
    assert_copied(standalone, plain)


def test_import_rejects_a_proxy_port(pycluster_proxy_cluster: LocalCluster, standalone: Any) -> None:
    host, port = pycluster_proxy_cluster.proxy_address
    output = output_of("import", f"{host}:{port}", "--to", address(standalone), status=1)
    assert "the source is a proxy port" in output


def test_import_reads_definitions_with_ft_info_as_from_redis(standalone: Any, sharded: Any) -> None:
    fill(standalone)
    standalone.execute(
        "ACL", "SETUSER", "importer", "on", ">secret", "~*", "+@all", "-ft._catalog", "-ft.info"
    )
    command = ("import", f"redis://importer:secret@{address(standalone)}", "--to", address(sharded))
    output = output_of(*command, status=1)
    for name in ("notes", "people"):
        assert f"search index '{name}' was not copied: its definition cannot be read" in output
    assert sharded.dbsize() == 2 * KEYS
    standalone.execute("ACL", "SETUSER", "importer", "+ft.info")
    output_of(*command, "--replace")
    assert_copied(standalone, sharded)
