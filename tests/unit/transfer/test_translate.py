"""Translation of a source's replication stream into actions on the target cluster."""

from collections.abc import Sequence
from typing import Any

import pytest

from pycluster.transfer.changes import ChangeTracker
from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.commands import CommandInfo, CommandTable
from pycluster.transfer.translation.databases import DatabaseSplitter
from pycluster.transfer.translation.stream import KeyRecord, StreamCommand
from pycluster.transfer.translation.translate import (
    CrossDatabaseWrite,
    Flush,
    ResolveKeys,
    SendCommand,
    Transaction,
    Translator,
)


def entry(
    name: str, first: int, last: int, step: int, *flags: bytes, subcommands: Sequence[Any] = ()
) -> list[Any]:
    return [name.encode(), -1, list(flags), first, last, step, [], [], [], list(subcommands)]


TABLE = CommandTable.from_reply(
    [
        entry("set", 1, 1, 1),
        entry("del", 1, -1, 1),
        entry("mset", 1, -1, 2),
        entry("msetnx", 1, -1, 2),
        entry("rename", 1, 2, 1),
        entry("zunionstore", 1, 1, 1, b"movablekeys"),
        entry("xgroup", 0, 0, 0, subcommands=[entry("xgroup|create", 2, 2, 1)]),
        entry("lastsave", 0, 0, 0),
    ]
)


# The source's command table, which includes commands that the target does not have.
SOURCE_TABLE = CommandTable.from_reply(
    [
        entry("set", 1, 1, 1, b"write"),
        entry("lpushex", 1, 1, 1, b"write"),
        entry("zmerge", 1, 1, 1, b"write", b"movablekeys"),
        entry("trimslots", 0, 0, 0, b"write"),
        entry("compact", 0, 0, 0, b"write"),
        entry("xgroup", 0, 0, 0, subcommands=[entry("xgroup|rename", 2, 2, 1, b"write")]),
    ]
)


class FakeCatalog:
    """The command catalog of a source that has renamed SET."""

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        return SOURCE_TABLE.find([b"SET" if args[0] == b"SECRET" else args[0], *args[1:]])


@pytest.fixture
def translator() -> Translator:
    return Translator(TABLE, FakeCatalog(), ChangeTracker(), may_flush=True)


def command(text: str) -> StreamCommand:
    return StreamCommand(text.encode().split(), 1)


def sent(actions: Sequence[object]) -> list[str]:
    return [
        " ".join(str(arg, "ascii") if isinstance(arg, bytes) else str(arg) for arg in action.args)
        for action in actions
        if isinstance(action, SendCommand)
    ]


def test_snapshot_key_becomes_restore_with_replace(translator: Translator) -> None:
    (action,) = translator.translate(KeyRecord(0, b"k", 5, b"payload"))
    assert action == SendCommand((b"RESTORE", b"k", 5, b"payload", b"REPLACE", b"ABSTTL"), (b"k",))
    (action,) = translator.translate(KeyRecord(0, b"k", None, b"payload"))
    assert sent([action]) == ["RESTORE k 0 payload REPLACE ABSTTL"]


@pytest.mark.parametrize(
    ("text", "commands"),
    [
        ("SET k v", ["SET k v"]),
        ("RENAME {a}1 {a}2", ["RENAME {a}1 {a}2"]),
        ("XGROUP CREATE k g 0", ["XGROUP CREATE k g 0"]),
        ("DEL a b", ["DEL a", "DEL b"]),
        ("MSETNX a 1 b 2", ["MSET a 1", "MSET b 2"]),
        ("PING", []),
        ("MULTI", []),
        ("PUBLISH c m", []),
        ("LASTSAVE", []),
    ],
)
def test_command_is_forwarded_split_or_dropped(
    translator: Translator, text: str, commands: list[str]
) -> None:
    assert sent(translator.translate(command(text))) == commands
    assert not translator.changes.dirty


def test_keys_of_cross_slot_command_are_marked_dirty(translator: Translator) -> None:
    assert translator.translate(command("RENAME a b")) == []
    assert translator.changes.dirty == {b"a", b"b"}
    assert translator.translate(command("SET a 1")) == []
    assert sent(translator.translate(command("DEL a c"))) == ["DEL c"]
    assert translator.translate(command("RENAME {b}x b")) == []
    assert translator.changes.dirty == {b"a", b"b", b"{b}x"}


