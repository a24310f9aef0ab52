import pytest

from cyme.base.text.masking import harmless_options, masked_text, masked_value, secrets_of
from cyme.models.access import Caller, Clearance, Role
from cyme.models.records import Broker, WorkerSpec

ENV = {
    "API_KEY": "sk-0123456789",
    "DATABASE_URL": "postgres://shop:p%40ssw0rd-1@db/shop",
    "PRIVATE_KEY": "-- begin --\nAAAABBBBCCCC\n",
    "PIN_SECRET": "1234",
    "REGION": "eu-central-1",
}


def test_finds_secrets_by_their_names_and_in_urls():
    assert secrets_of(ENV, [None, "redis://:broker-password@h/0"]) == {
        "sk-0123456789", "p%40ssw0rd-1", "p@ssw0rd-1", "broker-password",
        ENV["PRIVATE_KEY"], "-- begin --", "AAAABBBBCCCC",
    }  # fmt: skip


def test_the_directories_of_a_shell_are_no_secrets():
    env = {"PWD": "/srv/shop/current", "OLDPWD": "/home/deploy", "DB_PWD": "/x8Kq2mZp"}
    assert secrets_of(env) == {"/x8Kq2mZp"}
    assert secrets_of({"PWD": "of-the-database"}) == {"of-the-database"}


def test_masks_secrets_and_leaves_other_text():
    text = "eu-central-1 refused sk-0123456789 (p@ssw0rd-1) at redis://:pw@h/0 after 1234 ms"
    assert masked_text(text, secrets_of(ENV)) == (
        "eu-central-1 refused ******** (********) at redis://:********@h/0 after 1234 ms"
    )


def test_leaves_the_masks_of_celery_and_masks_a_password_that_begins_like_one():
    assert masked_text("amqp://guest:**@h:5672// up", []) == "amqp://guest:**@h:5672// up"
    assert masked_text("amqp://u:**@hush@h// up", []) == "amqp://u:********@h// up"


@pytest.mark.parametrize(
    ("caller", "clearance"),
    [
        (Caller(Role.VIEWER, "vera"), Clearance.NONE),
        (Caller(Role.OPERATOR, "local", has_token=False), Clearance.WELL_KNOWN),
        (Caller(Role.OPERATOR, "local"), Clearance.ALL),
        (Caller(Role.ADMIN, "anna"), Clearance.ALL),
    ],
)
def test_secrets_need_the_token_of_an_operator(caller, clearance):
    assert caller.clearance is clearance


def test_masks_the_secrets_of_a_spec_anywhere_in_a_value():
    spec = WorkerSpec(broker=Broker("redis://:broker-password@h/0"), env=tuple(ENV.items()))
    value = {"message": ["broker-password", "sk-0123456789", 5]}
    assert masked_value(value, spec.secrets) == {"message": ["********", "********", 5]}


@pytest.mark.parametrize("piece", ["ab01", "?", "?key"])
def test_a_very_long_line_is_masked_in_time(piece):
    line = piece * 200_000
    assert masked_text(f"{line} redis://:pw@h", []) == f"{line} redis://:********@h"


def test_masks_all_of_a_secret_that_contains_another():
    assert masked_text("abcdefgh-tail", ["abcdefgh", "abcdefgh-tail"]) == "********"


def test_masks_transport_options_that_could_be_secrets():
    harmless = {"sep": ":", "priority_steps": [0, 9], "socket_timeout": 2.0}
    secret = {"sentinel_kwargs": {"password": "hush"}, "hosts": ["hush"]}
    assert harmless_options(harmless | secret) == harmless | dict.fromkeys(secret, "********")


def test_support_stands_between_the_viewer_and_the_operator():
    assert Role.VIEWER < Role.SUPPORT <= Role.SUPPORT < Role.OPERATOR < Role.ADMIN
    assert Role.ADMIN > Role.OPERATOR > Role.SUPPORT >= Role.SUPPORT > Role.VIEWER
    assert [each.stored for each in Role] == [1, 1, 2, 3]
    support = Caller(Role.SUPPORT, "sue")
    assert (support.sees_values, support.clearance) == (True, Clearance.NONE)


def test_a_viewer_sees_the_values_of_tasks_only_as_in_flower():
    assert Caller(Role.OPERATOR, "ann").sees_values
    assert not Caller(Role.VIEWER, "bob").sees_values
    assert Caller(Role.VIEWER, "bob", views_values=True).sees_values
