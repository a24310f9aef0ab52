"""``cyme flower``: translates Flower's options into the variables of a watch.

``celery_options`` reads the words before ``flower``, and ``options`` those after it, the variables
and the configuration. ``application`` asks the application's interpreter. ``translation`` makes the
variables, and ``directories`` finds a place for the history.

Laws:

* the watch is never more open than Flower with the same options. Where it would be, nothing starts;
* each option has its effect, or one line that says why it has none;
* no message repeats the value of an option, because that may be a password. The exceptions are
  paths, and the name of the application.
"""
