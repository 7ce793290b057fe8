"""The number of functions, scripts, users, databases and ports, and the size of the settings."""

import hashlib

from pycluster.bench.growth.cases import FREE_PORT, Args, Containing, Dimension, Operation, Scenario
from pycluster.bench.growth.dimensions.common import (
    BACKUP,
    IDLE,
    INFO,
    ORDINARY,
    PIPELINE_DEPTH,
    STATUS,
    administrative,
    at_ports,
    command_line,
    whole,
)

CONFIG_SET = command_line(
    "config set",
    ("config set maxmemory-samples 10", "maxmemory-samples"),
    ("config unset maxmemory-samples", "maxmemory-samples"),
)
USER_OPERATIONS = (
    *ORDINARY,
    at_ports("AUTH", ("AUTH u1 secret", "OK"), ("AUTH default any", "OK")),
    administrative(
        "add and delete a user", ("ACL SETUSER new on >secret ~* +@read", "OK"), ("ACL DELUSER new", 1)
    ),
    administrative(
        "CONFIG SET", ("CONFIG SET maxmemory-samples 11", "OK"), ("CONFIG SET maxmemory-samples 12", "OK")
    ),
    INFO,
    IDLE,
    STATUS,
    command_line("acl set and delete", ("acl set new on ~* +@read", "new"), ("acl delete new", "new")),
    CONFIG_SET,
    command_line("acl list", ("acl list", "u1"), touches_all=True),
    BACKUP,
)


def _load(name: str, padding_bytes: int = 0) -> Args:
    code = f"redis.register_function('{name}', function() return 7 end)"
    return ("FUNCTION", "LOAD", f"#!lua name={name}\n--{'x' * padding_bytes}\n{code}")


def _functions(count: int, padding_bytes: int) -> Scenario:
    return Scenario(
        data=lambda: (_load(f"f{index}", padding_bytes) for index in range(count)),
        operations=[
            *ORDINARY,
            Operation("FCALL", [("FCALL f9 1 {t}k", 7)], pipelined=PIPELINE_DEPTH),
            administrative("load and delete a library", (_load("new"), "new"), ("FUNCTION DELETE new", "OK")),
            INFO,
            IDLE,
            STATUS,
            whole("FUNCTION LIST", ("FUNCTION LIST", "f1")),
        ],
    )


def _scripts(size: int) -> Scenario:
    digest = hashlib.sha1(b"return 1", usedforsecurity=False).hexdigest()
    return Scenario(
        data=lambda: (("SCRIPT", "LOAD", f"return {index}") for index in range(size)),
        operations=[
            *ORDINARY,
            Operation("EVALSHA", [(f"EVALSHA {digest} 1 {{t}}k", 1)], pipelined=PIPELINE_DEPTH),
            Operation("EVAL", [(("EVAL", "return redis.call('SET', KEYS[1], 'v')", 1, "{t}k"), "OK")]),
            at_ports("SCRIPT LOAD", (("SCRIPT", "LOAD", "return 1"), digest)),
            INFO,
            IDLE,
        ],
    )


def _users(count: int, patterns: int) -> Scenario:
    rules = ("on", ">secret", "+@all", *(f"~tenant:{index}:*" for index in range(patterns)))
    return Scenario(
        up_options=tuple(arg for index in range(count) for arg in ("--user", f"u{index}", *rules)),
        operations=USER_OPERATIONS,
    )


def _databases(size: int) -> Scenario:
    return Scenario(
        up_options=("--databases", "10000", "--cluster-databases", "10000"),
        data=lambda: (
            command for index in range(size) for command in (f"SELECT {index}", "SET {t}k v EX 3600")
        ),
        operations=[
            *ORDINARY,
            at_ports("SELECT", (f"SELECT {size - 1}", "OK"), ("GET {t}k", "v"), ("SELECT 0", "OK")),
            at_ports(
                "fill and flush one",
                (f"SELECT {size}", "OK"),
                ("SET {t}k v", "OK"),
                ("FLUSHDB", "OK"),
                ("SELECT 0", "OK"),
            ),
            administrative("INFO stats", ("INFO stats", Containing("total_commands_processed"))),
            IDLE,
        ],
    )


def _host(size: int) -> Scenario:
    """Return a host with ``size`` further ports and addresses, and with names whose lengths grow with it."""
    return Scenario(
        up_options=(
            *("--proxy-port", FREE_PORT) * size,
            *("--bind", *(f"127.0.0.{index + 1}" for index in range(size))),
            *("--zone", "z" * 21 * size),
        ),
        directory_name="d" * 4 * size,
        operations=[*ORDINARY, INFO, IDLE, STATUS, CONFIG_SET],
    )


DIMENSIONS = (
    Dimension("functions", 10, 1_000, lambda size: _functions(size, 0)),
    Dimension(
        "function-bytes", 80_000, 8_000_000, lambda size: _functions(20, size // 20), ["Function libraries"]
    ),
    Dimension("scripts", 100, 10_000, _scripts),
    Dimension("users", 30, 3_000, lambda size: _users(size, 1), ["Users"]),
    Dimension("user-rules", 10, 1_000, lambda size: _users(20, size), ["Users and settings"]),
    Dimension("databases", 5, 500, _databases, ["Databases"]),
    Dimension("host-options", 1, 12, _host, ["Client ports", "Bind addresses", "Zone name", "Socket path"]),
)
