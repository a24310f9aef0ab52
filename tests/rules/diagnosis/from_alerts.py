"""Makes the findings that would have raised some alerts."""

from cyme.values import replace
from cyme.watching.diagnosis.rules.catalogue import CATALOGUE
from cyme.watching.diagnosis.rules.observations import observed


def findings_behind(alerts):
    for alert in (each for each in alerts if each.holds):
        for cause, entry in CATALOGUE.items():
            if alert.kind in entry.observed:
                finding = observed(cause, alert.subject, alert.reason, alert.app or "", alert.since)
                yield replace(finding, is_certain=alert.kind is entry.observed[0])
