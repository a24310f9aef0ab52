"""Task operations that use the code and settings of a user's application.

A small program (``cyme.inside.programs.sender``) runs in the application's interpreter. So every
backend and broker that the application supports works, with its drivers, models and serializers,
and the branch loads none of them.
"""

from __future__ import annotations

import json
import os
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Any, BinaryIO, NamedTuple

import gevent
from gevent import socket
from gevent.lock import BoundedSemaphore
from gevent.select import select

from cyme.base.clock import Clock
from cyme.base.greenlets.threads import in_thread
from cyme.base.text.masking import masked_text, secrets_of
from cyme.brokers.connection.calls import is_login_refused
from cyme.brokers.connection.serializers import Serialized
from cyme.brokers.tasks.polling import PolledResults
from cyme.errors import (
    STILL_LOADING,
    BrokerUnavailable,
    InvalidRequest,
    NotSupported,
    WorkerStartFailed,
    still_loading,
)
from cyme.interpreter.programs import Interpreter, Program, are_unchanged
from cyme.models.application import ApplicationSource
from cyme.models.prepared_tasks import (
    BeatSchedule,
    Preparation,
    RunRequest,
    Sending,
    beat_schedule_of,
)
from cyme.models.tasks import ChordRefusal, KeptChord, TaskRequest
from cyme.values import asdict

_PROGRAM = ("--program", "cyme.inside.programs.sender.main")

#: The timeout of loading an application and getting its answer, in seconds.
APPLICATION_REPLY_TIMEOUT_S = 60.0

#: Loading continues for up to this many seconds, even if its first caller has given up.
LOAD_S_MAX = 600.0

#: Sending gets at least this many seconds, however long the application took to load.
SEND_S_MIN = 2.0

#: The application is reloaded after this many seconds, because its routes may have changed.
LOADED_S_MAX = 300.0
#: The same while it cannot use its broker.
FAILING_S_MAX = 60.0
#: An application that was loaded within this many seconds is assumed to know all of its tasks.
NEW_S = 10.0

REASON_CHARS_MAX = 1000

_REPORT = "report what it sends"
_READY = b'{"ready": null}\n'
_NOTHING = b'{"error": "its interpreter ended without a word"}'

#: A longer answer is discarded.
ANSWER_BYTES_MAX = 64 * 1024 * 1024


class Sender(NamedTuple):
    """The running program, the socket to it, and the lines that arrive on that socket."""

    program: Program
    channel: socket.socket
    answers: BinaryIO

    def close(self) -> None:
        try:
            # A greenlet that waits for an answer must notice the end before the socket is closed.
            self.channel.shutdown(socket.SHUT_RDWR)
            self.program.end()
        finally:
            self.answers.close()
            self.channel.close()


