"""The declared fields of replies match the API, and fit older and newer branches."""

import json
import pickle
import pkgutil
from collections.abc import Mapping, Sequence
from importlib import import_module
from types import NoneType, UnionType
from typing import Any, get_args, get_origin, get_type_hints

from cyme.client import replies
from cyme.client.info import plain
from cyme.client.replies.health import ClusterVitalsInfo
from cyme.client.replies.workers import InstanceInfo

#: The API's names for the classes that are not named after their schemas.
SCHEMAS = {
    "BoundsInfo": "GroupBoundsReply",
    "ConcurrencyInfo": "Limits",
    "NewTokenInfo": "NewClusterTokenReply",
    "OkInfo": "ConsumersCancelled",
    "PurgedInfo": "Purged",
    "QueueInfo": "ListedQueueReply",
    "ScalingInfo": "GroupScalingReply",
    "ScheduleInfo": "ScheduleDetailsReply",
    "TokenInfo": "AnyTokenReply",
}
#: A backup has its description in its file. The others are compared through their subclasses.
WITHOUT_SCHEMA = {"BackupInfo", "KnownBranchInfo", "SummaryInfo", "WorkerInfo"}
JSON_TYPES = {
    str: "string", int: "integer", float: "number", bool: "boolean", NoneType: "null",
    Sequence: "array", Mapping: "object", Any: "any",
}  # fmt: skip


def shapes():
    for module in pkgutil.iter_modules(replies.__path__, f"{replies.__name__}."):
        for name, each in vars(import_module(module.name)).items():
            if getattr(each, "__module__", "") == module.name and name not in WITHOUT_SCHEMA:
                yield name, each


def declared_types(hint):
    hints = get_args(hint) if isinstance(hint, UnionType) else [hint]
    return {JSON_TYPES.get(get_origin(each) or each, "object") for each in hints}


def sent_types(field, schemas):
    if "$ref" in field:
        return sent_types(schemas[field["$ref"].rpartition("/")[2]], schemas)
    if "anyOf" in field:
        return set().union(*(sent_types(each, schemas) for each in field["anyOf"]))
    return {field.get("type", "string" if "enum" in field else "any")}


def test_the_api_has_each_declared_field_with_its_type(client):
    schemas, fits = client.openapi().components.schemas, {}
    for name, shape in shapes():
        sent = schemas[SCHEMAS.get(name, name.removesuffix("Info") + "Reply")].properties
        for field, hint in get_type_hints(shape).items():
            if not field.startswith("_"):
                types = sent_types(sent[field], schemas) if field in sent else {"missing"}
                fits[f"{name}.{field}"] = types <= declared_types(hint)
    assert fits["InstanceInfo.state"]
    assert [name for name in fits if not fits[name]] == []


def test_a_field_that_an_older_branch_lacks_has_a_default_and_is_no_member():
    sent = {"alerts": [{"kind": "queue-deep"}], "instances": {"w1": {}}, "tasks": {}}
    vitals = ClusterVitalsInfo(sent)
    assert (vitals.as_of, vitals.queues, vitals.branches) == (None, (), {})
    assert (vitals.alerts[0].holds, vitals.instances["w1"].by_process) == (True, ())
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
