"""A deploy names each periodic task that Cyme will not send."""

from cyme.models.application import Application
from cyme.models.records import App, Schedule, Stamp, WorkerSpec
from cyme.models.releases import COMPARISON, STRANDING
from cyme.values import replace
from cyme.watching.releases.rules.changes import Changes, Consumers, doubts, objection, sentences
from cyme.watching.releases.rules.periodic_tasks import unsent_entries
from tests.rules.releases.samples import deploy

STAMP = Stamp(1, 0, "b1")
DAILY = Schedule(app="shop", name="daily-mail", task="mail", source="application", stamp=STAMP)


def changes(entries, schedules=(DAILY,), *, before=(), follows_beat=True):
    app = App(name="shop", spec=WorkerSpec(), follows_beat=follows_beat, stamp=STAMP)
    old, new = Application(beat_entries=before), Application(beat_entries=entries)
    return [Changes(unsent=tuple(unsent_entries(app, old, new, schedules)))]


def test_an_entry_that_cyme_could_no_longer_send_stops_the_deploy():
    every = changes((("daily mail", "its kind is unknown"),))
    assert "daily mail: its kind is unknown. If that is" in objection(deploy(), every, Consumers())
    assert not objection(deploy(waived=(STRANDING,)), every, Consumers())


def test_a_removed_entry_and_a_new_refused_one_are_only_named():
    every = changes((("odd", "its kind is unknown"),))
    assert not objection(deploy(), every, Consumers())
    assert sentences(every, Consumers()) == (
        "Cyme will not send the periodic task odd: its kind is unknown.",
        "Cyme will not send the periodic task daily-mail: the new code no longer has it.",
    )


def test_schedules_that_stay_are_not_named():
    assert changes((("daily mail", ""),)) == changes(None) == [Changes()]
    assert changes((), [replace(DAILY, is_enabled=False)]) == [Changes()]
    for other in ({"source": "django"}, {"source": ""}, {"task": "celery.backend_cleanup"}):
        assert changes((), [replace(DAILY, **other)]) == [Changes()]


def test_the_first_entry_of_an_application_needs_a_sender():
    entries = (("daily mail", ""),)
    [line] = sentences(changes(entries, (), follows_beat=False), Consumers())
    assert "'cyme take-over shop'" in line
    assert changes(entries, (), before=entries, follows_beat=False) == [Changes()]


def test_a_removed_entry_is_a_doubt_whoever_sends_it():
    of_beat = changes((), (), before=(("daily-mail", ""),), follows_beat=False)
    for every in (changes(()), of_beat):
        assert doubts(deploy(), every) == [
            "the new code no longer has the periodic task daily-mail"
        ]
        assert not any(doubts(deploy(waived=(it,)), every) for it in (STRANDING, COMPARISON))


def test_a_new_entry_that_cyme_cannot_send_is_no_doubt():
    assert doubts(deploy(), changes((("odd", "its kind is unknown"),), ())) == []


def test_a_callers_schedule_with_the_name_of_a_refused_entry_stops_no_deploy():
    every = changes((("daily mail", "its kind is unknown"),), [replace(DAILY, source="")])
    assert objection(deploy(), every, Consumers()) == ""
