"""`pycluster config`: manages cluster-wide settings."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click

from pycluster.cli.completion import complete_setting
from pycluster.cli.options.common import directory_option
from pycluster.node.setting_facts import facts_by_name
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.setting_scopes import MULTI_VALUE_SETTINGS
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.memory import EVICTION_SETTINGS
from pycluster.supervisor.confirmation import Impact, confirm_impact, print_notes, yes_option
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.opening import open_cluster, open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.wording import did_you_mean_suffix, join_truncated, join_with_and
lazy from pycluster.cluster.map.setting_changes import ChangeSettings
lazy from pycluster.supervisor.changes.checks.data_loss import predict_impact
lazy from pycluster.supervisor.changes.checks.guarantees import describe_weaker_guarantees
lazy from pycluster.supervisor.changes.cluster_wide_change import submit, validate_cluster_settings
lazy from pycluster.supervisor.changes.initial_persistence import wait_for_new_aofs
lazy from pycluster.supervisor.changes.offline_unset import unset_while_stopped
lazy from pycluster.supervisor.configuration.port_entries import entries_for_settings, names_of_settings
lazy from pycluster.supervisor.configuration.settings import merge_partial_settings, normalize_units
lazy from pycluster.supervisor.diagnostics.cluster_settings import explain_settings, query_settings
lazy from pycluster.supervisor.directory.adoption import has_running_node
lazy from pycluster.supervisor.directory.node_settings import describe_override_conflicts

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_settings import ClusterSettings
    from pycluster.supervisor.diagnostics.cluster_settings import ExplainedValue, ObservedSetting


# A value may start with a dash, as in `config set list-max-listpack-size -2`.
@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("action", type=click.Choice(["get", "set", "unset"]))
@click.argument(
    "words",
    nargs=-1,
    type=click.UNPROCESSED,
    metavar="[PATTERN|NAME [VALUE]]...",
    shell_complete=complete_setting,
)
@click.option("--json", "as_json", is_flag=True, help="Print the output of `get` as JSON.")
@click.option("--explain", is_flag=True, help="Make `get` show the source of each value on this host.")
@yes_option
@directory_option
def config(
    *, action: str, words: tuple[str, ...], as_json: bool, explain: bool, yes: bool, path: Path
) -> None:
    """Show or change settings on all nodes.

    `get` shows the settings that match a pattern, and any nodes whose value differs.

    `set` applies a change to all nodes of all hosts or to none; offline nodes apply it when they return.
    `unset` removes the cluster-wide value, and any set with CONFIG SET at a port other than a node port, so
    that each host reverts to the value given to its `up`. It also works on a stopped cluster, in case a value
    prevents the start. Only appendonly, maxmemory, save and value-compression need running nodes.

    \b
    Examples:
      pycluster config get 'maxmemory*'
      pycluster config set maxmemory 2gb
      pycluster config unset maxmemory
    """
    if action == "get":
        _get(path, words or ("*",), as_json=as_json, explain=explain)
        return
    if explain:
        raise InputError("--explain applies only to `config get`")
    if not words:
        raise InputError(f"`config {action}` needs a setting name")
    if action == "unset":
        _unset(path, words, assume_yes=yes)
        return
    words = _join_multi_value(words)
    if len(words) % 2:
        raise InputError(f"`config set` takes NAME VALUE pairs, but {words[-1]!r} has no value")
    names = [_canonical_name(name) for name in words[::2]]
    if duplicates := [name for name in names if names.count(name) > 1]:
        raise InputError(f"{duplicates[0]} is specified more than once")
    _change_settings(path, dict(zip(names, words[1::2], strict=True)), (), assume_yes=yes)


def _join_multi_value(args: tuple[str, ...]) -> tuple[str, ...]:
    """Join the arguments of a multi-value setting, such as `save 900 1`, into one value."""
    name, *values = args
    is_multi_value = name.lower() in MULTI_VALUE_SETTINGS and not any(
        each.lower() in facts_by_name() for each in values
    )
    return (name, " ".join(values)) if is_multi_value and values else args


def _canonical_name(name: str) -> str:
    """Resolve an alias to the setting's current name. Raise `InputError` for an unknown setting."""
    known = facts_by_name()
    if name.lower() not in known:
        raise InputError(f"unknown setting {name!r}{did_you_mean_suffix(name.lower(), known)}")
    return known[name.lower()]["name"]


def _unset(path: Path, args: Sequence[str], *, assume_yes: bool) -> None:
    directory, config = open_cluster(path)
    if not config.nodes or has_running_node(directory, config):
        _change_settings(path, {}, args, assume_yes=assume_yes)
        return
    names = [_canonical_name(name) for name in args]
    is_committed = unset_while_stopped(directory, config, names)
    for name in names:
        click.echo(
            f"unset {name}: each host uses its value from `up` again"
            if is_committed
            else f"unset {name} for this host's next start only; repeat this once all hosts are running"
        )


