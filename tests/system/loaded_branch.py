"""A process that has loaded what a branch needs, and is copied for each branch that a test starts.

To load it takes a branch most of the processor time of its start. :mod:`tests.system.copies` gives
it a listening socket and the factor for timers. Each connection starts one branch, and receives its
process id and later its exit code. The process ends with its standard input.
"""

# ruff: noqa: E402 - nothing may be loaded before it is patched, as in cyme.branch.__main__

from gevent import monkey

monkey.patch_all()

import json
import os
import select
import sys

from cyme.base.runtime import timers

timers.factor = float(sys.argv[2])

from cyme.branch.__main__ import end
from cyme.branch.command_line import DRIVERS, run

sys.modules.update(dict.fromkeys(DRIVERS))
import cyme.branch.hosting.half
import cyme.branch.serve  # noqa: F401 - these two take the time

# A greenlet that waits before the copy is made would go on in it, so nothing here uses gevent.
Socket = monkey.get_original("socket", "socket")
fork = monkey.get_original("os", "fork")
wait = monkey.get_original("os", "waitpid")
Poll = monkey.get_original("select", "poll")


def serve(listener):
    """Make copies, and return in each of them the arguments of the branch that it is to be."""
    inputs = Poll()  # the listener's descriptor may be too high for select()
    for each in (listener, sys.stdin):
        inputs.register(each, select.POLLIN)
    # SIGCHLD is not ignored, or the system would count the processor time of no branch.
    while sys.stdin.fileno() not in dict(inputs.poll()):
        connection, _ = listener.accept()
        if fork() == 0:
            listener.close()
            return keep(connection)
        connection.close()
    os._exit(0)


def keep(connection):
    """Start the branch in one more copy, and report its exit code."""
    with connection.makefile("rb") as asked:
        request = json.load(asked)
    pid = fork()
    if pid == 0:
        connection.close()
        become(request)
        return request["arguments"]
    connection.sendall(b"%d\n" % pid)
    exit_code = os.waitstatus_to_exitcode(wait(pid, 0)[1])
    connection.sendall(b"%d\n" % exit_code)
    os._exit(0)


def become(request):
    """Take over what the system would have given to a program that it starts."""
    os.setsid()
    os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
    log = os.open(request["log"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    for output in (sys.stdout, sys.stderr):
        os.dup2(log, output.fileno())
    os.environ.clear()
    os.environ.update(request["environment"])
    exec(request["change"], {})


if __name__ == "__main__":
    end(run(serve(Socket(fileno=int(sys.argv[1])))))
