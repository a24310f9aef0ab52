"""Questions travel together only to workers that have shown that they answer them all."""

from unittest.mock import Mock

from cyme.brokers.answers import FRAGILE, QUESTIONS
from cyme.brokers.control.batches import Batches
from cyme.brokers.control.mailbox import Mailbox, complete_replies, questions, usable_replies


def messages_for(batches, *, reads_also):
    """Ask one worker two questions, and return the number of messages."""
    sent = []

    def ask(commands, *_timeouts):
        sent.extend(commands)
        for each in commands:
            each.answers["w1"] = each.command
            if reads_also and each.also is not None:
                each.batching.add("w1")
                for further in each.also:
                    further.answers["w1"] = further.command

    asked = questions(("active", "stats"), ["w1"])
    batches.ask(Mock(Mailbox, ask=ask), asked, 1.0, 1.0)
    assert complete_replies(asked) == {"w1": {"active": "active", "stats": "stats"}}
    return len(sent)


def test_a_plain_worker_that_takes_a_known_name_still_answers_everything():
    batches = Batches()
    abilities = [True, True, False, False, True, True]
    assert [messages_for(batches, reads_also=each) for each in abilities] == [2, 1, 2, 2, 2, 1]


def test_a_plain_worker_may_leave_out_the_last_replies_which_it_may_fail_to_encode():
    asked = questions(QUESTIONS, ["whole", "plain", "solo", "late"])
    for node, count in {"whole": 6, "plain": 3, "solo": 2, "late": 5}.items():
        for each in asked[:count]:
            each.answers[node] = []
    asked[0].batching.add("late")
    assert {node: QUESTIONS.keys() - each for node, each in usable_replies(asked).items()} == {
        "whole": set(),
        "plain": FRAGILE,
    }
