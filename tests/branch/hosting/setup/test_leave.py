"""``cyme-branch leave``: what stops it, and what it leaves behind."""

import io
import sys

import pytest

from cyme.branch.directory import DATABASE_FILE
from cyme.branch.hosting.setup import leaving
from cyme.client.calls import Calls

DRY_RUN = "PUT /branches/m1/drain/?dry_run=true"
DRAIN = "PUT /branches/m1/drain/"
MOVES = {"instance": "w1", "target": "m2"}
STAYS = {"instance": "w2", "target": None, "reason": "it is pinned"}


class Keyboard(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def member(computer, monkeypatch):
    monkeypatch.setattr(leaving.secrets, "token_hex", lambda _: "1")
    computer.set_up()
    (computer.directory / DATABASE_FILE).write_text("secrets")
    computer.answers |= {
        DRAIN: [],
        "GET /": [],
        "GET /instances/": [],
        "GET /branches/m1/": {"leaving": ["w2"]},
        "GET /cluster/tasks/uncopied/": {"sending": False},
        "GET /cluster/urls/": {"urls": [computer.url, computer.url]},
        "PUT /cluster/tokens/leave-1/": {"token": "cyme_o_leave"},
        "DELETE /branches/m1/": {},
    }
    return computer


def databases(computer):
    return list(computer.state.glob(f"*/{DATABASE_FILE}"))


def test_a_machine_that_is_not_set_up_cannot_leave(computer):
    assert "Neither 'init' nor 'join' has set up a branch" in computer.refusal("leave", "--yes")


@pytest.mark.parametrize(("stdin", "text"), [(io.StringIO, "add --yes"), (Keyboard, "[y/N]")])
def test_nothing_happens_without_a_yes(member, monkeypatch, stdin, text):
    monkeypatch.setattr(sys, "stdin", stdin("n\n"))
    assert text in member.refusal("leave")
    assert (member.asked, member.done) == ([], [])


def test_the_cluster_deletes_the_branch_and_its_database_is_wiped(member):
    code, printed = member.run("leave", "--yes")
    assert (code, member.done, databases(member)) == (0, ["SIGQUIT"], [])
    assert member.asked[-1] == "DELETE /branches/m1/"
    assert "still lists the branch" not in printed
    assert DRAIN not in member.asked


def test_the_last_running_machine_keeps_its_database(member):
    member.meet({"id": "m2", "state": "failed"})
    assert "that may be the only copy" in member.run("leave", "--yes")[1]
    assert len(databases(member)) == 1


def test_an_instance_that_cannot_move_needs_force(member):
    member.answers[DRY_RUN] = [MOVES, STAYS]
    assert "1 instance cannot move, such as w2: it is pinned" in member.refusal("leave", "--yes")
    assert (DRAIN in member.asked, member.done) == (False, [])


def test_an_instance_that_stays_is_not_waited_for(member):
    member.answers[DRY_RUN] = [MOVES, STAYS]
    member.answers["GET /instances/"] = [{"name": "w2", "state": "starting"}]
    leaving._drain(Calls(member), "m1", force=True)
    assert sum(each.startswith("GET /instances/") for each in member.asked) == 1


def test_a_branch_whose_workers_do_not_move_keeps_running(member):
    member.answers[DRY_RUN] = [MOVES]
    assert "The branch still has workers" in member.refusal("leave", "--yes")
    assert member.done == []


def test_a_branch_that_does_not_end_keeps_its_files(member):
    member.heeds_signals = False
    assert "still runs after 120 s" in member.refusal("leave", "--yes")
    assert databases(member) == [member.directory / DATABASE_FILE]
