"""Changes many cluster-wide users with one commit, as `restore` does."""

import hashlib
from collections.abc import Mapping

from support.command_line import CommandLine

from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.cluster_wide_change import submit


def set_users(cli: CommandLine, rules: Mapping[str, str]) -> None:
    """Give users these normalized rules. Empty rules delete a user."""
    given = {f"user {name}": each for name, each in rules.items()}
    submit(cli.directory, lambda common: ChangeSettings(since=common.version, given=given))


def application_rules(password: str, keys: str = "shop:*") -> str:
    """Return the normalized rules of a typical application's user."""
    return f"on #{hashlib.sha256(password.encode()).hexdigest()} ~{keys} resetchannels -@all +@read +@write"
