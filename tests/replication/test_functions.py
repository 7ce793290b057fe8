"""Function libraries pass from one Valkey server to another through a pycluster node."""

import pytest
from replication.servers import StartPeer, wait_in_sync

CODE = "#!lua name=lib\nserver.register_function('answer', function() return 42 end)"


@pytest.mark.parametrize("options", [{"save": "3600 1"}, {"appendonly": "yes"}], ids=["dump", "append-only"])
def test_functions_are_replicated_and_persisted(start: StartPeer, options: dict[str, str]) -> None:
    source, ours, last = start("valkey"), start(**options), start("valkey")
    source.command("FUNCTION", "LOAD", CODE.replace("lib", "first"))
    ours.replicate_from(source.port)
    source.command("FUNCTION", "LOAD", CODE.replace("answer", "other"))
    source.command("FUNCTION", "DELETE", "first")
    source.command("FUNCTION", "LOAD", "REPLACE", CODE)
    wait_in_sync(source, ours)
    ours.promote()
    ours.client.set("a", "change")
    ours.restart()
    (library,) = ours.command("FUNCTION", "LIST", "WITHCODE")
    assert CODE in library.values() if isinstance(library, dict) else CODE in library
    assert ours.command("FCALL", "answer", 0) == 42
    last.replicate_from(ours.port)
    wait_in_sync(ours, last)
    last.promote()
    assert last.command("FCALL", "answer", 0) == 42
