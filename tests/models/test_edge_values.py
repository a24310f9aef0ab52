"""Models and texts give the right answer for their empty, short and unusual values."""

import click
import pytest

from cyme.base.text import urls, values
from cyme.base.text.arguments import ArgumentMask, Unmasked
from cyme.base.text.repeated_options import repetitions
from cyme.errors import ClientError, InvalidRequest
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.command_lines import read_command
from cyme.models.names import check_name
from cyme.models.policies import value_of
from cyme.models.records import (
    Broker,
    DeployedCode,
    Policy,
    ReleaseKind,
    ReleaseState,
    Revision,
    Stamp,
    WorkerSpec,
)
from cyme.models.records.merging import merged
from cyme.models.records.tombstones import TOMBSTONE_S
from cyme.models.releases.groups import GROUP_RELEASES_MAX, GroupRelease, histories_of, surplus
from cyme.models.restart_order import restart_strategy
from cyme.models.unknown import known_fields
from cyme.values import asdict, replace
from tests.rules import records
from tests.rules.releases.samples import APP, started


def test_an_error_without_an_answer_has_no_type_and_no_title():
    error = ClientError("It is away.")
    assert (error.type, error.title) == ("", "")


def test_the_values_in_a_dict_of_a_value_become_dicts_too():
    application = Application(routes={"a": Stamp(1, 0, "b1")})
    assert asdict(application)["routes"] == {"a": {"time_ms": 1, "counter": 0, "origin": "b1"}}


def test_a_broker_of_sqs_is_known_to_hide_taken_messages():
    kind = Broker("sqs://").kind
    assert (kind.name, kind.hides_messages) == ("Amazon SQS", True)


def test_the_options_of_flower_are_not_read_as_those_of_a_worker():
    [command] = read_command(["flower", "--port=5555"], {})
    assert (command.action, command.options) == ("flower", {})


def test_a_whole_option_is_known_although_it_begins_another():
    [command] = read_command(["worker", "-B", "--schedule=beat.db"], {})
    assert command.beat_settings == ["beat_schedule_filename=beat.db"]


def test_an_empty_name_is_refused_as_such():
    with pytest.raises(InvalidRequest, match="the name of a queue is empty"):
        check_name("queue", "")


def test_a_stamp_follows_a_clock_that_has_advanced():
    assert Stamp(5, 3, "b1").next(9, "b2") == Stamp(9, 0, "b2")


def test_the_field_for_unknown_fields_is_no_known_one():
    assert "unknown" not in known_fields(WorkerSpec)


def test_a_release_that_is_being_written_does_not_make_room_for_itself():
    old, *later = (
        GroupRelease(group="g", label=f"v{at}", reached_at=at)
        for at in range(GROUP_RELEASES_MAX + 1)
    )
    assert surplus(histories_of(later), [old]) == []


def test_the_reason_for_an_overlap_names_the_harmless_hooks():
    application = Application(lifecycle_hooks=("warm_up",), harmless_hooks=("warm_up",))
    strategy = restart_strategy(WorkerSpec(), application)
    assert strategy.reason == "no port, lock or file is used in warm_up"


def test_an_option_that_takes_several_values_may_be_repeated():
    command = click.Command("get", params=[click.Option(["--app"], multiple=True)])
    assert repetitions(command, ["--app", "shop", "--app", "bank"]) == []


def test_a_connection_string_may_take_the_place_of_a_host():
    with pytest.raises(ValueError, match="must be a URL"):
        urls.check("azureblockblob://host:port")
    assert urls.check("azureblockblob://Name=a;Endpoint=https://host") is None


def test_a_value_under_a_key_is_found_once():
    assert list(values.values_under("order", "order=7, next=8")) == ["7"]


@pytest.mark.parametrize(
    ("secret", "error", "shown"),
    [
        ("ab", "no ab here", "no ab here"),
        ("opensesame", "key xopensesamex", "key x********x"),
    ],
)
def test_a_secret_argument_is_looked_for_in_an_error_by_its_length(secret, error, shown):
    texts = Unmasked(kwargs=repr({"password": secret}), exception=error)
    assert ArgumentMask().opened(texts).exception == shown


def test_a_value_is_not_the_name_of_its_own_field():
    texts = Unmasked(kwargs="{'value': 'token'}")
    assert ArgumentMask().opened(texts).kwargs == texts.kwargs


def test_a_masked_string_keeps_its_own_quotes():
    texts = Unmasked(args='("opensesame", 1)')
    assert ArgumentMask(secrets=["opensesame"]).opened(texts).args == '("********", 1)'


def test_a_rollback_to_the_target_of_a_link_redirects_nothing_to_itself():
    def revision(target, **fields):
        code = DeployedCode(("b1",), (("/current", target),))
        return Revision(spec=WorkerSpec(workdir="/current"), deployed=(code,), **fields)

    revisions = revision("/42"), revision("/43")
    undone = started(APP, revisions, ReleaseKind.DEPLOY, state=ReleaseState.DONE)
    _, back = releases.rolled_back(revision("/43", links=(("/42", "/43"),)), undone, 44)
    assert back.links == (("/43", "/42"),)


def test_code_is_gone_if_its_directory_was_overwritten_beside_a_new_environment():
    def done(number, environment):
        targets = (("/srv", "/srv"), ("/venv", environment))
        code = DeployedCode(("b1",), targets, digest=str(number))
        revision = Revision(spec=WorkerSpec(workdir="/srv"), deployed=(code,))
        return started(APP, (revision,) * 2, ReleaseKind.DEPLOY, number, state=ReleaseState.DONE)

    old, new = done(42, "/venv-1"), done(43, "/venv-2")
    assert releases.History([new, old], new.after, ()).code_state(old) is releases.CodeState.GONE


def test_a_record_from_weeks_later_does_not_hide_an_instance_that_was_never_deleted():
    living = records.instance()
    deleted = replace(living, created_at=2 * TOMBSTONE_S, deleted=True)
    assert merged(living, deleted).generation == living.generation


def test_a_policy_of_an_earlier_version_gets_the_defaults_of_later_fields():
    content = '{"group": "mails", "label": "v1"}'
    policy = Policy(app="shop", name="p", content=content, app_created_at=0, stamp=APP.stamp)
    assert value_of(policy, GroupRelease) == GroupRelease(group="mails", label="v1")
