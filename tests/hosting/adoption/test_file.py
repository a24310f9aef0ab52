"""The adoptions of a branch outlast its restart."""

from cyme.hosting.adoption.file import ADOPTIONS_MAX, AdoptionFile
from cyme.hosting.adoption.rules.steps import Adoption
from cyme.models.requests.adoptions import AdoptionState
from cyme.models.workers import Process


def adoption(instance, state=AdoptionState.STARTING):
    return Adoption(
        node="mail@web1",
        branch="b1",
        process=Process(7, 1.0, "boot"),
        celery_app="shop",
        app="shop",
        instance=instance,
        state=state,
        reason="",
        since=0.0,
    )


def test_a_branch_begins_without_adoptions_and_finds_them_after_a_restart(tmp_path, caplog):
    first = AdoptionFile(tmp_path / "adoptions.json")
    first.load()
    assert (first.all(), caplog.text) == ([], "")
    first.put(adoption("w1"))
    second = AdoptionFile(tmp_path / "adoptions.json")
    second.load()
    assert second.all() == [adoption("w1")]


def test_the_next_step_of_an_adoption_pushes_no_other_one_out():
    file = AdoptionFile()
    for number in range(ADOPTIONS_MAX):
        file.put(adoption(f"w{number}"))
    file.put(adoption("w5", AdoptionState.DONE))
    assert len(file.all()) == ADOPTIONS_MAX
