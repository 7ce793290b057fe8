"""Settings that change nothing are listed for people, and named in the log of who sets them."""

import re
from pathlib import Path

import pytest

from pycluster.node._engine import settings
from pycluster.node.settings.noop_settings import NoOpSettingsWarner

COMPATIBILITY = Path(__file__).parents[3] / "docs/reference/compatibility-settings.md"


def test_settings_without_effect_are_documented() -> None:
    section = COMPATIBILITY.read_text().partition("## Settings without effect\n")[2].partition("\n## ")[0]
    documented = re.findall(r"`([^`]+)`", section)
    assert documented == sorted(facts["name"] for facts in settings() if not facts["has_effect"])


def test_no_op_setting_logs_one_warning_per_value(caplog: pytest.LogCaptureFixture) -> None:
    ineffective = NoOpSettingsWarner()
    for threads in ("1", "4", "4", "8", "1"):
        ineffective.check({"io-threads": threads, "maxmemory": "100"})
    assert caplog.messages == ["these settings are accepted but have no effect: io-threads"] * 3
