"""Generates the command line reference from the click commands."""

import inspect
import re
import textwrap
from collections.abc import Iterator
from typing import Final

import click

from manual import markup
from pycluster.cli.help_format import GroupedOptionsCommand, summary_of
from pycluster.cli.main import COMMAND_GROUPS, cli

INTRODUCTION: Final = """\
Run commands as `pycluster COMMAND`, or as `scripts/pycluster COMMAND` in a checkout.
`pycluster COMMAND --help` and `pycluster up --help-all` print the same text as this page.
A `NODE` argument is a node's port, its ID, or at least the first 8 digits of its ID.
See also [exit status and signals](processes.md), and
[sizes and durations](configuration.md#sizes-and-durations)."""

# The handwritten pages that explain each command. Paths are relative to the generated page.
SEE_ALSO: Final = {
    "up": (
        "[How options apply](options.md), [configuration](configuration.md), "
        "[ports](../../guides/choose-a-port.md), [settings](../settings.md)"
    ),
    "down": "[Signals](processes.md#signals)",
    "restart": "[Restarts](processes.md#restart), [upgrading](../../guides/upgrading.md)",
    "node": "[Standalone nodes](../../guides/redis-server.md#standalone-nodes)",
    "witness": "[Multiple hosts](../../guides/hosts.md)",
    "remove-host": "[Remove a host](../../guides/hosts.md#remove-a-host)",
    "recover": "[Remove a lost host](../../guides/hosts.md#remove-a-lost-host)",
    **dict.fromkeys(("status", "doctor"), "[Output of `status` and `doctor`](status.md)"),
    **dict.fromkeys(("top", "hotkeys", "history", "logs"), "[Logs and hot keys](../../guides/inspect.md)"),
    "usage": "[Find what fills the cache](../../guides/inspect.md#find-what-fills-the-cache)",
    **dict.fromkeys(
        ("config", "add-node", "remove-node", "rebalance", "move-slots"),
        "[Scaling and settings](../../guides/operations.md)",
    ),
    "acl": "[Users](../../guides/users.md)",
    "cli": "[Routing and restrictions](shell.md)",
    "import": "[Migrating from Redis](../../guides/import.md)",
    "follow": "[PostgreSQL requirements](../postgresql.md)",
    "backup": "[Back up and restore](../../guides/backup.md)",
    "restore": "[Restore a backup](../../guides/restore.md)",
    "bench": "[Benchmarks](../../benchmarks.md#benchmark-your-own-server)",
    "chaos": "[Fault injection](chaos.md)",
    "systemd": "[Running under systemd](processes.md#systemd)",
}
_OPTION_NAME: Final = re.compile(r"(`[^`]+`)|(?<![\w-])--[a-zA-Z][\w-]*")


def generate() -> str:
    """Return the page."""
    parent = click.Context(cli, info_name="pycluster")
    contexts = {
        name: click.Context(command, info_name=name, parent=parent)
        for names in COMMAND_GROUPS.values()
        for name in names
        if (command := cli.get_command(parent, name))
    }
    assert set(contexts) == set(cli.list_commands(parent)), "a command is missing from COMMAND_GROUPS"
    overview = ((f"[`{name}`](#{name})", _prose(summary_of(each.command))) for name, each in contexts.items())
    blocks = [INTRODUCTION, markup.table(("Command", "Description"), overview)]
    for group, names in COMMAND_GROUPS.items():
        blocks.append(f"## {group}")
        for name in names:
            blocks += _describe(name, contexts[name])
    return markup.page("the help text in cli/", "Commands and options", blocks)


def _describe(name: str, context: click.Context) -> Iterator[str]:
    command = context.command
    yield f"### `{name}`"
    yield markup.code_block(" ".join((context.command_path, *command.collect_usage_pieces(context))), "text")
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        if paragraph.startswith("\b\nExamples:\n"):
            yield markup.code_block(textwrap.dedent(paragraph.partition("Examples:\n")[2]), "bash")
        else:
            yield _prose(paragraph.removeprefix("\b\n"))
    rows = {
        max(option.opts, key=len): (_wrappable(record[0]), _prose(record[1]))
        for option in command.params
        if isinstance(option, click.Option) and (record := option.get_help_record(context))
    }
    groups = command.option_groups if isinstance(command, GroupedOptionsCommand) else {}
    for title, options in groups.items():
        yield markup.table((title, "Description"), (rows.pop(each) for each in options if each in rows))
    if rows:
        yield markup.table(("Option", "Description"), rows.values())
    if name in SEE_ALSO:
        yield f"See also: {SEE_ALSO[name]}."


def _wrappable(usage: str) -> str:
    """Format an option as code. A long list of choices becomes separate spans, so that it can wrap."""
    option, _, choices = usage.partition(" [")
    if "|" in choices and len(choices) > 30:
        return f"`{option}` " + ", ".join(f"`{each}`" for each in choices.removesuffix("]").split("|"))
    return f"`{usage}`"


def _prose(text: str) -> str:
    """Convert help text, and reword click's notation for ranges."""
    text = re.sub(r"([\d.]+)<=x<=([\d.]+)", r"\1 to \2", text)
    text = re.sub(r"\bx>=([\d.]+)", r"at least \1", text)
    text = re.sub(r"\bx>([\d.]+)", r"above \1", text).replace("]  [", "; ").replace("] [", "; ")
    text = re.sub(r"(?<=[a-z]),(?=[a-z])", ", ", text) if re.search(r"(?:[a-z-]+,){4}", text) else text
    return markup.escape(_OPTION_NAME.sub(lambda found: found[1] or f"`{found[0]}`", text))
