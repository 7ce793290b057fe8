"""A thread that waits for a file server counts as waiting for its disk, whatever its sleep state."""

import pytest

from pycluster.runtime.lifecycle import processes


@pytest.mark.parametrize(
    ("state", "wchan", "is_waiting"),
    [
        (b"D", b"0", True),
        (b"S", b"request_wait_answer", True),
        (b"S", b"rpc_wait_bit_killable", True),
        (b"S", b"futex_do_wait", False),
        (b"T", b"request_wait_answer", False),
    ],
)
def test_disk_wait_is_detected_by_state_or_kernel_function(
    monkeypatch: pytest.MonkeyPatch, state: bytes, wchan: bytes, is_waiting: bool
) -> None:
    process = processes.ProcessIdentity.current()
    files = {"stat": b"1 (node) %b 1" % state, "wchan": wchan}
    monkeypatch.setattr(processes, "_read_proc_file", lambda name: files[name.rpartition("/")[2]])
    assert (process.is_in_disk_wait(), process.has_thread_in_disk_wait()) == (is_waiting, is_waiting)
