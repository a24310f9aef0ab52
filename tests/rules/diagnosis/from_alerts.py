"""Makes the findings that would have raised some alerts."""

from cyme.models.catalogue import Cause
from cyme.values import replace
from cyme.watching.diagnosis.rules.observations import observed


def findings_behind(alerts):
    for alert in (each for each in alerts if each.holds):
        for cause in Cause:
            if alert.kind in cause.observed:
                finding = observed(cause, alert.subject, alert.reason, alert.app or "", alert.since)
                yield replace(finding, is_certain=alert.kind == cause.observed[0])
