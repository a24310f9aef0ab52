"""A model of Redis and of workers around the real ``Planner``. A seed orders its events."""

from collections import defaultdict, deque
from functools import partial
from math import inf
from random import Random

from cyme.inside.worker.fetching.rules import (
    WAITS_MAX,
    Capacity,
    EndTurn,
    Planner,
    Pop,
    Probe,
    Take,
    Wait,
)


class Model:
    """No wait times out and no worker looks by itself, so a lost wake-up stays visible."""

    def __init__(self, seed, keys, *, allows_unblock=True, reorders=False):
        self.chance, self.allows_unblock = Random(seed), allows_unblock
        self.reorders = reorders  # whether an answer can overtake one on another connection
        self.has_plain_worker = False
        self.lists = dict.fromkeys(keys, 0)
        self.lines, self.trackers = defaultdict(deque), defaultdict(list)
        self.wires = defaultdict(deque)  # each direction of a connection keeps its order
        self.workers, self.now, self.refuses_waits = [], 0.0, False

    def add_worker(self, **options):
        self.workers.append(worker := Worker(self, **options))
        worker.planner.on_consuming(list(self.lists))
        worker.decide()
        return worker

    def push(self, key):
        self.change(key, +1)
        self.serve(key)

    def change(self, key, difference, by=None):
        self.lists[key] += difference
        for worker in self.trackers.pop(key, ()):
            if worker is not by:
                worker.answer("main", partial(worker.planner.on_changed, [key]))

    def serve(self, key):
        while self.lists[key] and self.lines[key]:
            worker, wait = self.lines[key].popleft()
            self.change(key, -1)
            if isinstance(wait, Pop):
                for other in wait.keys - {key}:
                    self.lines[other].remove((worker, wait))
                worker.answer("all", worker.planner.on_pop_ended, 1)
            else:
                worker.claim(wait)

    def end_wait(self, worker, key):
        for entry in [
            each for each in self.lines[key] if each[0] is worker and type(each[1]) is Wait
        ]:
            self.lines[key].remove(entry)
            worker.answer(key, lambda: worker.planner.on_wait_ended(key, self.now))

    def step(self):
        """Deliver one request or answer, or else wait for a timer; return whether there was one."""
        if busy := [each for each in self.wires.values() if each]:
            self.chance.choice(busy).popleft()()
            return True
        worker = min(self.workers, key=lambda each: each.planner.due_at)
        if worker.planner.due_at == inf:
            return False
        self.now = max(self.now, worker.planner.due_at)
        worker.decide()
        return True

    def settle(self):
        assert not all(self.step() for _ in range(20_000)), "the workers ask without end"


class Worker:
    def __init__(self, model, slots=1, prefetch=4, connections=3, can_block=False):
        self.model, self.slots, self.prefetch = model, slots, prefetch
        self.connections = connections
        self.planner = Planner(batch=16, can_block=can_block)
        self.tasks = self.received = 0
        self.ended_turn = -1
        self.takes = []

    def finish(self, count=1):
        self.tasks = max(0, self.tasks - count)
        self.decide()

    def decide(self):
        connections = min(self.connections, self.planner.wanted_connections)
        free_slots = max(0, self.slots - self.tasks)
        capacity = Capacity(max(0, self.prefetch - self.tasks), free_slots, connections)
        for request in self.planner.decide(capacity, self.model.now):
            link = request.key if isinstance(request, Wait) else "main"
            self.model.wires[self, link, "out"].append(partial(self.run, request))

    def answer(self, link, event, messages=0):
        def receive():
            event()
            self.tasks += messages
            self.received += messages
            assert self.tasks <= self.prefetch + WAITS_MAX * self.model.reorders
            self.decide()

        self.model.wires[self, link if self.model.reorders else "any", "in"].append(receive)

    # At Redis

    def run(self, request):
        model = self.model
        if isinstance(request, Take):
            self.take(request)
        elif isinstance(request, Wait) and model.refuses_waits:
            self.answer(request.key, lambda: self.planner.on_wait_refused(request.key, model.now))
        elif isinstance(request, Wait):
            self.block(request, [request.key])
        elif isinstance(request, Probe):
            if model.has_plain_worker:
                self.answer("main", lambda: self.planner.on_plain_worker(model.now))
        elif isinstance(request, Pop):
            self.block(request, sorted(request.keys))
        elif isinstance(request, EndTurn):
            self.ended_turn = max(self.ended_turn, request.turn)
        elif model.allows_unblock:
            model.end_wait(self, request.key)

    def block(self, request, keys):
        for key in keys:
            self.model.lines[key].append((self, request))
        for key in keys:
            self.model.serve(key)

    def take(self, take):
        model, keys, sources = self.model, sorted(take.keys), []
        if take.turn <= self.ended_turn and any(model.lists[key] for key in keys):
            self.answer("main", self.planner.on_take_late)
            return
        for key in keys:
            while model.lists[key] and len(sources) < take.most:
                model.change(key, -1, by=self)
                sources.append(key)
            if self not in model.trackers[key]:
                model.trackers[key].append(self)
        if sources and take.ends_turn:
            self.ended_turn = take.turn
        empty = [key for key in keys if not model.lists[key]]
        self.takes.append(len(sources))
        self.answer("main", lambda: self.planner.on_taken(sources, empty, model.now), len(sources))

    def claim(self, wait):
        model = self.model
        if wait.turn <= self.ended_turn:
            model.change(wait.key, +1)
            self.answer(wait.key, lambda: self.planner.on_wait_late(wait.key, model.now))
            return
        if wait.ends_turn:
            self.ended_turn = wait.turn
        found = {"has_message": True, "has_more": model.lists[wait.key] > 0}
        self.answer(wait.key, lambda: self.planner.on_wait_ended(wait.key, model.now, **found), 1)
