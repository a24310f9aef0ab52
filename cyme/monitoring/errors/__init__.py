"""The error record, and the statistics that decide whether a task fails more than it did.

The model: each run of a task is a Bernoulli trial for each kind of error. A rate is unknown, and
constant until something changes. Real errors depart from that model in two ways, and the rules
allow for both: they come in bursts, and an outage of another service hits all code at once.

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
change point  The moment from which a task has a higher rate.
============  ======================================================================================

=================  =================================================================================
module             job
=================  =================================================================================
``endings``        Reads how a run has ended. ``kinds`` classifies its error.
``record``         Counts the runs of each task in ``periods``. ``storage`` saves the counts.
``evidence``       The one test for a changed rate. Deploys, the diagnosis and the scaler share it.
``samples``        Chooses the runs of a release and of the earlier code, without ``outages``.
``precedents``     Finds the earlier error that a new kind may continue.
``comparison``     The two-sample test: how severe is each kind of error for a release?
``change_points``  The test over time: since when does a task fail more?
=================  =================================================================================
"""
