"""Use cases of mutes."""

from __future__ import annotations

from difflib import get_close_matches

from cyme.base.text.durations import duration_text
from cyme.base.text.masking import masked_text
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import InvalidRequest
from cyme.models.access import Caller, Role, require
from cyme.models.releases import needs_attention
from cyme.store.group_releases import foremost_release
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.use_cases import FINDINGS_MAX
from cyme.watching.mutes.rules import CAUSES, MUTE_S_MAX, Mute, without_muted
from cyme.watching.mutes.shared import SharedMutes

_ACTION = "mute findings and alerts"


class Mutes(UseCases):
    def __init__(self, context: Context, mutes: SharedMutes) -> None:
        super().__init__(context)
        self._mutes = mutes

    def lasting(self) -> list[Mute]:
        return self._mutes.lasting()

    def apart(self, found: Diagnosis) -> tuple[Diagnosis, tuple[Finding, ...]]:
        """Return a diagnosis without its muted findings, and those."""
        return without_muted(found, self.lasting(), is_cut=len(found.findings) >= FINDINGS_MAX)

    def put(
        self, cause: str, subject: str, *, app: str, until: float, note: str, caller: Caller
    ) -> Mute:
        """Mute on all branches."""
        require(caller, Role.OPERATOR, _ACTION)
        if cause not in CAUSES:
            meant = "".join(f" Did you mean {it}?" for it in get_close_matches(cause, CAUSES, 1))
            raise InvalidRequest.of("cause", f"is neither a cause nor a kind of alert.{meant}")
        for_s = round(until - self._clock.wall())
        if not 0 < for_s <= MUTE_S_MAX:
            raise InvalidRequest.of("until", f"must be in the next {duration_text(MUTE_S_MAX)}")
        mute = self._mutes.put(
            Mute(
                cause=cause,
                subject=masked_text(subject, ()),  # a broker is known by its masked URL
                app=self._find.app(app).name if app else "",
                until=until,
                note=masked_text(" ".join(note.split()), ()),
                by=caller.name,
                release=self._failed_release(subject or app)
                if cause == Cause.RELEASE_FAILED
                else 0,
            )
        )
        because = f" ({mute.note})" if mute.note else ""
        action = f"{mute.what} muted for {duration_text(for_s)}{because}"
        self._record("cluster.muted", mute, caller, action)
        self._mutes.share()
        return mute

    def _failed_release(self, app: str) -> int:
        """Return the number of an app's latest release if that has failed; else 0."""
        release = foremost_release(self._records, app)
        return release.number if release and needs_attention(release, self._clock.wall()) else 0

    def end(self, mute_id: str, *, caller: Caller) -> None:
        require(caller, Role.OPERATOR, _ACTION)
        mute = self._mutes.end(mute_id)
        self._record("cluster.unmuted", mute, caller, f"{mute.what} unmuted")
        self._mutes.share()

    def _record(self, kind: str, mute: Mute, caller: Caller, action: str) -> None:
        app = mute.app or None
        self._writes.record(kind, caller, action, app=app, cause=mute.cause, subject=mute.subject)