def test_movable_keys_are_resolved_by_server(translator: Translator) -> None:
    args = command("ZUNIONSTORE d 1 s").args
    assert translator.translate(command("ZUNIONSTORE d 1 s")) == [ResolveKeys(args, args)]
    assert translator.route(args, [b"{d}1", b"d"]) == [SendCommand(args, [b"{d}1", b"d"])]
    assert translator.route(args, [b"d", b"s"]) == []
    assert translator.changes.dirty == {b"d", b"s"}


def test_command_renamed_at_source_is_sent_under_original_name(translator: Translator) -> None:
    assert sent(translator.translate(command("SECRET k v"))) == ["SET k v"]
    assert translator.changes.touched == {b"k"}


def test_keys_of_commands_unknown_to_target_are_marked_for_copying(translator: Translator) -> None:
    assert translator.translate(command("LPUSHEX k EX 5 v")) == []
    assert translator.changes.stale == {b"k"}
    assert translator.translate(command("XGROUP RENAME s old new")) == []
    assert translator.changes.stale == {b"k", b"s"}
    args = command("ZMERGE 2 a b").args
    assert translator.translate(command("ZMERGE 2 a b")) == [ResolveKeys(None, args)]
    assert translator.changes.take_stale() == [b"k", b"s"]
    # A key that was taken is not stale until it changes again.
    assert translator.translate(command("SET s v")) == []
    assert translator.changes.take_stale() == [b"s"]


@pytest.mark.parametrize("text", ["CLUSTER FLUSHSLOT 5 ASYNC", "TRIMSLOTS RANGES 1 0 5"])
def test_slot_flushes_are_counted(translator: Translator, text: str) -> None:
    assert translator.translate(command(text)) == []
    assert translator.changes.slot_flushes == 1


@pytest.mark.parametrize("text", ["COMPACT all", "RIDDLE k v"])
def test_command_with_unknown_effect_aborts_import(translator: Translator, text: str) -> None:
    with pytest.raises(
        SourceError, match=f"{text.split()[0]}, and the keys that it changed cannot be determined"
    ):
        translator.translate(command(text))


@pytest.mark.parametrize("is_resp2", [False, True])
def test_keynum_key_spec_locates_keys(is_resp2: bool) -> None:
    def reply(**fields: Any) -> Any:
        pairs = [(name.encode(), value) for name, value in fields.items()]
        return [word for pair in pairs for word in pair] if is_resp2 else dict(pairs)

    def spec(index: int, kind: bytes, **fields: int) -> Any:
        begin = reply(type=b"index", spec=reply(index=index))
        return reply(flags=[], begin_search=begin, find_keys=reply(type=kind, spec=reply(**fields)))

    union = entry("zunionstore", 1, 1, 1, b"movablekeys")
    union[8] = [
        spec(1, b"range", lastkey=0, keystep=1, limit=0),
        spec(2, b"keynum", keynumidx=0, firstkey=1, keystep=1),
    ]
    info = CommandTable.from_reply([union]).find([b"ZUNIONSTORE"])
    assert info is not None
    assert info.keys(command("ZUNIONSTORE d 2 a b WEIGHTS 1 2").args) == [b"d", b"a", b"b"]
    assert info.keys(command("ZUNIONSTORE d many a").args) is None
    # With an unknown key spec, the server has to resolve the keys.
    union[8].append(
        reply(
            flags=[],
            begin_search=reply(type=b"unknown", spec=reply()),
            find_keys=reply(type=b"unknown", spec=reply()),
        )
    )
    info = CommandTable.from_reply([union]).find([b"ZUNIONSTORE"])
    assert info is not None
    assert info.keys(command("ZUNIONSTORE d 1 a").args) is None


def test_flushall_on_the_sole_source_flushes_the_target(translator: Translator) -> None:
    translator.translate(command("RENAME a b"))
    assert translator.translate(command("FLUSHALL")) == [Flush()]
    assert not translator.changes.dirty


