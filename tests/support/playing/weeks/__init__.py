"""Plays a week of ``tests.support.days.weeks`` to two watches, and checks what they say.

``pods`` is the platform, ``databases`` what a watch observes of it, and ``pipeline`` rolls the
releases out with the lines of the guide::

    assert play(generate_week(7, length_s=7200)) == []
"""
