"""A route whose broker does what a test tells it."""

from math import inf

from cyme.inside.worker.outbox.backlog import first_within


class Route:
    """Attributes:
    errors: What the next sends raise.
    batches: The batches that have arrived.
    """

    idle_s = 30.0
    is_blocked = False

    def __init__(self):
        self.errors, self.batches, self.calls = [], [], []
        self.meanwhile = lambda: None

    def open(self):
        self.calls.append("open")

    def batch_of(self, items):
        return first_within(items, 10_000)

    def send(self, batch):
        self.meanwhile()
        if self.errors:
            raise self.errors.pop(0)
        self.batches.append([each.task_id for each in batch])
        return [each for each in batch if each.kind == "unsendable"]

    def is_refusal(self, error):
        return isinstance(error, PermissionError)

    def close(self, *, has_failed):
        self.calls.append("drop" if has_failed else "close")


def run(sender, clock, duration_s=0.0):
    """Do the work of a sender's thread for some time, and return when its next work is due."""
    ends_at = clock.now + duration_s
    while clock.now + (wait_s := sender.step()) <= ends_at:
        clock.sleep(wait_s)
    due_at = clock.now + wait_s
    clock.now = max(clock.now, ends_at)
    return inf if wait_s == inf else round(due_at - clock.now, 6)