def test_flush_on_one_of_several_sources_aborts_import() -> None:
    with pytest.raises(SourceError, match="executed FLUSHDB"):
        Translator(TABLE, FakeCatalog(), ChangeTracker(), may_flush=False).translate(command("FLUSHDB"))


def commands(text: str) -> list[StreamCommand]:
    return [command(line) for line in text.split("|")]


def test_stream_is_split_by_database_with_one_transaction_each() -> None:
    splitter = DatabaseSplitter(FakeCatalog())
    assert splitter.split(commands("SELECT 2|PING|MULTI|SET a 1")) == {
        0: commands("PING"),
        2: commands("MULTI|SET a 1"),
    }
    assert splitter.split(commands("SELECT 3|SET b 1|EXEC|SELECT 9|FLUSHDB|FLUSHALL")) == {
        0: commands("FLUSHALL"),
        2: commands("EXEC|FLUSHALL"),
        3: commands("MULTI|SET b 1|EXEC|FLUSHALL"),
    }
    with pytest.raises(SourceError, match="executed SWAPDB"):
        splitter.split(commands("SWAPDB 0 1"))


def test_full_resync_discards_an_open_transaction() -> None:
    record = KeyRecord(0, b"a", None, b"payload")
    streams = DatabaseSplitter(FakeCatalog()).split([*commands("SELECT 1|MULTI|SET a v"), record])
    assert streams == {0: [record], 1: [*commands("MULTI|SET a v"), StreamCommand((b"DISCARD",), 0)]}


def test_keys_written_across_databases_are_copied_again(translator: Translator) -> None:
    streams = DatabaseSplitter(FakeCatalog()).split(commands("MOVE a 1|COPY b c REPLACE DB 2|COPY b d DB 0"))
    assert streams == {
        0: [CrossDatabaseWrite(b"a"), command("COPY b d DB 0")],
        1: [CrossDatabaseWrite(b"a")],
        2: [CrossDatabaseWrite(b"c")],
    }
    assert translator.translate(CrossDatabaseWrite(b"a")) == []
    assert translator.changes.take_stale() == [b"a"]


def test_malformed_command_table_reply_is_rejected() -> None:
    with pytest.raises(ValueError, match="COMMAND"):
        CommandTable.from_reply([[b"set"]])


def test_transaction_stays_atomic_if_its_keys_share_a_slot(translator: Translator) -> None:
    def run(*lines: str) -> list[object]:
        return [action for line in lines for action in translator.translate(command(line))]

    (transaction,) = run("MULTI", "SET {a}1 v", "DEL {a}2", "EXEC")
    assert isinstance(transaction, Transaction)
    assert (sent(transaction.sends), transaction.keys) == (["SET {a}1 v", "DEL {a}2"], [b"{a}1", b"{a}2"])
    assert sent(run("MULTI", "SET a v", "SET b v", "EXEC")) == ["SET a v", "SET b v"]
    assert sent(run("MULTI", "SET a v", "EXEC")) == ["SET a v"]
    assert sent(run("MULTI", "SET a v", "DISCARD", "SET a w")) == ["SET a w"]


def test_key_migrating_between_source_primaries_is_copied_again(
    translator: Translator,
) -> None:
    assert translator.translate(command("RESTORE-ASKING key 0 payload")) == []
    assert translator.translate(command("DEL key")) == []
    assert translator.changes.take_stale() == [b"key"]


@pytest.mark.parametrize(
    ("text", "gaps"),
    [
        ("FT._CREATEIFNX idx SCHEMA n NUMERIC", 0),
        ("_FT.ALTER idx SCHEMA ADD DD TAG", 0),
        ("FT._MERGECATALOG bytes", 0),
        ("FT.DROPINDEX DD", 0),
        ("FT._DROPINDEXIFX idx dd", 1),
        ("_FT._DROPINDEXIFX idx _FORCEKEEPDOCS", 0),
        ("FT._DROPIFX idx", 1),
        ("_FT._RESTOREIFNX SCHEMA 25 bytes", 0),
    ],
)
def test_index_definitions_are_not_replayed(translator: Translator, text: str, gaps: int) -> None:
    assert translator.translate(command(text)) == []
    assert translator.changes.slot_flushes == gaps
