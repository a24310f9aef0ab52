"""The variables of an instance add to those of its app, unless Cyme 0.2 stored the instance."""

import pytest

from cyme.errors import InvalidRequest
from cyme.models.changes import instance_spec_with
from cyme.models.parameters import check_changes
from cyme.models.records import WorkerSpec, env_map
from cyme.models.variables import env_of_instance, unset_for

OF_APP = {"AWS_KEY": "k", "MODEL": "large"}
APP = WorkerSpec(env=tuple(OF_APP.items()))
NEW, OLD = WorkerSpec(), WorkerSpec(env=(("GPU", "0"),))
GPU = {"GPU": "1"}


@pytest.mark.parametrize(
    ("spec", "changes", "variables"),
    [
        (NEW, [{"env": GPU}], OF_APP | GPU),
        (NEW, [{"env": {"MODEL": "small"}}, {"pool": "solo"}], OF_APP | {"MODEL": "small"}),
        (NEW, [{"unset_env": ["AWS_*"]}], {"MODEL": "large"}),
        (NEW, [{"unset_env": ["*"]}, {"env": GPU}], GPU),
        (NEW, [{"env": GPU, "unset_env": ["MODEL"]}, {"env": None}], {"AWS_KEY": "k"}),
        (NEW, [{"env": GPU, "unset_env": ["GPU"]}, {"unset_env": None}], OF_APP | GPU),
        (OLD, [], {"GPU": "0"}),
        (WorkerSpec(env=()), [{"pool": "solo"}], {}),
        (OLD, [{"env": GPU}], GPU),
        (OLD, [{"env": None}], OF_APP),
        (OLD, [{"env": GPU, "unset_env": None}], OF_APP | GPU),
    ],
)
def test_the_variables_of_an_instance(spec, changes, variables):
    for each in changes:
        check_changes(each)
        spec = instance_spec_with(spec, each)
    assert env_map(spec.over(APP)) == variables
    assert spec.over(APP).over(APP) == spec.over(APP)


def test_what_an_old_instance_shows_changes_nothing_when_it_is_sent_back():
    assert instance_spec_with(OLD, {"unset_env": OLD.unset_variables}) == OLD


@pytest.mark.parametrize("names", [["A=1"], [""], "A", [1], ["A"] * 257])
def test_only_names_of_variables_can_be_unset(names):
    with pytest.raises(InvalidRequest, match="unset_env"):
        check_changes({"unset_env": names})


@pytest.mark.parametrize("wanted", [OF_APP, GPU, {"MODEL": "small"}, OF_APP | GPU])
def test_an_imported_or_adopted_worker_keeps_exactly_its_variables(wanted):
    assert env_of_instance({"env": OF_APP}, {"env": wanted, **unset_for(OF_APP, wanted)}) == wanted
