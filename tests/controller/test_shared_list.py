"""A list that each branch keeps in a file, and exchanges with the others."""

import errno

import gevent
import pytest

from cyme.base.greenlets.gather import for_all
from cyme.controller import shared_list
from cyme.controller.shared_list import SharedList
from cyme.errors import OwnerUnreachable, Unavailable
from cyme.models.branches import BranchInfo, BranchState
from cyme.peers.peers import Peers
from tests.doubles import recorder
from tests.support import FakeMembers


def union(ours, theirs):
    return tuple(sorted({*ours, *theirs}))


class Branch:
    """The branch b2. ``others`` has the numbers of each other branch, or its error."""

    def __init__(self, path):
        self.members = FakeMembers(*(BranchInfo(id=each) for each in ("b2", "b1", "b3")))
        self.others, self.asked = {"b1": (), "b3": ()}, []
        self.numbers = SharedList(
            what="numbers",
            path=path,
            items_type=tuple[int, ...],
            merged=union,
            peers=Peers(self.members, "b2"),
            exchange=self._exchange,
        )

    def _exchange(self, branches, items):
        def ask(branch):
            if isinstance(self.others[branch], Exception):
                raise self.others[branch]
            self.others[branch] = union(self.others[branch], items)
            return self.others[branch]

        self.asked = branches
        return for_all(branches, ask, timeout_s=30.0)

    def shares_with(self, **how):
        self.numbers.share(**how)
        return self.asked


@pytest.fixture
def path(tmp_path):
    return tmp_path / "numbers.json"


@pytest.fixture
def disk(monkeypatch):
    write = recorder(shared_list.replace_file, wraps=lambda path, text: path.write_text(text))
    monkeypatch.setattr(shared_list, "replace_file", write)
    monkeypatch.setattr(shared_list, "in_thread", lambda work: work())
    return write


def test_only_changes_are_written_and_they_outlast_a_restart(path, disk):
    numbers = Branch(path).numbers
    for items in ([], [2], [2], [1], [3]):
        numbers.merge(items, must_write=False)
    assert (Branch(path).numbers.merge([]), disk.call_count) == ((1, 2, 3), 3)


def test_on_a_full_disk_only_an_urgent_change_takes_effect_and_is_written_later(path, disk):
    branch = Branch(path)
    disk.side_effect = OSError(errno.ENOSPC, "No space")
    with pytest.raises(Unavailable, match="No space"):
        branch.numbers.merge([1])
    assert branch.numbers.merge([2], must_write=False) == (2,)
    branch.numbers.share()
    assert branch.others == {"b1": (2,), "b3": (2,)}
    branch.others, disk.side_effect = dict.fromkeys(branch.others, OwnerUnreachable("Cut.")), None
    branch.numbers.share()
    assert path.read_text() == "[2]"


@pytest.mark.usefixtures("disk")
def test_an_unreadable_file_is_known_as_such_until_a_list_replaces_it(path):
    path.write_text("[1, 2")
    numbers = Branch(path).numbers
    assert (numbers.merge([]), numbers.is_unreadable, path.read_text()) == ((), True, "[1, 2")
    numbers.merge([], must_write=False)
    assert (numbers.is_unreadable, path.read_text()) == (False, "[]")


@pytest.mark.parametrize("news", [1, 3])
def test_branches_are_asked_until_they_have_the_same_list(news):
    branch = Branch(None)
    branch.numbers.merge([2])
    branch.others["b1"] = (news,)
    assert (branch.shares_with(), branch.numbers.confirmed()) == (["b1", "b3"], {"b1"})
    assert (branch.shares_with(), branch.numbers.confirmed()) == (["b3"], {"b1", "b3"})
    assert (branch.shares_with(), branch.others["b3"]) == ([], union([2], [news]))
    branch.members.change("b3", boot=2)
    assert branch.shares_with() == ["b3"]
    branch.members.change("b3", state=BranchState.FAILED)
    assert branch.shares_with(again=True) == ["b1"]


def test_a_reader_does_not_wait_for_a_write(path, disk):
    numbers = Branch(path).numbers
    numbers.load()
    with numbers.writing:
        reading = gevent.spawn(numbers.load)
        gevent.idle()
        assert reading.successful()
