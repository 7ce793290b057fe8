"""Shell completion: the supported shells, and completers for node and setting names."""

from pathlib import Path

import click

from pycluster.supervisor.configuration.settings import known_names
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import DIRECTORY_DEFAULT
lazy from pycluster.supervisor.directory.layout import ClusterDirectory

SHELLS = ("bash", "zsh", "fish")
COMPLETION_ENV_VAR = "_PYCLUSTER_COMPLETE"
"""The environment variable through which the shell requests completions. It does not depend on the program
name.
"""


def complete_node(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Complete node names of the cluster selected by `--dir`, if there is one."""
    try:
        config = ClusterDirectory(Path(ctx.params.get("path") or DIRECTORY_DEFAULT)).load_config()
    except SupervisorError:
        # Completion has no way to display an error.
        return []
    names = [plan.name for plan in config.nodes] if config else []
    return [name for name in names if name.startswith(incomplete)]


def complete_setting(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Complete setting names."""
    return [name for name in sorted(known_names()) if name.startswith(incomplete)]


def complete_log(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Complete the names of processes that have a log."""
    others = [name for name in ("bus", "supervisor") if name.startswith(incomplete)]
    return [*complete_node(ctx, param, incomplete), *others]
