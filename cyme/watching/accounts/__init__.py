"""The account of each task's work, and the statistics that decide whether that work has changed.

The model: each run of a task is a Bernoulli trial for each kind of error. A rate is unknown, and
constant until something changes. Real errors depart from that model in two ways, and the rules
allow for both: they come in bursts, and an outage of another service hits all code at once.

The same test serves all other figures. A run is a hit if it sends a certain task, takes longer than
some limit, grows its process, or is discarded.

============  ======================================================================================
term          meaning
============  ======================================================================================
kind          The class of an exception, and the statement that raised it.
hit           A run with the property that is counted, such as a kind of error.
count         The hits among some runs. A *bin* is the count of a span of time.
baseline      The count that another one is tested against: of the earlier code, or an earlier time.
Bayes factor  The evidence that a count has a higher rate than its baseline.
precedent     An error of the earlier code that a new kind may continue under another name or place.
burst         Errors that come close together and pass by themselves, as from one customer's rows.
streak        The errors since the last success of a task.
onset         An error right after a success. Onsets have the rate of independent errors, and a
              streak has only one. So a long outage does not make its error usual.
work          All counts apart from the errors: arrivals, discards, durations, memory and sends.
change point  The moment from which a task has a higher rate.
============  ======================================================================================

=================  =================================================================================
module             job
=================  =================================================================================
``run_counter``    Finds the app and the release of each event, and passes it to the next two.
``work_counter``   Reads the ``work`` of a run. ``parents`` finds the run that has sent it.
``endings``        Reads how a run has ended. ``kinds`` classifies its error.
``record``         Counts the runs of each task in ``periods``. ``storage`` saves the counts.
``worker_counts``  Counts the same runs by worker, for the last minutes. ``polls`` follows retries.
``evidence``       The one test for a changed rate. Deploys, the diagnosis and the scaler share it.
``samples``        Chooses the runs of a release and of the earlier code, without ``outages``.
``precedents``     Finds the earlier error that a new kind may continue.
``comparison``     The two-sample test: how severe is each kind of error for a release?
``work_changes``   The two-sample tests of the work.
``change_points``  The test over time: since when does a task fail more?
=================  =================================================================================

A run belongs to the release that its worker's process had at its first event. The diagnosis reads
the account at the event leader. Releases, the scaler and the groups of failures gather it through
``watching.tasks.accounts``.
"""
