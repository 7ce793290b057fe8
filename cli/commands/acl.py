"""`pycluster acl`: manages cluster-wide ACL users."""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click

from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, join_args, unquote_name
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.local_users import registered_users
from pycluster.supervisor.configuration.user_rules import merged_rules, split_user_args
from pycluster.supervisor.configuration.users import check_no_acl_file, lines_by_name
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.wording import join_truncated
lazy from pycluster.cluster.map.setting_changes import ChangeSettings
lazy from pycluster.supervisor.changes.cluster_wide_change import submit
lazy from pycluster.supervisor.diagnostics.cluster_settings import query_users

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_settings import ClusterSettings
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
        names = tuple(dict.fromkeys(words))
        warnings = _change_users(path, lambda config: _deletions(path, config, names))
        click.echo(f"deleted {join_truncated(names)} from all nodes")
    else:
        name, *rules = split_user_args(words)
        warnings = _change_users(path, lambda config: {name: merged_rules(config.settings, name, rules)})
        click.echo(f"updated user {name} on all nodes")
    print_notes(warnings)


def _change_users(path: Path, new_rules: Callable[[ClusterConfig], dict[str, str]]) -> list[str]:
    """Commit the rules, by user, that `new_rules` computes from the current config. Return warnings."""
    directory, config = open_running_cluster(path)
    check_no_acl_file(config.settings)

    def build_change(common: ClusterSettings) -> ChangeSettings:
        users = new_rules(config.with_cluster_wide_settings(common))
        given = {USER_SETTING_PREFIX + name: rules for name, rules in users.items()}
        return ChangeSettings(since=common.version, given=given)

    return [*submit(directory, build_change).warnings]


def _deletions(path: Path, config: ClusterConfig, names: Sequence[str]) -> dict[str, str]:
    known = {*lines_by_name(config.settings), *registered_users(config.common)}
    unreachable: Sequence[str] = ()
    if not known.issuperset(names):
        # The users may have been created on individual nodes with ACL SETUSER.
        found, unreachable = query_users(config, load_cluster_map(ClusterDirectory(path)))
        known |= {unquote_name(each.name) for each in found}
    if missing := [name for name in names if name not in known]:
        doubt = f"; no response from {join_truncated(unreachable)}" if unreachable else ""
        raise InputError(f"unknown user {join_truncated(missing)}{doubt}")
    # An empty rule list deletes the user, even on a host where `up` defined it.
    return dict.fromkeys(names, "")


def _list(path: Path, names: Sequence[str], *, as_json: bool) -> None:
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


def _format_user(user: ObservedSetting) -> str:
    """Format the user's rules, and name the nodes on which they differ."""
    if not user.value:
        return f"{next(iter(user.others.values()))}  (only on {join_truncated([*user.others])})"
    missing = [node for node, line in user.others.items() if not line]
    others = [node for node, line in user.others.items() if line]
    notes = [f"different rules on {join_truncated(others)}"] if others else []
    notes += [f"missing on {join_truncated(missing)}"] if missing else []
    return f"{user.value}  ({'; '.join(notes)})" if notes else user.value
