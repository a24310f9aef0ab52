"""Runs failed tasks again: a retry, a correction, and the sending of a workflow's continuation.

A retry by id enters at ``by_id``, a correction at ``corrections``, and a retry by filter at
``use_cases``. All become one ``run``, which takes each task from its kept message, or else from its
``recorded`` arguments. ``sender`` notes each failure in ``reruns`` before it sends the task, so no
failure runs again twice. ``facts`` finds the tasks and their brokers, and ``rules`` decides which
are sent. ``copies`` deletes the kept messages of an app with that app.

``by_id`` first asks whether a chord waits only for that task, through the protocol
``WaitingChords``, which ``workflows`` implements.
"""
