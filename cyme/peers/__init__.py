"""Asks other branches, and chooses the branch in charge.

A call between branches is a method with the decorator ``@remote``. Its name and annotations define
the wire format, with the class names of its values. A renamed class needs an entry in the table of
``hosting.cluster.codec.calls``. A new call names its version in ``since``. A request that needs it
on an earlier branch then fails with "Finish the upgrade", and gets no fallback.

=======================  ========================================================================
to                       use
=======================  ========================================================================
ask one branch           ``Peers.ask``
ask several              ``Peers.ask_all``, which names the branches that failed
ask an instance's owner  ``Owners.ask``, which follows a change of owner once
ask a broker's leader    ``EventLeaders.ask``; without an answer, the asking branch does the work
count a majority         ``Peers.counted``, which leaves out the branches that are gone
choose a branch          ``Peers.in_charge``, the first branch of ``Peers.ranking`` that answers
work for each app        a ``AppLoop``
=======================  ========================================================================
"""
