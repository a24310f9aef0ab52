"""Plays a day to a branch in virtual time, so that the branch's verdicts can be checked.

The use cases and the loops are the real ones, from the ledger of events to the alerts. The
workers, their supervisor and their broker are a ``Scene``, which a ``Player`` or ``Replay`` moves::

    with virtual_time() as clock, running(Player(generate(7, 3600), clock)) as branch:
        gevent.sleep(600)
        release = branch.deploy("/srv/shop-1")

``Player.install`` gives a directory other ``Code``, and ``Player.plant`` a ``Defect``.
"""
