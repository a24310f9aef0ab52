"""A branch that is cut off from a broker lends only the workers that need it."""

from cyme.hosting.placement.draining import Draining
from cyme.hosting.placement.lending import Lending
from cyme.models.records import Broker
from cyme.watching.reachability.brokers import BrokerContacts
from cyme.watching.reachability.rules import Contact
from tests.controller.house import BROKER
from tests.doubles import double


def test_a_stopped_instance_and_one_with_another_broker_stay(house):
    house.put("cut-off")
    house.put("stopped", is_enabled=False)
    house.put("unaffected", broker=Broker("redis://127.0.0.1:7001/0"))
    contact = double(Contact, is_cut_for=lambda *_: True, witnesses=("b2",))
    draining = double(Draining, **{"move_to.return_value": []})
    contacts = double(BrokerContacts, contacts={BROKER: contact})
    Lending(house.service.context, contacts, draining).step(30.0)
    targets, instances, _ = draining.move_to.call_args_list[0].args
    assert (targets, [each.name for each in instances]) == (("b2",), ["cut-off"])
