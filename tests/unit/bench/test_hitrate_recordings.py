from pathlib import Path

import pytest
from click.testing import CliRunner

from pycluster.bench.errors import BenchError
from pycluster.bench.hitrate.command import main
from pycluster.bench.hitrate.recorded import read_recording
from pycluster.bench.hitrate.traces import fixed_traces

MONITOR_OUTPUT = rb"""OK
1766570400.100000 [0 127.0.0.1:50000] "GET" "a"
1766570400.200000 [0 127.0.0.1:50000] "SET" "a" "value \"quoted\""
1766570400.300000 [0 [::1]:50000] "mget" "b" "a b"
1766570400.400000 [0 lua] "HGET" "c" "field"
1766570400.500000 [0 unix:/run/s] "PING"
broken
1766570400.600000 [0 127.0.0.1:50000] "GET" "a"
"""


def _write(folder: Path, content: bytes) -> Path:
    path = folder / "requests"
    path.write_bytes(content)
    return path


def test_plain_recording_has_one_key_per_line(tmp_path: Path) -> None:
    recording = read_recording(_write(tmp_path, b"one\ntwo words\n\none\n\xff\n"))
    assert list(recording.trace.keys) == [0, 1, 0, 2]
    assert recording.malformed_lines == 0


def test_monitor_recording_includes_only_read_keys(tmp_path: Path) -> None:
    recording = read_recording(_write(tmp_path, MONITOR_OUTPUT))
    assert list(recording.trace.keys) == [0, 1, 2, 3, 0]
    assert (recording.malformed_lines, recording.first_malformed_line) == (1, 7)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "no key"),
        (b"\n\n", "no key"),
        (
            MONITOR_OUTPUT.splitlines()[1] + b"\nx\ny\nz\n",
            "3 of 4 lines are not MONITOR output, starting at line 2",
        ),
        (MONITOR_OUTPUT.splitlines()[5], "no key"),
    ],
)
def test_file_without_requests_is_rejected(tmp_path: Path, content: bytes, reason: str) -> None:
    with pytest.raises(BenchError, match=reason):
        read_recording(_write(tmp_path, content))


def test_missing_file_and_unknown_cache_give_short_errors(tmp_path: Path) -> None:
    missing = CliRunner().invoke(main, [str(tmp_path / "none"), "--only", "pycluster"])
    assert missing.exit_code == 1
    assert missing.output.endswith("none: No such file or directory\n")
    unknown = CliRunner().invoke(main, ["--only", "no such"])
    assert unknown.exit_code == 2
    assert "pycluster allkeys-s3fifo" in unknown.output


def test_fixed_traces_are_deterministic() -> None:
    one, other = ([trace.keys for trace in fixed_traces(0.001)] for _ in range(2))
    assert one == other
    assert {len(keys) for keys in one} == {1_000}
