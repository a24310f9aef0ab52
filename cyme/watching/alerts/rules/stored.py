"""The document with the alerts of a watch, which outlives the watch's pod at the broker.

An entry is one alert, by its id. Times are milliseconds since 1970 UTC.

Laws:

* a watch renews the entries of its open alerts, and closes the entry of one that it has resolved;
* a closed entry stays closed;
* an entry that nobody has renewed for ``ORPHANED_AFTER_S`` is an orphan. Another watch continues
  it, as soon as no watch has an open alert with its key.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from cyme.models.alerts import Alert
from cyme.models.catalogue import ALERT_KINDS

#: The document has at most this many entries, with this many characters of each reason.
STORED_ALERTS_MAX: Final = 200
STORED_REASON_CHARS_MAX: Final = 200

#: A watch renews its entries this often, and an entry is an orphan after this long, in seconds.
RENEW_ALERTS_PERIOD_S: Final = 20.0
ORPHANED_AFTER_S: Final = 50.0

_TIME_MAX: Final = 2**43  # in the year 2248

Entries = dict[str, dict[str, Any]]


def alerts_document(app: str) -> str:
    return f"cyme.rules.alerts.{app}"


def entry_of(alert: Alert, now: float, *, is_open: bool) -> dict[str, Any]:
    return {
        "kind": alert.kind,
        "subject": alert.subject,
        "app": alert.app or "",
        "key": alert.dedup_key,
        "reason": alert.reason[:STORED_REASON_CHARS_MAX],
        "since": round(alert.since * 1000),
        "at": round(now * 1000),
        "is_open": is_open,
    }


def merged_alerts(parts: Iterable[Mapping[str, Any]]) -> Entries:
    """Return the last state of each alert. Beyond the bound, closed ones go first."""
    valid = [item for part in parts for item in part.items() if _is_entry(item[1])]
    valid.sort(key=lambda item: (not item[1]["is_open"], item[1]["at"], item[1]["reason"]))
    latest = dict(valid)
    ranked = sorted(latest, key=lambda it: (not latest[it]["is_open"], -latest[it]["at"], it))
    return {each: latest[each] for each in ranked[:STORED_ALERTS_MAX]}


def open_keys(entries: Entries, own_ids: Collection[str], now: float) -> set[str]:
    """Return the keys of the alerts that other watches keep open."""
    others = (entry for each, entry in entries.items() if each not in own_ids)
    return {entry["key"] for entry in others if entry["is_open"] and not _is_old(entry, now)}


def orphans(entries: Entries, own: Collection[Alert], now: float) -> list[Alert]:
    """Return the alerts that a watch with some open alerts must continue, one for each key."""
    taken = open_keys(entries, (), now) | {each.dedup_key for each in own}
    found = {
        entry["key"]: _alert_of(each, entry)
        for each, entry in entries.items()
        # A later version may have more kinds.
        if entry["is_open"] and entry["key"] not in taken and str(entry["kind"]) in ALERT_KINDS
    }
    return list(found.values())


def _is_old(entry: Mapping[str, Any], now: float) -> bool:
    return bool(abs(now - entry["at"] / 1000) > ORPHANED_AFTER_S)


def _alert_of(alert_id: str, entry: Mapping[str, Any]) -> Alert:
    return Alert(
        id=alert_id,
        kind=entry["kind"],
        subject=entry["subject"],
        app=entry["app"] or None,
        reason=entry["reason"],
        since=entry["since"] / 1000,
        stable_key=entry["key"],
    )


def _is_entry(entry: object) -> bool:
    if not (isinstance(entry, dict) and isinstance(entry.get("is_open"), bool)):
        return False
    texts = [entry.get(name) for name in ("kind", "subject", "app", "key", "reason")]
    times = [entry.get(name) for name in ("since", "at")]
    are_times = all(type(each) is int and 0 <= each < _TIME_MAX for each in times)
    return are_times and all(isinstance(each, str) for each in texts)
