"""Redis settings given as command-line options."""

import pytest

from pycluster.cli.options.parser import parse_options
from pycluster.supervisor.configuration.settings import (
    describe_changes,
    merge_partial_settings,
    normalize_units,
)
from pycluster.supervisor.errors import InputError


@pytest.mark.parametrize(
    ("args", "options"),
    [
        ([], {}),
        (["--maxmemory", "100mb"], {"maxmemory": "100mb"}),
        (["--MaxMemory", "100mb"], {"maxmemory": "100mb"}),
        (["--maxmemory=100mb"], {"maxmemory": "100mb"}),
        (["--save", ""], {"save": ""}),
        (["--save", "900", "1", "--appendonly", "no"], {"save": "900 1", "appendonly": "no"}),
        (["--save", "900", "1", "--save", "60", "100"], {"save": "900 1 60 100"}),
        (["--hz", "10", "--hz", "20"], {"hz": "20"}),
        (["--list-max-listpack-size", "-2"], {"list-max-listpack-size": "-2"}),
        (["--requirepass", "--hz", "--hz", "10"], {"requirepass": "--hz", "hz": "10"}),
        (["--save", "--hz", "10"], {"save": "", "hz": "10"}),
        (["--save", "60", "1", "--save"], {"save": ""}),
        (["--save 60 1", "--requirepass 'a b'"], {"save": "60 1", "requirepass": "a b"}),
        (
            ["--client-output-buffer-limit", "normal 1 2 3", "--client-output-buffer-limit", "pubsub 4 5 6"],
            {"client-output-buffer-limit": "normal 1 2 3 pubsub 4 5 6"},
        ),
    ],
)
def test_options_are_parsed_like_redis_server(args: list[str], options: dict[str, str]) -> None:
    assert parse_options(args) == options


@pytest.mark.parametrize(
    ("name", "typed", "normalized"),
    [
        ("maxmemory", "1.5gb", "1536mb"),
        ("maxmemory", "0.5GB", "512mb"),
        ("maxmemory", "0.0001mb", "105"),
        ("maxmemory", "100mb", "100mb"),
        ("requirepass", "1.5gb", "1.5gb"),
        ("nosuch", "1.5gb", "1.5gb"),
    ],
)
def test_sizes_may_have_fractions(name: str, typed: str, normalized: str) -> None:
    assert normalize_units({name: typed}) == {name: normalized}


@pytest.mark.parametrize("args", [["stray"], ["--maxmemory"], ["-x", "1"], ["--requirepass 'a"]])
def test_malformed_options_are_rejected(args: list[str]) -> None:
    with pytest.raises(InputError):
        parse_options(args)


def test_changes_are_described_without_secrets() -> None:
    before = {"hz": "10", "save": "", "requirepass": "old"}
    after = {"hz": "10", "save": "60 1", "requirepass": "new", "maxmemory": "1mb"}
    assert describe_changes(before, after) == [
        "save is now 60 1 (was none)",
        "requirepass has changed",
        "maxmemory is now 1mb",
    ]


def test_partial_update_of_multi_part_setting_keeps_other_parts() -> None:
    name = "client-output-buffer-limit"
    first, second = {name: "normal 100mb 50mb 60"}, {name: "pubsub 64mb 16mb 60"}
    both = merge_partial_settings(first, second)[name]
    assert both == "normal 104857600 52428800 60 slave 268435456 67108864 60 pubsub 67108864 16777216 60"
    assert merge_partial_settings({name: both}, first) == {name: both}
    assert merge_partial_settings(first, {name: "nonsense", "hz": "20"}) == {name: "nonsense", "hz": "20"}
    assert merge_partial_settings({"save": "900 1"}, {"save": "60 1"}) == {"save": "60 1"}
