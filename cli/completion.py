"""Shell completion: the setup script, and completers for node and setting names."""

from pathlib import Path
from typing import TYPE_CHECKING

from pycluster.supervisor.hints import DIRECTORY_DEFAULT

if TYPE_CHECKING:
    import click

SHELLS = ("bash", "zsh", "fish")
COMPLETION_ENV_VAR = "_PYCLUSTER_COMPLETE"
"""The environment variable through which the shell requests completions. It does not depend on the program
name.
"""


def completion_script(command: "click.Command", shell: str) -> str:
    """Return the script that a shell sources to enable completion for `pycluster`."""
    from click.shell_completion import get_completion_class

    found = get_completion_class(shell)
    assert found is not None
    return found(command, {}, "pycluster", COMPLETION_ENV_VAR).source()


def complete_node(ctx: "click.Context", param: "click.Parameter", incomplete: str) -> list[str]:
    """Complete node names of the cluster selected by `--dir`, if there is one."""
    from pycluster.supervisor.directory.layout import ClusterDirectory
    from pycluster.supervisor.errors import SupervisorError

    try:
        config = ClusterDirectory(Path(ctx.params.get("path") or DIRECTORY_DEFAULT)).load_config()
    except SupervisorError:
        # Completion has no way to display an error.
        return []
    names = [plan.name for plan in config.nodes] if config else []
    return [name for name in names if name.startswith(incomplete)]


def complete_setting(ctx: "click.Context", param: "click.Parameter", incomplete: str) -> list[str]:
    """Complete setting names."""
    from pycluster.supervisor.configuration.settings import known_names

    return [name for name in sorted(known_names()) if name.startswith(incomplete)]


def complete_log(ctx: "click.Context", param: "click.Parameter", incomplete: str) -> list[str]:
    """Complete the names of processes that have a log."""
    others = [name for name in ("bus", "supervisor") if name.startswith(incomplete)]
    return [*complete_node(ctx, param, incomplete), *others]
