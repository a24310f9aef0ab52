"""``--store``: keeps all that a watch knows in PostgreSQL, so that it needs no disk.

The watch works on its directory as always. One greenlet sends each change to the store, and a
successor rebuilds its directory from there. A watch without the option imports none of this.

* ``serving`` decides whether a watch writes or waits, and prepares its directory.
* ``mirror`` runs the rounds that send changes, load the history and bound the store.
* ``files`` has the small state, such as the tokens and the records. They travel as whole files.
* ``index`` has the task history, which travels as rows. ``tables`` declares them.
* ``server`` has all statements for PostgreSQL, and ``migrations`` its schema.

Laws:

* only the holder of the *lease* writes, and each of its transactions checks that;
* a directory writes only to an empty store, or to the store that it was last rebuilt from;
* a file that is missing in the directory stays in the store;
* rows leave the store only when the index has loaded all of them.
"""
