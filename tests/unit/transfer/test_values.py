"""The samplers with which an import verifies values."""

import re

from support.type_checkers import CHECKOUT

from pycluster.transfer.values import _LARGE_JSON_KIND, _SAMPLERS

STORE = CHECKOUT / "crates/store/src"


def _engine_types() -> set[str]:
    """Return the names that TYPE can report. No command lists them, so they are read from the sources."""
    [built_in] = re.findall(
        r"const BUILT_IN_TYPE_NAMES[^=]*=([^;]*)", (STORE / "keyspace/value.rs").read_text()
    )
    sources = (path.read_text() for path in (STORE / "extension_types").rglob("*.rs"))
    extensions = re.findall(r'static \w+: ExtensionType\s*=[^"]*"([^"]+)"', "\n".join(sources))
    return {*re.findall(r'"(\w+)"', built_in), *extensions} - {"example-1"}


def test_every_value_type_has_a_sampler() -> None:
    """Without a sampler, verification would compare only the type of a key."""
    assert _engine_types() == _SAMPLERS.keys() - {_LARGE_JSON_KIND}
