import pytest
import yaml
from hypothesis import example, given, settings
from hypothesis import strategies as st

from cyme.cli.text.yaml import to_yaml

#: What is something else than a text in one version of YAML or another.
ODD = ["yes", "No", "on", "null", "~", "1", "0x1f", "1e3", "2030-01-01", "12:30", "a: b", "- a",
       "# c", "a #c", "&a", "*a", "!t", "%x", "@x", "`x", "=", "<<", "---", "a b", ""]  # fmt: skip
texts = st.text(st.characters(exclude_categories=["Cs"]))
data = st.recursive(
    st.one_of(
        st.none(),
        st.booleans(),
        st.integers(),
        st.floats(allow_nan=False, allow_infinity=False),
        texts,
    ),
    lambda inner: st.one_of(st.lists(inner), st.dictionaries(texts, inner)),
    max_leaves=20,
)


@given(data)
@example([*ODD, dict.fromkeys(ODD, ODD)])
@settings(max_examples=25)
def test_comes_back_as_it_was(value):
    assert yaml.safe_load(to_yaml(value)) == value


def test_reads_as_one_would_write_it():
    value = {"name": "w1", "queues": ["a", "b"], "broker": {"port": 5672, "vhost": "/"}, "env": {}}
    assert to_yaml(value).splitlines() == [
        "name: w1",
        "queues:",
        "- a",
        "- b",
        "broker:",
        "  port: 5672",
        '  vhost: "/"',
        "env: {}",
    ]


@pytest.mark.parametrize("text", ["y", "N", "1e3", "0o17", "09", "-.5", "1_000", "2030-01-01"])
def test_a_string_is_quoted_if_any_version_of_yaml_reads_it_as_another_type(text):
    assert to_yaml({text: text}) == f'"{text}": "{text}"\n'


def test_control_characters_are_escaped_and_letters_are_not():
    text = "\x1b[2J\x9b\u202e\u2066\u200b\u2028\x85\t\n"
    written = to_yaml([f"é{text}"])

    assert written.startswith('- "é')
    assert not set(written[:-1]) & set(text) - set("[2J")
    assert yaml.safe_load(written) == [f"é{text}"]


def test_a_long_line_is_not_folded_and_a_shared_value_is_written_twice():
    shared = [" ".join(["word"] * 100)]
    assert to_yaml({"b": shared, "a": shared}) == f"b:\n- {shared[0]}\na:\n- {shared[0]}\n"


def test_a_lone_value_is_one_line():
    assert [to_yaml(each) for each in (3, None, "a ...")] == ["3\n", "null\n", "a ...\n"]
