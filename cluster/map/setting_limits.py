"""The limits on the cluster-wide users and settings. They never prevent deleting or restricting a user."""

from collections.abc import Mapping
from typing import NamedTuple

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.fact_names import BOOKKEEPING_PREFIX, LOCAL_USER_PREFIX
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX

USERS_MAX = 10_000
"""The number of users in addition to the default user."""
SETTINGS_BYTES_MAX = 4 * 1024 * 1024
"""The total size of the names and values. Revocations may exceed it, up to `STORED_BYTES_MAX`."""
RESTORED_BYTES_MAX = 6 * 1024 * 1024
"""The total size after a restore, because revocations may have taken a backup's users beyond the limit."""

_DEFAULT_USER_ENTRY = USER_SETTING_PREFIX + DEFAULT_USER
_RESTRICTING_RULES = frozenset({"off", "resetchannels", "sanitize-payload"})


class Usage(NamedTuple):
    """The totals that the limits apply to. Deleted users do not count."""

    users_count: int
    size_bytes: int


def check_limits(
    before: ClusterSettings, after: ClusterSettings, given: Mapping[str, str], *, is_restore: bool
) -> None:
    """Raise `ChangeRejectedError` if the `given` entries take the settings beyond a limit."""
    if all(_is_exempt(before, name, value) for name, value in given.items()):
        return
    bytes_max = RESTORED_BYTES_MAX if is_restore else SETTINGS_BYTES_MAX
    if problem := limit_problem(_usage(before), _usage(after), bytes_max):
        raise ChangeRejectedError(problem)


def limit_problem(before: Usage, after: Usage, bytes_max: int = SETTINGS_BYTES_MAX) -> str:
    """Return the error message if a change increases a total beyond its limit, or an empty string."""
    if after.users_count > max(USERS_MAX, before.users_count):
        return (
            f"the user limit is {USERS_MAX} users, and the cluster would have {after.users_count}; "
            "delete unused users with `acl delete`"
        )
    if after.size_bytes > max(bytes_max, before.size_bytes):
        return (
            f"the settings size limit is {SETTINGS_BYTES_MAX} bytes for all users and cluster-wide settings, "
            f"and they would have {after.size_bytes}; delete unused users or shorten their rules"
        )
    return ""


def _usage(settings: ClusterSettings) -> Usage:
    count = size_bytes = 0
    for each in settings.entries:
        is_user = each.name.startswith(USER_SETTING_PREFIX)
        if each.value if is_user else each.name.startswith(LOCAL_USER_PREFIX):
            count += each.name != _DEFAULT_USER_ENTRY
        if each.value and not each.name.startswith(BOOKKEEPING_PREFIX):
            size_bytes += each.size_bytes
    return Usage(count, size_bytes)


def _is_exempt(before: ClusterSettings, name: str, value: str) -> bool:
    """Return whether an entry records existing users, or may take permissions or passwords away."""
    if not name.startswith(USER_SETTING_PREFIX):
        return name.startswith(BOOKKEEPING_PREFIX)
    if not value:
        return True
    if (entry := before.find(name)) is None:
        # The previous rules of a local user are unknown here. This exempts each such user only once.
        return name == _DEFAULT_USER_ENTRY or bool(
            before.find(LOCAL_USER_PREFIX + name[len(USER_SETTING_PREFIX) :])
        )
    old = {*entry.value.split(" ")}
    added = {*value.split(" ")} - old - _RESTRICTING_RULES
    prefixes = ("-", "#") if "nopass" in old else ("-",)
    return bool(entry.value) and all(rule.startswith(prefixes) for rule in added)
