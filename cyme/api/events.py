"""The events of the whole cluster: past events as a list, and new events as a stream."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import Annotated, Any

import falcon
import msgspec
from msgspec import Meta

from cyme.api.auth import still_welcome
from cyme.api.inputs import Flag, Name, Since, moment_meant, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.api.streaming.broadcaster import Broadcaster, StreamListener
from cyme.api.streaming.frames import EventReply, event_frame, hello_frame
from cyme.base.greenlets.cooperation import cooperatively
from cyme.store.journal.event import Cursor, Event, EventFilter, EventId, parse_event_id
from cyme.values import replace
from cyme.version import __version__

MEDIA_TYPE = "text/event-stream"

EVENTS_MAX = 1_000

#: Timeout for the branches to return their past events, in seconds.
HISTORY_TIMEOUT_S = 5.0

#: The default number of events in a list.
LISTED = 100

#: A client that resumes at another branch gets the events from this many seconds before its last
#: one. Clocks differ, and events take time to travel between branches.
RESUME_OVERLAP_S = 5.0

FewNames = Annotated[
    list[Name], Meta(max_length=100, description="at most 100 names, separated by commas")
]
Kind = Annotated[
    str,
    Meta(
        pattern=r"^[a-z-]+\.([a-z-]+|\*)$",
        max_length=64,
        description="a kind of event such as instance.started or instance.*",
    ),
]
Kinds = Annotated[
    list[Kind],
    Meta(max_length=100, description="kinds of events, such as instance.started,broker.*"),
]


class EventParameters(msgspec.Struct, kw_only=True):
    """The filters for events, and the number of past events to return."""

    app: FewNames | None = None
    instance: FewNames | None = None
    branch: FewNames | None = None
    kind: Kinds | None = None
    since: Since | None = None
    until: Since | None = None
    limit: Annotated[int, whole(0, EVENTS_MAX)] | None = None
    follow: Flag = True
    tasks: Flag = False
    rows: Flag = False
    masked: Flag = False
    vitals: Flag = True


class EventsResource(Resource):
    def __init__(self, service: Service, streams: Broadcaster) -> None:
        super().__init__(service)
        self._streams = streams

    @operation(
        "Follow or list the events of the cluster",
        "GET /events",
        takes=EventParameters,
        headers={
            "Accept": "application/json returns a list of past events, like follow=0.",
            "Last-Event-ID": "Resume after the event with this id.",
        },
        content={falcon.MEDIA_JSON: list[EventReply], MEDIA_TYPE: str},
    )
    def show_events(self, req: ApiRequest) -> list[EventReply] | None:
        given = req.given
        apps, instances, branches, kinds = (
            tuple(sorted(set(given.get(name) or ())))  # sorted, so equal filters share a channel
            for name in ("app", "instance", "branch", "kind")
        )
        since = moment_meant(given.get("since"), self._service.events.now())
        until = moment_meant(given.get("until"), self._service.events.now())
        event_filter = EventFilter(
            apps=apps, instances=instances, branches=branches, kinds=kinds, since=since, until=until
        )
        accepts = req.env.get("HTTP_ACCEPT", "")
        is_list = not given["follow"] or until is not None
        if is_list or (falcon.MEDIA_JSON in accepts and MEDIA_TYPE not in accepts):
            limit = LISTED if given.get("limit") is None else given["limit"]
            past = self._service.feed.history(
                event_filter, limit, timeout_s=HISTORY_TIMEOUT_S
            ).events
            return [reply(EventReply, each) for each in cooperatively(past)]
        req.resp.content_type = MEDIA_TYPE
        # Without this header, nginx would buffer the stream.
        req.resp.set_header("X-Accel-Buffering", "no")
        req.resp.set_header("Cache-Control", "no-store, no-transform")
        if req.method != "HEAD":
            self._follow(req, event_filter)
        return None

    def _follow(self, req: ApiRequest, event_filter: EventFilter) -> None:
        with ExitStack() as held:
            held.callback(self._streams.reserve(str(req.env.get("REMOTE_ADDR", ""))))
            held.callback(self._service.feed.hold())
            if req.given["rows"]:
                held.callback(self._streams.expect_rows())
            position, cursors, past = self._begin(req, event_filter)
            listener = StreamListener(
                # ``since`` only selects past events, so it must not split channels.
                wanted=replace(event_filter, since=None),
                tasks=req.given["tasks"],
                rows=req.given["rows"],
                vitals=req.given["vitals"],
                clearance=req.clearance,
                app=req.caller.app,
                position=position,
                known=cursors,
                may_listen=still_welcome(req),
                release=held.pop_all().close,
            )
        first = hello_frame(
            self._service.branches.branch_id, __version__, self._service.events.now()
        )
        req.resp.stream = self._streams.offer(listener, first + b"".join(map(event_frame, past)))

    def _begin(
        self, req: ApiRequest, event_filter: EventFilter
    ) -> tuple[int, dict[str, Cursor] | None, Sequence[Event]]:
        """Return a stream's start in the feed, the cursors it has, and its first events."""
        feed = self._service.feed
        last_id = parse_event_id(req.env.get("HTTP_LAST_EVENT_ID", ""))
        position = feed.position
        seen = feed.position_of(last_id.branch, last_id.cursor) if last_id is not None else None
        if seen is not None:
            return seen, None, ()
        limit = _count_first(req.given, last_id)
        if not limit:
            return position, None, ()
        since = event_filter.since if last_id is None else last_id.at - RESUME_OVERLAP_S
        history = feed.history(
            replace(event_filter, since=since), limit, timeout_s=HISTORY_TIMEOUT_S
        )
        past = [each for each in history.events if last_id is None or _is_after(each, last_id)]
        return position, history.cursors, past


def _count_first(given: Mapping[str, Any], last_id: EventId | None) -> int:
    limit: int | None = given.get("limit")
    if limit is not None and last_id is None:
        return limit
    return EVENTS_MAX if last_id is not None or given.get("since") is not None else 0


def _is_after(event: Event, last_id: EventId) -> bool:
    """Return whether an event may be new to a client whose last event is ``last_id``."""
    return event.branch != last_id.branch or event.cursor > last_id.cursor
