from cyme.controller.application.derived import Derived
from cyme.store.index import RecordIndex
from tests.rules import records


def test_a_value_is_derived_again_only_after_a_record_or_an_application_has_changed():
    index, asked, loaded = RecordIndex("here"), [], [None]
    app, instances = records.app(), [records.instance(f"w{number}") for number in range(50)]

    def find(instance, _app):
        asked.append(instance)
        return loaded[0]

    derived = Derived(
        index,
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

    index._put(instances.pop())
    assert derived.get() == ["shop"] * 49
