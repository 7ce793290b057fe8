"""The ACL users in a cluster's settings, and how later options change them."""

from collections.abc import Collection, Mapping

from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USERS,
    add_user,
    each_line,
    unquote_name,
    user_name,
    users_in_setting_names,
    with_password,
)
from pycluster.supervisor.configuration.open_users import acl_lines
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated


def with_users(
    before: Mapping[str, str], up_options: Mapping[str, str], default_user: str | None = None
) -> dict[str, str]:
    """Return the new options, adjusted so that users have a single source: the most recently given option.

    The default user is unchanged unless it is listed, so adding a user does not open the cluster to everyone.
    `default_user` is its line in `before`. If that is None, this function may read the ACL file.
    """
    up_options = dict(up_options)
    if up_options.get("aclfile") and before.get(USERS):
        return {USERS: "", **up_options}
    password = up_options.get("requirepass")
    if up_options.get(USERS):
        if before.get("aclfile"):
            up_options.setdefault("aclfile", "")
        line = find_default_user_line(before) if default_user is None else default_user
        if line and not find_default_user_line(up_options):
            line = line if password is None else with_password(line, password)
            up_options[USERS] = add_user(line, up_options[USERS])
    elif USERS not in up_options and password is not None and DEFAULT_USER in lines_by_name(before):
        up_options[USERS] = with_password(before[USERS], password)
    return up_options


def find_default_user_line(settings: Mapping[str, str]) -> str:
    """Return the default user's line from the settings or the ACL file, or an empty string."""
    return next((line for line in acl_lines(settings) if user_name(line) == DEFAULT_USER), "")


def lines_by_name(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the line of each user that the `user` setting defines."""
    return {unquote_name(user_name(line)): line for line in each_line(settings.get(USERS, ""))}


def login_rule(password: str) -> str:
    """Return the ACL rule that sets a password. An empty password means `nopass`."""
    return f">{password}" if password else "nopass"


def default_user_rules(password: str) -> list[str]:
    """Return the rules that the default user has with this `requirepass`, unless it is defined explicitly."""
    return ["on", login_rule(password), "allkeys", "allchannels", "allcommands"]


def check_password(settings: Mapping[str, str], up_options: Mapping[str, str]) -> None:
    """Raise `InputError` for a new password that the ACL file would override at the next start."""
    if "requirepass" in up_options and settings.get("aclfile") and find_default_user_line(settings):
        raise InputError(
            f"the default user is defined in {settings['aclfile']}; change its password there and "
            "run `up --aclfile FILE` on each host, or `ACL LOAD` on the nodes"
        )


def check_user_source(
    before: Mapping[str, str],
    after: Mapping[str, str],
    up_options: Mapping[str, str],
    entries: Collection[str],
) -> None:
    """Raise `InputError` if a switch to or from an ACL file could silently restore revoked credentials.

    `entries` holds the names of the non-empty cluster-wide entries, whose users an ACL file overrides.
    """
    users = sorted(users_in_setting_names(entries))
    if aclfile := after.get("aclfile"):
        if DEFAULT_USER in users and not find_default_user_line(after):
            raise InputError(
                f"{aclfile} must define the default user, because the file replaces that user's cluster-wide "
                "password and rules; add a `user default` line"
            )
    elif users and before.get("aclfile") and "aclfile" not in up_options:
        raise InputError(
            f"without an ACL file, the earlier cluster-wide passwords and rules of {join_truncated(users)} "
            "would apply again; pass --aclfile FILE, or accept that with `up --aclfile ''`"
        )


def accepts_password(settings: Mapping[str, str], password: str) -> bool:
    """True if the default user's line has this password. An empty password matches `nopass`."""
    login = with_password(f"{DEFAULT_USER} ", password).rpartition(" ")[2]
    return login in find_default_user_line(settings).rpartition(" resetpass ")[2].split(" ")


def check_no_acl_file(settings: Mapping[str, str]) -> None:
    """Raise `InputError` if the users come from an ACL file, which is then their only source."""
    if aclfile := settings.get("aclfile"):
        raise InputError(f"users are defined in {aclfile}; change them there and run `ACL LOAD` on the nodes")


def removed_users(before: str, after: str) -> list[str]:
    """Return the names of the users in `before` that are missing from `after`."""
    names = {DEFAULT_USER, *map(user_name, each_line(after))}
    return [name for line in each_line(before) if (name := user_name(line)) not in names]
