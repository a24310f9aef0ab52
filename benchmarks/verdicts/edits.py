"""Draws changes of the code: good ones, harmful ones, and those that lose work at run time.

Their days have a shop, whose orders each send a receipt at once, and a review after a while.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from benchmarks.verdicts.plans import EXCEPTIONS, SELDOM, like_usual, with_targets
from cyme.values import replace
from tests.support.days import Day, ErrorKind, Flow, Span, TaskKind
from tests.support.days.chance import Chance, stream
from tests.support.days.habits import MB, TOMORROW_S
from tests.support.playing.code import Code, Discard, TaskCode

ORDER = "shop.order"
RECEIPT = "shop.receipt"
REVIEW = "shop.review"
SECOND_HALF = "shop.second_half"
THUMBNAIL = "shop.thumbnail"
CHECK = "shop.check"
#: The tasks that only other tasks send.
FOLLOW_UPS = RECEIPT, REVIEW, SECOND_HALF, THUMBNAIL, CHECK

REFUSAL = ErrorKind("InvalidUpload", "check_upload")


class Edit(StrEnum):
    """What a good release does."""

    RENAME_ERROR = "rename-error"
    MOVE_ERROR = "move-error"
    SPLIT = "split"
    INLINE = "inline"
    ADD_TASK = "add-task"
    ADD_VALIDATOR = "add-validator"
    ADD_RETRIES = "add-retries"
    MORE_WORK = "more-work"

    @property
    def changes_work(self) -> bool:
        return self not in {Edit.RENAME_ERROR, Edit.MOVE_ERROR}


class Harm(StrEnum):
    """What a bad release does, although its own code raises nothing new."""

    NO_FOLLOW_UP = "no-follow-up"
    DOUBLE_FOLLOW_UP = "double-follow-up"
    SLOW = "slow"
    LEAK = "leak"
    REROUTE = "reroute"
    SIGNATURE = "signature"

    @property
    def is_certain(self) -> bool:
        """Whether nobody can have meant it."""
        return self in {Harm.REROUTE, Harm.SIGNATURE}


class Loss(StrEnum):
    """What happens to each receipt from some moment on, without a release."""

    NO_ORDERS = "no-orders"  # their sender stops, and the other tasks go on
    UNSENT = "unsent"
    PUT_OFF = "put-off"
    REVOKED = "revoked"
    EXPIRED = "expired"
    IGNORED = "ignored"


class Version(NamedTuple):
    """Some code, the task that was changed last, and the words of which a warning must have one."""

    code: Code
    task: str
    signs: tuple[str, ...] = ()


def with_shop(day: Day) -> tuple[Day, Code]:
    """Return a day with orders, and its first code."""
    day = with_targets(day)
    chance = stream(day.seed, "shop")
    rate_per_s = chance.log_uniform(0.2, 2)
    order = replace(
        like_usual(day, ORDER),
        median_s=min(0.5, 0.02 * day.setup.all_slots / rate_per_s),
        errors=((ErrorKind("PaymentError", "take_payment"), chance.log_uniform(0.02, 0.2)),),
    )
    receipt = _follow_up(order, RECEIPT, chance)
    review = replace(_follow_up(order, REVIEW, chance), countdown=Span(5, 120))
    flows = (*day.traffic.flows, Flow(order, rate_per_s))
    check = TaskCode(throws=(REFUSAL.exception,))
    code = Code({ORDER: TaskCode(sends=(receipt, review)), CHECK: check})
    return replace(day, traffic=replace(day.traffic, flows=flows)), code


def _follow_up(parent: TaskKind, name: str, chance: Chance) -> TaskKind:
    """Return a short task. Half of them fail now and then."""
    error = ErrorKind(chance.choice(EXCEPTIONS), f"prepare_{name.removeprefix('shop.')}")
    errors = ((error, chance.log_uniform(0.001, 0.1)),) if chance.happens(0.5) else ()
    return TaskKind(name=name, queues=parent.queues, median_s=parent.median_s / 4, errors=errors)


def edits_of(seed: int) -> list[Edit]:
    """Return the good releases of a day, which has each kind once."""
    return stream(seed, "edits").sample(list(Edit), len(Edit))


def edited(edit: Edit, day: Day, code: Code) -> Version:
    """Return the code after a good release. Each task that it can apply to is equally likely."""
    chance = stream(day.seed, edit)
    kinds = [each.kind for each in day.traffic.flows if each.kind.name not in SELDOM]
    if edit in {Edit.RENAME_ERROR, Edit.MOVE_ERROR, Edit.ADD_RETRIES}:
        kinds = [each for each in kinds if _errors(each, code.of(each.name))]
    if edit is Edit.INLINE:
        kinds = [each for each in kinds if each.name == ORDER]
    kind = chance.choice(kinds)
    task = _edited_task(edit, kind, code.of(kind.name), chance)
    return Version(code.with_task(kind.name, task), kind.name)


def _edited_task(edit: Edit, kind: TaskKind, task: TaskCode, chance: Chance) -> TaskCode:
    match edit:
        case Edit.RENAME_ERROR | Edit.MOVE_ERROR:
            return _with_other_error(edit, kind, task)
        case Edit.SPLIT:
            return _split(kind, task)
        case Edit.INLINE:
            return replace(task, sends=task.sends[1:], calls=task.sends[:1])
        case Edit.ADD_TASK | Edit.ADD_VALIDATOR:
            added = _follow_up(kind, THUMBNAIL, chance)
            if edit is Edit.ADD_VALIDATOR:
                added = replace(added, name=CHECK, errors=((REFUSAL, chance.uniform(0.05, 0.5)),))
            return replace(task, sends=(*task.sends, added))
        case Edit.ADD_RETRIES:
            return replace(task, added_retries=3)
    return replace(task, time_factor=task.time_factor * chance.uniform(1.2, 2))


def _errors(kind: TaskKind, task: TaskCode) -> list[tuple[ErrorKind, float]]:
    """Return the errors that some code still raises, with their probabilities."""
    return [(error, share) for planned, share in kind.errors if (error := task.raised_for(planned))]


def _with_other_error(edit: Edit, kind: TaskKind, task: TaskCode) -> TaskCode:
    planned = kind.errors[0][0]
    error = task.raised_for(planned) or planned
    if edit is Edit.RENAME_ERROR:
        error = replace(error, exception="ShopError")
    else:
        error = replace(error, place="shared_helper")
    return replace(task, raises={**task.raises, planned: error})


def _split(kind: TaskKind, task: TaskCode) -> TaskCode:
    """Move half of a task's work to a new task, with all its everyday errors."""
    second_half = TaskKind(
        name=SECOND_HALF,
        queues=kind.queues,
        median_s=kind.median_s / 2,
        errors=tuple(_errors(kind, task)),
        max_retries=kind.max_retries,
        retry_delay_s=kind.retry_delay_s,
    )
    return replace(
        task,
        raises=dict.fromkeys(planned for planned, _ in kind.errors),
        sends=(*task.sends, second_half),
        time_factor=task.time_factor / 2,
    )


