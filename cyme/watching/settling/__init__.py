"""Settles the open tasks of a broker by what holds them.

Events say what has happened, and their absence says nothing. So the event leader compares each open
task that is in doubt with its worker and its broker. It enters the verdict into the ledger, like an
event. Lists, workflows, findings and alerts then all read that one state.

* ``rules.doubts`` chooses the tasks that are worth a question, so a healthy fleet gets none;
* ``rules.processes`` decides whether the process that had a task still has it;
* ``rules.verdicts`` has the one rule, and its laws;
* ``stored_tasks`` adds the open tasks that only the history has, as after a restart.
"""
