"""Existing Redis 8.8 configurations are accepted: pycluster recognizes all of their settings and ACL
rules.
"""

import re
from pathlib import Path

from differential.server import Server

from pycluster.cli.redis_server.configuration import Configuration
from pycluster.node._engine import Engine
from pycluster.runtime.redis_conf import ConfigFileError, format_line

OMITTED_WHEN_EMPTY = {"replicaof", "slaveof"}
"""Settings that must be omitted from the file when they are empty, in Redis too."""


def test_every_redis_8_setting_is_accepted_with_its_value(redis_88: Server, tmp_path: Path) -> None:
    with redis_88.connect() as wire:
        items = [item.text.decode() for item in wire.call(b"CONFIG", b"GET", b"*")]
    assert len(items) > 400
    refused = {}
    for name, value in zip(items[::2], items[1::2], strict=True):
        try:
            if name not in OMITTED_WHEN_EMPTY:
                Configuration(tmp_path).read(format_line(name, value))
        except ConfigFileError as exc:
            refused[name] = str(exc)
    assert refused == {}


def test_every_redis_8_enum_setting_value_is_accepted(redis_88: Server, tmp_path: Path) -> None:
    listed = {}
    with redis_88.connect() as wire:
        for name in [item.text for item in wire.call(b"CONFIG", b"GET", b"*")][::2]:
            # The second setting is always invalid, so nothing changes.
            error = wire.call(b"CONFIG", b"SET", name, b"no-such-word", b"hz", b"x").text.decode()
            if found := re.search("must be one of the following: (.+)", error):
                listed[name.decode()] = found[1].split(", ")
    assert "allkeys-lrm" in listed["maxmemory-policy"]
    for setting, choices in listed.items():
        for choice in choices:
            Configuration(tmp_path).read(f"{setting} {choice}\n")


def test_acl_rules_may_name_any_redis_8_command_or_category(redis_88: Server) -> None:
    with redis_88.connect() as wire:
        names = [item.text.decode() for item in wire.call(b"COMMAND", b"LIST")]
        names += [f"@{item.text.decode()}" for item in wire.call(b"ACL", b"CAT")]
    assert {"arget", "VADD", "cluster|migration", "@array"} <= set(names)
    rules = " ".join(f"{sign}{name}" for name in names for sign in "+-")
    engine = Engine()
    engine.load_users(f"user ada on {rules}".encode(), "users.acl")
    assert "-cluster|migration" in engine.passed_over_rules
    assert "-get" not in engine.passed_over_rules
    engine.close()
