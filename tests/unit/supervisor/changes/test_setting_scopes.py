"""The scopes in the engine's table decide which settings stay on their host, and which stay hidden."""

import pytest

from pycluster.runtime.setting_scopes import PASSWORD_SETTINGS
from pycluster.supervisor.changes.checks.settings_validation import cluster_wide_restriction
from pycluster.supervisor.diagnostics.cluster_settings import REDACTED_VALUE, redact


@pytest.mark.parametrize("name", PASSWORD_SETTINGS)
def test_passwords_are_never_shown(name: str) -> None:
    assert redact(name, "a password") == REDACTED_VALUE


@pytest.mark.parametrize("name", ["replica-announce-ip", "slave-announce-ip", "tls-cert-file", "bind"])
def test_per_host_setting_cannot_be_set_cluster_wide_under_any_name(name: str) -> None:
    assert "per-host setting" in cluster_wide_restriction(name)
