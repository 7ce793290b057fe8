"""Output and exit status of `pycluster check`."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from pycluster.cli.commands.check import check
from pycluster.supervisor.errors import InputError

# An RDB file with one AUX field, one key with a TTL, one key without, and no checksum.
INTACT_RDB = (
    b"REDIS0011"
    b"\xfa\x09redis-ver\x057.2.4"
    b"\xfe\x00"
    b"\x00\x03key\x05value"
    b"\xfc\x00\xd4\xc6\xc2\x98\x1d\x00\x00\x04\x04hash\x01\x01a\xc0\x05"
    b"\xff" + bytes(8)
)


def _run(tmp_path: Path, data: bytes, *options: str) -> tuple[int, str]:
    path = tmp_path / "dump.rdb"
    path.write_bytes(data)
    result = CliRunner().invoke(check, [str(path), *options], catch_exceptions=False)
    return result.exit_code, result.output


def test_intact_file_is_summarized(tmp_path: Path) -> None:
    status, output = _run(tmp_path, INTACT_RDB)
    assert status == 0
    tokens = output.split()
    for row in (
        ["redis-ver", "7.2.4"],
        ["string", "1"],
        ["hash", "1"],
        ["0", "2", "1"],
        ["checksum", "none"],
    ):
        assert any(tokens[index : index + len(row)] == row for index in range(len(tokens))), row
    assert output.endswith("it has no checksum, so a changed value cannot be detected\n")


def test_corruption_is_reported_with_offset_and_status_1(tmp_path: Path) -> None:
    status, output = _run(tmp_path, INTACT_RDB[:-20])
    assert status == 1
    assert output.endswith(
        f"damaged at offset {len(INTACT_RDB) - 20} of {len(INTACT_RDB) - 20}: unexpected end of RDB data\n"
    )


def test_report_is_available_as_json(tmp_path: Path) -> None:
    status, output = _run(tmp_path, INTACT_RDB[:-1] + b"\x01", "--json")
    report = json.loads(output)
    assert (status, report["whole"], report["kind"], report["version"]) == (1, False, "rdb", 11)
    assert report["databases"] == {"0": [2, 1]}
    assert "checksum" in report["damage"]["reason"]


def test_unrecognized_file_is_input_error(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="neither an RDB file"):
        _run(tmp_path, b"PING\r\n")


SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
DAMAGED_AOFS = {
    "invalid byte": SET + b"?" + SET[1:] + SET,
    "length beyond the end": SET + SET.replace(b"$1\r\nv", b"$999\r\nv") + SET,
}


def _fix(path: Path, *options: str, answer: str = "") -> int:
    args = ["--fix", str(path), *options]
    return CliRunner().invoke(check, args, input=answer, catch_exceptions=False).exit_code


def _contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_fix_removes_an_incomplete_last_command_without_a_question(tmp_path: Path) -> None:
    (path := tmp_path / "log.aof").write_bytes(SET + SET[:-3])
    assert (_fix(path), _contents(tmp_path)) == (0, {"log.aof": SET})


def test_verdict_on_an_aof_has_its_own_line(tmp_path: Path) -> None:
    status, output = _run(tmp_path, SET + SET[:-3])
    assert (status, output.splitlines()[-1]) == (1, "damaged")


@pytest.mark.parametrize("damage", DAMAGED_AOFS)
@pytest.mark.parametrize("answer", ["", "\n", "n\n"])
def test_fix_discards_no_complete_command_without_consent(tmp_path: Path, damage: str, answer: str) -> None:
    (path := tmp_path / "log.aof").write_bytes(DAMAGED_AOFS[damage])
    assert (_fix(path, answer=answer), _contents(tmp_path)) == (1, {"log.aof": DAMAGED_AOFS[damage]})


def test_fix_keeps_every_original_whose_commands_it_discards(tmp_path: Path) -> None:
    first, second = DAMAGED_AOFS.values()
    (path := tmp_path / "log.aof").write_bytes(first)
    assert _fix(path, answer="y\n") == 0
    path.write_bytes(second)
    assert _fix(path, "--yes") == 0
    assert _contents(tmp_path) == {"log.aof": SET, "log.aof.original": first, "log.aof.original-1": second}


MANIFEST = b"file a.2.base.aof seq 2 type b\nfile a.3.incr.aof seq 3 type i\nfile a.tripwire seq 1 type h\n"


def _write_aof(tmp_path: Path, manifest: bytes, *names: str) -> Path:
    (folder := tmp_path / "aof.damaged").mkdir()
    for name in names:
        (folder / name).write_bytes(SET)
    (path := folder / "a.manifest").write_bytes(manifest)
    return path


@pytest.mark.parametrize("word", [b"file", b"incr"], ids=["syntax", "file name"])
def test_fix_rebuilds_a_manifest_and_keeps_the_original(tmp_path: Path, word: bytes) -> None:
    damaged = MANIFEST.replace(word, b"XXXX")
    path = _write_aof(tmp_path, damaged, "a.2.base.aof", "a.3.incr.aof")
    assert _fix(path, answer="y\n") == 0
    assert (path.read_bytes(), path.with_name("a.manifest.original").read_bytes()) == (MANIFEST, damaged)


@pytest.mark.parametrize(
    "names",
    [
        ("a.3.incr.aof",),
        ("a.2.base.aof", "a.2.incr.aof", "a.3.incr.aof"),
        ("a.1.base.aof", "a.1.incr.aof", "temp-a.incr"),
    ],
    ids=["lost base", "obsolete log", "interrupted rewrite"],
)
def test_fix_does_not_guess_a_manifest(tmp_path: Path, names: tuple[str, ...]) -> None:
    path = _write_aof(tmp_path, bytes(8), *names)
    with pytest.raises(InputError, match=r"to give up all data .*aof\.set-aside-1"):
        _fix(path, "--yes")
    assert path.read_bytes() == bytes(8)


def test_fix_does_not_hide_a_lost_file(tmp_path: Path) -> None:
    path = _write_aof(tmp_path, MANIFEST, "a.2.base.aof")
    result = CliRunner().invoke(check, ["--fix", "--yes", str(path)], catch_exceptions=False)
    assert (result.exit_code, path.read_bytes()) == (1, MANIFEST)
    assert f"`mv {path.parent} {tmp_path / 'aof.set-aside-1'}`" in result.output
