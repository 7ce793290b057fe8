"""`pycluster acl`: manages cluster-wide ACL users."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click

from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.user_lines import (
    DEFAULT_USER,
    USER_SETTING_PREFIX,
    USERS,
    each_line,
    join_args,
    unquote_name,
    user_name,
)
from pycluster.supervisor.configuration.user_rules import apply_user_rules, split_user_args
from pycluster.supervisor.configuration.users import check_no_acl_file
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_settings import ClusterSettings
    from pycluster.cluster.map.setting_changes import ChangeSettings
    from pycluster.supervisor.diagnostics.cluster_settings import ObservedSetting


# A rule may start with a dash, as in `acl set ada -@dangerous`.
@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("action", type=click.Choice(["list", "set", "delete"]))
@click.argument("words", nargs=-1, type=click.UNPROCESSED, metavar="[USER [RULE]...]")
@click.option("--json", "as_json", is_flag=True, help="Print the output of `list` as JSON.")
@directory_option
def acl(*, action: str, words: tuple[str, ...], as_json: bool, path: Path) -> None:
    """Show or change ACL users on all nodes.

    `set` creates or changes a user, with the rules of ACL SETUSER. The change applies to all nodes or to
    none; offline nodes apply it when they return. Passwords are stored as hashes.

    `delete` removes a user from all nodes, even a user that exists only on some of them. `list` shows the
    named users, or all users.

    \b
    Examples:
      pycluster acl set ada on '>secret' '~orders:*' +@read
      pycluster acl list
      pycluster acl delete ada
    """
    if action == "list":
        _list(path, words, as_json=as_json)
        return
    if not words:
        raise InputError(f"`acl {action}` needs a user name")
    if action == "delete":
        if DEFAULT_USER in words:
            raise InputError("The 'default' user cannot be removed")
        _delete(path, tuple(dict.fromkeys(words)))
    else:
        name, *rules = split_user_args(words)
        _set(path, name, rules)


def _set(path: Path, name: str, rules: Sequence[str]) -> None:
    from pycluster.cluster.map.setting_changes import ChangeSettings
    from pycluster.supervisor.changes.cluster_wide_change import change_cluster_settings

    directory, config = open_running_cluster(path)
    check_no_acl_file(config.settings)

    def build_change(common: "ClusterSettings") -> "ChangeSettings":
        line = apply_user_rules(config.with_cluster_wide_settings(common).settings, name, rules)
        return ChangeSettings(
            since=common.version, given={USER_SETTING_PREFIX + name: line.partition(" ")[2]}
        )

    warnings = change_cluster_settings(directory, build_change)
    click.echo(f"updated user {name} on all nodes")
    for line in warnings:
        click.echo(line, err=True)


def _delete(path: Path, names: Sequence[str]) -> None:
    from pycluster.cluster.map.setting_changes import ChangeSettings
    from pycluster.supervisor.changes.cluster_wide_change import change_cluster_settings
    from pycluster.supervisor.diagnostics.cluster_settings import query_users

    directory, config = open_running_cluster(path)
    check_no_acl_file(config.settings)

    def build_change(common: "ClusterSettings") -> "ChangeSettings":
        known = {
            user_name(line)
            for line in each_line(config.with_cluster_wide_settings(common).settings.get(USERS, ""))
        }
        if not known.issuperset(join_args([name]) for name in names):
            # The users may have been created on individual nodes with ACL SETUSER.
            known |= {each.name for each in query_users(config, load_cluster_map(directory))[0]}
        if missing := [name for name in names if join_args([name]) not in known]:
            raise InputError(f"unknown user {join_truncated(missing)}")
        # An empty rule list deletes the user, even on a host where `up` defined it.
        return ChangeSettings(since=common.version, given={USER_SETTING_PREFIX + name: "" for name in names})

    warnings = change_cluster_settings(directory, build_change)
    click.echo(f"deleted {join_truncated(names)} from all nodes")
    for line in warnings:
        click.echo(line, err=True)


def _list(path: Path, names: Sequence[str], *, as_json: bool) -> None:
    from pycluster.supervisor.diagnostics.cluster_settings import query_users

    directory, config = open_running_cluster(path)
    found, unreachable = query_users(config, load_cluster_map(directory))
    wanted = [join_args([name]) for name in names]
    shown = [each for each in found if not wanted or each.name in wanted]
    if as_json:
        fields = attrs.filters.exclude("name")
        users = {unquote_name(each.name): attrs.asdict(each, filter=fields) for each in shown}
        click.echo(json.dumps(users, indent=2, ensure_ascii=False))
    else:
        for each in shown:
            click.echo(escape_line(f"user {_format_user(each)}"))
    if unreachable:
        click.echo(f"no response from {join_truncated(unreachable)}", err=True)
    existing = {each.name for each in shown}
    if missing := [name for name, quoted in zip(names, wanted, strict=True) if quoted not in existing]:
        raise SupervisorError(f"unknown user {join_truncated(missing)}")


def _format_user(user: "ObservedSetting") -> str:
    """Format the user's rules, and name the nodes on which they differ."""
    if not user.value:
        return f"{next(iter(user.others.values()))}  (only on {join_truncated([*user.others])})"
    missing = [node for node, line in user.others.items() if not line]
    others = [node for node, line in user.others.items() if line]
    notes = [f"different rules on {join_truncated(others)}"] if others else []
    notes += [f"missing on {join_truncated(missing)}"] if missing else []
    return f"{user.value}  ({'; '.join(notes)})" if notes else user.value
