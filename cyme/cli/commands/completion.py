"""``cyme completion``: the shell script that completes commands, types and names."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from cyme.cli.options import command
from cyme.cli.root import COMPLETE_VARIABLE, PROGRAM, root
from cyme.cli.session import CommandSession

_HELP = """\
Print a script that completes commands, options, types and names in your shell.

\b
  bash   cyme completion bash > ~/.local/share/bash-completion/completions/cyme
  zsh    cyme completion zsh > ~/.zfunc/_cyme      with ~/.zfunc in fpath, before compinit
  fish   cyme completion fish > ~/.config/fish/completions/cyme.fish

At every Tab the script asks Cyme for names, and waits at most half a second.
"""


@command("completion", _HELP)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(session: CommandSession, shell: str) -> None:
    completion_class = get_completion_class(shell)
    assert completion_class is not None
    session.out(completion_class(root, {}, PROGRAM, COMPLETE_VARIABLE).source().strip("\n"))
