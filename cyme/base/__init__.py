"""Helpers that know nothing of apps, brokers or branches.

* ``text`` has durations, sizes, URLs, values and their masks, and what a path says about its file.
* ``formats`` has archives, backups and compressed data.
* ``greenlets`` has helpers for greenlets and native threads.
* ``runtime`` has the build, the differences on Windows, SQLite's version and the speed of timers.
* ``clock`` has the interface of clocks.
"""
