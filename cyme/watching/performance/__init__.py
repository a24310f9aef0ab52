"""How long the tasks of each name take, and how much processor time and memory they use.

``runs`` turns the end of each try into a ``Run``. ``summaries`` adds runs up, so that the parts of
several periods and branches can be added again. ``spans`` defines the periods, and ``changes``
decides whether two summaries differ. ``cyme.watching.history.performance`` stores the summaries.
``run_times`` has the typical run time and the definition of "slower", for all of Cyme.
"""
