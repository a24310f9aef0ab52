from types import SimpleNamespace

from cyme.application.derived import Derived
from tests.rules import records


def test_a_value_is_derived_again_only_after_a_record_or_an_application_has_changed():
    listeners, asked, loaded = [], [], [None]
    app, instances = records.app(), [records.instance(f"w{number}") for number in range(50)]

    def find(instance, _app):
        asked.append(instance)
        return loaded[0]

    derived = Derived(
        SimpleNamespace(listen=listeners.append),
        find,
        lambda find: [find(each, app) for each in instances],
    )
    assert derived.get() == [None] * 50
    loaded[0] = "shop"
    first = derived.get()
    assert first == ["shop"] * 50

    asked.clear()
    assert derived.get() is first
    assert len(asked) == 1

    listeners[0]([instances.pop()], True)
    assert derived.get() == ["shop"] * 49
