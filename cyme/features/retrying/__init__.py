"""Runs failed tasks again.

A retry by id enters at ``by_id``, and a retry by filter at ``use_cases``. ``facts`` finds the tasks
and their brokers, ``rules`` decides which are sent, and ``run`` sends them. ``copies``
deletes the kept messages of an app with that app.

``by_id`` first asks whether a chord waits only for that task, through the protocol
``WaitingChords``, which ``workflows`` implements.
"""