class ApplicationTasks:
    """Sends one request at a time to an application. The first request starts its program.

    It is the ``ResultStore`` of the application, whichever backend that has. ``TaskGateway`` lists
    what the other methods raise.

    Attributes:
        results: Polls the application for task outcomes, on behalf of all waiting callers.
    """

    interval_s = 0.5

    def __init__(self, source: ApplicationSource, interpreter: Interpreter, clock: Clock) -> None:
        self.results = PolledResults(self, clock)
        self.url = f"app://{source.celery_app}"
        self.note = ""
        self._source = source
        self._interpreter = interpreter
        self._turn = BoundedSemaphore(1)
        self._process: Sender | None = None
        self._started_at = 0.0  # or when it finished loading the application
        self._is_loading = False
        self._has_failed = False  # to use its broker
        self._files: Sequence[tuple[str, int]] = ()  # that it loaded, and when they had changed

    def poll(self, task_ids: Sequence[str]) -> Mapping[str, bytes]:
        answer = self._ask({"ids": list(task_ids)}, APPLICATION_REPLY_TIMEOUT_S)
        self.note = str(answer.get("note", ""))
        return {each: json.dumps(meta).encode() for each, meta in answer["found"].items()}

    def absence(self, reason: object) -> BrokerUnavailable:
        reason = STILL_LOADING if self._is_loading and self._is_running else reason
        return _unavailable(
            f"The results of the application {self._source.celery_app!r} cannot be read", reason
        )

    def late_tasks(self, names: Collection[str]) -> frozenset[str]:
        what = "report how it acknowledges tasks"
        question = {"names": sorted(names)}
        answer = self._request(
            what, question, APPLICATION_REPLY_TIMEOUT_S, loaded_s_max=self._usual_age_s()
        )
        return frozenset(answer["late"])

    def abort(self, task_id: str, *, timeout_s: float) -> None:
        answer = self._request("abort the task", {"abort": task_id}, timeout_s)
        if "why" in answer:
            raise NotSupported(f"The task cannot be aborted: {answer['why']}.")

    def reopen(
        self,
        chords: Sequence[KeptChord],
        again: Sequence[str],
        *,
        is_dry_run: bool,
        timeout_s: float,
    ) -> ChordRefusal | None:
        asked = {"chords": [*map(asdict, chords)], "again": again, "is_dry_run": is_dry_run}
        what = "read the results of a chord"
        answer = self._request(what, {"reopen": asked}, timeout_s, loaded_s_max=self._usual_age_s())
        return ChordRefusal(**answer) if answer else None

    def send(self, request: TaskRequest, *, timeout_s: float) -> Sending:
        question = {"send": asdict(request)}
        sending = self._sent(request.name, question, timeout_s, self._usual_age_s())
        if sending.parameter == "name":  # the task may be new
            sending = self._sent(request.name, question, timeout_s, self._age_for_new_task_s())
        if sending.parameter:
            raise InvalidRequest.of(sending.parameter, sending.why)
        return sending

    def send_run(self, run: RunRequest, *, timeout_s: float) -> Sending:
        return self._sent(run.task.name, {"run": asdict(run)}, timeout_s, inf)

    def _sent(
        self, task: str, request: Mapping[str, object], timeout_s: float, loaded_s_max: float
    ) -> Sending:
        # Loading can be repeated, and has sent nothing if it fails. Neither is true of sending.
        deadline = time.monotonic() + timeout_s
        self._log_in(task, timeout_s, loaded_s_max)
        left_s = max(deadline - time.monotonic(), SEND_S_MIN)
        answer = self._request("confirm that it sent the task", request, left_s, may_repeat=False)
        why = answer.get("why") or answer.get("declined") or answer.get("failed") or ""
        return Sending(
            id=answer.get("sent", ""),
            why=self._masked(why),
            is_declined="declined" in answer,
            parameter=answer.get("refused", ""),
        )

    def _log_in(self, task: str, timeout_s: float, loaded_s_max: float) -> None:
        """Load the application, and load it again if a server refuses the password that it has."""
        what = "send the task"
        began = time.monotonic()
        tried = self._request(what, {"logins": task}, timeout_s, loaded_s_max=loaded_s_max)
        if is_login_refused(tried.get("failed", "")):
            # A program that was loaded since this call began has the newest password already.
            spent_s = time.monotonic() - began
            left_s = max(timeout_s - spent_s, SEND_S_MIN)
            self._request(what, {"ready": None}, left_s, loaded_s_max=spent_s)
        elif "failed" in tried:
            self._on_server_down(self._masked(tried["failed"]))

    def _on_server_down(self, why: str) -> None:
        """Let the task be sent all the same, because Celery tries several times."""

    def _usual_age_s(self) -> float:
        """Return for how long after its load the application is used."""
        return LOADED_S_MAX

    def _age_for_new_task_s(self) -> float:
        """Return the same for a task that it does not know."""
        return NEW_S

    def _is_current(self) -> bool:
        return in_thread(lambda: are_unchanged(self._files))

    def serialize(self, body: str, *, timeout_s: float) -> Serialized:
        answer = self._request("serialize a message", {"serialize": body}, timeout_s)
        if "why" in answer:
            name = self._source.celery_app
            why = self._masked(answer["why"])
            raise NotSupported(f"The application {name!r} cannot serialize a message: {why}.")
        return Serialized(b64decode(answer["body"]), answer["type"], answer["encoding"])

    def decode(self, message: Serialized, *, timeout_s: float) -> object:
        parts = [b64encode(message.body).decode(), message.content_type, message.content_encoding]
        answer = self._request("read a message", {"decode": parts}, timeout_s)
        if "why" in answer:
            name = self._source.celery_app
            why = self._masked(answer["why"])
            raise NotSupported(f"The application {name!r} cannot read a message: {why}.")
        return answer["body"]

    def at_broker(self, request: Mapping[str, object], *, timeout_s: float) -> Mapping[str, Any]:
        """Have the application use its broker. After a failure it may find new credentials.

        A request whose login is refused has no effect, so a new interpreter repeats it. The answer
        then has the first failure as ``refused``, because workers still use the old password.
        """
        was_working = self.is_loaded and not self._has_failed
        answer = self._at_broker(request, timeout_s, FAILING_S_MAX if self._has_failed else inf)
        if was_working and is_login_refused(answer.get("unavailable", "")):
            again = self._at_broker(request, timeout_s, 0.0)
            return {**again, "refused": answer["unavailable"]}
        return answer

    def _at_broker(
        self, request: Mapping[str, object], timeout_s: float, loaded_s_max: float
    ) -> Mapping[str, Any]:
        try:
            answer = self._ask(
                {"broker": request}, timeout_s, loaded_s_max=loaded_s_max, may_repeat=False
            )
        except (OSError, RuntimeError) as exc:
            answer = {"unavailable": exc}
        if not answer:  # its caller has given up, and the broker was not tried
            return answer
        self._has_failed = "unavailable" in answer
        return {"unavailable": self._masked(answer["unavailable"])} if self._has_failed else answer

    def load(self, *, timeout_s: float) -> None:
        """Load the application if necessary. This also restarts its program's idle timeout."""
        self._request("be loaded", {"ready": None}, timeout_s)

    @property
    def is_loaded(self) -> bool:
        return self._is_running and not self._is_loading

    @property
    def _is_running(self) -> bool:
        return self._process is not None and not self._process.program.ended.ready()

    def prepare(
        self, requests: Sequence[TaskRequest], *, timeout_s: float
    ) -> Sequence[Preparation]:
        question = {"prepare": [asdict(request) for request in requests]}
        prepared = self._request_anew(question, timeout_s)["prepared"]
        if any(each.get("refused") == "name" for each in prepared):  # it may be in a new module
            again = self._request(
                _REPORT, question, timeout_s, loaded_s_max=self._age_for_new_task_s()
            )
            prepared = again["prepared"]
        return [
            Preparation(None, str(each["refused"]), str(each["why"]))
            if "refused" in each
            else Preparation(json.dumps(each))
            for each in prepared
        ]

    def beat_schedule(
        self, known: str, *, is_new: bool, is_dry_run: bool, timeout_s: float
    ) -> BeatSchedule:
        began = time.monotonic()
        self._request_anew({"ready": None}, timeout_s, is_new=is_new)
        left_s = timeout_s - (time.monotonic() - began)
        # Beat's scheduler may read a database, and an answer that comes late ends the program.
        if self._started_at >= began and left_s < timeout_s / 2:
            raise still_loading(f"The application {self._source.celery_app!r} could not {_REPORT}")
        question = {"beat": {"known": known, "is_new": is_new, "is_dry_run": is_dry_run}}
        return beat_schedule_of(self._request(_REPORT, question, max(left_s, SEND_S_MIN)))

    def note_runs(self, ran: Mapping[str, float], *, timeout_s: float) -> None:
        self._request_anew({"ran": dict(ran)}, timeout_s, is_new=False)

    @property
    def is_idle(self) -> bool:
        return self.results.is_idle and not self._turn.locked()

    def stop(self) -> None:
        self.results.stop()

    def close(self) -> None:
        """End the program. A later request starts it again."""
        process = self._process
        self._process = None
        if process is not None:
            process.close()

    def close_when_idle(self, timeout_s: float) -> None:
        """End the program after its pending requests. On a timeout, it exits by itself later."""
        if self._turn.acquire(timeout=timeout_s):
            try:
                self.close()
            finally:
                self._turn.release()

    def _request_anew(
        self, question: Mapping[str, object], timeout_s: float, *, is_new: bool = True
    ) -> Mapping[str, Any]:
        """Ask for a long-lived answer. With ``is_new``, reload first if the code has changed."""
        loaded_s_max = inf
        if is_new:
            loaded_s_max = self._usual_age_s() if self._is_current() else 0.0
        return self._request(_REPORT, question, timeout_s, loaded_s_max=loaded_s_max)

    def _request(
        self, what: str, question: Mapping[str, object], timeout_s: float, **how: Any
    ) -> Mapping[str, Any]:
        """Return the answer to a request. ``what`` names the action in the error message."""
        try:
            return self._ask(question, timeout_s, **how)
        except (OSError, RuntimeError) as exc:
            name = self._source.celery_app
            raise _unavailable(f"The application {name!r} could not {what}", exc) from exc

    def _ask(
        self,
        question: Mapping[str, object],
        timeout_s: float,
        *,
        loaded_s_max: float = inf,
        may_repeat: bool = True,
    ) -> Mapping[str, Any]:
        """Return the program's answer to a request. Its module ``main`` has the protocol.

        Args:
            loaded_s_max: Reload the application if it was loaded more than this many seconds ago.
            may_repeat: Whether to repeat the request if the program exits before it answers, or if
                a server refuses the password that the program has read earlier.

        Raises:
            RuntimeError: The application cannot be loaded, or the request fails.
            OSError: The branch has no file descriptor left.
        """
        deadline = time.monotonic() + timeout_s
        if not self._turn.acquire(timeout=timeout_s):
            raise RuntimeError(
                STILL_LOADING if self._is_loading else "it is still busy with an earlier request"
            )
        try:
            timeout_s = max(deadline - time.monotonic(), min(timeout_s, SEND_S_MIN))
            if not self._is_loading and time.monotonic() - self._started_at > loaded_s_max:
                self.close()
            line = json.dumps(question).encode() + b"\n"
            was_loaded = self.is_loaded
            output = self._answer(line, timeout_s) or (may_repeat and self._answer(line, timeout_s))
            answer: Mapping[str, Any] = json.loads(output or _NOTHING)
            if may_repeat and was_loaded and is_login_refused(answer.get("error", "")):
                self.close()
                answer = json.loads(self._answer(line, timeout_s) or _NOTHING)
            if "error" in answer:
                self.close()
                raise RuntimeError(self._masked(answer["error"]))
            return answer
        finally:
            self._turn.release()

    def _masked(self, text: object) -> str:
        secrets = secrets_of(self._interpreter.environment(dict(self._source.env)))
        return masked_text(str(text), secrets)[:REASON_CHARS_MAX]

    def _answer(self, line: bytes, timeout_s: float) -> bytes:
        """Send a line and return the answering line; empty if the program exits first."""
        deadline = time.monotonic() + timeout_s
        process = self._process
        if process is None or not self._is_running:
            self.close()
            process = self._start()
            self._begin_loading(process)
        if self._is_loading:
            ready = self._loaded(process, timeout_s)
            if not ready or "error" in json.loads(ready):
                return ready
            self._files = [*self._files, *json.loads(ready).get("files", ())]
            if line == _READY:
                return ready
        left_s = max(deadline - time.monotonic(), min(timeout_s, SEND_S_MIN))
        return self._exchange(process, line, left_s)

    def _begin_loading(self, process: Sender) -> None:
        self._process = process
        self._started_at = time.monotonic()
        self._is_loading = True
        with suppress(ConnectionError):
            process.channel.sendall(_READY)

    def _loaded(self, process: Sender, timeout_s: float) -> bytes:
        """Return the program's first answer. A large application may load for several requests."""
        if not select([process.channel], [], [], timeout_s)[0]:
            if time.monotonic() - self._started_at < LOAD_S_MAX:
                raise RuntimeError(STILL_LOADING)
            self.close()
            raise RuntimeError(f"it did not load within {LOAD_S_MAX:g} s")
        self._started_at = time.monotonic()
        self._is_loading = False
        return self._exchange(process, b"", SEND_S_MIN)

    def _exchange(self, process: Sender, line: bytes, timeout_s: float) -> bytes:
        answer = b""
        silence = RuntimeError(f"its interpreter gave no answer within {timeout_s:.3g} s")
        try:
            with gevent.Timeout(timeout_s, silence), suppress(ConnectionError):
                if line:
                    process.channel.sendall(line)
                answer = process.answers.readline(ANSWER_BYTES_MAX)
        finally:
            if not answer.endswith(b"\n"):
                self.close()  # so that no later request gets this answer
        return answer if answer.endswith(b"\n") else b""

    def _start(self) -> Sender:
        source = self._source
        ours, theirs = socket.socketpair()
        with theirs:
            os.set_blocking(theirs.fileno(), True)  # gevent's sockets never block
            if forked := self._interpreter.fork_sender(source, theirs.fileno()):
                self._files = forked.files
                return Sender(forked.program, ours, ours.makefile("rb"))
            self._files = ()
            try:
                program = self._interpreter.start(
                    source.python or sys.executable,
                    [*_PROGRAM, source.celery_app, *source.arguments],
                    variables=dict(source.env),
                    workdir=source.workdir,
                    input_fd=theirs.fileno(),
                    output_fd=theirs.fileno(),
                )
            except WorkerStartFailed as exc:
                ours.close()
                raise RuntimeError(exc.detail) from exc
        return Sender(program, ours, ours.makefile("rb"))


def _unavailable(what: str, reason: object) -> BrokerUnavailable:
    text = str(reason).rstrip(".")
    if text == STILL_LOADING:
        return still_loading(what)
    return BrokerUnavailable(f"{what}: {text}.", reason=text)
