"""Old queues that nobody sends to."""

from cyme.models.inspection import StrayQueue
from cyme.values import replace
from cyme.watching.diagnosis.rules.abandoned import StrayPasts
from cyme.watching.diagnosis.rules.diagnose import diagnose
from tests.rules.diagnosis.builders import facts, worker

OLD = StrayQueue(name="mails_old", depth=400, task="mail", idle_s=7200.0)
READ = replace(OLD, idle_s=5.0)


def in_use(*searches):
    """Return whether each search, five minutes after the last, finds a queue in use."""
    pasts = StrayPasts()
    return [bool(pasts.split(it, 300 * n, 30 + 300 * n)[0]) for n, it in enumerate(searches)]


def test_an_old_queue_is_a_note_with_its_age():
    _, abandoned = StrayPasts().split([OLD, replace(OLD, name="other", task="foreign")], 0, 30)
    found = diagnose(facts(worker(), depth=0, abandoned=abandoned, known_tasks={"mail"}))
    assert found.verdict(has_muted=False).startswith(
        "Nothing is stuck, but the queue mails_old has 400 old messages and no worker (none has "
        "arrived for at least 2 h)."
    )


def test_one_new_message_puts_it_in_use_for_good():
    more = [replace(READ, depth=401)]
    assert in_use([OLD], [READ], more, more, more, more) == [False] * 2 + [True] * 4


def test_a_restart_does_not_make_a_queue_with_an_alert_look_abandoned():
    pasts = StrayPasts()
    assert pasts.split([OLD], 0, 30, alerted=["mails_old"]) == ((OLD,), ())
    assert pasts.split([OLD], 3600, 3630) == ((OLD,), ())


def test_without_an_age_it_must_have_been_there_first_and_stay_as_it_is():
    assert in_use([READ], [READ], [READ]) == [True, True, False]
    assert in_use([], [READ], [READ], [READ], [READ])[-1]
