import json

import pytest
from celery.utils.saferepr import saferepr

from cyme.models.task_events import RECEIVED, TaskEvent
from cyme.monitoring.task_filter import NOWHERE, TaskFilter, is_simple_text, matcher
from cyme.monitoring.vitals import TaskSighting
from cyme.text.arguments import ArgumentMask, keys_in

SECRETS = [
    "hush",
    "hush hush, hush",
    "it's 'hush', really",
    'say "hush", hush',
    "hush\\",
    b"hush",
    8675309,
    ["hush", {"inner": "hush], hush"}],
    {"a": ("hush", "hush")},
]


def masked(text, **mask):
    return ArgumentMask(**mask).applied(text, 500)


@pytest.mark.parametrize(
    "write", [saferepr, repr, lambda it: saferepr([json.dumps(it, default=str)])]
)
@pytest.mark.parametrize("key", ["password", "X-Api-Key", "refreshToken", "Authorization"])
def test_no_part_of_a_secret_is_left_wherever_the_text_ends(write, key):
    for secret in SECRETS:
        text = write({"order": 4711, key: secret, "old_token": secret, "to": "ann"})
        for end in range(len(text) + 1):
            shown = masked(text[:end])
            assert "hu" not in shown and "867" not in shown, text[:end]  # noqa: PT018 - one fact
        assert "4711" in shown


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("{'password': 'x', 'to': 'ann'}", "{'password': ********, 'to': 'ann'}"),
        ("{'token': {'a': [1, 2]}, 'n': 1}", "{'token': ********, 'n': 1}"),
        ("(User(password='x', id=7),)", "(User(password=********, id=7),)"),
        ("('Authorization: Bearer x', 7)", "('Authorization: ********', 7)"),
        ("('redis://:x@host/0', 7)", "('redis://:********@host/0', 7)"),
        ("('reset_password', 7)", "('reset_password', 7)"),
        ("('reset_password', 'ann')", "('reset_password', 'ann')"),
        ("([('Authorization', 'Bearer x')], 7)", "([('Authorization', ********)], 7)"),
        ("{'name': 'password', 'value': 'x'}", "{'name': 'password', 'value': ********}"),
        ("<hidden>", "<hidden>"),
    ],
)
def test_all_else_stays(text, shown):
    assert masked(text) == shown


def test_an_app_names_more_keys_and_has_its_own_secrets():
    text = "{'payer_IBAN': 'DE1', 'cardNumber': 4, 'x': 'of-the-database'}"
    shown = masked(text, keys=keys_in(" iban, card_number,"), secrets=["of-the-database"])
    assert shown == "{'payer_IBAN': ********, 'cardNumber': ********, 'x': '********'}"


def test_a_cut_leaves_no_half_of_a_word():
    assert ArgumentMask().applied("(1, 4711, 'redis://:hu", 22) == "(1, 4711, '..."
    assert ArgumentMask().applied("(1, 4711)", 6) == "(1, ..."


def test_an_event_masks_its_arguments_and_its_result():
    secret = "{'token': 'hush'}"
    event = TaskEvent(RECEIVED, "id", "w1", 0.0, args=secret, kwargs=secret, result=secret)
    shown = event.masked(ArgumentMask())
    assert {shown.args, shown.kwargs, shown.result} == {"{'token': ********}"}


def test_a_search_finds_a_whole_number_in_arguments_and_results():
    def finds(text, **fields):
        matches = matcher(TaskFilter(text=text, in_arguments=True), lambda _: NOWHERE)
        return matches(TaskSighting(**{"uuid": "3f7b0c61-d2aa"} | fields))

    assert finds("42", args="('A42',)")
    assert finds("ANN", result="'joanna'")
    assert finds("3f7b0c61")
    assert not finds("42", args="(1042,)", worker="w42@host", uuid="3f42b0c61-d2aa")


@pytest.mark.parametrize(
    ("text", "address", "is_found"),
    [
        ("ann@example.com", "Ann@example.com", True),
        ("ann@example.com", "Write to ann@example.com.", True),
        ("ann@example.com", "joann@example.com", False),
        ("ann@example.com", "jo.ann@example.com", False),
        ("ann@example.com", "ann@example.com.au", False),
        ("ann@example.com", "ann@example.community", False),
        ("@example.com", "joann@example.com", True),
        ("o'neil@example.com", "o'neil@example.com", True),
    ],
)
def test_a_search_for_an_address_finds_no_other_customer(text, address, is_found):
    matches = matcher(TaskFilter(text=text, in_arguments=True), lambda _: NOWHERE)
    assert matches(TaskSighting(uuid="id", args=saferepr((address,)))) is is_found


def test_a_search_without_arguments_finds_a_part_of_a_number_in_an_exception():
    matches = matcher(TaskFilter(text="50"), lambda _: NOWHERE)
    assert matches(TaskSighting(uuid="id", exception="HTTPError(503)"))
    assert not matches(TaskSighting(uuid="id", args="(50,)"))


def test_only_a_simple_text_can_be_matched_without_python():
    texts = ("order 4711", "o'neil", "ann@example.com", "J\xf6rg")
    assert list(map(is_simple_text, texts)) == [True, False, False, False]
