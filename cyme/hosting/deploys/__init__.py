"""Restarts the workers of an app one after another, and rolls a bad change back.

A release is a record with two *revisions*, before and after, and its progress. ``models.releases``
explains why that is safe without consensus. A step needs only the record and fresh reports, so any
branch can take the next one. Restarts that no release paces take turns (``supervisor.turns``).

A deployed revision names the directories that its links led to. ``controller.application.released``
puts them into every spec, so no caller follows a link by itself. Only a deploy, a requested restart
and ``describe`` compare the links with the record.

A release is not part of its app's record, because a step of the driver would compete with a caller
for the last write.

``checks`` does each branch's work: it loads the code, runs the gate and ends a hung worker.
``facts`` gathers the rest of the report. ``trial_tasks`` compares the tasks of instances.
``watching.releases`` has the rules, and writes the records.
"""
