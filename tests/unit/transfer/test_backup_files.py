"""Backup files: written atomically, and rejected if incomplete or corrupt."""

import errno
import gzip
import io
import json
import lzma
import os
import resource
import zipfile
from pathlib import Path
from typing import Any

import pytest
from support.page_cache import is_first_page_cached, skip_unless_pages_are_evictable
from support.shares import SHARES, Share, refusing

from pycluster.supervisor.directory.records import is_locked
from pycluster.transfer.backup.archive import ZIP_DIRECTORY_BYTES_MAX
from pycluster.transfer.backup.manifest import MANIFEST_BYTES_MAX, BackupError, DataSet, Manifest, Part
from pycluster.transfer.backup.reader import open_backup
from pycluster.transfer.backup.writer import PAGE_CACHE_DROP_BYTES, DirectoryWriter, StreamWriter

MANIFEST = Manifest(
    release="0.1.0",
    unix_ms=1,
    source="a test",
    data=(DataSet(parts=(Part(file="slots-0-16383.rdb", slots="0-16383", databases=(0,)),)),),
    users=("user default on nopass",),
)
CONTENT = b"dump file" * 1_000


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with DirectoryWriter(tmp_path / "backup") as writer:
        with writer.create_file("slots-0-16383.rdb") as file:
            file.write(CONTENT)
        writer.finish(MANIFEST)
    return tmp_path / "backup"


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    path = tmp_path / "backup.zip"
    with path.open("wb") as output, StreamWriter(output.fileno()) as writer:
        with writer.create_file("slots-0-16383.rdb") as file:
            file.write(CONTENT)
        writer.finish(MANIFEST)
    return path


def check(location: str, stream: bytes = b"") -> Manifest:
    with open_backup(location, io.BytesIO(stream)) as backup:
        backup.check()
        assert b"".join(backup.chunks("slots-0-16383.rdb")) == CONTENT
        return backup.manifest


def test_folder_archive_and_stream_are_read_identically(folder: Path, archive: Path) -> None:
    assert check(str(folder)) == check(str(archive)) == check("-", archive.read_bytes()) == MANIFEST


def test_archive_is_a_standard_zip_file(folder: Path, archive: Path, tmp_path: Path) -> None:
    zipfile.ZipFile(archive).extractall(tmp_path / "unpacked")
    for path in folder.iterdir():
        assert (tmp_path / "unpacked" / path.name).read_bytes() == path.read_bytes()


def test_modified_or_missing_file_is_named(folder: Path) -> None:
    dump = folder / "slots-0-16383.rdb"
    dump.write_bytes(CONTENT[:-1])
    with pytest.raises(BackupError, match=r"checksum mismatch in slots-0-16383.rdb"):
        check(str(folder))
    dump.unlink()
    with pytest.raises(BackupError, match=r"slots-0-16383.rdb is missing"):
        check(str(folder))


def test_truncated_or_compressed_stream_is_rejected(archive: Path) -> None:
    with pytest.raises(BackupError, match="archive is truncated"):
        check("-", archive.read_bytes()[:-30])
    with pytest.raises(BackupError, match="decompress it first"):
        check("-", b"\x28\xb5\x2f\xfd compressed")


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"", "it is empty$"),
        (b"PK", "archive is truncated"),
        (b"REDIS0011", "the RDB file is truncated"),
        (b"VALKEY080", "the RDB file is truncated"),
        (MANIFEST.to_bytes(), "pass the folder"),
        (gzip.compress(CONTENT, mtime=0), "`gzip -dc"),
        (lzma.compress(CONTENT, preset=0), "`xz -dc"),
        (CONTENT, "it is not a backup: "),
    ],
    ids=["empty", "begun", "redis", "valkey", "manifest", "gzip", "xz", "other"],
)
def test_non_backup_input_is_identified_in_error(content: bytes, cause: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(content)
    for location in ("-", str(tmp_path / "file")):
        with pytest.raises(BackupError, match=cause):
            check(location, content)


def test_spooling_failure_names_temp_directory(
    archive: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path / "nowhere"))
    with pytest.raises(BackupError, match=r"nowhere: No such file.*; set TMPDIR"):
        check("-", archive.read_bytes())
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1_000, limits[1]))
    try:
        with pytest.raises(BackupError, match=f"{tmp_path}: File too large; set TMPDIR"):
            check("-", archive.read_bytes())
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


def test_backup_in_newer_format_is_rejected_with_its_version(folder: Path) -> None:
    manifest = folder / "backup.json"
    manifest.write_text(json.dumps({**json.loads(manifest.read_text()), "format": 3, "release": "9.0"}))
    with pytest.raises(BackupError, match=r"created by pycluster 9\.0 in format 3"):
        check(str(folder))


