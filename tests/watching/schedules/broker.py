"""A broker in memory: it has one lease, and takes runs and their moments from its holder alone."""

from cyme.errors import BrokerUnavailable
from cyme.models.moments import Moments


class FakeBroker:
    """The broker.

    Attributes:
        holder: The lease that is held.
        moments: The moments that are stored with it.
        runs: What was sent, as pairs of the schedule and when the run was due.
        transactions: How many runs each send had.
        unanswered: So many of the next sends succeed, and nobody hears of it.
        refuses: Schedules whose runs no queue takes.
        asked_in_vain: How often others asked for the lease while it was held.
    """

    def __init__(self):
        self.holder = None
        self.moments = Moments()
        self.requests = []
        self.runs = []
        self.transactions = []
        self.unanswered = 0
        self.refuses = ()
        self.asked_in_vain = 0


class FakeLease:
    """The ``Lease`` port."""

    names_rejected_runs = False

    def __init__(self, broker):
        self._broker = broker
        self.is_cut_off = False
        self.failures = 0
        self.answers = 0

    def _connect(self):
        if self.is_cut_off:
            self.failures += 1
            raise BrokerUnavailable("it cannot be reached")
        self.answers += 1

    def take(self, request):
        self._connect()
        if self._broker.holder not in (None, self):
            self._broker.asked_in_vain += 1
            self._broker.requests.append(request)
            return None
        self._broker.holder = self
        return self._broker.moments

    def send(self, runs, moments):
        self._connect()
        if self._broker.holder is not self:
            return None
        tasks = [run.task for run in runs]
        sent = {
            each.id: (each.headers["cyme_schedule"], each.headers["cyme_due"]) for each in tasks
        }
        refused = {run for run, (name, _) in sent.items() if name in self._broker.refuses}
        self._broker.runs += [what for run, what in sent.items() if run not in refused]
        self._broker.moments = moments
        if runs:
            self._broker.transactions.append(len(runs))
        if runs and self._broker.unanswered:
            self._broker.unanswered -= 1
            raise BrokerUnavailable("it does not answer")
        return dict.fromkeys(refused, "no queue is bound to its route")

    def renew(self):
        self._connect()
        return self._broker.holder is self

    def requests(self):
        found, self._broker.requests = self._broker.requests, []
        return found

    def release(self):
        if self._broker.holder is self:
            self._broker.holder = None

    close = release
