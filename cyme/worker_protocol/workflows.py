"""What workers report about workflows.

The event ``task-received`` of a task in a workflow has a *plan*: a JSON list of steps, of which the
first is the task itself. A step is ``[id, name, after, inside, size]``:

* ``id`` is empty for the task itself, and where Celery has not chosen one yet;
* ``name`` is empty for a group, and ``size`` counts its members if the message lists them;
* ``after`` is the index of the step that it follows, and ``inside`` that of the group of which it
  is a member or begins one; -1 for none.
"""

#: Celery's task that polls the results of a chord, with a result backend that cannot count them.
UNLOCK_TASK = "celery.chord_unlock"