def harmed(harm: Harm, day: Day, code: Code) -> Version:
    """Return the first code of a shop after a bad release."""
    chance = stream(day.seed, harm)
    order = code.of(ORDER)
    receipt, review = order.sends
    signs: tuple[str, ...] = (RECEIPT,)
    match harm:
        case Harm.SIGNATURE:
            return Version(code.with_task(REVIEW, TaskCode(signature=1)), REVIEW, (REVIEW,))
        case Harm.NO_FOLLOW_UP:
            order = replace(order, sends=(review,))
        case Harm.DOUBLE_FOLLOW_UP:
            order = replace(order, sends=(receipt, receipt, review))
        case Harm.REROUTE:
            order = replace(order, sends=(replace(receipt, queues=("receipts",)), review))
            signs = RECEIPT, "receipts"
        case Harm.SLOW:
            order = replace(order, time_factor=chance.uniform(4, 10))
            signs = (ORDER,)
        case Harm.LEAK:
            order = replace(order, kept_bytes=chance.randint(1, 8) * MB)
            signs = (ORDER,)
    return Version(code.with_task(ORDER, order), ORDER, signs)


def losing(loss: Loss, code: Code) -> Code:
    """Return how the first code of a shop behaves during an incident."""
    order = code.of(ORDER)
    receipt, review = order.sends
    if loss is Loss.NO_ORDERS:
        return code
    if loss is Loss.UNSENT:
        return code.with_task(ORDER, replace(order, sends=(review,)))
    if loss is Loss.PUT_OFF:
        late = replace(receipt, countdown=Span(TOMORROW_S, TOMORROW_S))
        return code.with_task(ORDER, replace(order, sends=(late, review)))
    return code.with_task(RECEIPT, TaskCode(discard=Discard(loss)))
