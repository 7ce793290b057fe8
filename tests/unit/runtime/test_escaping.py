"""Control characters in output are escaped, and everything else is unchanged."""

import io
import json
import sys
import unicodedata

import click
import pytest
from rich.table import Table
from rich.text import Text

from pycluster.runtime.reporting.escaping import escape_line, escape_standard_streams, escape_text
from pycluster.supervisor.terminal import Terminal

EVERY_CHARACTER = " ".join(map(chr, range(0x1_0000)))
BIDI_CONTROLS = {"LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI"}


def test_no_control_character_remains():
    remaining = set(escape_line(EVERY_CHARACTER))
    assert {each for each in remaining if unicodedata.category(each) in ("Cc", "Cs", "Zl", "Zp")} == {"\t"}
    assert not BIDI_CONTROLS.intersection(map(unicodedata.bidirectional, remaining))


def test_ordinary_text_is_unchanged():
    text = "gr\u00fc\u00df \u65e5\u672c \u05d0 \U0001f469\u200d\U0001f4bb a\\b\tc\nd"
    assert escape_text(text) == text


def test_escaped_json_decodes_to_same_value():
    assert json.loads(escape_line(json.dumps(EVERY_CHARACTER, ensure_ascii=False))) == EVERY_CHARACTER


@pytest.mark.parametrize("encoding", ["utf-8", "ascii"])
@pytest.mark.parametrize("name", ["stdout", "stderr"])
def test_standard_streams_escape_text_but_not_bytes(monkeypatch, name, encoding):
    for each in ("stdout", "stderr"):
        monkeypatch.setattr(sys, each, io.TextIOWrapper(io.BytesIO(), encoding))
    escape_standard_streams()
    stream = getattr(sys, name)
    print("\x1b]0;a\x07", file=stream)
    click.echo("\x9b\u202e", err=name == "stderr")
    stream.buffer.write(b"\x1b")
    assert stream.buffer.getvalue() == b"\\x1b]0;a\\x07\n\\u009b\\u202e\n\x1b"


def test_terminal_output_keeps_styles_but_escapes_cell_contents(monkeypatch):
    output = io.StringIO()
    monkeypatch.setattr(sys, "stdout", output)
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    monkeypatch.delenv("TTY_COMPATIBLE", raising=False)
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "xterm")
    escape_standard_streams()
    table = Table(box=None, show_header=False)
    table.add_row(Text("own", style="bold"), "[/x][link=y]:smile:\x1b[2J\x9b")
    Terminal(width=80).print(table)
    assert "\x1b[1mown" in output.getvalue()
    assert r"[/x][link=y]:smile:\x1b[2J\u009b" in output.getvalue()
