"""Sizes and durations in options, settings and configuration files."""

from pathlib import Path

import click
import pytest

from pycluster.cli.options.quantities import Bytes, Seconds, WholeSeconds
from pycluster.cli.redis_server.configuration import Configuration
from pycluster.node._engine import read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.supervisor.configuration.memory import parse_cache_size
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.settings import normalize_units
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.errors import InputError


@pytest.mark.parametrize(
    ("name", "typed", "converted"),
    [
        ("maxmemory", "2GiB", "2gb"),
        ("maxmemory", "1.5gib", "1536mb"),
        ("maxmemory", "512Mi", "512mb"),
        ("maxmemory", "1TB", "1024gb"),
        ("maxmemory", "1.5k", "1500"),
        ("maxmemory", "2G", "2G"),
        ("maxmemory-clients", "10%", "10%"),
        ("set-max-listpack-value", "1KiB", "1024"),
        ("client-output-buffer-limit", "replica 1GiB 64MiB 2m", "replica 1gb 64mb 120"),
        ("cluster-node-timeout", "1.5S", "1500"),
        ("timeout", "6H", "21600"),
        ("lfu-decay-time", "1h", "60"),
        ("slowlog-log-slower-than", "10MS", "10000"),
        ("save", "1H 1 5m 100", "3600 1 300 100"),
        ("requirepass", "2GiB", "2GiB"),
    ],
)
def test_values_are_converted_to_a_form_that_the_engine_parses(name: str, typed: str, converted: str) -> None:
    assert normalize_units({name: typed}) == {name: converted}
    server = Configuration(Path())
    server.read(f"{name} {typed}")
    assert [*server.settings.values()] == [read_setting(name, converted)]


def test_every_size_setting_accepts_iec_units() -> None:
    for name, facts in facts_by_name().items():
        if facts["unit"] == "bytes":
            assert read_setting(name, normalize_units({name: "2MiB"})[name]) == str(2 << 20), name


@pytest.mark.parametrize(
    ("typed", "cause"), [("5M", "minutes or months: write 5m"), ("1500ms", "must be a multiple of 1s")]
)
def test_ambiguous_or_inexact_duration_is_refused(typed: str, cause: str) -> None:
    with pytest.raises(InputError, match=f"--timeout: .*{cause}"):
        normalize_units({"timeout": typed})


def test_stored_sizes_use_units_that_earlier_releases_parse() -> None:
    assert parse_cache_size("2GiB") == "2gb"
    assert parse_ports({"plain": ["6379,maxmemory=64MiB"]})[1] == {6379: {"maxmemory": "64mb"}}


def test_backup_interval_units_are_case_insensitive_except_ambiguous_m() -> None:
    assert Schedule().with_options(folder="/backups", every="6H", keep=None).every_s == 21_600
    with pytest.raises(InputError, match="minutes or months"):
        Schedule().with_options(folder="/backups", every="1M", keep=None)


def test_numeric_options_accept_units_and_keep_their_range() -> None:
    assert [Seconds(0.1, 600)(text) for text in ("2", "500ms", "1.5m")] == [2, 0.5, 90]
    assert (WholeSeconds(1)("1H"), Bytes(1)("4KiB"), Bytes(1)("16")) == (3_600, 4_096, 16)
    for kind, text in ((Seconds(0.1, 600), "1h"), (Seconds(0), "1M"), (WholeSeconds(1), "1500ms")):
        with pytest.raises(click.BadParameter):
            kind(text)
