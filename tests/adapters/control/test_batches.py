"""Questions travel together only to workers that have shown that they answer them all."""

from unittest.mock import Mock

from cyme.brokers.control.batches import Batches
from cyme.brokers.control.mailbox import Mailbox, complete_replies, questions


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
