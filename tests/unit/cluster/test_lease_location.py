"""The lease page lives in shared memory, and no node ever gets a lease that the bus cannot revoke."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

from pycluster.runtime import clock
from pycluster.shared_state import lease_location
from pycluster.shared_state.lease_location import expire_page, open_page, remove_page, restore_page
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage, read_page


@pytest.fixture
def memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (path := tmp_path / "shm").mkdir()
    monkeypatch.setattr(lease_location, "SHARED_MEMORY_DIRECTORY", path)
    return path


@pytest.fixture
def directory(tmp_path: Path, memory: Path) -> Path:
    (path := tmp_path / "data").mkdir()
    return path


def test_next_bus_maps_the_same_page_even_after_a_rename(directory, memory):
    with closing(open_page(directory)) as first:
        assert first.path.parent == memory
        first.write(1)
        moved = directory.rename(directory.with_name("moved"))
        with closing(open_page(moved)) as second:
            assert second.expires_at_ms == 1
            second.write(2)
        assert first.expires_at_ms == read_page(moved)[0] == 2


@pytest.mark.parametrize("until_ms", [None, 2**50])
def test_page_in_the_directory_passes_its_lease_on_to_shared_memory(directory, until_ms):
    with closing(LeasePage(directory / PAGE_FILE_NAME)) as old:
        old.write(until_ms)
        old.set_error_message("text")
        open_page(directory).close()
        assert read_page(directory) == (until_ms, "text")
        assert 0 < old.expires_at_ms <= (until_ms or clock.boottime_ms())


@pytest.mark.parametrize("start", [expire_page, lambda path: open_page(path).close()])
def test_copy_of_the_directory_does_not_share_the_lease(directory, start):
    with closing(open_page(directory)) as page:
        page.write(None)
        copy = shutil.copytree(directory, directory.with_name("copy"), symlinks=True)
        start(copy)
        assert (read_page(directory)[0], read_page(copy)[0]) == (None, 0)
        assert page.is_at(directory / PAGE_FILE_NAME)


def test_deleted_page_counts_as_expired_until_it_is_restored(directory):
    page = open_page(directory)
    page.write(None)
    assert restore_page(page) is None
    with closing(LeasePage(directory / PAGE_FILE_NAME)) as node_mapping:
        page.path.unlink()
        assert read_page(directory)[0] == 0
        restored = restore_page(page)
        assert restored is not None
        restored.close()
        assert read_page(directory)[0] is None
        assert node_mapping.expires_at_ms <= clock.boottime_ms()


@pytest.mark.parametrize("is_taken", [False, True])
def test_file_is_the_page_if_shared_memory_is_unusable(directory, memory, caplog, is_taken):
    with closing(open_page(directory)) as page:
        page.path.unlink()
        page.path.symlink_to(directory / "other") if is_taken else memory.rmdir()
    with closing(open_page(directory)) as page:
        page.write(7)
    assert [each.name for each in directory.iterdir() if not each.is_symlink()] == [PAGE_FILE_NAME]
    assert read_page(directory)[0] == 7
    assert "a stalled disk stops writes" in caplog.text


@pytest.mark.parametrize(("release", "until_ms"), [(expire_page, 0), (remove_page, None)])
def test_released_page_leaves_nothing_in_memory(directory, memory, release, until_ms):
    with closing(open_page(directory)) as page:
        page.write(7)
    release(directory)
    assert (read_page(directory)[0], list(memory.iterdir())) == (until_ms, [])