def _change_settings(path: Path, given: dict[str, str], to_unset: Sequence[str], *, assume_yes: bool) -> None:
    directory, config = open_running_cluster(path)
    given, names = normalize_units(given), [_canonical_name(name) for name in to_unset]
    before: dict[str, str] = {}

    def build_change(common: ClusterSettings) -> ChangeSettings:
        entries = (each for each in common.entries if not each.name.startswith(USER_SETTING_PREFIX))
        before.update({each.name: each.value for each in entries})
        known = names_of_settings(before)
        if missing := [name for name in names if name not in known]:
            hint = f"; the cluster-wide settings are {join_truncated(sorted(known))}" if known else ""
            raise InputError(f"cannot unset {join_with_and(missing)}: not set cluster-wide{hint}")
        given.update(merge_partial_settings(config.with_cluster_wide_settings(common).settings, given))
        taken_back = (*(name for name in names if name in before), *entries_for_settings(before, names))
        return ChangeSettings(since=common.version, given=given, taken_back=taken_back)

    impact = Impact()
    if {*EVICTION_SETTINGS, COMPRESSION_SETTING} & {*given, *names}:
        cluster_map = load_cluster_map(directory)
        losses = validate_cluster_settings(directory, cluster_map, build_change(cluster_map.settings))
        after = config.with_cluster_wide_change(given, names)
        impact = predict_impact(directory, config, after, all_hosts=cluster_map).with_decompression(losses)
    weaker = describe_weaker_guarantees(config, config.with_cluster_wide_change(given, names))
    confirm_impact(attrs.evolve(impact, risks=weaker), assume_yes=assume_yes)
    warnings = submit(directory, build_change).warnings
    for name, value in given.items():
        was = f" (was {before[name] or 'none'})" if before.get(name, value) != value else ""
        click.echo(escape_line(f"set {name} to {value or 'none'} on all hosts{was}"))
    for name in names:
        click.echo(f"unset {name}: each host uses its value from `up` again")
    after = config.with_cluster_wide_change(given, names)
    print_notes((*describe_override_conflicts(config, given), *warnings))
    wait_for_new_aofs(directory, config, after)
    if config.has_persistence and not after.has_persistence:
        click.echo("persistence is off: the nodes rename their data files to *.obsolete-*", err=True)


def _get(path: Path, patterns: Sequence[str], *, as_json: bool, explain: bool) -> None:
    directory, config = open_running_cluster(path, as_client=True)
    cluster_map, lowered = load_cluster_map(directory), [each.lower() for each in patterns]
    found: dict[str, object]
    if explain:
        explained, unreachable = explain_settings(directory, config, cluster_map, lowered)
        found = {
            name: {node: each._asdict() for node, each in nodes.items()} for name, nodes in explained.items()
        }
        rows = [(name, text) for name, nodes in explained.items() for text in _format_sources(nodes)]
    else:
        observed, unreachable = query_settings(config, cluster_map, lowered)
        found = {each.name: attrs.asdict(each, filter=attrs.filters.exclude("name")) for each in observed}
        rows = [(each.name, _format_setting(each)) for each in observed]
    if as_json:
        click.echo(json.dumps(found, indent=2, ensure_ascii=False))
    else:
        width = max(map(len, found), default=0)
        for name, text in rows:
            click.echo(f"{name:{width}}  {escape_line(text)}".rstrip())
    if unreachable:
        click.echo(f"no response from {join_truncated(unreachable)}", err=True)
    if not found:
        raise SupervisorError(f"no setting matches {join_truncated(patterns)}")


def _format_sources(nodes: Mapping[str, ExplainedValue]) -> list[str]:
    """Format one line for each combination of value and source, with the nodes that have it."""
    groups: dict[ExplainedValue, list[str]] = {}
    for node, each in nodes.items():
        groups.setdefault(each, []).append(node)
    return [
        f"{each.value or 'none'}  ({each.source}: {join_truncated(names)})" for each, names in groups.items()
    ]


def _format_setting(setting: ObservedSetting) -> str:
    """Format a setting's value, whether it is cluster-wide, and the nodes on which it differs."""
    by_value: dict[str, list[str]] = {}
    for node, value in setting.others.items():
        by_value.setdefault(value, []).append(node)
    differing = [f"{value or 'none'} on {join_truncated(nodes)}" for value, nodes in by_value.items()]
    notes = [*(["set cluster-wide"] if setting.is_common else []), *differing]
    return f"{setting.value or 'none'}  ({'; '.join(notes)})" if notes else setting.value
