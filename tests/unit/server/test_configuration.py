"""The redis-server command line and configuration files. Error messages are compared with Valkey's."""

import codecs
import subprocess
from pathlib import Path

import pytest
from differential.server import oracle_binary

from pycluster.cli.redis_server.arguments import Arguments, parse_arguments
from pycluster.cli.redis_server.configuration import Configuration
from pycluster.cli.redis_server.start import read_configuration
from pycluster.runtime.redis_conf import ConfigFileError


def read(directory: Path, data: bytes, *args: str) -> Configuration:
    """Write `data` to a redis.conf in `directory` and parse it together with the command-line options."""
    file = directory / "redis.conf"
    file.write_bytes(data)
    return read_configuration(parse_arguments([str(file), *args]))


@pytest.mark.parametrize(
    ("args", "arguments"),
    [
        ([], Arguments(None, False, "")),
        (["-"], Arguments(None, True, "")),
        (["a.conf", "--hz", "5", "-"], Arguments("a.conf", True, 'hz "5" ')),
        (["--save 900 1", "--hz", "5"], Arguments(None, False, 'save 900 1 \nhz "5" ')),
        (["--save", "--hz", "5"], Arguments(None, False, 'save ""\nhz "5" ')),
        (["--hz", "5", "--save"], Arguments(None, False, 'hz "5" \nsave ""')),
        (["--save", "900", "1", "300", "5"], Arguments(None, False, 'save "900" "1" "300" "5" ')),
        (["", "--hz", "5"], Arguments(None, False, 'hz "5" ')),
        (["--requirepass", "--dash"], Arguments(None, False, 'requirepass "--dash" ')),
        (["--requirepass", 'a "b\\\n'], Arguments(None, False, 'requirepass "a \\"b\\\\\\n" ')),
    ],
)
def test_options_are_converted_to_config_lines(args: list[str], arguments: Arguments) -> None:
    assert parse_arguments(args) == arguments


def test_later_settings_override_earlier_ones_except_save_rules(tmp_path: Path) -> None:
    (tmp_path / "a.inc").write_text("hz 20\nmaxmemory 1gb\n")
    (tmp_path / "b.inc").write_text("hz 30\n")
    (tmp_path / "data").mkdir()
    lines = b'include "*.inc"\ninclude none*\nsave 900 1\nSAVE 300 5\nslave-read-only no\nreplicaof h 1\n'
    configuration = read(
        tmp_path, f"dir {tmp_path}\n".encode() + lines + b"dir data\n", "--maxmemory", "2mb", "--save 60 9"
    )
    assert configuration.as_config_get() == {
        "hz": "30",
        "maxmemory": str(2 << 20),
        "save": "900 1 300 5 60 9",
        "replica-read-only": "no",
        "replicaof": "h 1",
    }
    assert configuration.directory == tmp_path / "data"
    assert configuration.included == {"hz": "30", "maxmemory": str(1 << 30)}


@pytest.mark.parametrize(
    "data",
    [
        codecs.BOM_UTF8 + "hz 20\nrequirepass é\n".encode(),
        "hz 20\r\nrequirepass é\r\n".encode(),
        "\ufeffhz 20\r\nrequirepass é\r\n".encode("utf-16-le"),
        "\ufeffhz 20\nrequirepass é".encode("utf-16-be"),
        "# mine\rhz 20\rrequirepass é".encode(),
        "hz\u00a020\nrequirepass\t\u00a0é \n".encode(),
    ],
)
def test_config_is_independent_of_encoding_and_line_endings(tmp_path: Path, data: bytes) -> None:
    assert read(tmp_path, data).as_config_get() == {"hz": "20", "requirepass": "é"}


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (["--save", "60 1 "], {"save": "60 1"}),
        (["--save", "60\t1"], {"save": "60 1"}),
        (["--save", "60  1 300 10"], {"save": "60 1 300 10"}),
        (["--save", '""'], {"save": ""}),
        (["--save", "''"], {"save": ""}),
        (["--replicaof", "127.0.0.1  7000"], {"replicaof": "127.0.0.1 7000"}),
        (["--loglevel", "WARNING"], {"loglevel": "warning"}),
        (["--appendonly", "YES"], {"appendonly": "yes"}),
    ],
)
def test_values_are_normalized(args: list[str], expected: dict[str, str]) -> None:
    configuration = read_configuration(parse_arguments(args))
    assert configuration.as_config_get() == expected
    assert configuration.settings.items() <= expected.items()


def test_rename_command_lines_apply_in_order(tmp_path: Path) -> None:
    lines = ["GET got", "set get", "GOT set", 'FLUSHALL ""']
    configuration = read(tmp_path, "".join(f"rename-command {line}\n" for line in lines).encode())
    assert configuration.renamed == {"get": "set", "set": "get", "flushall": ""}


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("requirepass “secret”", "typographic quotes"),
        ("save „“", "typographic quotes"),
        ("rename-command FLUSHALL \u2018\u2019", "typographic quotes"),
    ],
)
def test_typographic_quotes_are_rejected(tmp_path: Path, line: str, reason: str) -> None:
    with pytest.raises(ConfigFileError, match=reason) as caught:
        read(tmp_path, f"hz 10\n{line}\n".encode())
    assert caught.value.number == 2


