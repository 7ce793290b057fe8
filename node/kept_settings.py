"""The names that a running supervisor of release 0.4.0 imports after an in-place upgrade."""

from pycluster.node.settings.override_file import drop_overrides as drop_kept
from pycluster.node.settings.override_file import read_overrides as read_kept
from pycluster.node.settings.override_file import update_password as follow_password
from pycluster.node.settings.override_file import update_users as follow_users

__all__ = ["drop_kept", "follow_password", "follow_users", "read_kept"]
