"""Names the mistakes of an application that its own traffic shows, before they do harm.

The diagnosis says why work is stuck now. The review says what will hurt one day. It reads the
diagnosis's facts and the accounts of tasks, and asks the workers how their tasks are set up.

Laws:

* an item rests on a measurement. A setting alone is never one;
* an item goes with its cause: the present settings and the latest runs decide;
* a check that lacks its facts says so, and does not count as passed;
* the review runs only when somebody asks. It raises no alert.

``models.catalogue`` has the checks in the order of their harm, and ``rules.checks`` applies their
rules.
"""
