"""Writes runs into an error record, one after the other."""

from itertools import count

from cyme.watching.accounts.comparison import compare
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.samples import Sides
from cyme.watching.performance.runs import Series

#: A letter of a pattern is a run that fails so. A small letter is retried, and a dot succeeds.
EXCEPTIONS = {
    "K": "KeyError('currency')",
    "V": "ValueError('no address')",
    "C": "ConnectionError('refused')",
    "I": "ModuleNotFoundError('bank')",
    "U": "NotRegistered('pay')",
}


class Story:
    def __init__(self):
        self.record, self.now, self._ids = Accounts(), 1000.0, count()

    def old(self, pattern, *, every_s=1.0, release=0, name="pay", uuid=None, **more):
        for letter in pattern:
            self.now += every_s
            fields = {"exception": EXCEPTIONS.get(letter.upper(), ""), "place": "t.py:9 in pay"}
            fields |= {"is_retried": letter.islower(), **more}
            ending = Ending(Series("shop", name, release), uuid or f"t{next(self._ids)}", **fields)
            self.record.take(ending, self.now)
        return self

    def new(self, pattern, **more):
        return self.old(pattern, release=2, **more)

    def both(self, old, new):
        """Each second, the earlier code runs a whole pattern, and the release one letter."""
        for letter in new:
            self.new(letter).old(old, every_s=0.0)
        return self

    def wait(self, seconds):
        self.now += seconds
        return self

    @property
    def pay(self):
        return self.record.of("shop", "pay")

    def results(self, **sides):
        return compare(list(self.record), Sides(release=2, **sides), self.now)

    def severity(self, **sides):
        return next((each.severity.name for each in self.results(**sides)), "USUAL")


def healthy(runs=300):
    return Story().old("." * runs)
