"""Words are split and unquoted as a real shell does it."""

import shutil
import subprocess

import pytest

from cyme.cli.importing import shell

VARIABLES = {"TWO": "a  b", "EMPTY": "", "QUOTED": "'c d'", "HOME": "/home/ann lee"}
ARGUMENTS = ["e f", "", "g"]


@pytest.mark.skipif(not shutil.which("bash"), reason="bash is the reference")
@pytest.mark.parametrize(
    "line",
    [
        r"""$TWO "$TWO" '$TWO' \$TWO a\ b $QUOTED""",
        r""""" '' $EMPTY "$EMPTY" a""b""",
        r"""${NONE:-"a b"} ${NONE:-'$TWO'} ${NONE:-a b} ${TWO:-"x"} ${EMPTY-"x"}""",
        r""""${NONE:-"a b"}" "${NONE:-'a'}" "${NONE:-$TWO}" """,
        r"""${TWO:+-Q "$TWO"} ${EMPTY:+-Q "$EMPTY"} ${TWO:+--queues="$TWO"}""",
        r""""$@" $@ "$*" "${@}" "x$@y" "$1" $3 "${2}" """,
        r"""$'a\tb\n\'c\x41\101' $"a b" "a\"b\\c\d" 'it'\''s' a#b "it's" """,
        r"""~ ~/venv "~/venv" a~ --name=$TWO""",
    ],
)
def test_a_line_has_the_words_that_bash_gives_it(line):
    command = ["bash", "-c", f"printf '%s\\0' {line}", "bash", *ARGUMENTS]
    printed = subprocess.run(command, env=VARIABLES, capture_output=True, text=True, check=True)
    [statement] = shell.statements(line)
    variables = {**VARIABLES, **shell.arguments(ARGUMENTS)}
    words = [each for word in statement.words for each in shell.expanded(word, variables)]
    assert words == printed.stdout.split("\0")[:-1]
