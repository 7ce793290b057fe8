"""Checks the limits on users before a change. The coordinator checks them again when it commits."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.map.setting_limits import Usage, limit_problem
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS
from pycluster.supervisor.configuration.users import lines_by_name
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError


def check_user_count(before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Raise `InputError` if a host's settings get too many users, including those that the map lacks."""
    old, new = (Usage(len(lines_by_name(each).keys() - {DEFAULT_USER}), 0) for each in (before, after))
    if problem := limit_problem(old, new):
        raise InputError(problem)


def check_user_size(before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Raise `InputError` if the users in the options of `up` exceed the settings size limit."""
    old, new = (Usage(0, len(each.get(USERS, "").encode(errors="replace"))) for each in (before, after))
    if problem := limit_problem(old, new):
        raise InputError(problem)


def check_restored_users(directory: ClusterDirectory, given: Mapping[str, str]) -> None:
    """Raise `InputError` if the cluster map cannot hold these entries of a backup's users."""
    # A single host registers the users of its options only when the map gets its first user.
    config = directory.load_config()
    own = {*lines_by_name(config.settings if config else {})}
    restored = {name.removeprefix(USER_SETTING_PREFIX) for name in given}
    old, new = (Usage(len(each - {DEFAULT_USER}), 0) for each in (own, own | restored))
    if problem := limit_problem(old, new):
        raise InputError(problem)
    cluster_map = load_cluster_map(directory)
    change = ChangeSettings(since=cluster_map.settings.version, given=given, is_restore=True)
    try:
        change.apply(attrs.evolve(cluster_map, version=cluster_map.version + 1))
    except ChangeRejectedError as exc:
        raise InputError(str(exc)) from exc
