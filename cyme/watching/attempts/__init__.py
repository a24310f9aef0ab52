"""A task is a list of attempts, and its record is a pure function of the set of its events.

* ``states`` has the table of the states and their precedence;
* ``joining`` turns a set of events into attempts, which ``heard`` describes;
* ``copies`` has the rule for the attempts of a broadcast, and ``plain_broadcasts`` finds those;
* ``record`` derives the record of a task from those attempts.

A task's row in the history has only the attempt that sets its state. So every other one is stored
as an ``attempt`` (``cyme.watching.history.attempts``), and ``timeline`` joins these with the row.
"""
