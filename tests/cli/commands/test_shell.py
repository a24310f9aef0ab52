"""``cyme shell`` on a terminal."""

import code
import sys
from types import SimpleNamespace

import pytest

from tests.cli.test_environment import Tty

pytestmark = pytest.mark.usefixtures("still_branch")


@pytest.mark.parametrize(("option", "shell"), [("", "IPython"), ("--plain", "Python")])
def test_one_shell_starts_and_its_banner_names_what_it_offers(cli, monkeypatch, option, shell):
    started = []

    def interact(*, banner, **_):
        print(banner, file=sys.stderr)  # noqa: T201 - as the real shell does
        started.append("Python")

    ipython = SimpleNamespace(start_ipython=lambda **_: started.append("IPython"))
    monkeypatch.setitem(sys.modules, "IPython", ipython)
    monkeypatch.setitem(sys.modules, "readline", None)
    monkeypatch.setattr(code, "interact", interact)
    monkeypatch.setattr(sys, "stdin", Tty())
    banner = cli(f"shell {option}").err
    assert started == [shell]
    assert ", client" in banner
    assert "__name__" not in banner
