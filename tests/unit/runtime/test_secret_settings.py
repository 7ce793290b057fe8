"""Passwords passed on the command line, in a file or in the environment."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from pycluster.runtime.secret_settings import (
    SecretFileError,
    move_secrets_to_env,
    pop_secrets_from_env,
    read_secret_option,
    redact_args,
)


@pytest.mark.parametrize(
    ("typed", "redacted"),
    [
        ("up --nodes 3 --requirepass secret --port 1", "up --nodes 3 --requirepass *** --port 1"),
        ("node --requirepass --secret --port 1", "node --requirepass *** --port 1"),
        ("node --requirepass=secret x", "node --requirepass=*** x"),
        ("x '--REQUIREPASS secret' --masterauth secret", "x '--REQUIREPASS ***' --masterauth ***"),
        (
            "up --user ada on '>secret' '~*' --user bob '>secret'",
            "up --user ada on '>***' '~*' --user bob '>***'",
        ),
        ("up --user 'ada on >secret ~*' --save ''", "up --user 'ada on >*** ~*' --save ''"),
        ("up --user ada on '>my secret' --save ''", "up --user ada on '>***' --save ''"),
        ("""up --user 'ada on ">my secret" ~a#b'""", """up --user 'ada on ">***" ~a#b'"""),
        ("import redis://ada:se:c@ret@h:1 --to h:2", "import redis://ada:***@h:1 --to h:2"),
        ("import ada:secret@h:1 --to=redis://:secret@h:2", "import ada:***@h:1 --to=redis://:***@h:2"),
        ("bench h:1 --mix 10:1", "bench h:1 --mix 10:1"),
    ],
)
def test_passwords_are_redacted_from_command_line(typed: str, redacted: str) -> None:
    args = [arg.encode() for arg in shlex.split(typed)]
    assert shlex.join(arg.decode() for arg in redact_args(args)) == shlex.join(shlex.split(redacted))


def test_passwords_are_hidden_in_proc_cmdline_but_kept_in_argv() -> None:
    program = (
        "import sys; from pycluster.runtime.secret_settings import redact_command_line;"
        "redact_command_line(); print(sys.argv[2], open('/proc/self/cmdline').read())"
    )
    args = [sys.executable, "-c", program, "--requirepass", "a long password", "--port", "1"]
    result = subprocess.run(args, capture_output=True, text=True, check=True)
    assert result.stdout.startswith("a long password ")
    assert result.stdout.rstrip("\0\n").endswith("\0--requirepass\0***\0--port\x001")


def test_password_is_read_from_file(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("a password \nno more\n")
    assert read_secret_option("requirepass-file", str(file)) == ("requirepass", "a password ")
    assert read_secret_option("tls-cert-file", str(file)) is None
    file.write_text("\n")
    with pytest.raises(SecretFileError, match="no password in the first line"):
        read_secret_option("masterauth-file", str(file))
    with pytest.raises(SecretFileError, match="No such file"):
        read_secret_option("requirepass-file", str(tmp_path / "other"))


def test_secrets_in_environment_are_not_inherited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYCLUSTER_REQUIREPASS", "outer")
    environment, others = move_secrets_to_env({"tls-key-file-pass": "inner", "port": "1"})
    assert others == {"port": "1"}
    assert environment["PYCLUSTER_TLS_KEY_FILE_PASS"] == "inner"
    assert "PYCLUSTER_REQUIREPASS" not in environment
    assert pop_secrets_from_env() == {"requirepass": "outer"}
    assert "PYCLUSTER_REQUIREPASS" not in os.environ
