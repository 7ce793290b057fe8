"""Tailing log files and merging several by timestamp."""

from pathlib import Path

from pycluster.cli.commands.logs import merge_by_time
from pycluster.supervisor.diagnostics.tail import Tail
from pycluster.supervisor.processes.log_tail import last_log_message, log_size


def test_tail_returns_last_lines_then_only_complete_new_lines(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    file.write_text("one\ntwo\nthree\nhal")
    tail = Tail("7000", file)
    assert tail.last_lines(2) == ["two", "three"]
    assert tail.new_lines() == []
    with file.open("a") as more:
        more.write("f\nnext\n")
    assert tail.new_lines() == ["half", "next"]


def test_new_or_truncated_file_is_read_from_start(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    tail = Tail("7000", file)
    assert tail.last_lines(5) == []
    file.write_text("a longer first line\n")
    assert tail.new_lines() == ["a longer first line"]
    file.write_text("cut\n")
    assert tail.new_lines() == ["cut"]


def test_rotated_file_is_drained_before_new_file(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    file.write_text("one\n")
    tail = Tail("7000", file)
    assert tail.last_lines(5) == ["one"]
    old = file.rename(tmp_path / "node.log.1")
    with old.open("a") as more:
        more.write("two\n")
    file.write_text("a new and longer file\n")
    assert tail.new_lines() == ["two", "a new and longer file"]
    assert tail.new_lines() == []


def test_last_lines_of_long_file_are_found(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    lines = [f"{number} {'x' * (number % 200)}" for number in range(3_000)]
    file.write_text("\n".join(lines) + "\n")
    for count in (1, 700, 2_999, 3_000, 3_001):
        tail = Tail("7000", file)
        assert tail.last_lines(count) == lines[-count:]
        assert tail.new_lines() == []


def test_last_log_message_skips_decoration_lines(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    assert last_log_message(file) == ""
    file.write_text("INFO starting\n    | ValueError: no such port\n    +----------\n")
    assert last_log_message(file) == "ValueError: no such port"


def test_last_log_message_ignores_output_of_earlier_process(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    file.write_text("address in use\n")
    size = log_size(file)
    assert last_log_message(file, since_bytes=size) == ""
    with file.open("a") as more:
        more.write("no space left\n")
    assert last_log_message(file, since_bytes=size) == "no space left"
    file.write_text("anew\n")
    assert last_log_message(file, since_bytes=size) == "anew"


def test_tail_of_zero_lines_is_empty(tmp_path: Path) -> None:
    file = tmp_path / "node.log"
    file.write_text("one\n")
    assert Tail("7000", file).last_lines(0) == []


def test_logs_are_merged_in_timestamp_order() -> None:
    lines = {
        "bus": [
            "2026-01-01T10:00:00.001Z INFO one",
            "2026-01-01T10:00:00.004Z ERROR four",
            "Traceback",
            "  end",
        ],
        "7000": [
            '{"time": "2026-01-01T10:00:00.002Z", "level": "info"}',
            "2026-01-01T10:00:00.005Z INFO five",
        ],
        "7001": [],
    }
    assert [name for name, _line in merge_by_time(lines)] == ["bus", "7000", "bus", "bus", "bus", "7000"]
    assert [line for name, line in merge_by_time(lines) if name == "bus"] == lines["bus"]
