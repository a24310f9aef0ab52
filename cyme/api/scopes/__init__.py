"""Confines the token of an app to that app, and limits the changes that a watch accepts.

Laws:

* An operation that ``table`` does not list refuses such a token. If it is a change, a watch also
  refuses it to its users, and a second watch to everybody.
* The asked branch checks the request before it asks any other, and narrows the reply afterwards.
  So no other branch, of whatever version, needs to know the scope.
* The exception is a task that may belong to either of two apps, because they share its queue and
  its name. A retry or a cancel leaves it alone.
* The role of the token applies as well.
"""
