"""One instance that is walked through decisions, and what a test lets it see."""

from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.causes import ExitCause
from cyme.hosting.supervisor.rules.state import (
    Decision,
    DesiredState,
    Memory,
    ObservedState,
    RestartPolicy,
    Situation,
    Timeouts,
)
from cyme.models.status import InstanceState
from cyme.models.workers import Process, ProcessState, ProcessStatus, Report
from cyme.values import replace

POLICY = Timeouts(
    start_timeout_s=30,
    start_timeout_s_each=5,
    stop_timeout_s=60,
    kill_timeout_s=10,
    unresponsive_after_s=60,
    wait_after_broker_revived_s=35,
    restarts=RestartPolicy(failures_max=3, delay_s_first=5, jitter=0),
)
DESIRED = DesiredState(runs=True, digest="d1", queues={"dq.w": ""}, limits=(1, 1))
CHANGED = replace(DESIRED, digest="d2")
SOLO = replace(DESIRED, answers_when_busy=False)
UNWANTED = replace(DESIRED, runs=False, why_not="it is not enabled")
REMOVED = replace(DESIRED, runs=False, removed=True, why_not="it was deleted")
PROCESS = Process(pid=7, started=1.0, boot_id="b", digest="d1")
ALIVE = ProcessStatus(state=ProcessState.ALIVE, cpu_s=1.0, pids=(7,))
PAUSED = replace(ALIVE, state=ProcessState.PAUSED)
KILLED = ProcessStatus(state=ProcessState.GONE, exit_status=-9)
FAILED = ProcessStatus(state=ProcessState.GONE, exit_status=1)
OK = Report(queues=frozenset({"dq.w"}), limits=(1, 1))
NO_MODULE = ExitCause("ImportError: no module named shop")


def wants(**queues):
    """What is desired of an instance that consumes from further queues."""
    return replace(DESIRED, queues={"dq.w": "", **queues})


def sees(process_status=ALIVE, **seen):
    """What is observed while a broker has long been up, and the log names a cause."""
    usual = {"broker_since": -1000.0, "cause": NO_MODULE}
    return ObservedState(process_status=process_status, **{**usual, **seen})


class Walk:
    """Walks one instance through decisions, keeping its memory, and remembers what was done."""

    def __init__(self, desired=DESIRED, memory=None, policy=POLICY):
        self.desired = desired
        self.memory = memory if memory is not None else Memory()
        self.policy = policy
        self.now = 0.0
        self.last = Decision(self.memory)

    def case(self, observed):
        return Situation(self.desired, observed, self.policy, "w", self.now)

    def take(self, decision):
        self.last, self.memory = decision, decision.memory
        return decision.actions

    def see(self, observed=None, *, at=None):
        """Decide on what is observed, by default that there is no process; return the actions."""
        self.now = self.now if at is None else at
        observed = observed if observed is not None else sees(None)
        leaving = observed.leaving or (ALIVE,) * len(self.memory.leaving)
        case = self.case(replace(observed, leaving=leaving))
        return self.take(decide.decide(case, self.memory))

    def hear(self, report=OK, *, at=None, process_status=ALIVE):
        """Decide on an answer to what was just asked."""
        self.now = self.now + 2 if at is None else at
        return self.see(sees(process_status, report=report, asked_at=self.now))

    def start(self, process=PROCESS):
        """Have it started as soon as it may be."""
        self.see()
        self.started(process)

    def started(self, process=PROCESS):
        self.memory = decide.started(self.memory, process, self.desired, self.now)

    def commanded(self, *, is_sure=True):
        self.memory = decide.commanded(self.memory, self.now, is_sure=is_sure)

    @property
    def state(self):
        return self.memory.state

    @property
    def reason(self):
        return self.memory.reason

    @property
    def kinds(self):
        return [event.kind for event in self.last.events]


def running(desired=DESIRED, *, at=100.0, policy=POLICY):
    walk = Walk(desired, policy=policy)
    walk.now = at - 2
    walk.start()
    walk.hear(at=at)
    assert walk.state is InstanceState.RUNNING
    return walk
