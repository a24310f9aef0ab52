"""The declared fields of replies match the API, and fit older and newer branches."""

import json
import pickle
import runpy

from cyme.client.info import plain
from cyme.client.replies.health import ClusterVitalsInfo, DiagnosisInfo
from cyme.client.replies.workers import InstanceInfo
from tests.house.checkout import ROOT


def test_the_committed_classes_are_those_that_the_types_of_the_api_generate():
    files = runpy.run_path(ROOT / "bin/client_replies.py")["generate"]()
    assert ROOT / "cyme/client/replies/workers.py" in files
    stale = [path.name for path, text in files.items() if path.read_text() != text]
    assert stale == [], "run .venv/bin/python bin/client_replies.py"


def test_a_field_that_an_older_branch_lacks_has_a_default_and_is_no_member():
    sent = {"alerts": [{"kind": "queue-deep"}], "instances": {"w1": {}}, "tasks": {}}
    vitals = ClusterVitalsInfo(sent)
    assert (vitals.as_of, vitals.queues, vitals.branches) == (None, (), {})
    assert (vitals.alerts[0].holds, vitals.instances["w1"].by_process) == (None, ())
    assert DiagnosisInfo({}).is_whole is True
    assert vitals.tasks.rate is None
    assert plain(vitals) == sent


def test_the_fields_of_a_newer_branch_stay_in_their_order_and_hide_no_method():
    sent = {"items": 1, "name": "w1", "scaling": {"new": [{"a": 1}]}, "broker": "another type"}
    instance = InstanceInfo(sent)
    assert json.dumps(plain(instance)) == json.dumps(sent)
    assert instance.scaling.new[0].a == 1
    assert not hasattr(instance, "misspelt")


def test_a_copy_keeps_its_class():
    copied = pickle.loads(pickle.dumps(InstanceInfo({"name": "w1"})))
    assert (copied.name, copied.pids) == ("w1", ())
