"""Collects the task events of the brokers that this branch leads. ``monitor`` connects the parts.

Queries about tasks go to all branches that are or were event leader within the last hour, so a
change of leader loses no figures. A list from the history asks all branches. Its page ends at the
first position where some branch has more tasks than it returned.

Each branch answers from its own file and from the copies for which it is first
(``history.volumes``), so the asking branch only adds up. ``handover`` gives each event to exactly
one of two successive leaders, and ``standby`` to one of a leader's two successive listeners. Code
that loses tasks reports that with ``TaskHistory.note_loss``, and ``history.missing_periods`` finds
all other gaps. ``peers.late_branches`` collects the branches that a request has lacked.
"""