def manifest_with(**part_fields: object) -> bytes:
    fields = json.loads(MANIFEST.to_bytes())
    fields["data"][0]["parts"][0].update(part_fields)
    return json.dumps(fields).encode()


INVALID_MANIFESTS = {
    "nested": (lambda: b"[" * 200_000, "nested too deeply"),
    "large": (lambda: b" " * (MANIFEST_BYTES_MAX + 1), "larger than 32 MiB"),
    "list": (lambda: b"[]", "the top level is missing or has the wrong type"),
    "binary": (lambda: b"\xff\xfe\xfd", "is invalid"),
    "huge range": (lambda: manifest_with(slots="0-99999999999"), "not an ascending range within 0-16383"),
    "last slot": (lambda: manifest_with(open_slots="16384"), "not an ascending range"),
    "reversed": (lambda: manifest_with(slots="9-1"), "not an ascending range"),
    "repeated": (lambda: manifest_with(slots="0-16383 " * 100_000), "not an ascending range"),
    "type": (lambda: manifest_with(keys="many"), "keys is missing or has the wrong type"),
    "number": (lambda: manifest_with(size_bytes=10**400), "size_bytes is out of range"),
    "path": (lambda: manifest_with(file="../other.rdb"), "not a plain file name"),
}


@pytest.mark.parametrize("case", INVALID_MANIFESTS)
def test_invalid_manifest_is_refused_in_a_folder_and_in_a_stream(case: str, tmp_path: Path) -> None:
    make, reason = INVALID_MANIFESTS[case]
    (tmp_path / "backup.json").write_bytes(make())
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("monday/backup.json", make())
    for location in (str(tmp_path), "-"):
        with pytest.raises(BackupError, match=reason):
            check(location, stream.getvalue())


def test_fifo_and_unsupported_zip_compression_are_rejected(folder: Path) -> None:
    (folder / "slots-0-16383.rdb").unlink()
    os.mkfifo(folder / "slots-0-16383.rdb")
    with pytest.raises(BackupError, match="not a regular file"):
        check(str(folder))
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", zipfile.ZIP_BZIP2) as archive:
        archive.writestr("backup.json", MANIFEST.to_bytes())
    with pytest.raises(BackupError, match="other than deflate"):
        check("-", stream.getvalue())


def write_then_fail(writer: DirectoryWriter | StreamWriter) -> None:
    with writer, writer.create_file("slots-0-16383.rdb") as file:
        file.write(CONTENT)
        raise ZeroDivisionError


def test_failed_backup_leaves_no_files(tmp_path: Path) -> None:
    with pytest.raises(ZeroDivisionError):
        write_then_fail(DirectoryWriter(tmp_path / "new" / "backup"))
    assert list((tmp_path / "new").iterdir()) == []


def test_failed_stream_backup_is_not_a_valid_archive(tmp_path: Path) -> None:
    path = tmp_path / "backup.zip"
    with path.open("wb") as output, pytest.raises(ZeroDivisionError):
        write_then_fail(StreamWriter(output.fileno()))
    with pytest.raises(BackupError, match="archive is truncated"):
        check(str(path))


def test_non_empty_folder_is_not_overwritten(folder: Path) -> None:
    with pytest.raises(BackupError, match="already exists"):
        DirectoryWriter(folder)
    check(str(folder))


def test_concurrent_backups_to_one_folder_are_refused(tmp_path: Path) -> None:
    location = tmp_path / "backup"
    # The leftover of a killed backup.
    location.with_name("backup.partial").mkdir()
    location.with_name("backup.partial").joinpath("old.rdb").touch()
    with DirectoryWriter(location) as writer:
        with pytest.raises(BackupError, match="another backup is being written"):
            DirectoryWriter(location)
        writer.finish(MANIFEST)
    assert {path.name for path in location.iterdir()} == {"backup.json", "SHA256SUMS"}


@pytest.mark.parametrize("case", ["another user", "symlink", "not part of a backup"])
def test_foreign_partial_folder_is_neither_reused_nor_emptied(case: str, tmp_path: Path) -> None:
    partial = tmp_path / "backup.partial"
    foreign = tmp_path / "elsewhere" if case == "symlink" else partial
    foreign.mkdir()
    file = foreign / ("notes.txt" if case == "not part of a backup" else "dump.rdb")
    file.touch()
    if case == "symlink":
        partial.symlink_to(foreign)
    elif case == "another user":
        if os.geteuid():
            pytest.skip("only root can chown a folder to another user")
        os.chown(foreign, 12345, 12345)
    with pytest.raises(BackupError, match=f"backup.partial .*{case}"):
        DirectoryWriter(tmp_path / "backup")
    assert list(foreign.iterdir()) == [file]


