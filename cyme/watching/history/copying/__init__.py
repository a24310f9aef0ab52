"""Keeps each volume of the history on two branches. ``volumes`` has the rules and the argument.

An *inventory* lists the volumes that a branch has. A branch that has volumes exchanges inventories
with all others when the branches or its volumes change. So it knows for which volumes it is the
*first* branch. The first branch answers questions from a volume, and keeps a second one up to date.

All data is pushed, because a branch that stops can still call but no longer answers.

* ``loop`` builds the other parts, and runs the rounds.
* ``inventories`` knows which branch has which volume.
* ``copies`` tells readers which branches they need.
* ``sender`` and ``receiver`` are the two ends of a transfer.
* ``disk`` lets them use this branch's files from a greenlet.
"""
