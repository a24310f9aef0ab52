"""Fork servers that are greenlets, and speak the protocol over real sockets."""

import json
import os
import sys
from contextlib import suppress

import gevent
from gevent import socket
from gevent.event import AsyncResult, Event

from cyme.inside.programs.fork_server import HEAD_START
from cyme.interpreter.programs import Interpreter
from tests.hosting.process_table import FIRST_PID


class ServerProgram:
    """Stands for a ``Program``. ``answer`` is that to each request; None hangs up instead."""

    def __init__(self, pid, channel, *, has_head_start, hazard, can_work):
        self.pid = pid
        self.ended = AsyncResult()
        self.loaded = Event()
        self.answer = {"pid": pid + 1000}
        self.forks = []
        self.is_released = False
        greeting = {"pid": pid, "hazard": hazard, "can_work": can_work}
        self._serving = gevent.spawn(self._serve, channel, has_head_start, greeting)

    def release(self):
        self.is_released = True
        return self

    def end(self):
        self._serving.kill()
        self.ended.set(0)

    def _serve(self, channel, has_head_start, greeting):
        with channel, suppress(ConnectionError):
            if has_head_start:
                channel.recv(65_536)
            self.loaded.wait()
            send(channel, greeting)
            while attached := channel.recvmsg(1, socket.CMSG_SPACE(4))[1]:
                fork = socket.socket(fileno=int.from_bytes(attached[0][2], sys.byteorder))
                self.forks.append(fork)
                if self.answer is None:
                    fork.close()
                else:
                    send(fork, self.answer)
        self.ended.set(0)


class ServerPrograms(Interpreter):
    """Its attributes decide what the next server finds as it loads the application."""

    def __init__(self, directory):
        super().__init__(directory, {})
        self.started = []
        self.hazard = ""
        self.can_work = True
        self.hangs = False

    def start(self, python, arguments, *, variables, input_fd, **_):
        program = ServerProgram(
            FIRST_PID + len(self.started),
            socket.socket(fileno=os.dup(input_fd)),
            has_head_start=HEAD_START in variables,
            hazard=self.hazard,
            can_work=self.can_work,
        )
        if not self.hangs:
            program.loaded.set()
        self.started.append(program)
        return program

    def watch(self, child):
        return child

    def living(self):
        """Return whether each server lives, once all greenlets have done what they can."""
        for _ in range(5):
            gevent.idle()
        return [not each.ended.ready() for each in self.started]

    def close(self):
        for program in self.started:
            for fork in program.forks:
                fork.close()


def send(channel, message):
    channel.sendall(json.dumps(message).encode() + b"\n")
