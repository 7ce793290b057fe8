"""Log formats: one entry per event, as text or JSON."""

import io
import json
import logging
import os
import re
from collections.abc import Iterator

import pytest

from pycluster.runtime.reporting import logs


@pytest.fixture(autouse=True)
def _root_logger_as_before() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    root.handlers[:], root.level = handlers, level
    logging.captureWarnings(False)


def test_redis_format_shows_process_role(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(logs._RedisFormatter, "role", "C")
    stream = io.StringIO()
    logs.setup("redis", log_format="redis", stream=stream)
    logging.info("one")
    logs.set_role(is_replica=False)
    logging.info("two")
    logs.set_role(is_replica=True)
    logging.warning("three")
    lines = [re.sub(r"\d\d \w+ \d{4} [\d:.]+", "WHEN", line) for line in stream.getvalue().splitlines()]
    pid = os.getpid()
    assert lines == [f"{pid}:C WHEN * one", f"{pid}:M WHEN * two", f"{pid}:S WHEN # three"]


def test_text_format_includes_level_process_port_and_extra_fields() -> None:
    stream = io.StringIO()
    logs.setup("node", port=7001, stream=stream)
    logging.getLogger("x").warning("slow %s", "disk", extra={"took_ms": 12})
    line = stream.getvalue()
    assert line.endswith(" WARNING node:7001 slow disk took_ms=12\n")
    assert line.count("\n") == 1


def test_json_format_is_one_object_with_message_and_extra_fields() -> None:
    stream = io.StringIO()
    logs.setup("node", port=7001, log_format="json", stream=stream)
    try:
        raise ValueError("two\nlines")
    except ValueError:
        logging.getLogger("x").exception("failed", extra={"slot": 5})
    (line,) = stream.getvalue().splitlines()
    fields = json.loads(line)
    assert (fields["process"], fields["port"], fields["level"]) == ("node", 7001, "error")
    assert (fields["message"], fields["slot"]) == ("failed", 5)
    assert "ValueError: two" in fields["exception"]


@pytest.mark.parametrize(("level", "is_shown"), [("debug", True), ("notice", True), ("warning", False)])
def test_redis_log_levels_filter_info_messages(level: str, is_shown: bool) -> None:
    stream = io.StringIO()
    logs.setup("bus", level=level, stream=stream)
    logging.getLogger("x").info("hello")
    assert bool(stream.getvalue()) is is_shown


FORGED = "x\n2026-01-01T00:00:00.000Z ERROR bus forged\r\x1b[2J\x85\u2028\u202e\udc9b"


@pytest.mark.parametrize("log_format", ["text", "json", "redis"])
def test_text_cannot_forge_a_log_entry(log_format: logs.LogFormat) -> None:
    stream = io.StringIO()
    logs.setup("node", log_format=log_format, stream=stream)
    logging.getLogger("x").error("key %s", FORGED, extra={"key": FORGED}, exc_info=ValueError(FORGED))
    entry, *traceback = stream.getvalue().removesuffix("\n").split("\n")
    assert all(line.isprintable() for line in (entry, *traceback))
    assert all(line.startswith("  ") for line in traceback)
    if log_format == "json":
        assert json.loads(entry)["key"] == FORGED
