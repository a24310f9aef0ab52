import ast
import json

import pytest
from celery.utils.saferepr import saferepr

from cyme.base.text.arguments import ArgumentMask, Unmasked, arguments_in, keys_in
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import NOWHERE, TaskFilter, matcher
from cyme.watching.values.matching import is_simple_text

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
    return ArgumentMask(**mask).opened(Unmasked(text)).args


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
        ("{'password': 'x', 'to': 'ann'}", "{'password': '********', 'to': 'ann'}"),
        ("{'token': {'a': [1, 2]}, 'n': 1}", "{'token': '********', 'n': 1}"),
        ("(User(password='x', id=7),)", "(User(password='********', id=7),)"),
        ("('Authorization: Bearer x', 7)", "('Authorization: ********', 7)"),
        ("('redis://:x@host/0', 7)", "('redis://:********@host/0', 7)"),
        ("('reset_password', 7)", "('reset_password', 7)"),
        ("('reset_password', 'ann')", "('reset_password', 'ann')"),
        ("([('Authorization', 'Bearer x')], 7)", "([('Authorization', '********')], 7)"),
        ("{'name': 'password', 'value': 'x'}", "{'name': 'password', 'value': '********'}"),
        ("<hidden>", "<hidden>"),
        ("('redis://:x@host',)", "('redis://:********@host',)"),
        ("""'a' for [('token', 'x')]""", """'a' for [('token', '********')]"""),
        ("{'jwt': 'x', 'card_cvv': 123}", "{'jwt': '********', 'card_cvv': '********'}"),
        ("{'max_tokens': 512, 'tokensUsed': 3}", "{'max_tokens': 512, 'tokensUsed': 3}"),
        ("{'tokens': ['x'], 'token': 5}", "{'tokens': '********', 'token': '********'}"),
        ("{'tokens_secret': 5}", "{'tokens_secret': '********'}"),
        ("""('{"token": 5, "n": 1}',)""", """('{"token": "********", "n": 1}',)"""),
        ("('the token has expired: again',)", "('the token has expired: again',)"),
        ("{('token', 1): 2}", "{('token', 1): 2}"),
        ("token=x) and y", "token='********') and y"),
        (
            "{'token': 'hush-hush', 'to': 'a hush-hush'}",
            "{'token': '********', 'to': 'a ********'}",
        ),
        ("{'token': 4711, 'order': 4711}", "{'token': '********', 'order': 4711}"),
        ("('a " * 9 + "token=x", "('a " * 6 + "('********'"),
    ],
)
def test_all_else_stays(text, shown):
    assert masked(text) == shown


def test_an_app_names_more_keys_and_has_its_own_secrets():
    text = "{'payer_IBAN': 'DE1', 'cardNumber': 4, 'x': 'of-the-database'}"
    shown = masked(text, keys=keys_in(" iban, card_number,"), secrets=["of-the-database"])
    assert shown == "{'payer_IBAN': '********', 'cardNumber': '********', 'x': '********'}"


@pytest.mark.parametrize("secret", [each for each in SECRETS if each != "hush\\"])
@pytest.mark.parametrize("write", [saferepr, repr])
def test_a_masked_literal_is_a_literal(write, secret):
    shown = masked(write({"user": "ann", "page_token": secret, "max_tokens": 512}))
    assert ast.literal_eval(shown) == {"user": "ann", "page_token": "********", "max_tokens": 512}
    assert masked(shown) == shown


def test_a_key_of_the_app_hides_a_number_although_it_is_plural():
    assert masked("{'tokens': 5}", keys=("tokens",)) == "{'tokens': '********'}"


def test_a_cut_leaves_no_half_of_a_number_or_of_a_secret():
    assert ArgumentMask().opened(Unmasked("(1, 471100)"), chars_max=9).args == "(1, ..."
    assert masked("(1, 'redis://:hu...')") == "(1, 'redis://:********...')"
    assert masked("('of-the-d...', 'x...')", secrets=["of-the-database"]) == (
        "('********...', 'x...')"
    )


def test_a_long_argument_is_kept_as_far_as_celery_has_it():
    text = saferepr(("https://files.example.com/invoice-90210.pdf?policy=" + "k" * 2000,), 1024)
    assert masked(text) == text


@pytest.mark.parametrize(
    ("given", "repeated"),
    [
        ({"password": "hush"}, "hush"),
        ({"password": "it's hush"}, "it's hush"),
        ({"password": "hush\\hush"}, repr("hush\\hush")),
        ({"Authorization": "Bearer hush-hush"}, "hush-hush"),
        ({"credentials": {"key": "hush"}}, "hush"),
        ({"url": "redis://:hush@host"}, "hush"),
        ({"url": "http://host/?sig=hush"}, "hush"),
        ({"path": "/pay?sig=hush"}, "hush"),
    ],
)
def test_a_secret_of_the_arguments_is_masked_in_all_other_texts(given, repeated):
    hidden = ArgumentMask().opened(Unmasked(kwargs=saferepr(given))).hidden
    said = f"refused {repeated} here"
    texts = Unmasked(
        result=said, exception=said, traceback=f'OSError: {said}\n  File "a.py"\n{said}'
    )
    shown = ArgumentMask().opened(texts, hidden)
    assert "hush" not in f"{shown.result}{shown.exception}{shown.traceback}"
    assert shown.exception.startswith("refused ")


