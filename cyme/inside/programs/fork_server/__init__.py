"""The fork server: a process that loads an application once, and forks its workers.

It runs in the application's interpreter, imports the standard library and Celery alone, and runs on
Python 3.8. ``cyme.hosting.supervisor.celery_multi.fork_servers`` is its counterpart in the branch.

The server's command line is that of its workers, without the options that differ between them. Its
standard input is a Unix socket to the branch, and it ends when the branch closes that socket. All
messages are lines of JSON:

1. The server loads the application. With a head start, it then awaits the real ``arguments`` and
   ``variables``, or sends ``{"outdated": why}`` and ends. It sends ``{"pid": number, "hazard":
   text, "can_work": boolean}``. An empty text means that it can fork. Otherwise it ends, unless it
   can work: then it takes the part of the child below, until it has become a worker.
2. For each worker, the branch sends one byte with a new socket. On that socket the server answers
   ``{"changed": path}`` if its code is outdated. Otherwise it forks, and the child answers
   ``{"pid": number}``.
3. The branch sends the child one byte with the worker's output file, and then its ``Identity``. The
   child assumes it, answers ``{}`` and runs the worker. If the branch closes the socket instead,
   the child ends. So a server that forks too late starts no second worker. The identity of
   another user's worker has ``places``. The child asks for the descriptor of each with ``{}``.
4. In place of an identity, the branch may send ``{"sender": arguments}``. The child then runs
   ``cyme.inside.programs.sender`` on the file.

The fork server forks twice, so the branch inherits the worker and learns how it ends. The child
overwrites the command line and the marker that the kernel shows, and then looks like a cold worker.
A server that must not fork does that itself. With a *head start*, a server begins with a guess of
the launch while the reader runs. In its first seconds, a server also forks the sender.
"""

#: The first argument of a fork server. Blanks follow it, to reserve room for a worker's title.
FLAG = "--fork-server"
TITLE_BYTES_MAX = 4096

#: A variable of blanks, which reserves room for the variable that identifies a worker.
RESERVE = "CYME_RESERVE"
#: The variable of a server that has a head start.
HEAD_START = "CYME_HEAD_START"
