"""The task history: the outcome of each task, kept for days in SQLite files.

The way of a task
-----------------

1. The event leader notes the task in a buffer (``history``), and does not wait.
2. Every few seconds, one thread writes the buffer into the branch's own file, as a batch
   (``volume_store``, ``volume_file``, ``writer``). That transaction also removes what is too old or
   has no room (``bounds``).
3. A second branch applies the same batch to its copy of the file (``copying``).
4. A question goes to all branches. Each reads the files for which it answers (``queries``), and the
   asking branch adds up. ``volumes`` explains why no file counts twice.

``schema`` has the tables. ``rows``, ``attempts``, ``performance`` and ``words`` fill them.
``search``, ``cured``, ``charts`` and ``workflows`` only read, through ``connections``.
``text_conditions`` and ``hints`` have the SQL of a search.

Terms
-----

volume
    The file that one branch has written. Its *label* is a row with its id and its state.
batch
    One write to a volume, which is one transaction.
mark
    The version of a volume. Each batch leads from one mark to the next.
snapshot
    A task as its events have shown it so far (``TaskSnapshot``). A row stores the latest one.
position
    The key of a row. It consists of the time of the task's last event and a hash of its id.
labels
    The values that many tasks share, such as the name, the queue and the state.
figures
    Sums over the tasks of a minute or a longer *step*. Charts and rankings read them.
unlisted
    A success that counts in the figures but gets no row, because the branch is overloaded.
span
    A period in which the branch listened to a broker or, if it has a reason, lost data.
ties
    The ids of the tasks, roots and groups that belong to one workflow.
lead
    A task through which a search has found a workflow.
"""