def test_a_short_secret_is_masked_only_as_a_whole():
    shown = ArgumentMask().opened(Unmasked(kwargs="{'cvv': 123}", result="[123, 41234, 123.5]"))
    assert shown.result == "['********', 41234, 123.5]"


def test_an_error_is_masked_before_it_is_cut():
    error = f"OSError('{'x' * 170} of-the-database-and-more-of-it')"
    shown = ArgumentMask(secrets=["of-the-database-and-more-of-it"]).opened(
        Unmasked(exception=error)
    )
    assert "of-the" not in shown.exception


def test_a_traceback_keeps_its_places_and_its_code():
    frame = '  File "/srv/shop/a.py", line 1, in f\n    log_in(token=token, password={})\n'
    traceback = frame.format("'hush'") + "OSError: password=hush\n" + frame.format("given")
    shown = ArgumentMask().opened(Unmasked(traceback=traceback), frozenset({"shop"})).traceback
    assert shown == traceback.replace("hush", "********")


def test_a_key_in_a_traceback_without_a_value_changes_nothing():
    traceback = '  File "keys.py", line 1, in f\n    read(token)'
    mask = ArgumentMask(secrets=["of-the-database"])
    assert mask.opened(Unmasked(traceback=traceback)).traceback == traceback


def test_a_value_of_json_is_masked_by_the_same_rules():
    value = {
        "access_token": ["hush"],
        "max_tokens": 512,
        "headers": [("Authorization", "hush"), ["Accept", "text"]],
        "fields": {"name": "password", "value": "hush"},
        "body": '{"jwt": "hush"}',
    }
    shown = json.dumps(ArgumentMask().opened_json(value))
    assert shown == json.dumps(value).replace('["hush"]', '"hush"').replace("hush", "********")


def test_the_headers_of_a_message_have_its_arguments():
    assert arguments_in({"argsrepr": "(1, 2, 3)"}, 7) == Unmasked("(1, ...", "")


def test_unmasked_texts_show_in_no_log():
    assert "hush" not in repr(Unmasked("hush"))


def test_a_search_finds_a_whole_number_in_arguments_and_results():
    def finds(text, **fields):
        matches = matcher(TaskFilter(text=text, in_arguments=True), lambda _: NOWHERE)
        return matches(TaskSnapshot(**{"uuid": "3f7b0c61-d2aa"} | fields))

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
    assert matches(TaskSnapshot(uuid="id", args=saferepr((address,)))) is is_found


def test_a_list_without_arguments_finds_a_part_of_a_number_in_an_exception():
    matches = matcher(TaskFilter(text="50", is_wide=True), lambda _: NOWHERE)
    assert matches(TaskSnapshot(uuid="id", exception="HTTPError(503)"))
    assert not matches(TaskSnapshot(uuid="id", args="(50,)"))


def test_only_a_simple_text_can_be_matched_without_python():
    texts = ("order 4711", "o'neil", "ann@example.com", "J\xf6rg")
    assert list(map(is_simple_text, texts)) == [True, False, False, False]


@pytest.mark.parametrize("write", [saferepr, repr])
def test_a_stray_quote_before_a_secret_leaves_no_part_of_it(write):
    sentence = """it's "hi" for User(token='a "hush", hush') and more"""
    assert "hush" not in masked(write((f'say "hi" for {sentence}',)))
    assert "hush" not in masked(write((json.dumps({"b": f'say "hi" for {sentence}'}),)))


def test_a_text_without_a_key_is_not_parsed(monkeypatch):
    parsed = []
    monkeypatch.setattr("cyme.base.text.values.read", lambda text: parsed.append(text) or [])
    assert ArgumentMask()._without_keyed("{'order': 7}", set()) == "{'order': 7}"
    assert parsed == []


def test_a_log_loses_the_values_of_secret_keys_on_every_line():
    log = "Login({'password': 'hunter2hunter2'})\nrefused hunter2hunter2\ndone"
    opened = ArgumentMask().opened_log(log)
    assert "hunter2" not in opened
    assert opened.startswith("Login({'password': ")
    assert opened.endswith("\ndone")


def test_a_log_without_a_secret_key_stays_as_it_is():
    assert ArgumentMask().opened_log("Task add[1] received\n") == "Task add[1] received\n"
