"""The executables: options, start-up, signals, and the wiring of all parts.

``wiring`` is the table of contents of a start. It builds each part after the parts that it uses.
Four pairs of parts need each other; ``late_binding`` names them and gives the reasons.

No code assigns an attribute of another part; it calls a method of that part. A plain record of
state, such as the supervisor's ``ManagedInstance``, is not a part, and its owner changes its
fields. ``tests/test_structure.py`` checks this rule.

The record store knows neither applications nor namespaces. A part that needs them receives
``find_application`` and ``namespace_of``, and use cases get both from their ``Context``.

A watch starts without its hosting half (``lone_watch``), whose wiring is in ``hosting``. Until that
half starts, a *dormancy* lasts. Periodic tasks that are mainly for other branches then run seldom
or never. Add a new task of that kind with ``base.dormancy.add``, or give its part a method
``sleep_during``.

Imports take most of a branch's start time and memory. So a branch never imports ``tasks`` or
``inside.worker``, which load most of Celery. ``base.greenlets.late_import`` loads Celery's
application and ``prometheus_client`` at their first use. ``tests/branch/test_imports.py`` checks
these rules.

An upgrade may replace Cyme's files while a branch runs. So each half imports all of its modules at
once, and ``hosting_start`` checks the version before it imports the second in a thread.
"""
