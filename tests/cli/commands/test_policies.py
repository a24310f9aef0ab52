"""What ``cyme scale`` says of the policies of an app and of its groups."""

import json

import pytest

from cyme.client import Client, GroupScaling, Instances, Scaling
from cyme.client.replies.apps import ScalingInfo, WantedInfo
from tests.cli.replies import instance

pytestmark = pytest.mark.usefixtures("still_branch")


def policy(*queues, least=1):
    group = {"queues": list(queues)} if queues else {}
    return ScalingInfo({"app": "shop", "min": least, "max": 9, "wait_under": 30, **group})


def group(queue, obstacle):
    return {"queues": [queue], "workers": 1, "wanted": 2, "waiting": 3, "obstacle": obstacle}


@pytest.fixture
def set_for_mails(cli, answer):
    """Return a function that sets a policy for mails among instances with some queues."""

    def set_policy(least=1, **consumed):
        answer(GroupScaling, "set", policy("mails", least=least))
        answer(Client, "consumed_queues", consumed)
        answer(Instances, "all", [instance(name) for name in consumed])
        return cli("scale shop -q mails --max 9").err.splitlines()[1:]

    return set_policy


def test_a_group_with_an_instance_needs_no_explanation(set_for_mails):
    assert set_for_mails(w1=["mails"], w2=["orders"], w3=["mails", "sms"]) == []


def test_an_instance_with_further_queues_is_named_as_of_another_group(set_for_mails):
    (warning,) = set_for_mails(w1=["orders"], w2=["mails", "sms"])
    assert warning.endswith("w2 belongs to another group, --queues mails,sms.")


def test_a_group_without_instances_gets_the_settings_of_the_app(set_for_mails):
    (warning,) = set_for_mails(w1=["orders"])
    assert warning.endswith("so the scaler adds its own, with the settings of the app.")


def test_only_the_instances_that_the_scaler_cannot_remove_are_named(cli, answer):
    others = [instance("off", is_enabled=False), instance("auto-1", scaling={"is_added": True})]
    answer(Instances, "all", [instance("w1"), instance("w2"), instance("w3"), *others])
    answer(Scaling, "set", policy(least=2))
    answer(Client, "scaling_policies", [policy(least=2)])
    answer(Client, "group_scaling_policies", [policy("mails", least=1)])
    assert "these stay: w1, w2, w3." in cli("scale shop --min 2 --max 9").err


def test_an_app_without_a_policy_has_none_to_end(cli, answer):
    deleted = answer(Scaling, "delete", None)
    assert cli("scale shop --off").err == "The app shop has no scaling policy.\n"
    assert deleted == []


def test_the_end_of_an_apps_only_policy_mentions_no_group(cli, answer):
    answer(Client, "scaling_policies", [policy()])
    answer(Scaling, "delete", None)
    assert cli("scale shop --off").err.startswith("The app shop keeps its present workers.")


def test_a_group_is_shown_without_the_figures_and_obstacles_of_others(cli, answer):
    groups = [group("mails", "mails is full"), group("sms", "sms is full")]
    obstacles = ["mails is full", "sms is full", "the machine is full"]
    answer(Scaling, "wanted", WantedInfo({"groups": groups, "obstacles": obstacles}))
    answer(Client, "group_scaling_policies", [policy("mails"), policy("sms")])
    shown = json.loads(cli("scale shop -q mails -o json").out)
    assert (shown["groups"], shown["group_policies"]) == ([groups[0]], [policy("mails")])
    assert shown["obstacles"] == ["mails is full", "the machine is full"]


def test_the_policy_of_an_app_is_not_listed_among_those_of_its_groups(cli, answer):
    answer(Scaling, "wanted", WantedInfo({}))
    answer(Client, "scaling_policies", [policy()])
    shown = json.loads(cli("scale shop -o json").out)
    assert (shown["policy"], shown["group_policies"]) == (policy(), [])


def test_a_lone_branch_is_not_asked_whether_an_older_one_scales(cli, answer):
    answer(Client, "scaling_policies", [ScalingInfo({**policy(), "is_paused": True})])
    answer(Scaling, "pause", None)
    asked = answer(Scaling, "wanted", WantedInfo({}))
    assert "The scaling of shop is paused" in cli("scale shop --pause").err
    assert asked == []
