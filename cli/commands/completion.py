"""`pycluster completion`: prints a shell completion script."""

import click
from click.shell_completion import get_completion_class

from pycluster.cli.completion import COMPLETION_ENV_VAR, SHELLS


@click.command()
@click.argument("shell", type=click.Choice(SHELLS))
@click.pass_context
def completion(ctx: click.Context, *, shell: str) -> None:
    """Print a tab completion script for your shell.

    For bash, add the first example to ~/.bashrc. For zsh, add the second to ~/.zshrc, after compinit. For
    fish, run the third once.

    \b
    Examples:
      eval "$(pycluster completion bash)"
      eval "$(pycluster completion zsh)"
      pycluster completion fish > ~/.config/fish/completions/pycluster.fish
    """
    completer = get_completion_class(shell)
    assert completer is not None
    click.echo(completer(ctx.find_root().command, {}, "pycluster", COMPLETION_ENV_VAR).source(), nl=False)
