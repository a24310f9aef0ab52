"""The declarations of parameters as a module of the page, which builds its forms from them."""

from __future__ import annotations

import json

from cyme.models.fields import Parameter
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.pools import POOLS
from cyme.models.records import PARAMETERS
from cyme.models.worker_spec import GROUPS

#: The module has no file; ``parameters.d.ts`` beside this path declares its types.
PATH = "js/parameters.js"


def parameters_module() -> bytes:
    """Return the source of the module."""
    exports = {
        "PARAMETERS": {
            record: [_declaration(each) for each in parameters.values()]
            for record, parameters in PARAMETERS.items()
        },
        "GROUPS": GROUPS,
        "GROWING_POOLS": [name for name, pool in POOLS.items() if pool.can_autoscale],
        "NAME_CHARS_MAX": NAME_CHARS_MAX,
    }
    lines = (f"export const {name} = {json.dumps(value)};\n" for name, value in exports.items())
    return "".join(lines).encode()


def _declaration(parameter: Parameter) -> dict[str, object]:
    """Return a declaration without its empty attributes."""
    attributes = {
        "name": parameter.name,
        "kind": parameter.kind,
        "label": parameter.label,
        "hint": parameter.help,
        "least": parameter.least,
        "most": parameter.limit,
        "choices": parameter.choices,
        "usual": parameter.usual,
        "group": parameter.group,
        "effect": parameter.effect,
        "role": parameter.role.label,
        "isSecret": parameter.is_secret,
    }
    return {name: value for name, value in attributes.items() if value}