def test_backup_does_not_inherit_the_permissions_of_a_leftover_folder(tmp_path: Path) -> None:
    (tmp_path / "backup.partial").mkdir()
    (tmp_path / "backup.partial").chmod(0o777)
    with DirectoryWriter(tmp_path / "backup") as writer:
        writer.finish(MANIFEST)
    assert (tmp_path / "backup").stat().st_mode & 0o777 == 0o700


def test_backup_files_are_private(folder: Path, archive: Path) -> None:
    assert {path.stat().st_mode & 0o777 for path in (*folder.iterdir(), archive)} == {0o600}


def test_archive_is_written_where_modes_cannot_change(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    def refuse(*_args: object) -> None:
        raise PermissionError(errno.EPERM, "the file system has no modes")

    monkeypatch.setattr(os, "fchmod", refuse)
    assert check(str(request.getfixturevalue("archive"))) == MANIFEST


def test_replacing_the_partial_folder_does_not_redirect_the_backup(tmp_path: Path) -> None:
    (tmp_path / "theirs").mkdir()
    with DirectoryWriter(tmp_path / "backup") as writer:
        (tmp_path / "backup.partial").rename(tmp_path / "moved")
        (tmp_path / "backup.partial").symlink_to("theirs")
        with pytest.raises(BackupError, match="was moved or replaced"):
            writer.finish(MANIFEST)
    assert not any((tmp_path / "theirs").iterdir())
    assert not (tmp_path / "backup").exists()


def test_synced_data_is_dropped_from_page_cache(tmp_path):
    skip_unless_pages_are_evictable(tmp_path)
    with DirectoryWriter(tmp_path / "backup") as writer, writer.create_file("large") as file:
        path = tmp_path / "backup.partial" / "files" / "large"
        file.write(bytes(PAGE_CACHE_DROP_BYTES))
        with path.open("rb") as written:
            os.fsync(written.fileno())
        file.write(bytes(PAGE_CACHE_DROP_BYTES))
        assert not is_first_page_cached(path)


def write_backup(location: Path) -> None:
    with DirectoryWriter(location) as writer:
        with writer.create_file("slots-0-16383.rdb") as file:
            file.write(CONTENT)
        writer.finish(MANIFEST)


@pytest.mark.parametrize("name", ["volume", "link"])
def test_existing_empty_folder_is_filled_in_place(name: str, tmp_path: Path) -> None:
    """A mount point cannot be replaced, and its parent is on another file system."""
    volume = tmp_path / "volume"
    (volume / "lost+found").mkdir(parents=True)
    (tmp_path / "link").symlink_to("volume")
    before = volume.stat()
    with pytest.raises(ZeroDivisionError):
        write_then_fail(DirectoryWriter(tmp_path / name))
    assert [path.name for path in volume.iterdir()] == ["lost+found"]
    # The leftover of a killed backup.
    (volume / "backup.partial").mkdir()
    with DirectoryWriter(tmp_path / name):
        assert {path.name for path in tmp_path.iterdir()} == {"volume", "link"}
        with pytest.raises(BackupError, match="another backup is being written"):
            DirectoryWriter(volume)
    write_backup(tmp_path / name)
    assert check(str(tmp_path / name)) == MANIFEST
    assert os.path.samestat(before, volume.stat())
    assert {path.stat().st_mode & 0o777 for path in volume.iterdir() if path.name != "lost+found"} == {0o600}


@pytest.mark.parametrize("share", SHARES)
@pytest.mark.parametrize("exists", [False, True])
def test_backup_to_a_share_is_exclusive_complete_and_readable(
    share: type[Share], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, exists: bool
) -> None:
    share(monkeypatch)
    location = tmp_path / "monday"
    if exists:
        location.mkdir()
    with pytest.raises(ZeroDivisionError):
        write_then_fail(DirectoryWriter(location))
    with DirectoryWriter(location), pytest.raises(BackupError, match="another backup is being written"):
        DirectoryWriter(location)
    write_backup(location)
    assert check(str(location)) == MANIFEST
    names = {path.name for path in tmp_path.rglob("*")}
    assert names == {"monday", "backup.json", "SHA256SUMS", "slots-0-16383.rdb"}


def test_partial_folder_stays_locked_until_the_backup_has_its_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another backup deletes a partial folder as soon as it can lock this file."""
    rename, states = os.rename, []

    def observe(*args: Any, **options: Any) -> None:
        states.append(is_locked(tmp_path / "monday.partial" / "backup.lock"))
        rename(*args, **options)

    monkeypatch.setattr(os, "rename", observe)
    write_backup(tmp_path / "monday")
    assert states == [True]


def test_staged_files_of_a_killed_backup_are_replaced_but_other_files_are_not(tmp_path: Path) -> None:
    (staging := tmp_path / "monday.partial" / "files").mkdir(parents=True)
    for name in ("old.rdb", ".fuse_hidden0001", "notes.txt"):
        (staging / name).touch()
    with pytest.raises(BackupError, match=r"notes\.txt is not part of a backup"):
        DirectoryWriter(tmp_path / "monday")
    (staging / "notes.txt").unlink()
    write_backup(tmp_path / "monday")
    assert [path.name for path in tmp_path.iterdir()] == ["monday"]


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.EOPNOTSUPP, errno.EMFILE])
def test_object_store_without_renames_is_named_with_the_alternative(
    code: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "rename", refusing(code))
    with pytest.raises(OSError, match=r"refuses a rename .* `backup - > FILE`"):
        write_backup(tmp_path / "monday")
    assert not any(tmp_path.iterdir())


def test_partial_folder_that_cannot_be_removed_does_not_fail_the_backup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with DirectoryWriter(tmp_path / "monday") as writer:
        writer.finish(MANIFEST)
        monkeypatch.setattr(os, "rmdir", refusing(errno.EPERM))
    assert (tmp_path / "monday" / "backup.json").exists()
    assert f"cannot remove {tmp_path}/monday.partial" in caplog.text


def test_target_of_dangling_symlink_is_created(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("new")
    write_backup(tmp_path / "link")
    assert check(str(tmp_path / "new")) == MANIFEST


def test_partial_symlink_in_an_existing_folder_is_not_followed(tmp_path: Path) -> None:
    (tmp_path / "volume").mkdir()
    (tmp_path / "volume" / "backup.partial").symlink_to(tmp_path)
    with pytest.raises(BackupError, match=r"backup\.partial is a symlink"):
        DirectoryWriter(tmp_path / "volume")


def test_symlink_owned_by_another_user_is_not_followed(tmp_path: Path) -> None:
    if os.geteuid():
        pytest.skip("only root can chown a symlink to another user")
    (tmp_path / "link").symlink_to("theirs")
    os.lchown(tmp_path / "link", 12345, 12345)
    with pytest.raises(BackupError, match="symlink owned by another user"):
        DirectoryWriter(tmp_path / "link")


def zipped(folder: Path, *prefixes: str) -> bytes:
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("__MACOSX/monday/._backup.json", b"")
        for prefix in prefixes:
            for path in folder.iterdir():
                archive.writestr(prefix + path.name, path.read_bytes())
    return stream.getvalue()


@pytest.mark.parametrize("prefix", ["monday/", "var/backups/monday/", "../monday/"])
def test_zipped_folder_is_read_without_extraction(prefix: str, folder: Path, tmp_path: Path) -> None:
    path = tmp_path / "monday.zip"
    path.write_bytes(zipped(folder, prefix))
    assert check(str(path)) == check("-", path.read_bytes()) == MANIFEST
    assert set(tmp_path.iterdir()) == {folder, path}


def test_archive_must_contain_exactly_one_backup(folder: Path) -> None:
    with pytest.raises(BackupError, match="contains 2 backups"):
        check("-", zipped(folder, "monday/", "tuesday/"))
    with pytest.raises(BackupError, match=r"contains no backup\.json"):
        check("-", zipped(folder))


def test_archive_with_a_huge_index_is_refused() -> None:
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w") as archive:
        for number in range(ZIP_DIRECTORY_BYTES_MAX // 60_000 + 1):
            archive.writestr(f"{number:060000}", b"")
    with pytest.raises(BackupError, match="too many files"):
        check("-", stream.getvalue())


DUMP = b"REDIS0011\xfe\x03\x00\x03key\x05value\xff" + bytes(8)
"""One key in database 3, with the checksum disabled."""


@pytest.mark.parametrize("eof_mark", [b"", b"a" * 40])
def test_bare_dump_can_be_read_repeatedly_from_a_stream(eof_mark: bytes) -> None:
    with open_backup("-", io.BytesIO(DUMP + eof_mark)) as backup:
        backup.check()
        [part] = backup.manifest.data[0].parts
        assert (part.keys, part.databases) == (1, (3,))
        assert b"".join(backup.chunks(part.file)) == DUMP + eof_mark


@pytest.mark.parametrize(
    ("content", "cause"),
    [(DUMP[:-1] + b"x", "cannot be read"), (DUMP + b"*1\r\n$5\r\nMULTI\r\n", "append-only file")],
    ids=["checksum", "commands"],
)
def test_damaged_bare_dump_is_refused_when_it_is_opened(content: bytes, cause: str) -> None:
    with pytest.raises(BackupError, match=cause), open_backup("-", io.BytesIO(content)):
        pass
