"""Confines the token of an app to that app.

Laws:

* An operation that ``table`` does not list refuses such a token.
* The asked branch checks the request before it asks any other, and narrows the reply afterwards.
  So no other branch, of whatever version, needs to know the scope.
* The role of the token applies as well.
"""
