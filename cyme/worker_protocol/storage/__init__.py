"""Keeps the dispensable data of Cyme on Redis within one budget.

An *item* is the copy of a failed message, or the result of a queued URL. The items of one task name
form a *share*, and so do all results.

Laws:

* the budget is a part of the memory that all others leave free, so it shrinks as they grow;
* a script that adds an item also makes room for it. A branch makes room when nothing is added;
* the oldest item of the largest share gives way first;
* the index only describes the items. A branch mends it after the loss of a key, and after writes
  of releases up to 0.4, which do not know it;
* every key expires.
"""
