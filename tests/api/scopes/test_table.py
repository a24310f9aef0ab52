"""The table of open operations."""

from cyme.api import app as api
from cyme.api.flower.sending import FlowerSendingResource
from cyme.api.flower.workers import FlowerWorkersResource
from cyme.api.scopes.table import OPEN

RESOURCES = (
    *api._RESOURCES,
    *(api.DescriptionResource, api.EventsResource, api.LoginResource, api.MetricsResource),
    *(FlowerSendingResource, FlowerWorkersResource),
)


def test_each_row_names_an_operation():
    names = {f"{each.__name__}.{method}" for each in RESOURCES for method in vars(each)}
    assert OPEN.keys() - names == set()
