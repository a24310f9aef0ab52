"""A reader follows the tutorial, on a laptop and three machines."""

import re
import shlex
import signal
import subprocess

import pytest

from tests import package_index
from tests.house.tutorial import PARTS, Command, FirstTerminal, SavedFile, shows, steps
from tests.system.computers import token_after
from tests.system.shipped import company as open_company
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(1200)]

BROKER = "redis://broker.example.com:6379/0"
#: These change nothing, so a reader who was too quick types them again.
QUESTIONS = ("cyme get ", "cyme why", "cyme logs ")


class Reader:
    def __init__(self, company):
        self.company = company
        self.computers = {"laptop": company.laptop}
        self.project = company.laptop.home / "tutorial" / "shop"
        self.project.mkdir(parents=True)
        self.terminal = company.out / "first-terminal"
        self.dev = None
        self.printed_by_init = ""
        index = f"http://{package_index.LOGIN}@{company.index_host.host.address}:8080"
        self.variables = {"UV_DEFAULT_INDEX": index, "UV_COMPILE_BYTECODE": "0"}

    def follow(self, step):
        match step:
            case SavedFile(path, text):
                (self.project / path).write_text(text)
            case FirstTerminal(shown):
                self.await_in_first_terminal(shown)
            case Command(line="cyme dev"):
                with self.terminal.open("w") as output:
                    self.dev = self.start(step, output)
                self.await_in_first_terminal(step.shown)
            case Command(line=line) if line.startswith(QUESTIONS):
                eventually(lambda: self.runs_as_shown(step), 90)
            case _:
                assert self.runs_as_shown(step), step.line

    def await_in_first_terminal(self, shown):
        eventually(lambda: shows(shown, self.terminal.read_text()), 120)

    def press_ctrl_c(self):
        if self.dev is not None and self.dev.poll() is None:
            self.dev.send_signal(signal.SIGINT)
            self.dev.wait(60)
            print(self.terminal.read_text(), flush=True)  # noqa: T201 - as below

    def runs_as_shown(self, command):
        process = self.start(command, subprocess.PIPE)
        printed, _ = process.communicate(timeout=400)
        # pytest shows this after a failure, and with -s it is the source of the pages' output.
        print(f"{command.computer}$ {command.line}\n{printed}", flush=True)  # noqa: T201
        if "cyme-branch init" in command.line:
            self.printed_by_init = printed
        return process.returncode == command.exit_code and shows(command.shown, printed)

    def start(self, command, output):
        if command.computer not in self.computers:
            self.computers[command.computer] = self.company.office.computer(command.computer)
        computer = self.computers[command.computer]
        line = command.line.replace(BROKER, self.company.office.broker)
        line = re.sub(r"^(.*) cyme_\w+\.\.\.", self.with_token, line)
        return subprocess.Popen(
            computer.host.command("env", *shlex.split(line)),
            cwd=self.project if command.computer == "laptop" else computer.home,
            env=computer.environment(**self.variables),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
            preexec_fn=accept_ctrl_c,  # noqa: PLW1509 - it only resets a signal
        )

    def with_token(self, match):
        return f"{match[1]} {token_after(match[1], self.printed_by_init)}"


def accept_ctrl_c():
    """A background job of a shell ignores Ctrl-C, and its children would inherit that."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


@pytest.mark.long
def test_the_tutorial_runs_as_shown(tmp_path):
    with open_company(tmp_path) as company:
        reader = Reader(company)
        for part in PARTS:
            try:
                for step in steps(part):
                    reader.follow(step)
            finally:
                reader.press_ctrl_c()
