"""User-supplied files in other encodings are read like UTF-8, or the error names the cause."""

import codecs
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from support.certificates import Authority

from pycluster.client.connections.tls import make_context
from pycluster.client.errors import UsageError
from pycluster.node._engine import Engine
from pycluster.node.acl_file import load_acl_file
from pycluster.runtime.certificates import CertificateError, TlsFiles, read_pem
from pycluster.runtime.redis_conf import ConfigFileError, decode, parse, settings_of
from pycluster.runtime.secret_settings import SecretFileError, read_password
from pycluster.supervisor.changes.options.host_options import read_secret
from pycluster.supervisor.configuration.open_users import passwordless_users
from pycluster.supervisor.configuration.settings import check_settings
from pycluster.supervisor.configuration.users import find_default_user_line
from pycluster.supervisor.errors import InputError

Save = Callable[[str], Path]
ENCODINGS = [
    *((mark, encoding) for mark in ("", "\ufeff") for encoding in ("utf-8", "utf-16-le", "utf-16-be")),
    ("\ufeff\ufeff", "utf-8"),
]


@pytest.fixture(params=[(*each, end) for each in ENCODINGS for end in ("\n", "\r\n")], ids=ascii)
def save(request: pytest.FixtureRequest, tmp_path: Path) -> Save:
    mark, encoding, line_end = request.param

    def write(text: str) -> Path:
        path = tmp_path / "file"
        path.write_bytes((mark + text.replace("\n", line_end)).encode(encoding))
        return path

    return write


def test_password_secret_and_config_files_load_in_any_encoding(save: Save) -> None:
    assert read_password(save("sécret€\nsecond line\n")) == read_password(save("sécret€")) == "sécret€"
    assert read_secret(save("0123456789abcdef\n")) == "0123456789abcdef"
    assert settings_of(parse(decode(save("hz 20\n# note\n").read_bytes()))) == {"hz": "20"}


def test_engine_and_supervisor_read_the_same_users_from_an_acl_file(save: Save) -> None:
    settings = {"aclfile": str(save("user default on >x\n# user old on nopass\n  user guest on nopass\n"))}
    assert find_default_user_line(settings) == "default on >x"
    assert passwordless_users(settings) == ["guest"]
    engine = Engine(config=settings)
    try:
        load_acl_file(engine)
        assert [line.split()[1] for line in engine.users_text().splitlines()] == [b"default", b"guest"]
    finally:
        engine.close()


@pytest.mark.parametrize(
    ("encoding", "appended"), [("UTF-16", b"x"), ("UTF-16", b"hz 20\n"), ("UTF-32", b"")]
)
def test_damaged_or_unsupported_encoding_is_named_as_the_cause(
    tmp_path: Path, encoding: str, appended: bytes
) -> None:
    path = tmp_path / "file"
    path.write_bytes("0123456789abcdef".encode(encoding) + appended)
    readers: list[Callable[[], object]] = [
        lambda: read_password(path),
        lambda: read_secret(path),
        lambda: decode(path.read_bytes()),
        lambda: check_settings({"aclfile": str(path)}),
    ]
    for read in readers:
        with pytest.raises((SecretFileError, InputError, ConfigFileError), match=f"{encoding}.* as UTF-8"):
            read()


@pytest.mark.parametrize(
    ("data", "cause"),
    [("пароль\r\n".encode("utf-16-le"), "NUL byte"), (b"x" * (2 << 20), "at most")],
    ids=["nul", "large"],
)
def test_password_file_that_is_not_text_is_refused(tmp_path: Path, data: bytes, cause: str) -> None:
    (tmp_path / "file").write_bytes(data)
    with pytest.raises(SecretFileError, match=cause):
        read_password(tmp_path / "file")


@pytest.mark.parametrize(
    ("data", "password", "warning"),
    [(b"secret \r\n", "secret ", "whitespace"), (b"s\xe9cret\n", "s\udce9cret", "not valid UTF-8")],
    ids=["space", "cp1252"],
)
def test_suspicious_password_is_kept_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, data: bytes, password: str, warning: str
) -> None:
    (tmp_path / "file").write_bytes(data)
    assert read_password(tmp_path / "file") == password
    assert warning in caplog.text


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be", "utf-32"])
def test_pem_file_in_a_wide_encoding_is_refused(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----\n", encoding=encoding)
    with pytest.raises(CertificateError, match=r"ca\.pem is encoded as UTF-16 or UTF-32; save it as UTF-8"):
        read_pem(str(tmp_path / "ca.pem"))


def test_client_loads_a_ca_bundle_fully_or_reports_its_encoding(tmp_path: Path) -> None:
    authority, bundle = Authority.make(tmp_path / "ca"), tmp_path / "bundle.pem"
    first = authority.certificate.read_bytes()
    second = Path(authority.issue("other")["tls-cert-file"]).read_bytes()
    for data in (codecs.BOM_UTF8 + first + second, codecs.BOM_UTF8 + first + codecs.BOM_UTF8 + second):
        bundle.write_bytes(data)
        context = make_context(ca_certs=str(bundle))
        assert context.cert_store_stats()["x509"] == 2
    for data, cause in (
        (first.decode().encode("utf-16"), "UTF-16"),
        (first + b"\n" + codecs.BOM_UTF8 + second, "byte-order mark"),
    ):
        bundle.write_bytes(data)
        with pytest.raises(UsageError, match=cause):
            make_context(ca_certs=str(bundle))


@pytest.mark.parametrize("setting", ["tls-cert-file", "tls-key-file", "tls-ca-cert-file"])
def test_pem_file_loads_with_crlf_and_is_named_in_the_error_with_cr(tmp_path: Path, setting: str) -> None:
    settings = Authority.make(tmp_path / "ca").issue("own")
    files, path = TlsFiles.of(settings), Path(settings[setting])
    assert files is not None
    loaders: dict[type[Exception], Callable[[], object]] = {
        CertificateError: lambda: files.examine(between_hosts=True),
        UsageError: lambda: make_context(
            ca_certs=files.ca_cert_file, certfile=files.pair.cert_file, keyfile=files.pair.key_file
        ),
    }
    text = path.read_text()
    for error, load in loaders.items():
        path.write_text(text, newline="\r\n")
        load()
        path.write_text(text, newline="\r")
        with pytest.raises(error, match=f"^{re.escape(str(path))} has CR line endings.*LF or CRLF"):
            load()