def test_invalid_utf8_is_kept_with_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert read(tmp_path, b"hz 10\nrequirepass \xe9\n").settings["requirepass"] == "\udce9"
    assert caplog.messages == ["configuration line 2 is not valid UTF-8: its bytes are used unchanged"]


def test_redis_8_only_settings_are_ignored_with_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert read(tmp_path, b"hz 20\narray-slice-size 4096\n").as_config_get() == {"hz": "20"}
    assert caplog.messages == [
        "configuration line 2: ignoring array-slice-size, which is specific to Redis 8"
    ]


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("repl-diskless-load flushdb", "flush-before-load"),
        ("notify-keyspace-events Eoc", "E"),
        ("notify-keyspace-events KASTIVa", "AK"),
        ("cluster-slot-stats-enabled cpu net", "yes"),
        ("cluster-slot-stats-enabled mem", "yes"),
    ],
)
def test_redis_8_only_value_is_replaced_by_closest_equivalent(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, line: str, value: str
) -> None:
    name = line.split()[0]
    assert read(tmp_path, f"hz 20\n{line}\n".encode()).settings == {"hz": "20", name: value}
    (message,) = caplog.messages
    assert message.startswith(f"configuration line 2: this value of {name} is specific to Redis 8")


@pytest.mark.parametrize(
    "line",
    ["maxmemory-policy lrm", "notify-keyspace-events Eoq", "cluster-slot-stats-enabled cpu disk", "hz 1 2"],
)
def test_value_that_redis_8_also_rejects_is_rejected(tmp_path: Path, line: str) -> None:
    with pytest.raises(ConfigFileError):
        read(tmp_path, f"{line}\n".encode())


def test_circular_include_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigFileError, match="includes are nested"):
        read(tmp_path, f"dir {tmp_path}\ninclude redis.conf\n".encode())


@pytest.mark.parametrize(
    ("lines", "options"),
    [
        (["hz abc"], []),
        (["hz 10", "nosuch 1"], []),
        (["maxmemory"], []),
        (["maxmemory 1 2"], []),
        (["maxmemory lots"], []),
        (["appendfsync often"], []),
        (['save "900 1'], []),
        (["save 900"], []),
        (["hz 10", "hz x", "hz 20"], []),
        (["appendonly maybe"], []),
        (["unixsocketperm 999"], []),
        (["unixsocketperm 1777"], []),
        (["replicaof a"], []),
        (["replicaof a 99999"], []),
        (["client-output-buffer-limit normal 0 0"], []),
        (["client-output-buffer-limit nobody 0 0 0"], []),
        (["dir /nonexistent"], []),
        (["dir /etc/passwd"], []),
        (["dbfilename a/b"], []),
        (["loglevel loud"], []),
        (["include"], []),
        (["sentinel monitor a b 1 2"], []),
        (["rename-command GET"], []),
        (["rename-command nosuch x"], []),
        (["rename-command GET set"], []),
        (["rename-command GET x", "rename-command get y"], []),
        (["rename-command GET x", "rename-command SET X"], []),
        ([], ["--hz", "abc"]),
        ([], ["--nosuch", "1"]),
        ([], ["--maxmemory"]),
        ([], ["--hz", "10", "20"]),
        (["hz 10"], ["--hz", "10", "stray"]),
        ([], ["--save 900", "--hz", "1"]),
    ],
)
def test_config_errors_match_valkey(tmp_path: Path, lines: list[str], options: list[str]) -> None:
    with pytest.raises(ConfigFileError) as caught:
        read(tmp_path, "\n".join(["port 0", *lines, ""]).encode(), *options)
    result = subprocess.run(
        [str(oracle_binary()), str(tmp_path / "redis.conf"), *options],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert result.returncode == 1
    # Redis says "master" where Valkey says "primary".
    assert (
        str(caught.value).replace("master port", "primary port") == result.stderr.split("***\n")[1].rstrip()
    )


def test_a_password_may_come_from_a_file_or_the_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "password").write_text("a password\n")
    monkeypatch.setenv("PYCLUSTER_REQUIREPASS", "another")
    monkeypatch.setenv("PYCLUSTER_PRIMARYAUTH", "a primary's")
    monkeypatch.setenv("PYCLUSTER_USER", "ada on >secret")
    configuration = read(tmp_path, f"dir {tmp_path}\nrequirepass-file password\n".encode())
    assert configuration.settings == {
        "requirepass": "a password",
        "primaryauth": "a primary's",
        "user": "ada on >secret",
    }
    # CONFIG REWRITE does not write these passwords to the file.
    assert configuration.included.keys() == {"requirepass", "primaryauth"}
    with pytest.raises(ConfigFileError, match="No such file"):
        read(tmp_path, b"masterauth-file none\n")
